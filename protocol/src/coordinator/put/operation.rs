//! The state machine of one put or delete: appends and replicates the version, counts acknowledgements, and replies.

use bytes::Bytes;

use super::conflict::Order;
use super::resend::{Pause, Resend};
use crate::causality::{Hlc, VersionVector};
use crate::coordinator::flow::obstacle::is_silent_unlike_others;
use crate::coordinator::late_replicas::LateRank;
use crate::coordinator::missed;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::event::LoadResult;
use crate::leases;
use crate::limits::{COPIES_IGNORED_AFTER, FALLBACK_AFTER, PEER_WAIT_MAX, REQUEST_STUCK_AFTER};
use crate::node::NodeId;
use crate::now::Instant;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::replica::merge::note_hint;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};
use crate::view::ConflictPolicy;
use crate::wire::peer::{PeerMessage, WriteTerms};
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;

#[derive(Debug)]
pub(crate) struct Put {
    pub(super) requester: Requester,
    pub(crate) plan: Plan,
    pub(super) key: ObjectKey,
    pub(super) stage: PutStage,
    pub(super) order: Order,
    /// The replicas for which stand-ins count in this round.
    pub(super) absent: ReplicaSet,
    pub(super) resend: Resend,
    pub(super) when_stuck: WhenStuck,
}

/// What a write does if it waits long for the local disk before it has had an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WhenStuck {
    PassesOn,
    /// The other replicas have refused it already.
    Waits,
}

#[derive(Debug)]
pub(super) enum PutStage {
    /// The write is not in the log yet and has had no effect. `seen` is the version vector decoded from the client's
    /// causal `context`. `value` is `None` for a delete.
    Waiting { context: Bytes, seen: VersionVector, value: Option<Bytes> },
    /// The write is appended as log record `lsn` and is being replicated. `object` is the key's full state including
    /// the write. `begun` is the time of the append, `own_at` the time at which the local copy became durable.
    Storing { object: EncodedObject, lsn: Lsn, begun: Instant, own_at: Option<Instant> },
    /// The first version has met a conflict, and the second one is not in the log yet. It replaces the versions `seen`.
    Repeating { seen: VersionVector, value: Option<Bytes>, expiry: Option<Hlc> },
    /// The requester has its reply, but some replicas have not answered yet.
    Replied,
}

impl Put {
    /// Returns the bytes that this write holds in memory: the request's payload before the log append, and the new
    /// object afterwards.
    pub(crate) fn bytes(&self) -> usize {
        match &self.stage {
            PutStage::Waiting { context, value, .. } => context.len() + value.as_ref().map_or(0, Bytes::len),
            PutStage::Storing { object, .. } => object.bytes().len(),
            PutStage::Repeating { value, .. } => value.as_ref().map_or(0, Bytes::len),
            PutStage::Replied => 0,
        }
    }

    /// True if a peer has forwarded this write, and waits for the reply.
    pub(crate) fn is_awaited_by_peer(&self) -> bool {
        self.requester.is_peer() && !matches!(self.stage, PutStage::Replied)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.stage, PutStage::Waiting { .. })
    }

    /// The replicas to which this write must not be passed on: this node, and the one that has forwarded it. Returns
    /// `None` if the write stays here, because it has had an effect or no other replica is in time.
    pub(crate) fn passed_over(&self, cx: &Context<'_>) -> Option<ReplicaSet> {
        let may_pass_on = self.is_waiting() && self.when_stuck == WhenStuck::PassesOn;
        if !may_pass_on || self.plan.deadline <= cx.now.instant {
            return None;
        }
        // A peer gets a time of expiry as a time to live, which a wrong clock would falsify.
        if self.plan.options.is_ttl_absolute && cx.state.clock_skew.is_ours_off(cx.now) {
            return None;
        }
        let mut passed_over = ReplicaSet::NONE;
        passed_over.set(self.plan.me?.into());
        if let Requester::Peer { peer, .. } = self.requester
            && let Some(sender) = self.plan.place(peer.node, cx).filter(|place| self.plan.is_replica(*place))
        {
            passed_over.set(sender);
        }
        let replicas = cx.members.view().placement(self.plan.group).ring;
        let next = cx.least_late(&self.plan, replicas.without(passed_over))?;
        (cx.rank_at(&self.plan, next) == LateRank::IN_TIME).then_some(passed_over)
    }

    /// Turns this operation into its original requester and request, so that it can be restarted. Returns `None` if the
    /// write is already in the log.
    pub(crate) fn into_request(self) -> Option<(Vec<Requester>, DataRequest)> {
        let Put { requester, plan: Plan { options, .. }, key, stage, .. } = self;
        let PutStage::Waiting { context, value, .. } = stage else { return None };
        let request = match value {
            Some(value) => DataRequest::Put { key, options, context, value },
            None => DataRequest::Delete { key, options, context },
        };
        Some((vec![requester], request))
    }

    /// Returns the key to write, and whether its stored object must be loaded first. Returns `None` if no version is to
    /// be made.
    pub(crate) fn wants(&self) -> Option<(&ObjectKey, bool)> {
        let (seen, _) = self.next_version()?;
        Some((&self.key, self.needs_load(seen)))
    }

    /// The versions that the next one replaces, and its value. `None` if the write's version is in the log.
    #[inline]
    pub(super) fn next_version(&self) -> Option<(&VersionVector, &Option<Bytes>)> {
        match &self.stage {
            PutStage::Waiting { seen, value, .. } | PutStage::Repeating { seen, value, .. } => Some((seen, value)),
            PutStage::Storing { .. } | PutStage::Replied => None,
        }
    }

    /// True if the stored object must be loaded before the write. A last-write-wins write without a causal context
    /// needs no load: its timestamp is later than everything that this shard has stored, so it replaces any stored
    /// object.
    pub(super) fn needs_load(&self, seen: &VersionVector) -> bool {
        !seen.is_empty() || self.plan.policy != ConflictPolicy::Lww || self.plan.options.is_backdated
    }

    /// Creates the new version and appends it to the log, or refuses the write. Updates `current` to the key's new
    /// object.
    pub(crate) fn apply(&mut self, ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        let object = match self.make(current.as_deref(), cx) {
            Ok(Some(object)) => object,
            Ok(None) => {
                cx.await_bound(ticket);
                return Progress::Waits;
            }
            Err(refusal) => return self.refuse(refusal, cx),
        };
        // Copy the key, so that nothing refers to the request's receive buffer any more and the buffer can be reused.
        self.key = cx.copy_key(&self.key);
        let lsn = cx.append(self.plan.group, &self.key, &object);
        note_hint(self.plan.group, current.as_deref(), (&object, lsn), cx);
        if let Some(current) = current {
            *current = LoadResult::Object { object: object.clone(), lsn };
        }
        cx.state.remedies.copies.earn();
        let begun = cx.now.instant;
        self.stage = PutStage::Storing { object, lsn, begun, own_at: self.plan.me.is_none().then_some(begun) };
        self.replicate(ticket, cx)
    }

    /// Sends the object to all other replicas and waits for the local disk. Unreachable replicas count as failed.
    pub(super) fn replicate(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        let PutStage::Storing { lsn, .. } = self.stage else { return Progress::Waits };
        if !self.plan.quorum.failed().is_empty()
            && let Some(absence) = self.plan.absence(cx)
            && leases::take_without(self.plan.group, absence.replicas, cx)
        {
            self.absent = absence.replicas;
        }
        let me = self.plan.me.map(usize::from);
        for place in self.plan.quorum.replicas().places().filter(|place| Some(*place) != me) {
            let peer = cx.peer_at(&self.plan, place);
            if peer.is_some_and(|peer| cx.state.flow.windows.withholds(peer, cx.now.instant)) {
                self.resend.withhold(place);
                self.plan.quorum.record_failure(place);
            } else if !self.push(place, ticket, cx) {
                self.plan.quorum.record_failure(place);
            }
        }
        let progress = match cx.await_durable(lsn, ticket) {
            true => self.durable(ticket, cx),
            // The outcome may already be decided if this node holds no copy.
            false => self.conclude(ticket, cx),
        };
        match progress {
            Progress::Waits if self.has_reserve() => Progress::WaitsUntil(self.next_wake(cx)),
            progress => progress,
        }
    }

    /// Sends the write to stand-ins until its quorum can be reached, and to at least `more` of them, as far as there are
    /// any.
    fn ask_stand_ins(&mut self, ticket: Ticket, mut more: u8, cx: &mut Context<'_>) {
        if self.absent.is_empty() || !matches!(self.stage, PutStage::Storing { .. }) {
            return;
        }
        while !self.may_succeed(cx) || 0 < more {
            let Some(place) = self.plan.add_fallback(cx) else { return };
            if self.push(place, ticket, cx) {
                more = more.saturating_sub(1);
            } else {
                self.plan.quorum.record_failure(place);
            }
        }
    }

    /// True if the nodes that were asked and have not failed can complete the quorum.
    #[inline]
    fn may_succeed(&self, cx: &Context<'_>) -> bool {
        self.plan.holds_write(self.plan.quorum.hoped(), self.absent, cx)
    }

    /// True if other nodes could replace slow ones.
    #[inline]
    fn has_reserve(&self) -> bool {
        self.resend.has_reserve() || !self.absent.is_empty()
    }

    /// Returns when the write's timer should fire next: after [`FALLBACK_AFTER`] if other nodes could replace slow ones,
    /// and at the latest at the write's deadline.
    pub(super) fn next_wake(&self, cx: &Context<'_>) -> Instant {
        if self.has_reserve() { self.plan.deadline.min(cx.now.instant + FALLBACK_AFTER) } else { self.plan.deadline }
    }

    pub(crate) fn durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        if let Some(me) = self.plan.me {
            self.plan.quorum.record_answer(usize::from(me));
        }
        if let PutStage::Storing { own_at, .. } = &mut self.stage {
            *own_at = Some(cx.now.instant);
        }
        self.conclude(ticket, cx)
    }

    /// Handles a replica's answer. A replica that is in another epoch, is busy or has timed out counts as failed, but
    /// may be asked again.
    pub(crate) fn replicated(
        &mut self,
        ticket: Ticket,
        (from, epoch): (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        let Some(place) = self.plan.place_asked(from, cx) else { return Progress::Waits };
        if outcome.is_ok() && epoch == self.plan.epoch {
            self.plan.quorum.record_answer(place);
        } else {
            self.plan.quorum.record_failure(place);
            if epoch != self.plan.epoch {
                self.resend.note_other_epoch(place);
            } else if outcome.is_err_and(|refusal| self.may_pass(refusal, cx.now.instant)) {
                self.resend.note_overloaded(place);
            }
            return match self.conclude(ticket, cx) {
                Progress::Waits if self.resend.has_reserve() => Progress::WaitsUntil(self.next_wake(cx)),
                progress => progress,
            };
        }
        self.conclude(ticket, cx)
    }

    /// True if a replica's refusal may soon pass. `DiskFailed` is also the answer of one that has waited for its disk for
    /// [`PEER_WAIT_MAX`], which is less than this write may wait.
    fn may_pass(&self, refusal: Refusal, now: Instant) -> bool {
        let has_timed_out = matches!(self.stage, PutStage::Storing { begun, .. } if begun + PEER_WAIT_MAX <= now);
        refusal == Refusal::Busy || refusal == Refusal::DiskFailed && has_timed_out
    }

    /// Counts a node as failed because its link went down: it may never answer.
    pub(crate) fn link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        let Some(place) = self.plan.place_asked(node, cx) else { return Progress::Waits };
        self.plan.quorum.record_failure(place);
        self.resend.note_cut_off(place, cx.now.instant);
        self.conclude(ticket, cx)
    }

    /// Handles the write's timer: sends the write to other nodes in place of slow ones, or ends it at its
    /// deadline. Also returns the next wake-up time.
    pub(crate) fn woken(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> (Progress, Instant) {
        if cx.now.instant < self.plan.deadline {
            let is_storing = matches!(self.stage, PutStage::Storing { .. });
            match self.resend.take_pause() {
                Some(Pause::BeforeRound) if is_storing => return (Progress::NextRound, self.plan.deadline),
                Some(Pause::BeforeResend) => {
                    self.resend_after_pause(ticket, cx);
                    return (self.conclude(ticket, cx), self.next_wake(cx));
                }
                Some(Pause::BeforeRound) | None => {}
            }
            if is_storing {
                if self.has_reserve() && !self.may_replace_slow(cx) {
                    cx.state.write_counters.copies_deferred += 1;
                    self.resend_in_epoch(ticket, cx);
                    return (Progress::Waits, self.next_wake(cx));
                }
                self.send_withheld(ticket, cx);
                self.ask_stand_ins(ticket, self.plan.quorum.outstanding(), cx);
                self.resend_beside_silent(ticket, cx);
            }
            let again = self.is_waiting().then(|| cx.now.instant + REQUEST_STUCK_AFTER);
            return (Progress::Waits, again.map_or(self.plan.deadline, |again| again.min(self.plan.deadline)));
        }
        let progress = match self.stage {
            PutStage::Waiting { .. } => self.refuse(Refusal::DeadlinePassed, cx),
            PutStage::Storing { .. } | PutStage::Repeating { .. } | PutStage::Replied => self.give_up(cx),
        };
        (progress, self.plan.deadline)
    }

    /// True if the write may send further copies in place of the nodes that it waits for: one of them is faulty, or
    /// the [budget](crate::coordinator::remedies) allows it.
    fn may_replace_slow(&self, cx: &mut Context<'_>) -> bool {
        let PutStage::Storing { begun, own_at, .. } = self.stage else { return false };
        let quorum = &self.plan.quorum;
        let is_disk_stalled = own_at.is_none() && begun + COPIES_IGNORED_AFTER <= cx.now.instant;
        is_disk_stalled
            || is_silent_unlike_others(&self.plan, quorum.silent(quorum.replicas().or(quorum.fallbacks())), cx)
            || cx.state.remedies.copies.spend()
    }

    /// Stops waiting for replicas to acknowledge a write that is already in the log. If the requester has no reply yet,
    /// it gets the outcome "unknown".
    pub(crate) fn give_up(&mut self, cx: &mut Context<'_>) -> Progress {
        let unknown = DataReply::Unknown { receipt: self.plan.receipt() };
        match self.stage {
            PutStage::Storing { begun, own_at, .. } => cx.answer_after(begun, own_at, self.requester, unknown),
            PutStage::Repeating { .. } => cx.answer(self.requester, unknown),
            PutStage::Waiting { .. } | PutStage::Replied => {}
        }
        self.notify_missed(cx);
        Progress::Settled
    }

    /// Ends a write that cannot make its version. It is refused, unless it has made a first one.
    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        if !self.is_waiting() {
            return self.give_up(cx);
        }
        cx.refuse(self.requester, refusal);
        Progress::Settled
    }

    /// Replies as soon as the outcome is certain, and ends when every replica has answered or failed.
    pub(super) fn conclude(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        if self.next_version().is_some() {
            return Progress::Waits;
        }
        let mut progress = Progress::Waits;
        if !matches!(self.stage, PutStage::Replied) {
            let is_reached = self.plan.holds_write(self.plan.quorum.answers(), self.absent, cx);
            if !is_reached && let Some(progress) = self.pursue_quorum(ticket, cx) {
                return progress;
            }
            let (receipt, token_low) = (self.plan.receipt(), self.key.token().low32());
            if let PutStage::Storing { object, begun, own_at, .. } =
                core::mem::replace(&mut self.stage, PutStage::Replied)
            {
                // Prefetch the object into the CPU cache, because the reply's causal context is read from it.
                rondo_prefetch::head_for_read(object.bytes());
                let stored = DataReply::Stored { receipt, token_low, object };
                let reply = if is_reached { stored } else { DataReply::Unknown { receipt } };
                cx.answer_after(begun, own_at, self.requester, reply);
            }
            if self.order.has_conflicts() {
                self.settle_conflicts();
            }
            progress = Progress::Replied;
        }
        if self.plan.quorum.is_complete() {
            self.notify_missed(cx);
            progress = Progress::Settled;
        }
        progress
    }

    /// Does what a write without its quorum can still do. `None` if that is nothing.
    #[inline]
    fn pursue_quorum(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Option<Progress> {
        if self.order.has_conflicts() && self.repeat_if_due(cx) {
            return Some(Progress::NextRound);
        }
        if self.may_succeed(cx) {
            return Some(Progress::Waits);
        }
        self.send_withheld(ticket, cx);
        self.ask_stand_ins(ticket, 0, cx);
        if self.may_succeed(cx) { Some(Progress::Waits) } else { self.begin_pause(cx).map(Progress::WaitsUntil) }
    }

    /// Asks the replicas that lack the write to fetch it.
    fn notify_missed(&self, cx: &mut Context<'_>) {
        cx.state.write_counters.copies_withheld += u64::from(self.resend.withheld_count());
        if self.plan.policy == ConflictPolicy::Siblings && !self.plan.has_answer_of_peer() {
            cx.state.rollback.note_unshared(&self.key);
        }
        missed::notify(&self.plan, &self.key, cx);
    }

    /// If the write has already replied to its requester, ends the write and starts repair of the replicas that have
    /// not acknowledged it.
    pub(crate) fn end_if_replied(&self, cx: &mut Context<'_>) -> Progress {
        if !matches!(self.stage, PutStage::Replied) {
            return Progress::Waits;
        }
        self.notify_missed(cx);
        Progress::Settled
    }

    /// Sends the version to the node at index `place` of the preference list. Returns false if that node is unreachable.
    #[inline]
    pub(super) fn push(&self, place: usize, ticket: Ticket, cx: &mut Context<'_>) -> bool {
        let PutStage::Storing { object, .. } = &self.stage else { return false };
        let terms = WriteTerms { reports_conflict: self.order.is_checked, absent: self.absent };
        let message = PeerMessage::Replicate { ticket, key: self.key.clone(), object: object.clone(), terms };
        cx.send(&self.plan, place, message)
    }
}
