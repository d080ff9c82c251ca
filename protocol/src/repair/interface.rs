//! The reports of other operations to repair, and the interface of repair for `ShardCore`.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use super::behind_cause::BehindCause;
use super::ended_pull::EndedPull;
use super::rate_limiter::{RepairPauses, RepairTraffic, RepairWork};
use super::scheduler::Tally;
use super::self_checks::kinds::{FailedCheck, SelfCheck};
use super::stalls::Stall;
use super::state::RepairState;
use crate::limits::{FILL_PAGE_BYTES_SERVING, OBJECTS_ANSWER_BYTES};
use crate::membership::Membership;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::{ObjectKey, ReplicaGroup, Token, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::stats::Stats;
use crate::ticket::{Lsn, Ticket};
use crate::trouble::{Trouble, Troubles};
use crate::wire::reply::Refusal;

/// All that other operations may change in the state of repair.
impl Context<'_> {
    /// Queues the outcome of a merge for the pull that has fetched the object.
    pub(crate) fn report_merged(&mut self, pull: Ticket, index: Option<u16>, outcome: Result<(), Refusal>) {
        self.state.repair.merged.push((pull, index, outcome));
    }

    /// Schedules pulls of `group` from all other replicas, because this one has missed a write.
    pub(crate) fn report_missed(&mut self, group: ReplicaGroup) {
        self.state.repair.scheduler.missed_of_any(group, self.now.instant);
    }

    /// Schedules a pull of `group` from `holder`, which has a write that this replica has missed.
    pub(super) fn report_missed_from(&mut self, group: ReplicaGroup, holder: NodeId) {
        self.state.repair.scheduler.missed(group, holder, self.now.instant);
    }

    /// Queues a failed self-check, to which repair responds at the end of the event.
    #[cold]
    pub(crate) fn report_failed_check(&mut self, check: SelfCheck, tokens: TokenRange) {
        self.state.repair.failed_checks.queued.push(FailedCheck { check, tokens });
    }

    /// The next queued failure. The merges and gets that have relied on one wrong cursor count as one.
    #[inline]
    pub(crate) fn take_failed_check(&mut self) -> Option<FailedCheck> {
        let RepairState { failed_checks, scheduler, .. } = &mut self.state.repair;
        let is_known = |failed: &FailedCheck| {
            failed.check.tests_cursor() && scheduler.is_distrusted(scheduler.bits().vnode(failed.tokens.first))
        };
        core::iter::from_fn(|| failed_checks.queued.pop()).find(|failed| !is_known(failed))
    }

    /// Counts a failure, and calls [`RepairState::suspect`].
    pub(super) fn note_failed_check(&mut self, FailedCheck { check, tokens }: FailedCheck) {
        self.state.repair.failed_checks.counts[check as usize] += 1;
        self.state.repair.suspect(tokens, self.now.instant);
    }

    /// Records that `peer` coordinates changes of a register of which it is not a replica.
    pub(crate) fn note_outside_coordinator(&mut self, peer: PeerShard) {
        self.state.repair.scheduler.note_outside_coordinator(peer);
    }

    /// Accounts for a newly stored hint, which has grown its key's object by `grown` bytes in the record `lsn`.
    pub(crate) fn on_hint_stored(&mut self, group: ReplicaGroup, grown: u64, lsn: Lsn) {
        self.state.repair.hints.take(group, grown, lsn);
    }

    /// Charges a scan for a standby, or a batch of its first copy, like a page of a fill. Returns the time until which that
    /// work must pause.
    pub(crate) fn spend_on_standby(&mut self, bytes: u64) -> Option<Instant> {
        let (rate_limiter, now) = (&mut self.state.repair.rate_limiter, self.now.instant);
        rate_limiter.spend(RepairTraffic::Records, bytes, now);
        rate_limiter.rests_until(RepairTraffic::Records, now)
    }

    /// The largest page for a standby. Requests wait while a page is compressed.
    pub(crate) fn standby_page_bytes(&self) -> usize {
        let is_limited = self.state.repair.rate_limiter.is_limited(self.now.instant);
        if is_limited { FILL_PAGE_BYTES_SERVING } else { OBJECTS_ANSWER_BYTES }
    }
}

/// Writes.
impl RepairState {
    /// Prefetches into the CPU cache the fingerprints that writes to these tokens will update.
    #[inline]
    pub(crate) fn prefetch(&self, tokens: impl Iterator<Item = Token> + Clone) {
        self.fingerprints.prefetch(tokens);
    }

    /// Records that log record `lsn` writes or removes `key`.
    #[inline]
    pub(crate) fn on_write(&mut self, group: ReplicaGroup, key: &ObjectKey, lsn: Lsn) {
        self.fingerprints.write(group, key.token());
        self.wounds.replace(key);
        self.history.write(group.vnode, lsn);
    }
}

/// Links.
impl RepairState {
    /// `shards` is the shard count of the peer's node.
    pub(crate) fn on_link_down(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.scheduler.lost(peer, shards, now);
    }

    /// `shards` is the shard count of the peer's node.
    pub(crate) fn on_link_up(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.scheduler.returned(peer, shards, now);
        self.hints.returned(peer, shards, self.scheduler.bits());
    }
}

/// Leases.
impl RepairState {
    /// See [`super::hints::state::Hints::unfetched_by`].
    pub(crate) fn unfetched_hints(&self, node: NodeId) -> Option<impl Iterator<Item = ReplicaGroup>> {
        self.hints.unfetched_by(node)
    }

    /// True if some group is still to be pulled from `peer`, whose node has `shards` shards.
    pub(crate) fn is_behind_shard(&self, peer: PeerShard, shards: NonZeroU16) -> bool {
        self.scheduler.is_behind_shard(peer, shards)
    }

    /// Queues pulls from `peer`, which has taken writes without this replica.
    pub(crate) fn on_writes_missed(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.scheduler.returned(peer, shards, now);
    }
}

/// Cursors.
impl RepairState {
    /// Advances the cursors of `group` ahead of the periodic pulls.
    pub(crate) fn pull_early(&mut self, group: ReplicaGroup, now: Instant) {
        self.scheduler.pull_early(group, now);
    }
}

/// Wounds.
impl RepairState {
    pub(crate) fn is_wounded(&self, vnode: VNode) -> bool {
        self.wounds.touch(vnode)
    }

    /// The wounded virtual nodes, in ascending order.
    pub(crate) fn wounded_vnodes(&self) -> impl ExactSizeIterator<Item = VNode> {
        self.wounds.vnodes()
    }

    /// The ranges that may lack writes after their repair, because the source had lost data too.
    pub(crate) fn uncertain_ranges(&self) -> &BTreeMap<VNode, Vec<TokenRange>> {
        self.wounds.uncertain()
    }

    /// Sets the ranges in which the store has recorded a loss.
    pub(crate) fn set_recorded_losses(&mut self, ranges: Vec<TokenRange>) {
        self.wounds.recorded = ranges;
    }
}

/// The rate of repair.
impl RepairState {
    pub(crate) fn set_has_requests(&mut self, has_requests: bool) {
        self.rate_limiter.set_has_requests(has_requests);
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.rate_limiter.has_work()
    }

    pub(crate) fn charge_work(&mut self, now: Instant, charge: impl FnOnce(RepairWork) -> RepairPauses) {
        let pauses = charge(self.rate_limiter.take_work());
        self.rate_limiter.pause(pauses, now);
    }

    /// True if this shard lacks data, or fills a replica that does. A move adds a copy that nothing lacks, unless a member
    /// is down.
    pub(crate) fn is_restoring_copies(&self, members: &Membership, now: Instant) -> bool {
        let view = members.view();
        let is_reachable = |node| node == view.me || members.reach().peers().any(|peer| peer.node == node);
        if view.is_moving() && view.ring.nodes().iter().all(|node| is_reachable(node.id)) {
            return !self.is_whole();
        }
        !self.is_whole() || self.scheduler.tally().behind != 0 || self.rate_limiter.is_sending_fill(now)
    }
}

/// Progress.
impl RepairState {
    pub(crate) fn behind_cause(&self) -> BehindCause {
        self.scheduler.cause()
    }

    /// The pulls that make no progress.
    pub(crate) fn stalls(&self, now: Instant) -> impl Iterator<Item = Stall> {
        self.stalls.at(now)
    }

    /// The troubles of background work that makes no progress, and that of failed self-checks.
    pub(crate) fn troubles(&self, members: &Membership, now: Instant) -> Troubles {
        let are_overdue = self.hints.are_overdue(|node, vnode| members.is_reachable(node, vnode), now);
        let others = [are_overdue.then_some(Trouble::HintsOverdue), self.suspected().map(|_| Trouble::SelfCheckFailed)];
        self.stalls(now).map(|stall| stall.trouble).chain(others.into_iter().flatten()).collect()
    }

    pub(crate) fn take_ended_pulls(&mut self) -> Vec<EndedPull> {
        self.ended_pulls.replace(Vec::new()).unwrap_or_default()
    }

    /// Makes the next sweep wait for these operations, which have begun in an earlier epoch.
    pub(crate) fn await_before_sweep(&mut self, operations: impl Iterator<Item = Ticket>) {
        self.begun_before = operations.collect();
    }

    /// True if repair does not hold up the next sweep. `is_running` tells whether an operation is in progress.
    pub(crate) fn is_settled(&self, is_running: impl Fn(Ticket) -> bool) -> bool {
        self.is_whole()
            && self.scheduler.has_heard_all()
            && self.hints.is_empty()
            && !self.begun_before.iter().copied().any(is_running)
    }

    pub(crate) fn foreign_keys(&self) -> Option<super::ForeignKeys> {
        self.hints.foreign_keys()
    }

    /// The counters and gauges of repair. All other fields are 0.
    pub(crate) fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        self.counters.add_stats(&mut stats);
        let Tally { pairs, behind, put_off, asked, cursors, .. } = self.scheduler.tally();
        Stats {
            pulls_done: self.pulls_done,
            self_checks_failed: self.failed_checks.counts,
            fingerprint_bytes: self.fingerprints.bytes() as u64,
            fill_bytes_a_second: self.rate_limiter.fill_rate(),
            hint_bytes: self.hints.bytes(),
            hint_bytes_max: self.hints.bytes_max(),
            vnodes_wounded: self.wounds.vnodes().len() as u64,
            pairs: pairs as u64,
            pairs_with_cursor: cursors as u64,
            pairs_behind: behind as u64,
            pairs_put_off: put_off as u64,
            pairs_asked: asked as u64,
            ..stats
        }
    }
}
