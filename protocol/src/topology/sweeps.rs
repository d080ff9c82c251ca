//! Sweeps: the cluster's agreement on when tombstones and expired objects may be purged.
//!
//! A fixed grace period, like `gc_grace_seconds`, fails when a replica is absent for longer. That replica still has the
//! deleted value, and repair copies it back. One comparison of all replicas is not enough either: a hint or a request
//! in progress can deliver the old value afterwards.
//!
//! A *sweep* is a topology change that only advances the three times below. A keeper (voting member) proposes it when
//! the sweep interval has passed and objects wait to be purged. No ring change may be in progress, and every member
//! must be *settled*. A settled member has compared all its objects with all other replicas since the last sweep, while
//! none of them was wounded (missing lost data). It keeps no hints and no keys of dropped keyspaces. Its operations
//! from earlier epochs have ended.
//!
//! ```text
//! a delete ──► latest: everything written from here on has a later time ──► swept: every replica has the tombstone
//!          ──► horizon: no replica, hint or request has anything older, so the tombstone is removed
//! ```
//! `latest`, `swept` and `horizon` are the times of the last three sweeps, newest first. The diagram shows what is
//! guaranteed as each of them passes the time of a delete.
//!
//! Each sweep moves the times one step on, so a tombstone needs three sweeps. After the third, reads treat it as absent
//! (`ClusterView::is_gone`), and compaction drops it.
//!
//! Invariants:
//!
//! 1. Every member is settled in the epoch that a sweep ends (`ShardCore::is_settled`). An absent member therefore
//!    blocks sweeps. The keepers refuse a proposal that names another epoch.
//! 2. `horizon.time <= swept.time <= latest.time`, and none of them decreases.
//! 3. A shard issues only times later than the latest sweep that it knows (`ShardClock::pass`). Deletes therefore need
//!    no synchronised clocks.
//! 4. A tombstone counts as absent only when the horizon has reached it.
//! 5. An old copy of a data directory resurrects nothing. A shard that has missed two sweeps marks all its data as
//!    wounded. Repair ignores a wounded replica's objects with times up to `swept`, unless the receiving replica is
//!    wounded too and knows no intact one.
//!
//! `Topology::amended` asserts the epoch of 1, and `Sweeps::with` asserts 2. `Put::make` and a register's `write`
//! assert 3. Repair's `on_objects` asserts its part of 5.
//!
//! The rest spans nodes, so the simulator checks the result. Its checker `deleted` verifies that no read returns a
//! version whose tombstone is behind the horizon, and that all tombstones are eventually purged. A violation can also
//! lose a write. The checker `acknowledged` detects that for the planted bug `GoneAtFirstSweep` (4). The expected
//! replies of scenarios detect `HintsHoldUpNoSweep` (1) and `DoubtIgnored` (5).

use crate::causality::Hlc;
use crate::encoding::fields;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sweep {
    pub epoch: u64,
    /// The time of this round of tombstone expiry (sweep). Once a node has learned of the sweep, it gives its writes
    /// only later timestamps.
    pub time: Hlc,
}

/// The last three sweeps (rounds of tombstone expiry). A field has its default value if there have not been that many
/// sweeps yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sweeps {
    pub latest: Sweep,
    /// The second-latest tombstone sweep. Every replica that has not lost data has all writes up to this sweep's time,
    /// or newer versions of them.
    pub swept: Sweep,
    /// The third-latest sweep (round of tombstone expiry). Objects that were deleted up to its time count as absent,
    /// and may be purged.
    pub horizon: Sweep,
}

fields!(Sweep: epoch, time);
fields!(Sweeps: latest, swept, horizon);

impl Sweeps {
    #[must_use]
    pub fn with(self, epoch: u64, time: Hlc) -> Sweeps {
        let time = time.max(self.latest.time);
        let next = Sweeps { latest: Sweep { epoch, time }, swept: self.latest, horizon: self.swept };
        // `self` may come from a peer or a disk, so its order is a condition.
        debug_assert!(
            !self.times().is_sorted()
                || next.times().is_sorted() && self.times().into_iter().zip(next.times()).all(|(old, new)| old <= new),
            "invariant 2: the times of {next:?} are out of order, or earlier than those of {self:?}"
        );
        next
    }

    /// The times of the three sweeps, oldest first.
    fn times(self) -> [Hlc; 3] {
        [self.horizon.time, self.swept.time, self.latest.time]
    }
}
