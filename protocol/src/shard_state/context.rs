//! The state and helper methods that all requests of a shard share: time, cluster view, log position, clock and
//! effects.
//!
//! Requests have access to this context, but not to each other.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::clock_skew::ClockSkew;
use super::durability::{Durability, Waiter};
use super::first_contact::FirstContact;
use super::shard_clock::ShardClock;
use super::stop_notice::StopNotice;
use crate::causality::{ClockError, Dot, Hlc};
use crate::coordinator::counted_cover::CountedCover;
use crate::coordinator::flow::state::Flow;
use crate::coordinator::late_replicas::{LateRank, LateReplicas, stuck_at};
use crate::coordinator::plan::Plan;
use crate::coordinator::remedies::Remedies;
use crate::coordinator::requester::Requester;
use crate::coordinator::sharing::Sharing;
use crate::coordinator::write_back::operation::WriteBackStep;
use crate::effect::{Effect, Effects, Record, RequestTimings};
use crate::event::LoadResult;
use crate::hot_keys::HotKeys;
use crate::key_list::messages::KeyAnswer;
use crate::leases::state::Leases;
use crate::limits::{BUSY_RETRY_AFTER, HEDGE_DELAY_MIN, STUCK_LATENCY_TIMES};
use crate::membership::Membership;
use crate::node::PeerShard;
use crate::now::{Instant, Now};
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::register::Registers;
use crate::repair::future_keys::state::FutureSearches;
use crate::repair::read_repair::state::ReadRepairs;
use crate::repair::state::RepairState;
use crate::repair::trims::state::Trims;
use crate::repair::{DroppedKeyspaces, LocalReplica};
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{ObjectKey, ReplicaGroup, Token, TokenRange};
use crate::rollback::state::RollbackCheck;
use crate::standby::state::StandbyState;
use crate::stats::{ReadCounters, ReplicaCounters, RequestCounters, WriteCounters};
use crate::ticket::{Lsn, Ticket};
use crate::trouble::{Trouble, Troubles};
use crate::view::ConflictPolicy;
use crate::watch::feed::feeds::Feeds;
use crate::watch::watches::Watches;
use crate::wire::peer::{Doubt, PeerMessage};
use crate::wire::reply::{DataReply, Refusal};

/// The state of a shard, apart from its membership and its operations in progress.
#[derive(Debug)]
pub(crate) struct CoreState {
    pub(crate) clock: ShardClock,
    pub(crate) clock_skew: ClockSkew,
    pub(crate) durability: Durability,
    pub(crate) late: LateReplicas,
    pub(crate) remedies: Remedies,
    pub(crate) flow: Flow,
    /// Buffer from which new objects are allocated.
    pub(crate) arena: BytesMut,
    /// The keys that are being loaded from the store for waiting writes. Maps a key's token to the ID of its load
    /// operation. If two keys have the same token, their writes share a queue, which is harmless.
    pub(crate) loading: BTreeMap<Token, Ticket>,
    /// Operations outside `repair` use [`CoreState::local_replica`] and the reports in `repair/interface.rs`.
    pub(crate) repair: RepairState,
    pub(crate) read_repairs: ReadRepairs,
    pub(crate) dropped_keyspaces: DroppedKeyspaces,
    pub(crate) trims: Trims,
    pub(crate) future_keys: FutureSearches,
    pub(crate) sharing: Sharing,
    pub(crate) registers: Registers,
    /// This shard's answers to its own key listing requests, for when it is both coordinator and replica. They are
    /// queued until the end of the current event.
    pub(crate) key_answers: Vec<(Ticket, KeyAnswer)>,
    /// Queued replies for key listings, delivered at the end of the current event. A listing runs a get for each key on
    /// which the replicas disagree. Each entry holds the listing's ID, the key's index in the listing, and the get's
    /// reply.
    pub(crate) key_gets: Vec<(Ticket, u32, DataReply)>,
    pub(crate) watches: Watches,
    pub(crate) feeds: Feeds,
    pub(crate) standby: StandbyState,
    /// Pending steps of write-backs, queued until the end of the current event. A write-back copies the result of a
    /// read to a majority of the replicas.
    pub(crate) write_backs: Vec<WriteBackStep>,
    pub(crate) hot_keys: HotKeys,
    /// `None` unless a simulation collects them.
    pub(crate) counted_covers: Option<Vec<CountedCover>>,
    pub(crate) request_counters: RequestCounters,
    pub(crate) read_counters: ReadCounters,
    pub(crate) write_counters: WriteCounters,
    pub(crate) replica_counters: ReplicaCounters,
    /// True while the store cannot keep up with writes. New writes are then refused.
    pub(crate) is_overloaded: bool,
    pub(crate) first_contact: FirstContact,
    pub(crate) rollback: RollbackCheck,
    pub(crate) leases: Leases,
    pub(crate) is_stopping: bool,
    pub(crate) stop_notice: StopNotice,
}

/// The inputs of the current event, which operations only read, and the state and effects that they change.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) members: &'a Membership,
    pub(crate) state: &'a mut CoreState,
    pub(crate) effects: &'a mut Effects,
}

impl Context<'_> {
    /// Sends `message` to the node at index `place` of the plan's preference list, addressed to the shard that owns the
    /// key. Returns false and sends nothing if that shard is unreachable.
    #[inline]
    pub(crate) fn send(&mut self, plan: &Plan, place: usize, message: PeerMessage) -> bool {
        let Some(to) = self.peer_at(plan, place) else { return false };
        self.state.flow.windows.on_sent(to, &message, self.now.instant);
        self.state.late.on_sent(to, &message, self.now.instant);
        self.effects.push(Effect::Send { to, epoch: plan.epoch, message });
        true
    }

    /// The shard that owns the key on the node at index `place` of the plan's preference list. `None` if that shard is
    /// unreachable, or if the node is this one.
    #[inline]
    pub(crate) fn peer_at(&self, plan: &Plan, place: usize) -> Option<PeerShard> {
        self.members.reach().owner(plan.nodes(self.members.view())[place], plan.group.vnode)
    }

    /// Returns the reachable node in `among` that is least late. Of equally late ones it prefers the local copy, and
    /// then the order of the preference list. This node is skipped if its copy does not count in `plan`.
    #[inline]
    pub(crate) fn least_late(&self, plan: &Plan, among: ReplicaSet) -> Option<usize> {
        let (state, now) = (&*self.state, self.now.instant);
        let mine = plan.me.map(usize::from).filter(|me| among.has(*me));
        let mut best = mine.map(|me| (state.late.rank_of_own(now), me));
        for place in among.places() {
            if best.is_some_and(|(rank, _)| rank == LateRank::IN_TIME) {
                break;
            }
            let Some(peer) = self.peer_at(plan, place) else { continue };
            let rank = state.late.rank_of(peer, now);
            if best.is_none_or(|(least, _)| rank < least) {
                best = Some((rank, place));
            }
        }
        best.map(|(_, place)| place)
    }

    /// How late the node at index `place` of the plan's preference list is. That may be this node's own disk.
    pub(crate) fn rank_at(&self, plan: &Plan, place: usize) -> LateRank {
        let (late, now) = (&self.state.late, self.now.instant);
        self.peer_at(plan, place).map_or_else(|| late.rank_of_own(now), |peer| late.rank_of(peer, now))
    }

    /// True if a get that began at `begun` is stuck at one replica while the one at `next` is not. It then needs no
    /// budget to hedge: the hedges of other gets may keep that empty, and a hung disk does not make its node silent.
    pub(crate) fn is_get_stuck(&self, plan: &Plan, begun: Instant, next: usize) -> bool {
        let (now, waited) = (self.now.instant, self.now.instant - begun);
        let is_quick = |peer| self.state.late.read_latency(peer, now) * STUCK_LATENCY_TIMES <= waited;
        stuck_at(begun, plan.deadline) <= now
            && self.rank_at(plan, next).is_far_below(waited)
            && self.peer_at(plan, next).is_none_or(is_quick)
    }

    /// When a get that the budget has denied its hedge tries again: after twice the time, because the useful hedges of
    /// other gets refill the budget, or when it counts as stuck.
    pub(crate) fn next_hedge_at(&self, plan: &Plan, begun: Instant) -> Instant {
        let (now, stuck_at) = (self.now.instant, stuck_at(begun, plan.deadline));
        let again = now + (now - begun).max(HEDGE_DELAY_MIN);
        again.min(if now < stuck_at { stuck_at } else { plan.deadline })
    }

    /// Sends `message` to a peer's shard, tagged with the current topology epoch.
    pub(crate) fn send_back(&mut self, to: PeerShard, message: PeerMessage) {
        self.state.late.on_sent(to, &message, self.now.instant);
        self.effects.push(Effect::Send { to, epoch: self.members.epoch(), message });
    }

    /// Requests a load of `key` from the local store. The result goes to the operation identified by `ticket`.
    pub(crate) fn load(&mut self, ticket: Ticket, key: &ObjectKey) {
        self.state.late.on_load(self.now.instant);
        self.effects.push(Effect::Load { ticket, key: key.clone() });
    }

    /// Returns `found`, or nothing if it is a deleted or expired object that a sweep has purged.
    #[inline]
    pub(crate) fn unless_purged(&self, found: LoadResult) -> LoadResult {
        let is_gone = |purge_at| self.members.view().is_gone(purge_at);
        match &found {
            LoadResult::Object { object, .. } if object.purge_at().is_some_and(is_gone) => LoadResult::Nothing,
            LoadResult::Object { .. } | LoadResult::Nothing | LoadResult::Lost | LoadResult::Unreadable => found,
        }
    }

    /// Requests a scan of `ranges` in the local store. The result goes to the operation identified by `ticket`.
    pub(crate) fn scan(&mut self, ticket: Ticket, ranges: Vec<TokenRange>, whole: bool) {
        self.effects.push(Effect::Scan { ticket, ranges, whole, keyspace: None, entries_max: usize::MAX });
    }

    /// Requests a scan of `ranges` that lists only the key names of `keyspace`.
    pub(crate) fn scan_keyspace(&mut self, ticket: Ticket, ranges: Vec<TokenRange>, keyspace: Bytes) {
        self.scan_names(ticket, ranges, keyspace, usize::MAX);
    }

    /// Like [`Context::scan_keyspace`], for a page of about `entries_max` entries at most.
    pub(crate) fn scan_names(&mut self, ticket: Ticket, ranges: Vec<TokenRange>, keyspace: Bytes, entries_max: usize) {
        self.effects.push(Effect::Scan { ticket, ranges, whole: false, keyspace: Some(keyspace), entries_max });
    }

    /// Advances the hybrid clock past `seen`, a time from a client or a peer. Fails if that is too far in the future.
    #[inline]
    pub(crate) fn observe(&mut self, seen: Hlc) -> Result<(), ClockError> {
        self.state.clock.observe(self.now, seen)
    }

    /// Checks that the disk allows [`Context::append`] for `object`. A full disk still takes tombstones.
    #[inline]
    pub(crate) fn check_append(&self, object: &EncodedObject) -> Result<(), Refusal> {
        self.state.durability.check_append(object.is_deleted())
    }

    /// Checks that the disk allows merging `object`. A full disk takes a delete, also one that leaves other siblings, if
    /// `has_version` is true for those.
    #[inline]
    pub(crate) fn check_merge(&self, object: &EncodedObject, has_version: impl Fn(Dot) -> bool) -> Result<(), Refusal> {
        let durability = &self.state.durability;
        durability.check_append(false).or_else(|_| {
            let mut values = object.siblings().filter(|sibling| sibling.kind.value().is_some());
            let has_tombstone = object.siblings().any(|sibling| sibling.kind.value().is_none());
            durability.check_append(object.is_deleted() || has_tombstone && values.all(|value| has_version(value.dot)))
        })
    }

    /// Appends the new object of `key` to the log. If the hybrid clock needs a higher upper bound, that bound is logged
    /// first. Otherwise the clock could restart after a crash at a time earlier than the object's timestamp.
    pub(crate) fn append(&mut self, group: ReplicaGroup, key: &ObjectKey, object: &EncodedObject) -> Lsn {
        debug_assert_eq!(Some(group), self.members.group(key), "the group is that of the current view");
        self.raise_bound();
        if self.state.feeds.is_active() && self.members.view().is_present(group) {
            self.state.feeds.record(key, object, self.now.instant);
        }
        self.write(group, key, Record::Object { key: key.clone(), object: object.clone() })
    }

    /// Copies `key` into the arena that holds the objects.
    pub(crate) fn copy_key(&mut self, key: &ObjectKey) -> ObjectKey {
        key.copied_to(&mut self.state.arena)
    }

    /// True if the disk allows [`Context::remove`].
    pub(crate) fn may_remove(&self) -> bool {
        self.state.durability.check_append(true).is_ok()
    }

    /// Appends a log record that removes `key`.
    pub(crate) fn remove(&mut self, group: ReplicaGroup, key: &ObjectKey) {
        self.write(group, key, Record::Removed { key: key.clone() });
    }

    fn write(&mut self, group: ReplicaGroup, key: &ObjectKey, record: Record) -> Lsn {
        let lsn = self.state.durability.count_append();
        self.state.repair.on_write(group, key, lsn);
        self.state.watches.on_write(key, &record, self.now.instant);
        self.effects.push(Effect::Append { lsn, record });
        lsn
    }

    /// Appends a new upper bound for the hybrid clock to the log, if one is needed.
    pub(crate) fn raise_bound(&mut self) {
        if let Some(bound) = self.state.clock.take_bound_to_append(self.now) {
            self.append_bound(bound);
        }
    }

    /// Raises the bound by one step after a change that has no record in the log, so that the peers notice if a rollback
    /// undoes it. The wall clock stays out of it, because a wrong one would stop the writes of a shard that had none.
    pub(crate) fn log_progress(&mut self) {
        if self.state.durability.check_append(false).is_ok() {
            let bound = self.state.clock.take_step_to_append();
            self.append_bound(bound);
        }
    }

    fn append_bound(&mut self, bound: Hlc) {
        let lsn = self.state.durability.count_append();
        self.effects.push(Effect::Append { lsn, record: Record::HlcBound(bound) });
        self.state.durability.park(lsn, Waiter::Bound(bound));
    }

    /// If the disk is slow, logs the hybrid clock's next timestamp limit in advance, even if there are no writes. A
    /// later write then need not wait for that limit to be synced before it gets a timestamp.
    pub(crate) fn renew_bound_on_slow_disk(&mut self) {
        let state = &self.state;
        if state.clock.wants_renewal() && !state.is_stopping && state.durability.check_append(false).is_ok() {
            self.raise_bound();
        }
    }

    /// Resumes the operation of `ticket` when the hybrid clock has a higher durable bound, or the disk refuses writes.
    pub(crate) fn await_bound(&mut self, ticket: Ticket) {
        self.state.clock.await_bound(ticket);
    }

    /// The last record of the log, which may not be durable yet.
    pub(crate) fn appended(&self) -> Lsn {
        self.state.durability.appended()
    }

    /// Returns true if record `lsn` is durable. Otherwise the operation of `ticket` is resumed once it is.
    pub(crate) fn await_durable(&mut self, lsn: Lsn, ticket: Ticket) -> bool {
        let is_durable = self.state.durability.is_durable(lsn);
        if !is_durable {
            self.state.durability.park(lsn, Waiter::Operation(ticket));
        }
        is_durable
    }

    /// Returns true if all log records appended so far are durable. Otherwise the operation of `ticket` is resumed once
    /// they are.
    pub(crate) fn await_all_durable(&mut self, ticket: Ticket) -> bool {
        self.await_durable(self.state.durability.appended(), ticket)
    }

    /// Returns `object` as readers see it now, with expired values shown as deleted. The stored bytes stay unchanged,
    /// so that replicas with different clocks store identical objects. Fails if the object has an expiry time and this
    /// node's clock is known to be wrong.
    #[inline]
    pub(crate) fn with_expiry_applied(&mut self, object: EncodedObject) -> Result<EncodedObject, Refusal> {
        match object.expires_at() {
            None => Ok(object),
            Some(_) if self.state.clock_skew.is_ours_off(self.now) => Err(Refusal::ClockSkew),
            Some(expiry) if self.now.wall < expiry => Ok(object),
            Some(_) => Ok(object.at(self.now.wall, &mut self.state.arena)),
        }
    }

    /// Replies to a request immediately, with all its wait times recorded as zero.
    pub(crate) fn answer(&mut self, requester: Requester, reply: DataReply) {
        let now = self.now.instant;
        self.answer_after(now, Some(now), requester, reply);
    }

    /// Replies to a request and updates the reply statistics. `begun` is when the request started, and `own_at` is when
    /// it stopped waiting for the local disk.
    #[inline]
    pub(crate) fn answer_after(
        &mut self,
        begun: Instant,
        own_at: Option<Instant>,
        requester: Requester,
        reply: DataReply,
    ) {
        match requester {
            Requester::Client(origin) | Requester::Watcher(origin) => {
                self.count(&reply);
                let answered = self.now.instant;
                let timings = RequestTimings { begun, own_copy: own_at.unwrap_or(answered), answered };
                self.effects.push(Effect::Reply { origin, reply, timings });
            }
            Requester::Peer { peer, ticket } => self.send_back(peer, PeerMessage::Forwarded { ticket, reply }),
            Requester::KeyList { ticket, place } => self.state.key_gets.push((ticket, place, reply)),
        }
    }

    /// Replies with a refusal: the request has had no effect.
    pub(crate) fn refuse(&mut self, requester: Requester, refusal: Refusal) {
        self.answer(requester, refused(refusal));
    }

    fn count(&mut self, reply: &DataReply) {
        let counters = &mut self.state.request_counters;
        counters.in_flight -= 1;
        match reply {
            DataReply::Found { .. }
            | DataReply::NotFound { .. }
            | DataReply::Stored { .. }
            | DataReply::Changed { .. }
            | DataReply::Conflict { .. }
            | DataReply::Edited { .. }
            | DataReply::Watched { .. }
            | DataReply::Keys { .. } => counters.replies_done += 1,
            DataReply::Refused { refusal, .. } => {
                counters.replies_refused += 1;
                counters.quorum_failures += u64::from(*refusal == Refusal::NotEnoughReplicas);
            }
            DataReply::Unknown { .. } => {
                counters.replies_unknown += 1;
                counters.quorum_failures += 1;
            }
        }
    }
}

impl CoreState {
    #[inline]
    pub(crate) fn local_replica(&self) -> LocalReplica<'_> {
        LocalReplica::new(&self.repair)
    }

    /// The nodes that may have acknowledged a write of `group` without this replica, if they are a quorum.
    #[inline]
    pub(crate) fn doubt(&self, group: ReplicaGroup, members: &Membership, now: Instant) -> Option<Doubt> {
        if self.leases.is_sure(now) { None } else { self.leases.doubt(group, members, self.local_replica(), now) }
    }

    /// Checks that the state of the disk and the clock skew allow this shard to write.
    #[inline]
    pub(crate) fn check_write(&self, is_tombstone: bool, now: Now) -> Result<(), Refusal> {
        self.durability.check_append(is_tombstone)?;
        if self.clock_skew.is_ours_off(now) { Err(Refusal::ClockSkew) } else { Ok(()) }
    }

    /// True if one of this shard's virtual nodes has too few reachable replicas for a quorum. A replica counts as
    /// unreachable if its clock is too far from this node's.
    fn lacks_quorum(&self, members: &Membership, now: Now) -> bool {
        let (view, far) = (members.view(), self.clock_skew.far_peers(now));
        let reaches_all = view.ring.nodes().iter().all(|node| node.id == view.me || members.reach().is_whole(node.id));
        if is_planted(Planted::MissingQuorumUnreported) {
            return false;
        }
        if reaches_all && far.is_empty() {
            return false;
        }
        let answers = |vnode, node| match node == view.me {
            true => !self.repair.is_wounded(vnode),
            false => members.is_reachable(node, vnode) && !far.contains(&node),
        };
        members.own_vnodes().any(|vnode| view.lacks_quorum(vnode, |node| answers(vnode, node)))
    }

    /// Returns the health problems that currently make this shard refuse or delay requests.
    pub(crate) fn troubles(&self, members: &Membership, now: Now) -> Troubles {
        let has_registers =
            || members.view().keyspaces.iter().any(|keyspace| keyspace.policy == ConflictPolicy::Register);
        let troubles = [
            (Trouble::DiskFull, self.durability.check_append(false) == Err(Refusal::DiskFull)),
            (Trouble::DiskFailing, self.durability.is_failing()),
            (Trouble::ClockApart, self.clock_skew.is_ours_off(now)),
            (Trouble::ClockAhead, self.clock.is_ahead(now)),
            (Trouble::FutureVersions, self.future_keys.known(now.wall).is_some() && !self.clock_skew.is_ours_off(now)),
            (Trouble::MovePaused, self.repair.is_move_paused(members.view())),
            (Trouble::Stopping, self.is_stopping),
            (Trouble::NonVoting, self.repair.is_non_voting() && has_registers()),
            (Trouble::NoQuorum, self.lacks_quorum(members, now)),
            (Trouble::DiskSlow, self.clock.has_slow_disk(now.instant)),
        ];
        let own: Troubles =
            troubles.into_iter().filter_map(|(trouble, is_there)| is_there.then_some(trouble)).collect();
        own.and(self.repair.troubles(members, now.instant))
    }
}

pub(crate) fn refused(refusal: Refusal) -> DataReply {
    DataReply::Refused { refusal, retry_after: (refusal == Refusal::Busy).then_some(BUSY_RETRY_AFTER) }
}
