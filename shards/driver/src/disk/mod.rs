//! Tracks the condition of the disk, and decides which kinds of writes the disk currently accepts.

pub(crate) mod device_reads;

use core::time::Duration;

use rondo_protocol::event::DiskState;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_storage::{Attempt, DiskCondition, DiskHealth, DiskReport, Room, StorageError, Takes};

use crate::limits::RESUME_MARGIN_PART;

/// The result of checking the shard's file system. The check may block, so a separate thread performs it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskLook {
    /// The free space of the file system.
    pub room: Room,
    /// The bytes that work which grows the data must leave free.
    pub reserve_bytes: u64,
    /// How long the current file system check has been running, if there is one. This reveals a hung disk even if
    /// nothing is being written.
    pub looking_for: Option<Duration>,
}

/// The health and the free space of a shard's disk.
#[derive(Debug, Default)]
pub(crate) struct DiskMonitor {
    health: DiskHealth,
    room: Room,
    is_below_reserve: bool,
    /// True if the last log line on the subject has said that the move is paused.
    is_move_paused: bool,
}

/// The changes that [`DiskMonitor::assess`] has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskAssessment {
    pub(crate) has_new_condition: bool,
    /// The kinds of writes that the disk accepts, if they have changed.
    pub(crate) new_state: Option<DiskState>,
}

impl DiskMonitor {
    /// Records the result of a file system check, such as the free space.
    pub(crate) fn take_look(&mut self, now: Now, look: DiskLook) {
        self.room = look.room;
        self.is_below_reserve = is_below_reserve(look, self.is_below_reserve);
        self.health.probing(look.looking_for.map(|age| since_start(now).saturating_sub(age)));
    }

    pub(crate) fn is_below_reserve(&self) -> bool {
        self.is_below_reserve
    }

    /// Logs the start and the end of a move's pause.
    pub(crate) fn log_move_pause(&mut self, shard: ShardIndex, is_paused: bool) {
        let (shard, free_mib) = (shard.0, self.room.free_bytes() >> 20);
        match (core::mem::replace(&mut self.is_move_paused, is_paused), is_paused) {
            (false, true) => tracing::warn!(shard, free_mib, "the move of keys is paused for lack of disk space"),
            (true, false) => tracing::info!(shard, free_mib, "the move of keys has stopped waiting for disk space"),
            (false, false) | (true, true) => {}
        }
    }

    /// Reassesses the disk's condition. `reading_since` is when the reads in progress last made progress.
    pub(crate) fn assess(&mut self, now: Now, reading_since: Option<Instant>) -> DiskAssessment {
        let before = self.condition();
        self.health.reading(reading_since.map(|since| since - Instant::default()));
        let takes = self.health.look(since_start(now), self.room);
        DiskAssessment { has_new_condition: self.condition() != before, new_state: takes.map(state_of) }
    }

    pub(crate) fn log_condition(&self, shard: ShardIndex) {
        let DiskReport { condition, reason, .. } = self.report();
        let (shard, reason) = (shard.0, reason.as_deref().unwrap_or_default());
        match condition {
            DiskCondition::Writable => tracing::info!(shard, "the disk accepts writes again"),
            DiskCondition::Full => tracing::error!(shard, reason, "the disk is full: only deletes are accepted"),
            DiskCondition::Failing => tracing::error!(shard, reason, "the disk is failing: writes are refused"),
            DiskCondition::Stalled => tracing::error!(shard, reason, "the disk is not responding: writes are refused"),
        }
    }

    /// Returns when the disk's condition should next be reassessed, or `None` if only an event can change it.
    pub(crate) fn next_look(&self, now: Now) -> Option<Instant> {
        self.health.next_look(since_start(now)).map(|at| Instant::default() + at)
    }

    #[inline]
    pub(crate) fn condition(&self) -> DiskCondition {
        self.health.condition()
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.condition() == DiskCondition::Full
    }

    pub(crate) fn report(&self) -> DiskReport {
        self.health.report()
    }
}

/// The writes that the disk's condition allows.
impl DiskMonitor {
    /// True if a write may begin. After a refusal this is false for a while.
    #[inline]
    pub(crate) fn may_try(&self, now: Now) -> bool {
        self.health.may_try(since_start(now))
    }

    pub(crate) fn may_checkpoint(&self, bytes: u64) -> bool {
        self.health.may_checkpoint(bytes)
    }

    pub(crate) fn fits_checkpoint(&self, bytes: u64) -> bool {
        self.health.fits_checkpoint(bytes)
    }

    #[inline]
    pub(crate) fn may_refill(&self, now: Now) -> bool {
        self.health.may_refill(since_start(now))
    }

    pub(crate) fn has_little_space(&self) -> bool {
        self.room.is_little()
    }

    pub(crate) fn uses_reserve(&self) -> bool {
        self.health.uses_reserve()
    }

    pub(crate) fn needs_reserve_for_relief(&self) -> bool {
        self.health.needs_reserve_for_relief()
    }
}

/// The start and the results of the log's tasks. Call [`DiskMonitor::assess`] after a result.
impl DiskMonitor {
    pub(crate) fn began(&mut self, now: Now) {
        self.health.began(since_start(now));
    }

    pub(crate) fn written(&mut self, attempt: Attempt) {
        self.health.written(attempt);
    }

    pub(crate) fn refused(&mut self, now: Now, attempt: Attempt, error: &StorageError) {
        self.health.refused(attempt, error.trouble(), error.to_string(), since_start(now));
    }

    pub(crate) fn gave_room(&mut self, has_lent: bool) {
        self.health.gave_room(has_lent);
    }

    pub(crate) fn refilled(&mut self, now: Now, has_reserve: bool) {
        self.health.refilled(has_reserve, since_start(now));
    }
}

fn is_below_reserve(look: DiskLook, was_below: bool) -> bool {
    let margin = if was_below { look.reserve_bytes / RESUME_MARGIN_PART } else { 0 };
    match look.room {
        Room::Unknown | Room::Gone | Room::ShutDown => false,
        Room::Enough { free_bytes } => free_bytes < look.reserve_bytes + margin,
        Room::Little { .. } | Room::NoInodes { .. } => true,
    }
}

fn state_of(takes: Takes) -> DiskState {
    match takes {
        Takes::All => DiskState::Writable,
        Takes::Deletes => DiskState::Full,
        Takes::Nothing => DiskState::Failing,
    }
}

/// Converts `now` to a duration since the start, the time format that [`DiskHealth`] uses.
fn since_start(now: Now) -> Duration {
    now.instant - Instant::default()
}
