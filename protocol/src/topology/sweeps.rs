//! Sweeps: the cluster's agreement on when tombstones and expired objects may be purged.
//!
//! A fixed grace period, like `gc_grace_seconds`, fails when a replica is absent for longer. That replica still has the
//! deleted value, and repair copies it back. One comparison of all replicas is not enough either: a hint or a request
//! in progress can deliver the old value afterwards.
//!
//! A *sweep* is a topology change that only advances three timestamps: `latest`, `swept` and `horizon`. A keeper
//! (voting member) proposes it when the sweep interval has passed and objects wait to be purged. No step of a move may
//! be in progress, and every member must be *settled*. A settled member has compared all its objects with all other
//! replicas since the last sweep. None of these replicas was *wounded* at the time, that is, awaiting repair after a
//! data loss. The member also holds no hints and no keys of dropped keyspaces. Its operations from earlier epochs have
//! ended.
//!
//! ```text
//! a delete ──► latest: everything written from here on has a later time ──► swept: every replica has the tombstone
//!          ──► horizon: no replica, hint or request has anything older, so the tombstone is removed
//! ```
//! `latest`, `swept` and `horizon` are the times of the last three sweeps, newest first. The diagram shows what is
//! guaranteed as each of them passes the time of a delete.
//!
//! Each sweep shifts the three times by one position, so a tombstone needs three sweeps. After the third, reads treat
//! it as absent (`ClusterView::is_gone`), and compaction drops it.
//!
//! Invariants:
//!
//! 1. A sweep requires every member to be settled in the epoch just before it (`ShardCore::is_settled`). An absent
//!    member therefore blocks sweeps. The keepers refuse a proposal that names another epoch.
//! 2. `horizon.time <= swept.time <= latest.time`, and none of them decreases, except as in invariant 7.
//! 3. A shard issues only timestamps later than its latest known sweep (`ShardClock::follow_sweep`). Deletes therefore
//!    need no synchronised clocks.
//! 4. A tombstone counts as absent only when the horizon has reached it.
//! 5. An old copy of a data directory resurrects nothing. A shard that has missed two sweeps marks all its data as
//!    wounded. Repair does not copy objects with times up to `swept` from a wounded replica. The exception is a
//!    receiving replica that is wounded too and knows of no intact replica in the current ring.
//! 6. The time of a sweep is one that most clocks have reached (`ShardCore::majority_time`). By invariant 3, a time in
//!    the future would stop all writes until it has come. The proposer ensures this, and not the voters: Paxos obliges
//!    later proposers to repeat what one voter has accepted, so voters that refuse it would block all other changes.
//! 7. A `latest` in the future may be *retracted* to an earlier time, but not before `swept`. It keeps its epoch. The
//!    result is a sweep that could have been proposed: all that `latest` promises is invariant 3, which holds for any
//!    earlier time too. `swept` and `horizon` are set back only by a correction of the time (`time_corrections`),
//!    because a shard that still has the old ones would drop the writes and tombstones that others then make before them.
//!
//! `Topology::amended` asserts the epoch in invariant 1, and `Sweeps::with` asserts invariant 2. `Put::make` and a
//! register's `write` assert invariant 3. Repair's `on_objects` asserts its part of invariant 5.
//!
//! The remaining conditions span several nodes, so the simulator checks the result. Its checker `deleted` verifies that
//! no read returns a version whose tombstone is behind the horizon, and that all tombstones are eventually purged. A
//! violation can also lose a write. The checker `acknowledged` detects that for the planted bug
//! `GoneAtFirstSweep` (invariant 4). Scenarios cover the invariants 1, 5, 6 and 7.

use crate::causality::Hlc;
use crate::encoding::fields;
use crate::wire::ClockReport;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sweep {
    pub epoch: u64,
    /// The time of this sweep (round of tombstone expiry). A node that knows of the sweep assigns only later timestamps
    /// to its writes.
    pub time: Hlc,
}

/// The last three sweeps (cluster-wide rounds of tombstone expiry). A tombstone may be purged after three sweeps. A
/// field holds its default value until that many sweeps have happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sweeps {
    pub latest: Sweep,
    /// The second-latest sweep (round of tombstone expiry). Every write up to its time has reached all replicas, or was
    /// replaced there by a newer version. Replicas that have lost data are the exception.
    pub swept: Sweep,
    /// The third-latest sweep (round of tombstone expiry). Its time is the purge horizon: tombstones up to that time
    /// count as absent, and may be purged.
    pub horizon: Sweep,
}

fields!(Sweep: epoch, time);
fields!(Sweeps: latest, swept, horizon);

impl Sweeps {
    /// True if a data directory with these sweeps has missed two of the `later` ones (invariant 5).
    pub fn are_outdated_by(self, later: Sweeps) -> bool {
        self.latest.epoch < later.swept.epoch
    }

    #[must_use]
    pub fn with(self, epoch: u64, time: Hlc) -> Sweeps {
        let time = time.max(self.latest.time);
        let next = Sweeps { latest: Sweep { epoch, time }, swept: self.latest, horizon: self.swept };
        // `self` may come from a peer or a disk, so its times may be out of order. Check the result only if they are in
        // order.
        debug_assert!(
            !self.times().is_sorted()
                || next.times().is_sorted() && self.times().into_iter().zip(next.times()).all(|(old, new)| old <= new),
            "invariant 2: the times of {next:?} are out of order, or earlier than those of {self:?}"
        );
        next
    }

    /// Returns the sweeps with the latest one set back to `time`, or `None` if invariant 7 forbids that.
    pub fn retracted(self, time: Hlc) -> Option<Sweeps> {
        let is_allowed = (self.swept.time..self.latest.time).contains(&time);
        is_allowed.then_some(Sweeps { latest: Sweep { time, ..self.latest }, ..self })
    }

    /// The report of a node whose wall clock shows `wall`, without the facts about a shard.
    pub fn clock_report(self, ahead_millis: i32, wall: Hlc) -> ClockReport {
        ClockReport {
            ahead_millis,
            used_ahead_seconds: 0,
            sweep_ahead_seconds: wall.seconds_until(self.latest.time),
            swept_ahead_seconds: wall.seconds_until(self.swept.time),
        }
    }

    /// The times of the three sweeps, oldest first.
    fn times(self) -> [Hlc; 3] {
        [self.horizon.time, self.swept.time, self.latest.time]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retraction_changes_only_the_latest_time_and_never_passes_the_swept_one() {
        let before = Sweeps::default().with(2, Hlc(10)).with(3, Hlc(20));
        let sweeps = before.with(4, Hlc(900));
        assert_eq!(sweeps.retracted(Hlc(30)), Some(before.with(4, Hlc(30))));
        assert_eq!([19, 900, 901].map(|time| sweeps.retracted(Hlc(time))), [None; 3]);
    }
}
