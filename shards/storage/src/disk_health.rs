//! Tracks the health of a shard's disk: which writes it accepts, why it refuses others, and when to retry.
//!
//! The disk's condition is derived from the free space, the duration of the operations in progress, and the error of
//! the last write. It determines which writes the shard accepts.
//!
//! ```text
//! writable ──low space, ENOSPC──► full ──enough space, reserve refilled──► writable
//!    │ ╲──an error──► failing ──the retried batch succeeds──► writable
//!    ╰──a read, write or sync hangs──► stalled ──it completes──► the previous condition
//! ```
//! This module is pure: time and free space are arguments. The shard performs the retries, and tells the protocol
//! state machine which writes are accepted.

use crate::error::DiskTrouble;
use crate::limits::{
    CHECKPOINT_ROOM_BYTES, DISK_RETRY_MAX, DISK_RETRY_MIN, DISK_STALLED_AFTER, REFILL_FREE_BYTES, RELIEF_FREE_BYTES,
};
use core::time::Duration;

/// The condition of a shard's disk. Reads from memory continue in every condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DiskCondition {
    #[default]
    Writable,
    /// The disk is full: only deletes are accepted, as long as the log's reserved space lasts.
    Full,
    /// Accepts no writes: writes or syncs fail.
    Failing,
    /// Accepts no writes: the disk does not respond.
    Stalled,
}

impl DiskCondition {
    /// The name used in JSON and metric labels.
    pub fn word(self) -> &'static str {
        match self {
            DiskCondition::Writable => "writable",
            DiskCondition::Full => "full",
            DiskCondition::Failing => "failing",
            DiskCondition::Stalled => "stalled",
        }
    }
}

/// The kinds of writes that a shard currently accepts, given the condition of its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Takes {
    #[default]
    All,
    Deletes,
    Nothing,
}

/// Whether a file system has enough free space and inodes to accept writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Room {
    /// The free space has not been measured yet, or the system does not report it.
    #[default]
    Unknown,
    Enough {
        /// Free space available for writing, in bytes.
        free_bytes: u64,
    },
    /// The free space is below the required minimum.
    Little {
        /// Free space available for writing, in bytes.
        free_bytes: u64,
    },
    /// The file system is running out of inodes, even if it has free bytes.
    NoInodes {
        /// Free space available for writing, in bytes.
        free_bytes: u64,
        /// The number of free inodes, that is, of files that can still be created.
        free_inodes: u64,
    },
    /// The data directory was removed, moved or replaced. Writes would go to the wrong place or be lost.
    Gone,
    /// The file system fails every call until it is mounted again.
    ShutDown,
}

impl Room {
    pub fn is_little(self) -> bool {
        match self {
            Room::Unknown | Room::Enough { .. } | Room::Gone | Room::ShutDown => false,
            Room::Little { .. } | Room::NoInodes { .. } => true,
        }
    }

    /// True if nothing can be written, whatever the free space.
    pub fn is_unusable(self) -> bool {
        matches!(self, Room::Gone | Room::ShutDown)
    }

    /// Returns the free space in bytes, or 0 if it is unknown.
    pub fn free_bytes(self) -> u64 {
        match self {
            Room::Unknown | Room::Gone | Room::ShutDown => 0,
            Room::Enough { free_bytes } | Room::Little { free_bytes } | Room::NoInodes { free_bytes, .. } => free_bytes,
        }
    }

    /// A human-readable reason why puts are refused.
    pub fn reason(self) -> Option<String> {
        match self {
            Room::Unknown | Room::Enough { .. } => None,
            Room::Little { free_bytes } => Some(format!("{} MiB are left", free_bytes >> 20)),
            Room::NoInodes { free_inodes, .. } => Some(format!("{free_inodes} inodes are left")),
            Room::Gone => Some(
                "the data directory was removed, moved, replaced or unmounted: put it back, or stop this node"
                    .to_owned(),
            ),
            Room::ShutDown => Some(
                "the file system has shut down and fails every call: stop this node, mount the file system again, and start the node"
                    .to_owned(),
            ),
        }
    }
}

/// A point in time, as the duration since an arbitrary origin.
type Moment = Duration;

/// The health of one shard's disk.
#[derive(Clone, Debug, Default)]
pub struct DiskHealth {
    room: Room,
    /// The error of the last write, sync or checkpoint, if it failed and none has succeeded since.
    refusal: Option<(DiskTrouble, String)>,
    /// True if the log's reserve may have been used, and must be allocated again.
    owes_reserve: bool,
    reserve_is_used_up: bool,
    /// When the write or sync in progress began.
    busy_since: Option<Moment>,
    /// When the disk liveness probe in progress, if any, began.
    probed_since: Option<Moment>,
    /// The start of the current period in which disk reads are pending and none has completed. Used to detect a hung
    /// disk.
    read_since: Option<Moment>,
    /// The earliest time to reallocate the log's reserve. The delay grows with each write that fails for lack of space.
    /// This backoff handles disks that report free space but have none.
    refill_at: Moment,
    refill_after: Duration,
    retry_at: Moment,
    retry_after: Duration,
    condition: DiskCondition,
    takes: Takes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attempt {
    /// An ordinary batch write.
    Commit,
    /// A write of a log batch that may use the log's preallocated reserve if the disk is full.
    CommitFromReserve,
    Checkpoint,
}

/// The state of the disk, for status output.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DiskReport {
    pub condition: DiskCondition,
    /// Why the disk is not writable.
    pub reason: Option<String>,
    /// Since when the disk has not responded, if it is stalled.
    pub stalled_since: Option<Moment>,
    /// Free space; 0 if unknown.
    pub free_bytes: u64,
}

impl DiskHealth {
    /// Returns the disk's condition as last evaluated by `look`.
    pub fn condition(&self) -> DiskCondition {
        self.condition
    }

    /// Records the start of a write or sync.
    pub fn began(&mut self, now: Moment) {
        self.busy_since = Some(now);
    }

    /// Sets the start time of the disk probe in progress, if any. Probes detect a hung disk while nothing is written.
    pub fn probing(&mut self, since: Option<Moment>) {
        self.probed_since = since;
    }

    /// Sets the start of the current period in which disk reads are pending and none has completed. Reads matter for
    /// detecting a hung disk, because some writes first read the stored object. If that read hangs, no write is issued
    /// that could reveal the hang.
    pub fn reading(&mut self, since: Option<Moment>) {
        self.read_since = since;
    }

    /// The start time of the oldest operation in progress.
    fn waiting_since(&self) -> Option<Moment> {
        [self.busy_since, self.probed_since, self.read_since].into_iter().flatten().min()
    }

    /// Records a successful write. If it may have used the log's reserve, the reserve is marked for reallocation.
    pub fn written(&mut self, attempt: Attempt) {
        self.end_attempt(attempt);
        self.owes_reserve |= attempt == Attempt::CommitFromReserve;
        if attempt == Attempt::Commit {
            self.refill_after = Duration::ZERO;
        }
        self.reserve_is_used_up = false;
        self.retry_after = Duration::ZERO;
        if matches!(self.refusal, Some((DiskTrouble::Failing, _))) {
            self.refusal = None;
        }
    }

    /// Records a failed write and schedules a retry. If the disk is full and the write did not try the log's
    /// preallocated reserve, the retry is immediate.
    pub fn refused(&mut self, attempt: Attempt, trouble: DiskTrouble, reason: String, now: Moment) {
        self.end_attempt(attempt);
        self.refusal = Some((trouble, reason));
        if trouble == DiskTrouble::NoSpace {
            self.owes_reserve = true;
            self.refill_after = (self.refill_after * 2).clamp(DISK_RETRY_MIN, DISK_RETRY_MAX);
            self.refill_at = now + self.refill_after;
        }
        match (trouble, attempt) {
            (DiskTrouble::NoSpace, Attempt::Commit) => self.retry_at = now,
            (DiskTrouble::NoSpace, Attempt::CommitFromReserve) => {
                self.reserve_is_used_up = true;
                self.back_off(now);
            }
            (DiskTrouble::NoSpace, Attempt::Checkpoint) | (DiskTrouble::Failing, _) => self.back_off(now),
        }
    }

    /// A checkpoint ends beside the log's writer, so its end says nothing about the write in progress.
    fn end_attempt(&mut self, attempt: Attempt) {
        self.busy_since.take_if(|_| attempt != Attempt::Checkpoint);
    }

    fn back_off(&mut self, now: Moment) {
        self.retry_after = (self.retry_after * 2).clamp(DISK_RETRY_MIN, DISK_RETRY_MAX);
        self.retry_at = now + self.retry_after;
    }

    /// Records the result of reallocating the log's reserve. `is_there` is true on success.
    pub fn refilled(&mut self, is_there: bool, now: Moment) {
        self.busy_since = None;
        if !is_there {
            return self.back_off(now);
        }
        self.owes_reserve = false;
        if matches!(self.refusal, Some((DiskTrouble::NoSpace, _))) {
            self.refusal = None;
        }
    }

    /// Records that the log has freed disk space. `has_lent` is true if it may have given up part of its reserve, which
    /// must then be reallocated later.
    pub fn gave_room(&mut self, has_lent: bool) {
        self.busy_since = None;
        self.owes_reserve |= has_lent;
    }

    /// Re-evaluates the disk's condition. Returns the kinds of writes accepted from now on, or `None` if that has not
    /// changed.
    pub fn look(&mut self, now: Moment, room: Room) -> Option<Takes> {
        self.room = room;
        self.condition = self.judge(now);
        let takes = match self.condition {
            DiskCondition::Writable => Takes::All,
            DiskCondition::Full if !self.reserve_is_used_up => Takes::Deletes,
            DiskCondition::Full | DiskCondition::Failing | DiskCondition::Stalled => Takes::Nothing,
        };
        (core::mem::replace(&mut self.takes, takes) != takes).then_some(takes)
    }

    fn judge(&self, now: Moment) -> DiskCondition {
        let is_stalled = self.waiting_since().is_some_and(|since| now - since >= DISK_STALLED_AFTER);
        match &self.refusal {
            _ if is_stalled => DiskCondition::Stalled,
            _ if self.room.is_unusable() => DiskCondition::Failing,
            Some((DiskTrouble::Failing, _)) => DiskCondition::Failing,
            Some((DiskTrouble::NoSpace, _)) => DiskCondition::Full,
            None if self.owes_reserve || self.room.is_little() => DiskCondition::Full,
            None => DiskCondition::Writable,
        }
    }

    /// True if the disk is full, so that deletes may use the space that the log has preallocated for this case.
    pub fn uses_reserve(&self) -> bool {
        self.condition == DiskCondition::Full || matches!(self.refusal, Some((DiskTrouble::NoSpace, _)))
    }

    /// True if a write can be attempted now: either the last write did not fail, or the delay before its retry has
    /// passed.
    pub fn may_try(&self, now: Moment) -> bool {
        self.refusal.is_none() || self.retry_at <= now
    }

    /// True if it is time to reallocate the log's reserve. The disk must have space for the reserve plus a new log
    /// segment. Otherwise the reserve would be used up again immediately.
    pub fn may_refill(&self, now: Moment) -> bool {
        self.owes_reserve && self.retry_at.max(self.refill_at) <= now && self.has_room_for_more()
    }

    fn has_room_for_more(&self) -> bool {
        self.room == Room::Unknown || (!self.room.is_little() && self.room.free_bytes() >= REFILL_FREE_BYTES)
    }

    /// Returns the next time at which `look` must re-evaluate the disk's condition. That is when a pending operation
    /// times out as stalled, or when a retry is due.
    pub fn next_look(&self, now: Moment) -> Option<Moment> {
        let stalled_at = self.waiting_since().map(|since| since + DISK_STALLED_AFTER).filter(|at| now < *at);
        let refill_at = self.retry_at.max(self.refill_at);
        let refill_at = (self.owes_reserve && self.has_room_for_more()).then_some(refill_at);
        let retry_at = self.refusal.as_ref().map(|_| self.retry_at).filter(|at| now < *at);
        stalled_at.or(retry_at).or(refill_at).map(|at| at.max(now))
    }

    /// True if there is enough disk space to start a checkpoint of about `bytes` bytes. A checkpoint that fills the
    /// disk leaves the log without space for a while, and then has to be repeated.
    pub fn may_checkpoint(&self, bytes: u64) -> bool {
        self.condition != DiskCondition::Full || self.fits_checkpoint(bytes)
    }

    /// True unless the free space is known to be too small for a checkpoint of about `bytes` bytes.
    pub fn fits_checkpoint(&self, bytes: u64) -> bool {
        self.room == Room::Unknown || bytes + CHECKPOINT_ROOM_BYTES <= self.room.free_bytes()
    }

    /// True if the disk is so full that the log must release part of its preallocated reserve. The released space lets
    /// a checkpoint write a few small files, which it must do before it can free more space.
    pub fn needs_reserve_for_relief(&self) -> bool {
        self.condition == DiskCondition::Full
            && self.room != Room::Unknown
            && self.room.free_bytes() < RELIEF_FREE_BYTES
    }

    /// The current state, for status output.
    pub fn report(&self) -> DiskReport {
        let reason = match self.condition {
            DiskCondition::Writable => None,
            DiskCondition::Stalled => Some("a read, write or sync has not completed".to_owned()),
            DiskCondition::Full | DiskCondition::Failing => {
                let refusal = self.refusal.as_ref().map(|(_, reason)| reason.clone());
                let owed = || "the log's reserved disk space must be allocated again".to_owned();
                // An unusable directory explains any other failure.
                let unusable = self.room.is_unusable().then(|| self.room.reason()).flatten();
                Some(unusable.or(refusal).or_else(|| self.room.reason()).unwrap_or_else(owed))
            }
        };
        let is_stalled = self.condition == DiskCondition::Stalled;
        DiskReport {
            condition: self.condition,
            reason,
            stalled_since: if is_stalled { self.waiting_since() } else { None },
            free_bytes: self.room.free_bytes(),
        }
    }
}
