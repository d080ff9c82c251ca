//! Tracks the condition of the disk, and tells the protocol core which kinds of writes the disk currently accepts.

pub(crate) mod device_reads;
pub(crate) mod device_share;

use core::time::Duration;

use rondo_protocol::Event;
use rondo_protocol::event::DiskState;
use rondo_protocol::now::{Instant, Now};
use rondo_storage::{DiskCondition, DiskReport, Room, StoreJob, Takes};

use crate::log::tasks::since_start;
use crate::output::Outputs;
use crate::shard::Shard;

/// The result of checking the shard's file system. The check may block, so a separate thread performs it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskLook {
    /// The free space of the file system.
    pub room: Room,
    /// How long the current file system check has been running, if there is one. This reveals a hung disk even if
    /// nothing is being written.
    pub looking_for: Option<Duration>,
}

impl Shard {
    /// Records the result of a file system check, such as the free space, and reassesses the disk's health.
    pub(crate) fn take_look(&mut self, now: Now, look: DiskLook, out: &mut Outputs) {
        self.room = look.room;
        self.disk.probing(look.looking_for.map(|age| since_start(now).saturating_sub(age)));
        self.look_at_disk(now, out);
    }

    /// Reassesses the disk's condition. Notifies the protocol core if this changes which kinds of writes are accepted.
    pub(crate) fn look_at_disk(&mut self, now: Now, out: &mut Outputs) {
        let before = self.disk.condition();
        self.disk.reading(self.device_reads.unanswered_since().map(|since| since - Instant::default()));
        let takes = self.disk.look(since_start(now), self.room);
        if self.disk.condition() != before {
            self.counters.disk_changes += 1;
            self.log_condition();
            let is_full = self.disk.condition() == DiskCondition::Full;
            self.log.gives_room |= is_full;
            self.jobs.take_back(StoreJob::new(move |store| store.set_full(is_full)));
        }
        if let Some(takes) = takes {
            self.handle(now, Event::DiskChanged { state: state_of(takes) }, out);
        }
    }

    fn log_condition(&self) {
        let DiskReport { condition, reason, .. } = self.disk.report();
        let (shard, reason) = (self.index.0, reason.as_deref().unwrap_or_default());
        match condition {
            DiskCondition::Writable => tracing::info!(shard, "the disk accepts writes again"),
            DiskCondition::Full => tracing::error!(shard, reason, "the disk is full: only deletes are accepted"),
            DiskCondition::Failing => tracing::error!(shard, reason, "the disk is failing: writes are refused"),
            DiskCondition::Stalled => tracing::error!(shard, reason, "the disk is not responding: writes are refused"),
        }
    }

    /// Returns when the disk's condition should next be reassessed, or `None` if only an event can change it.
    pub(crate) fn next_disk_look(&self, now: Now) -> Option<Instant> {
        self.disk.next_look(since_start(now)).map(|at| Instant::default() + at)
    }

    pub fn disk_report(&self) -> DiskReport {
        self.disk.report()
    }
}

fn state_of(takes: Takes) -> DiskState {
    match takes {
        Takes::All => DiskState::Writable,
        Takes::Deletes => DiskState::Full,
        Takes::Nothing => DiskState::Failing,
    }
}
