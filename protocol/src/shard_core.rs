//! The protocol state machine of a shard, which does no I/O. It passes each event to the operation that the event
//! belongs to.
//!
//! Each kind of operation has its own module. All of them share the `Context`.

mod messages;
mod partners;
mod queries;

use core::num::NonZeroU16;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;

use crate::coordinator::flow::state::Flow;
use crate::coordinator::late_replicas::LateReplicas;
use crate::coordinator::remedies::Remedies;
use crate::coordinator::sharing::Sharing;
use crate::coordinator::{flow, forward, key_inspection, key_list, register, write_back};
use crate::effect::Effects;
use crate::event::{ClientRequest, Event, LoadResult, OwnCopy};
use crate::hot_keys::HotKeys;
use crate::leases::state::Leases;
use crate::membership::Membership;
use crate::node::PeerShard;
use crate::now::{Instant, Now};
use crate::operations::in_flight::{InFlight, Operation};
use crate::operations::{answers, wake};
use crate::register::Registers;
use crate::repair::future_keys::state::FutureSearches;
use crate::repair::read_repair::state::ReadRepairs;
use crate::repair::state::RepairState;
use crate::repair::trims::state::Trims;
use crate::repair::view_change::ViewChange;
use crate::repair::wounds::losses;
use crate::repair::{DroppedKeyspaces, self_checks, store_scan};
use crate::repair::{RepairPauses, RepairWork};
use crate::ring::{ObjectKey, Token, TokenRange};
use crate::rollback::state::RollbackCheck;
use crate::shard_state::clock_skew::ClockSkew;
use crate::shard_state::context::{Context, CoreState};
use crate::shard_state::durability::Durability;
use crate::shard_state::first_contact::FirstContact;
use crate::shard_state::shard_clock::ShardClock;
use crate::shard_state::stop_notice::StopNotice;
use crate::standby::state::StandbyState;
use crate::stats::{ReadCounters, ReplicaCounters, RequestCounters, WriteCounters};
use crate::ticket::Ticket;
use crate::view::ClusterView;
use crate::watch::feed::feeds::Feeds;
use crate::watch::feed::serve as feed;
use crate::watch::serve as watch;
use crate::watch::watches::Watches;
use crate::wire::peer::{PeerMessage, Stamp};
use crate::{coordinator, repair, standby};
use messages::on_message;

pub use crate::boot::Boot;
pub use crate::coordinator::counted_cover::CountedCover;
pub use crate::coordinator::own_read::OwnRead;

#[derive(Debug)]
pub struct ShardCore {
    members: Membership,
    operations: InFlight,
    state: CoreState,
}

impl ShardCore {
    pub fn new(boot: Boot) -> ShardCore {
        let mut clock = ShardClock::new(boot.actor, boot.hlc_bound);
        clock.has_lost_bound = boot.has_lost_bound();
        clock.follow_sweep(boot.view.time_floor());
        clock.change_term(0, boot.view.site.term);
        let state = CoreState {
            repair: RepairState::new(&boot),
            read_repairs: ReadRepairs::default(),
            dropped_keyspaces: DroppedKeyspaces::new(&boot),
            trims: Trims::new(boot.repair.sweep_interval),
            future_keys: FutureSearches::default(),
            feeds: Feeds::new(&boot, repair::saved_timeline(&boot)),
            clock,
            clock_skew: ClockSkew::default(),
            durability: Durability::new(boot.recovered),
            late: LateReplicas::default(),
            remedies: Remedies::default(),
            flow: Flow::default(),
            arena: BytesMut::new(),
            loading: BTreeMap::new(),
            sharing: Sharing::default(),
            registers: Registers::default(),
            key_answers: Vec::new(),
            key_gets: Vec::new(),
            watches: Watches::new(boot.salt),
            standby: StandbyState::default(),
            write_backs: Vec::new(),
            hot_keys: HotKeys::new(boot.salt),
            counted_covers: None,
            request_counters: RequestCounters::default(),
            read_counters: ReadCounters::default(),
            write_counters: WriteCounters::default(),
            replica_counters: ReplicaCounters::default(),
            is_overloaded: false,
            first_contact: FirstContact::default(),
            rollback: RollbackCheck::default(),
            leases: Leases::new(boot.salt),
            is_stopping: false,
            stop_notice: StopNotice::default(),
        };
        let members = Membership::new(boot.shard, boot.shards, boot.view);
        ShardCore { members, operations: InFlight::new(boot.salt), state }
    }

    /// Lets the shard write although the bound in its log is far in the future. Must precede the first event. Returns
    /// false if there is no need.
    pub fn rewind_clock(&mut self, now: Now) -> bool {
        self.state.clock.rewind(now)
    }

    /// Makes reads with R = 1 wait for a peer, because keys may have moved while the shard was down. Must precede the
    /// first event.
    pub fn await_first_contact(&mut self) {
        self.state.first_contact = FirstContact::awaited();
    }

    /// Makes this shard refuse the writes of clients as busy, or take them again.
    pub fn hold_writes(&mut self, holds: bool) {
        self.state.standby.holds_writes = holds;
    }

    /// Restores [`ShardCore::suspected`] after a restart. Must precede the first event.
    pub fn resume_suspicion(&mut self, tokens: TokenRange) {
        self.state.repair.suspect(tokens, Instant(0));
    }

    /// Handles one event and appends the resulting effects to `effects`. Never blocks, and never panics on input from
    /// clients or peers.
    pub fn handle(&mut self, now: Now, event: Event, effects: &mut Effects) {
        if let Event::Message { from, stamp, .. } = &event {
            self.on_clock(now, *from, *stamp);
        }
        let now = self.state.clock_skew.credible(now);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        let operations = &mut self.operations;
        match event {
            Event::Request(request) => coordinator::request(*request, None, operations, cx),
            Event::Message { from, stamp, message } => on_message((from, stamp), message, None, operations, cx),
            Event::Changes(request) => crate::watch::begin(*request, operations, cx),
            Event::Standby { origin, task } => standby::begin(origin, *task, operations, cx),
            Event::KeyInspection { origin, key } => key_inspection::start(origin, &key, operations, cx),
            Event::LinkReplaced { peer } => wake::link_replaced(peer, operations, cx),
            Event::NotForwarded { ticket, peer } => forward::not_sent(ticket, peer, operations, cx),
            Event::Loaded { ticket, found } => answers::loaded(ticket, found, operations, cx),
            Event::Scanned { ticket, page } => {
                answers::scanned(ticket, page, operations, cx);
                repair::proceed(operations, cx);
            }
            Event::Wounded { ranges } => losses::on_loss(&ranges, operations, cx),
            Event::Exported { ticket, page } => store_scan::exported(ticket, *page, operations, cx),
            Event::Ingested { is_whole, imported } => {
                standby::receive::on_imported(is_whole, &imported, operations, cx);
                if repair::ingested(is_whole, *imported, operations, cx) {
                    watch::restart_all(operations, cx);
                }
            }
            Event::Ordered { order } => repair::execute(&order, operations, cx),
            Event::Damaged { ranges, keys } => losses::on_damage(&ranges, keys, operations, cx),
            Event::CheckFailed(failed) => self_checks::on_failed(failed, operations, cx),
            Event::Durable { upto } => {
                cx.state.durability.advance(upto);
                cx.state.feeds.on_durable(now.wall, upto);
                wake::release(operations, cx);
            }
            Event::DiskChanged { state } => wake::disk_changed(state, operations, cx),
            Event::OverloadChanged { is_overloaded } => cx.state.is_overloaded = is_overloaded,
            Event::LinkChanged { peer, shards, is_up } => return self.on_link(now, peer, shards, is_up, effects),
            Event::ViewChanged { view } => return self.on_view(now, view, effects),
        }
        finish_event(operations, cx);
    }

    fn on_link(&mut self, now: Now, peer: PeerShard, shards: NonZeroU16, is_up: bool, effects: &mut Effects) {
        let is_news = self.members.change_link(peer, shards, is_up);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        let operations = &mut self.operations;
        if is_news {
            cx.state.flow.windows.on_link(peer, is_up);
        }
        if is_news && !is_up {
            cx.state.late.on_link_down(peer);
            cx.state.stop_notice.forget(peer);
            wake::link_down(peer, shards, operations, cx);
            cx.state.repair.on_link_down(peer, shards, now.instant);
        } else if is_news {
            cx.state.repair.on_link_up(peer, shards, now.instant);
        }
        repair::proceed(operations, cx);
        finish_event(operations, cx);
    }

    fn on_view(&mut self, now: Now, view: Arc<ClusterView>, effects: &mut Effects) {
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        let operations = &mut self.operations;
        wake::epoch_ends(operations, cx);
        cx.state.clock_skew.keep(|node| view.ring.node(node).is_some());
        cx.state.rollback.keep(|node| view.ring.node(node).is_some());
        cx.state.leases.adopt(&view);
        let before = self.members.adopt(Arc::clone(&view));
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        let change = ViewChange::new(&before, &view);
        cx.state.clock.follow_sweep(view.time_floor());
        cx.state.standby.on_role(&before.site.role, &view.site.role, now.instant);
        if view.site.term != before.site.term {
            cx.state.clock.change_term(before.site.term, view.site.term);
            cx.state.standby.forget_progress();
        }
        // Requests that start again consult the wounds, which must have the virtual nodes of the new view.
        repair::view_changed(&change, operations, cx);
        wake::view_changed(operations, cx);
        cx.state.flow.unpark();
        cx.state.repair.await_before_sweep(operations.tickets());
        watch::restart_all(operations, cx);
        feed::view_changed(&change, operations, cx);
        if before.epoch < view.epoch {
            coordinator::confirm_topology(operations, cx);
        }
        repair::proceed(operations, cx);
        finish_event(operations, cx);
    }

    /// Handles a client's request directly, without wrapping it in an [`Event`]. For a get, `own` may supply the key's
    /// object from memory, so that no load is needed.
    pub fn request(&mut self, now: Now, request: ClientRequest, own: Option<OwnCopy>, effects: &mut Effects) {
        let now = self.state.clock_skew.credible(now);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        coordinator::request(request, own, &mut self.operations, cx);
        finish_event(&mut self.operations, cx);
    }

    /// Handles a peer's message directly, without wrapping it in an event. `known` may supply the stored state of the
    /// message's key, so that no load is needed.
    pub fn on_message(
        &mut self,
        now: Now,
        from: (PeerShard, Stamp),
        message: PeerMessage,
        known: Option<LoadResult>,
        effects: &mut Effects,
    ) {
        self.on_clock(now, from.0, from.1);
        let now = self.state.clock_skew.credible(now);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        on_message(from, message, known, &mut self.operations, cx);
        finish_event(&mut self.operations, cx);
    }

    /// Prefetches into the CPU cache the repair fingerprints that writes to these tokens will update.
    pub fn prefetch(&self, tokens: impl Iterator<Item = Token> + Clone) {
        self.state.repair.prefetch(tokens);
    }

    /// Prefetches into the CPU cache the operation that a peer's answer belongs to.
    #[inline]
    pub fn prefetch_call(&self, ticket: Ticket) {
        self.operations.prefetch(ticket);
    }

    pub(crate) fn members(&self) -> &Membership {
        &self.members
    }

    pub(crate) fn state(&self) -> &CoreState {
        &self.state
    }

    pub(crate) fn state_mut(&mut self) -> &mut CoreState {
        &mut self.state
    }

    /// Returns the time at which [`ShardCore::handle_deadline`] must be called next. It is at most a millisecond later
    /// than the earliest deadline of any operation. It can be earlier only if the operation that set it has since
    /// ended.
    pub fn next_deadline(&self) -> Option<Instant> {
        let repair = if self.state.is_stopping {
            None
        } else {
            repair::next_deadline(&self.state.repair, &self.state.dropped_keyspaces)
        };
        let watches = self.state.watches.next_deadline(self.state.is_stopping);
        let feeds = self.state.feeds.next_deadline(self.state.is_stopping);
        let (trims, standby) = (self.state.trims.next_at(), self.state.standby.next_deadline());
        self.next_wake().into_iter().chain(repair).chain(trims).chain(watches).chain(feeds).chain(standby).min()
    }

    /// Returns the earliest time at which a request must be woken, for example to hedge. Unlike the other deadlines in
    /// [`ShardCore::next_deadline`], this one must be met within a fraction of a millisecond.
    #[inline]
    pub fn next_wake(&self) -> Option<Instant> {
        let held = self.state.flow.next_deadline().into_iter().chain(self.state.first_contact.gives_up_at());
        held.chain(self.operations.earliest_wake()).min()
    }

    pub fn handle_deadline(&mut self, now: Now, effects: &mut Effects) {
        let now = self.state.clock_skew.credible(now);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        for index in 0..self.operations.places() {
            if let Some(ticket) = self.operations.take_due(index, now.instant) {
                wake::woken(ticket, &mut self.operations, cx);
            }
        }
        self.operations.refresh_earliest();
        if cx.state.first_contact.gives_up_at().is_some_and(|end| end <= now.instant) {
            coordinator::end_held_reads(&mut self.operations, cx);
        }
        flow::on_deadline(cx);
        watch::end_waits(cx);
        feed::end_waits(&mut self.operations, cx);
        repair::proceed(&mut self.operations, cx);
        finish_event(&mut self.operations, cx);
    }

    /// Lowers the number of recent writes that the shard keeps for watches and feeds. A simulation has too few writes
    /// to reach the usual limits.
    pub fn limit_tails(&mut self, writes: usize) {
        self.state.watches.limit_tail(writes);
        self.state.feeds.limit_tail(writes);
    }

    /// Returns the covered answers that have counted since the last call. The first call starts collecting them.
    pub fn take_counted_covers(&mut self) -> Vec<CountedCover> {
        self.state.counted_covers.replace(Vec::new()).unwrap_or_default()
    }

    /// Like [`ShardCore::take_counted_covers`], for the successful pulls from replicas.
    pub fn take_ended_pulls(&mut self) -> Vec<repair::EndedPull> {
        self.state.repair.take_ended_pulls()
    }

    /// Advances the repair cursors for the replica group of `key` soon. A simulation is too short for the periodic pulls.
    pub fn pull_early(&mut self, key: &ObjectKey, now: Instant) {
        self.members.group(key).into_iter().for_each(|group| self.state.repair.pull_early(group, now));
    }

    /// Sets the ranges in which the store has recorded a loss. Call it whenever they change, before the next event.
    pub fn set_recorded_losses(&mut self, ranges: Vec<TokenRange>) {
        self.state.repair.set_recorded_losses(ranges);
    }

    /// Starts refusing new client requests with `Stopping`. Requests in progress continue, but watches stop waiting for
    /// changes.
    pub fn stop(&mut self) {
        self.state.is_stopping = true;
    }

    /// After [`ShardCore::stop`], asks the peers to forward no more writes to this shard. It does so once.
    pub fn announce_stop(&mut self, now: Now, effects: &mut Effects) {
        if !self.state.is_stopping || self.state.stop_notice.is_sent() {
            return;
        }
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        let peers: Vec<PeerShard> = cx.members.reach().peers().collect();
        for peer in &peers {
            cx.send_back(*peer, PeerMessage::Stopping);
        }
        cx.state.stop_notice.on_sent(peers, now.instant);
    }

    /// Reports whether the shard has recently served a request. Requests wait for each page of repair.
    pub fn set_has_requests(&mut self, has_requests: bool) {
        self.state.repair.set_has_requests(has_requests);
    }

    /// Sets whether the free disk space is below the reserve, at which a move pauses.
    pub fn set_below_reserve(&mut self, is_below: bool) {
        self.state.repair.set_below_reserve(is_below);
    }

    /// True if repair has taken a step since the last [`ShardCore::charge_repair`].
    #[inline]
    pub fn has_repair_work(&self) -> bool {
        self.state.repair.has_work()
    }

    /// Passes the recent work of repair to `charge`, and makes its next steps wait for the returned pauses.
    pub fn charge_repair(&mut self, now: Instant, charge: impl FnOnce(RepairWork) -> RepairPauses) {
        self.state.repair.charge_work(now, charge);
    }

    /// True while repair restores copies that the cluster lacks.
    pub fn is_restoring_copies(&self, now: Instant) -> bool {
        self.state.repair.is_restoring_copies(&self.members, now)
    }

    /// True if the load identified by `ticket` was started to merge an object that repair has fetched.
    pub fn is_repair_load(&mut self, ticket: Ticket) -> bool {
        let Some(Operation::KeyLoad(load)) = self.operations.get_mut(ticket) else { return false };
        let first = load.first();
        matches!(self.operations.get_mut(first), Some(Operation::Merge(merge)) if merge.is_pulled())
    }
}

/// Finishes the current event by delivering the results that this shard's operations have queued for each other.
fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    wake::begin_next_rounds(operations, cx);
    flow::finish_event(operations, cx);
    register::finish_event(operations, cx);
    while key_list::finish_event(operations, cx) {
        register::finish_event(operations, cx);
    }
    write_back::finish_event(operations, cx);
    standby::finish_event(operations, cx);
    wake::end_cut_short(operations, cx);
    repair::finish_event(operations, cx);
    watch::finish_event(cx);
    feed::finish_event(operations, cx);
    if let Some(failed) = cx.take_failed_check() {
        self_checks::on_failed(failed, operations, cx);
        finish_event(operations, cx);
    }
}
