//! The fast read path: decides which reads this shard answers immediately from memory. It covers gets from clients and
//! fetches from peers.
//!
//! An ordinary get (`get`) becomes an operation, with a plan, an ID, events and effects. A get that needs one copy and
//! finds it in memory waits for nothing, so the driver skips all that:
//!
//! - `plan_own_read` checks the request, and computes the reply's quorum details (its receipt) without a `Plan`. For a
//!   fetch, `may_answer_fetch` checks the epoch and that the local copy is complete.
//! - The driver looks the key up in memory. It rejects a result that may be wrong because data were lost.
//! - `is_served_as_stored` checks the object, if there is one.
//! - The driver replies, and calls `count_own_read` for a get or `on_clock` for a fetch.
//!
//! If a check fails, the request takes the ordinary path. The fast path itself refuses nothing.
//!
//! Without these checks, answers from memory could be wrong. The memtable receives a write before the log is synced, so
//! a crash could undo a value that a client has read. A wounded replica (one that has lost data) could report a lost
//! key as absent. During a ring change, even R = 1 needs an answer in both the current and the next ring.
//!
//! Invariants:
//!
//! 1. A get has the same answer on both paths. `plan_own_read` asserts that its receipt equals that of a `Plan`, and
//!    `shards/driver/tests/own_copies.rs` compares the replies.
//! 2. A get is answered only if this node is a replica, one answer is enough, and both rings have the same replicas.
//!    The same assertion checks that this copy makes the quorum.
//! 3. A returned object is durable. The simulator's checker `shown` detects the planted bug `CopyServedBeforeDurable`.
//! 4. A replica does not answer in a wounded range, unless the key has no other replica (checker `acknowledged`).
//! 5. A returned object has only values that never expire. Tombstones and expiry are left to the ordinary path, which
//!    applies the clock and the horizon of tombstone expiry (checkers `expiry` and `deleted`).
//! 6. A get reads a register here only if it accepts any copy, or if this replica is the only one and votes. It is then
//!    a majority by itself, so the get is linearizable (checkers `versions` and `linearizable`).
//!
//! The comparison with a `Plan` also asserts 4 and 6 for gets. The driver's `copy_in_memory` asserts 3 and 5.

use super::plan::{Access, Plan, deadline, level, wants_majority};
use crate::access::{GuardedAction, Principal};
use crate::node::PeerShard;
use crate::now::Now;
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::repair::messages::RepairCursor;
use crate::ring::KeyRef;
use crate::shard_core::ShardCore;
use crate::ticket::Lsn;
use crate::view::{ConflictPolicy, Keyspace};
use crate::wire::peer::{Doubt, Stamp};
use crate::wire::reply::Receipt;
use crate::wire::request::RequestOptions;
use core::time::Duration;

/// The role of the local copy in answering a get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnRead {
    /// The copy alone answers the get. A linearizable get is that of a register with only this replica.
    Suffices { receipt: Receipt, is_linearizable: bool },
    /// The copy is one answer of a quorum, so [`ShardCore::request`] can use it.
    Counts,
    /// The get must take the ordinary path, which loads the copy if it needs it.
    Unused,
}

impl ShardCore {
    /// Checks whether a get can be answered from the local copy alone, and if so returns the quorum details for the
    /// reply. This fast path avoids the cost of building a full `Plan`.
    #[inline]
    pub fn plan_own_read(&self, now: Now, principal: Principal, key: KeyRef<'_>, options: RequestOptions) -> OwnRead {
        let state = self.state();
        let view = self.view();
        let Some((keyspace, group)) = self.members().place(key) else { return OwnRead::Unused };
        let placement = view.placement(group);
        let replicas = placement.ring.count();
        let is_register = keyspace.policy == ConflictPolicy::Register;
        let is_linearizable = is_register && !options.takes_any_copy;
        if !placement.place(view.me).is_some_and(|place| placement.ring.has(place)) {
            return OwnRead::Unused;
        }
        if placement.ring != placement.next || level(Access::Read, &options, keyspace).required(replicas) != Some(1) {
            return if is_linearizable { OwnRead::Unused } else { OwnRead::Counts };
        }
        if state.is_stopping
            || state.first_contact.is_awaited() && 1 < replicas
            || view.is_copying
            || !view.access.allows(principal, GuardedAction::Read(key.keyspace()))
            || !self.members().owns(key)
            || options.ttl.is_some()
            || is_register && !wants_majority(&options)
            || is_linearizable && !state.local_replica().votes(group, key.token())
            || state.local_replica().is_recovering(group, key.token())
            || deadline(&options, now.instant, now.instant) <= now.instant
        {
            return OwnRead::Unused;
        }
        let receipt =
            Receipt { epoch: view.epoch, coordinator: view.me, replicas, required: 1, answered: 1, strict: true };
        debug_assert_eq!(
            Some(receipt),
            self.receipt_as_planned(now, key, options),
            "invariants 1, 2, 4 and 6: the ordinary path does not answer this get from the local copy alone"
        );
        OwnRead::Suffices { receipt, is_linearizable }
    }

    /// Computes the quorum details that the get's reply would have without the fast path. Debug builds compare them
    /// with the fast path's result. Returns `None` if the local copy alone cannot answer the get.
    fn receipt_as_planned(&self, now: Now, key: KeyRef<'_>, options: RequestOptions) -> Option<Receipt> {
        let local = self.state().local_replica();
        let mut plan = Plan::new(key, Access::Read, options, now.instant, self.members(), local, now).ok()?;
        plan.quorum.record_answer(plan.me?.into());
        plan.quorum.is_reached().then(|| plan.receipt())
    }

    /// True if `object` can be returned to a client unchanged. It must be durable and within the size limits, and
    /// contain no tombstones or expiring values.
    #[inline]
    pub fn is_served_as_stored(&self, object: &EncodedObject, lsn: Lsn) -> bool {
        let mut is_durable = self.state().durability.is_durable(lsn);
        if is_planted(Planted::CopyServedBeforeDurable) {
            is_durable = true;
        }
        is_durable && object.has_only_lasting_values() && object.check_limits().is_ok()
    }

    /// True if a peer's read request may be answered from the local copy on the fast path. Applies the same rules as
    /// the ordinary path in [`crate::replica`].
    #[inline]
    pub fn may_answer_fetch(&self, epoch: u64, key: KeyRef<'_>) -> bool {
        let state = self.state();
        let is_complete = |group| !state.local_replica().is_recovering(group, key.token());
        epoch == self.view().epoch
            && self.members().owns(key)
            && self.members().place(key).is_some_and(|(_, group)| is_complete(group))
    }

    /// The doubt that must go with an answer to a fetch of `key`.
    #[inline]
    pub fn doubt_of(&self, now: Now, key: KeyRef<'_>) -> Option<Doubt> {
        if self.state().leases.is_sure(now.instant) {
            return None;
        }
        self.state().doubt(self.members().place(key)?.1, self.members(), now.instant)
    }

    /// Validates the cursor of a peer's fetch. Returns the local record up to which the peer has merged everything of
    /// the key's replica group.
    pub fn merged_by_peer(&self, key: KeyRef<'_>, cursor: RepairCursor) -> Option<Lsn> {
        let state = self.state();
        state.local_replica().merged_upto(self.view(), self.members().place(key)?.1, cursor)
    }

    /// True if this node is a replica of `key`, and of two objects of it the later one always wins.
    pub fn is_lww_replica(&self, key: KeyRef<'_>) -> bool {
        let is_it =
            |(keyspace, group): (&Keyspace, _)| keyspace.policy == ConflictPolicy::Lww && self.view().is_replica(group);
        self.members().place(key).is_some_and(is_it) && !self.view().is_retiming()
    }

    /// Records a peer's wall clock for skew detection. Call it for a message that bypasses [`ShardCore::handle`].
    #[inline]
    pub fn on_clock(&mut self, now: Now, from: PeerShard, stamp: Stamp) {
        self.state_mut().clock_skew.on_clock(from.node, stamp, now);
    }

    /// Updates the statistics for a get that was answered on the fast path.
    #[inline]
    pub fn count_own_read(&mut self, now: Now, key: KeyRef<'_>) {
        let state = self.state_mut();
        state.request_counters.gets += 1;
        state.request_counters.replies_done += 1;
        state.hot_keys.count(key, now.instant);
        state.late.hedging.note(Duration::ZERO);
    }
}
