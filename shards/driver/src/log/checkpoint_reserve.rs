//! Decides how much disk space is set aside for checkpoints.
//!
//! A delete frees space only after its checkpoint, which must also write the values that share its memtable. So a file
//! holds that much space, and grows with the memtables. It is deleted when a checkpoint would not fit otherwise.
//!
//! ```text
//! follows the memtables ──a checkpoint does not fit──► released ──a checkpoint has ended, the disk takes puts──► follows
//! ```

use rondo_protocol::now::Instant;
use rondo_storage::{DiskCondition, ShardStore};

use super::HousekeepingTask;
use crate::disk::DiskMonitor;
use crate::limits::{CHECKPOINT_RESERVE_SHRINKS_AFTER, RELIEF_INTERVAL};

#[derive(Debug, Default)]
pub(crate) struct CheckpointReserve {
    /// The size that was last asked of the housekeeper. `None` after a start or an error, when the file may have any.
    bytes: Option<u64>,
    /// The size that the housekeeper must set next.
    due: Option<u64>,
    /// The number of checkpoints that had ended when the space was last released.
    released_after: Option<u64>,
    /// When the memtables last needed all of `bytes`.
    needed_at: Instant,
    retry_at: Instant,
}

impl CheckpointReserve {
    /// Chooses the next size. `is_awaited` is true if a job waits for a checkpoint, or one has failed.
    pub(crate) fn plan(&mut self, now: Instant, store: &mut ShardStore, disk: &DiskMonitor, is_awaited: bool) {
        if now < self.retry_at || matches!(disk.condition(), DiskCondition::Failing | DiskCondition::Stalled) {
            return;
        }
        let is_wanted = is_awaited || store.checkpoint_due() || disk.is_full() && store.would_free_room();
        if is_wanted && !disk.fits_checkpoint(store.checkpoint_bytes()) {
            return self.release(store);
        }
        let wanted = store.checkpoint_reserve_bytes();
        if self.bytes <= Some(wanted) {
            self.needed_at = now;
        }
        let is_due = self.bytes < Some(wanted) || CHECKPOINT_RESERVE_SHRINKS_AFTER <= now - self.needed_at;
        let is_released = || self.released_after == Some(store.stats().checkpoints_total);
        if is_due && !disk.is_full() && !is_released() {
            (self.bytes, self.due) = (Some(wanted), Some(wanted));
        }
    }

    fn release(&mut self, store: &mut ShardStore) {
        if self.bytes != Some(0) {
            (self.bytes, self.due) = (Some(0), Some(0));
            self.released_after = Some(store.stats().checkpoints_total);
            // With the released space the disk may take puts again, which must not use it up before the checkpoint.
            store.want_checkpoint();
        }
    }

    #[inline]
    pub(crate) fn take_task(&mut self) -> Option<HousekeepingTask> {
        self.due.take().map(HousekeepingTask::ReserveForCheckpoints)
    }

    /// Records that the housekeeper could not set the size.
    pub(crate) fn retry_later(&mut self, now: Instant) {
        (self.bytes, self.retry_at) = (None, now + RELIEF_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use rondo_protocol::causality::Hlc;
    use rondo_protocol::now::Now;
    use rondo_protocol::ring::Token;
    use rondo_storage::{LogRecord, Lsn, Room, StoreLimits};

    use super::*;
    use crate::disk::DiskLook;

    const MIB: u64 = 1 << 20;
    const AMPLE: Room = Room::Enough { free_bytes: 1 << 40 };
    const NONE: Room = Room::Little { free_bytes: 0 };

    struct Bench {
        reserve: CheckpointReserve,
        store: ShardStore,
        disk: DiskMonitor,
    }

    impl Bench {
        fn new() -> Bench {
            let store = ShardStore::new(StoreLimits::default(), 8, Lsn(0), 0, true);
            Bench { reserve: CheckpointReserve::default(), store, disk: DiskMonitor::default() }
        }

        fn put(&mut self, mib: u64) {
            for _ in 0..mib {
                let (lsn, object) = (self.store.last_lsn().next(), vec![0; 1_000_000].into());
                self.store.append(lsn, LogRecord::Object { token: Token(lsn.0.into()), routed: b"k", object });
            }
        }

        fn delete(&mut self) {
            self.store.append(self.store.last_lsn().next(), LogRecord::Removed { token: Token(1), routed: b"k" });
        }

        fn checkpoint(&mut self) {
            self.store.committed(self.store.last_lsn());
            let upto = self.store.freeze().expect("it is durable").last_lsn();
            self.store.checkpointed(upto);
        }

        /// The size in MiB that is asked of the housekeeper, if it changes.
        fn tick(&mut self, second: u64, room: Room) -> Option<u64> {
            let now = Now { instant: Instant::from_millis(1000 * second), wall: Hlc(0) };
            self.disk.take_look(now, DiskLook { room, ..DiskLook::default() });
            self.disk.assess(now, None);
            self.reserve.plan(now.instant, &mut self.store, &self.disk, false);
            self.reserve.due.take().map(|bytes| bytes / MIB)
        }
    }

    #[test]
    fn the_reserve_is_empty_at_first_stays_ahead_of_the_memtable_and_shrinks_when_idle() {
        let mut bench = Bench::new();
        assert_eq!([bench.tick(0, AMPLE), bench.tick(1, AMPLE)], [Some(0), None]);
        bench.put(19);
        assert_eq!(bench.tick(2, AMPLE), Some(24));
        bench.checkpoint();
        assert_eq!([61, 62, 63].map(|second| bench.tick(second, AMPLE)), [None, Some(4), None]);
    }

    #[test]
    fn a_delete_on_a_full_disk_releases_the_reserve_until_its_checkpoint_has_ended() {
        let mut bench = Bench::new();
        bench.put(19);
        assert_eq!([bench.tick(0, AMPLE), bench.tick(100, NONE)], [Some(24), None]);
        bench.delete();
        assert_eq!([bench.tick(101, NONE), bench.tick(102, AMPLE)], [Some(0), None]);
        assert!(bench.store.checkpoint_due());
        bench.checkpoint();
        assert_eq!([bench.tick(103, NONE), bench.tick(104, AMPLE)], [None, Some(4)]);
    }

    #[test]
    fn a_start_on_a_full_disk_keeps_the_file_of_the_last_life_for_the_first_delete() {
        let mut bench = Bench::new();
        bench.put(19);
        assert_eq!(bench.tick(100, NONE), None);
        bench.delete();
        assert_eq!(bench.tick(101, NONE), Some(0));
    }
}
