//! I/O on the sorted runs of each shard: reads that complete late, out of order or damaged, and compaction steps
//! interleaved with all other events.

use core::time::Duration;
use std::io;

use rondo_driver::ReadId;
use rondo_storage::{Compacted, DeviceOperation, PageRead};

use super::{Occurrence, ShardLife, World};
use crate::checkers::runs::check_cache;
use crate::random::Permille;
use crate::shard_event::ShardEvent;

/// The share of reads that take up to [`LATE_MAX`], which is long enough for several checkpoints.
const LATE: Permille = Permille(50);
const LATE_MAX: Duration = Duration::from_millis(400);
/// The share of reads that fail, are short or have a flipped bit, although the file is intact.
const DAMAGED: Permille = Permille(60);
/// The retry interval for a hung disk, and the maximum time until the next compaction step.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

impl World {
    /// Schedules the completion of a read.
    pub(super) fn plan_read(&mut self, of: ShardLife, id: ReadId, pages: PageRead) {
        let (quickest, slowest) = self.profile.disk.latency;
        let is_late = self.profile.is_cold && self.faults_on && self.random.happens(LATE);
        let time = self.random.time(quickest, if is_late { LATE_MAX.max(slowest) } else { slowest });
        let slowness = self.nodes[of.seat.0].sorted[usize::from(of.shard.0)].directory().slowness();
        let time = if is_late { time } else { time * slowness };
        let time = self.device_time(of, DeviceOperation::ColdRead).unwrap_or(time);
        self.schedule.after(time, Occurrence::Shard(of, ShardEvent::Read(id, pages)));
    }

    pub(super) fn read_ended(&mut self, of: ShardLife, id: ReadId, pages: PageRead) {
        let place = usize::from(of.shard.0);
        if self.nodes[of.seat.0].disks[place].is_hung() {
            return self.schedule.after(AGAIN_AFTER, Occurrence::Shard(of, ShardEvent::Read(id, pages)));
        }
        let mut bytes = pages.perform();
        drop(pages);
        if !self.profile.has_costs && self.random.happens(DAMAGED) {
            bytes = bytes.and_then(|bytes| self.damage(bytes));
        }
        self.coverage.device_reads += 1;
        self.drive(of, "read", |driver, now, out| match bytes {
            Ok(mut bytes) => driver.read_done(now, id, Ok(&mut bytes), out),
            Err(error) => driver.read_done(now, id, Err(error), out),
        });
        // The check reads the whole store, which is too slow for a run with thousands of keys.
        if self.profile.has_costs {
            return;
        }
        let node = &self.nodes[of.seat.0];
        let shard = node.shards().get(place).filter(|shard| !shard.core().repair_claims().is_changing_in_bulk());
        let sorted = &node.sorted[place];
        let checked = shard.map(|shard| check_cache(shard.driver.store(), &sorted.content(), || sorted.gaps()));
        if let Some(Err(what)) = checked {
            self.broken("runs", format!("{:?}: {what}", self.place(of)));
        }
    }

    fn damage(&mut self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        // Records begin at the start of a run's second page.
        let at = self.random.index(bytes.len().clamp(1, 400));
        match (self.random.index(4), bytes.get_mut(at)) {
            (0, _) | (_, None) => return Err(io::Error::other("the simulated disk fails to read")),
            (1, _) => bytes.truncate(at),
            (_, Some(byte)) => *byte ^= 1 << self.random.index(8),
        }
        Ok(bytes)
    }

    /// Schedules a compaction step, if the store has changed and none is scheduled.
    pub(super) fn plan_compaction(&mut self, of: ShardLife) {
        let (node, place) = (&mut self.nodes[of.seat.0], usize::from(of.shard.0));
        let is_due = node.sorted[place].is_compaction_due();
        let Some(shard) = node.shards_mut().get_mut(place).filter(|_| is_due) else { return };
        if !core::mem::replace(&mut shard.is_compaction_planned, true) {
            let time = self.random.time(AGAIN_AFTER / 100, AGAIN_AFTER);
            self.schedule.after(time, Occurrence::Shard(of, ShardEvent::Compact));
        }
    }

    pub(super) fn compact(&mut self, of: ShardLife) {
        let (node, place) = (&mut self.nodes[of.seat.0], usize::from(of.shard.0));
        let Some(shard) = node.shards_mut().get_mut(place) else { return };
        shard.is_compaction_planned = false;
        match node.sorted[place].compact() {
            Ok(step) => {
                self.coverage.pieces_merged += u64::from(step == Some(Compacted::Piece));
                self.check_replica(of);
                self.spring_traps(of.seat);
                self.plan_compaction(of);
            }
            Err(what) => self.broken("runs", format!("{:?}: {what}", self.place(of))),
        }
    }
}
