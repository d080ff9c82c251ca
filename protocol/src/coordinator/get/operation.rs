//! The state machine of one get: counts and merges the answers of the replicas, and replies.

use super::cover::Covers;
use super::doubts::{Certainty, Doubts};
use crate::coordinator::missed;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::coordinator::write_back::operation::{WriteBack, WriteBackStep};
use crate::event::{LoadResult, OwnCopy};
use crate::limits::{READ_DEADLINES_APART_MAX, REQUEST_STUCK_AFTER};
use crate::node::NodeId;
use crate::now::Instant;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::planted::{Planted, is_planted};
use crate::repair::read_repair::state::Finding;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::{Context, refused};
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::watch::reply::reply_of_versions;
use crate::wire::peer::FetchAnswer;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;

#[derive(Debug)]
pub(crate) struct Get {
    pub(super) requester: Requester,
    /// The requesters of other gets that share this get's answer.
    pub(super) joined: Vec<Requester>,
    pub(super) key: ObjectKey,
    pub(crate) plan: Plan,
    /// The replicas that were asked for either a digest or the full object. [`super::asking`] has the
    /// invariants of these sets.
    pub(super) asked: ReplicaSet,
    /// The replicas that were asked for the full object.
    pub(super) asked_whole: ReplicaSet,
    /// The replicas that have sent their full object, or have answered that they lack the key.
    pub(super) whole: ReplicaSet,
    /// The digest on which all answers so far agree; `Some(None)` if the key is absent. It is `None` until a digest is
    /// known or needed, so a get whose peers answer `Covered` hashes nothing.
    pub(super) agreed: Option<Option<u64>>,
    /// True once the replicas' answers differ. From then on only full objects count towards the quorum.
    pub(super) is_merging: bool,
    /// The merge of the full objects received so far.
    pub(super) object: Option<EncodedObject>,
    /// The full objects received, each with its replica's index in the preference list. Filled only once the replicas'
    /// answers are known to differ.
    pub(super) told: Vec<(usize, Option<EncodedObject>)>,
    /// The local replica's object, held back until its log record is durable.
    pub(super) own: Option<EncodedObject>,
    pub(super) begun: Instant,
    /// When the get stopped waiting for the local disk; `None` while it is still waiting.
    pub(super) own_at: Option<Instant>,
    pub(super) hedge: Hedge,
    pub(super) hedged_at: Instant,
    /// The replicas that had not answered yet when the get hedged, that is, asked further replicas because it was slow.
    pub(super) silent: ReplicaSet,
    /// The refusal reason of the replica that failed most recently.
    pub(super) refusal: Refusal,
    /// The replicas whose answer came from another epoch, and that have not been asked again.
    pub(super) other_epoch: ReplicaSet,
    pub(super) covers: Covers,
    pub(super) doubts: Option<Box<Doubts>>,
    /// True if the get has asked only peers at its start, because the local disk was overdue.
    pub(super) bypasses_own: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Hedge {
    NotDue,
    /// The hedge is due, but the budget has not allowed it yet.
    Denied,
    Sent,
}

impl Get {
    /// Converts the get back into its requesters and its request, so that it can be restarted.
    pub(crate) fn into_request(mut self) -> (Vec<Requester>, DataRequest) {
        self.joined.push(self.requester);
        (self.joined, DataRequest::Get { key: self.key, options: self.plan.options })
    }

    /// True if a get of `key` that begins `now` can share this get's answer.
    pub(super) fn can_share_answer(&self, key: &ObjectKey, plan: &Plan, now: Instant) -> bool {
        let (ours, theirs) = (&self.plan.options, &plan.options);
        let is_alike = (ours.level, ours.quorum, self.plan.epoch) == (theirs.level, theirs.quorum, plan.epoch);
        // The new get may join only if its deadline equals this get's or is slightly later. The shared answer then
        // arrives in time for both. A timeout reaches the new get at most `READ_DEADLINES_APART_MAX` early.
        let deadlines = self.plan.deadline..=self.plan.deadline + READ_DEADLINES_APART_MAX;
        self.begun == now && self.key == *key && is_alike && deadlines.contains(&plan.deadline)
    }

    pub(crate) fn loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        if self.on_loaded(ticket, found, cx) { self.advance(ticket, cx) } else { Progress::Waits }
    }

    /// Takes the local copy without a load. It must be the first answer.
    #[inline]
    pub(super) fn on_own_copy(
        &mut self,
        OwnCopy { object, lsn, digest }: OwnCopy,
        ticket: Ticket,
        cx: &mut Context<'_>,
    ) {
        self.on_loaded(ticket, cx.unless_purged(LoadResult::Object { object, lsn }), cx);
        if self.object.is_some() {
            self.agreed = Some(Some(digest));
        }
    }

    /// Counts the local replica's answer. Returns false if that must wait until the object is durable.
    #[inline]
    fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> bool {
        let Some(me) = self.plan.me else { return false };
        self.own_at = Some(cx.now.instant);
        match found {
            LoadResult::Nothing => self.on_object(usize::from(me), None, cx),
            LoadResult::Lost | LoadResult::Unreadable => self.on_refusal(usize::from(me), Refusal::Unreadable),
            LoadResult::Object { object, lsn } if cx.state.durability.is_durable(lsn) => {
                self.on_object(usize::from(me), Some(object), cx);
            }
            // The local copy is not durable yet and the disk is failing, so count this replica as failed. The copy may
            // become durable later, but other replicas can answer immediately.
            LoadResult::Object { .. } if cx.state.durability.is_failing() => {
                self.on_refusal(usize::from(me), Refusal::DiskFailed);
            }
            LoadResult::Object { object, lsn } => {
                cx.await_durable(lsn, ticket);
                (self.own, self.own_at) = (Some(object), None);
                return false;
            }
        }
        true
    }

    pub(crate) fn durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        if let (Some(me), Some(object)) = (self.plan.me, self.own.take()) {
            self.own_at = Some(cx.now.instant);
            self.on_object(usize::from(me), Some(object), cx);
        }
        self.advance(ticket, cx)
    }

    pub(crate) fn fetched(
        &mut self,
        ticket: Ticket,
        (from, epoch): (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        let Some(place) = self.plan.place_asked(from, cx) else { return Progress::Waits };
        match answer {
            _ if epoch != self.plan.epoch => return self.on_other_epoch(place, ticket, cx),
            FetchAnswer::Nothing => self.on_object(place, None, cx),
            FetchAnswer::Object(object) => self.on_object(place, Some(object), cx),
            FetchAnswer::Digest(digest) => self.on_digest(place, digest, cx),
            FetchAnswer::Refused(refusal) => self.on_refusal(place, refusal),
            FetchAnswer::Covered => self.covers.answered.set(place),
            FetchAnswer::Checked(object) => {
                if !self.whole.has(place) {
                    self.covers.checked.set(place);
                }
                self.on_object(place, Some(object), cx);
            }
        }
        self.advance(ticket, cx)
    }

    /// Counts a node as failed because its link went down.
    pub(crate) fn link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        let Some(place) = self.plan.place_asked(node, cx) else { return Progress::Waits };
        self.on_refusal(place, Refusal::NotEnoughReplicas);
        self.advance(ticket, cx)
    }

    /// Handles the get's timer: hedges, or gives up at the deadline. Also returns the next wake-up time.
    pub(crate) fn woken(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> (Progress, Instant) {
        let (now, deadline) = (cx.now.instant, self.plan.deadline);
        if deadline <= now {
            return (self.give_up(Refusal::NotEnoughReplicas, cx), deadline);
        }
        // The get is waiting for a slow disk or peer. Copy the key, so that it does not pin the request's receive
        // buffer for that long.
        self.key = self.key.copied();
        self.ask_again_in_epoch(ticket, cx);
        let others = self.plan.quorum.replicas();
        let Some(next) = self.next_to_ask(others, cx) else { return (Progress::Waits, deadline) };
        let awaited = self.plan.quorum.silent(self.asked).without(self.covers.answered);
        let may_hedge = cx.state.late.hedging.spend() || cx.is_get_stuck(&self.plan, self.begun, next);
        if !may_hedge {
            cx.state.read_counters.read_hedges_saved += u64::from(self.hedge == Hedge::NotDue);
            self.hedge = Hedge::Denied;
            return (Progress::Waits, cx.next_hedge_at(&self.plan, self.begun));
        }
        cx.state.read_counters.read_hedges += 1;
        (self.hedge, self.silent) = (Hedge::Sent, awaited);
        self.hedged_at = now;
        self.withdraw_covers();
        while let Some(place) = self.next_to_ask(others, cx) {
            self.ask(place, self.whole.is_empty(), ticket, cx);
        }
        self.assert_sets();
        (Progress::Waits, deadline)
    }

    fn on_object(&mut self, place: usize, object: Option<EncodedObject>, cx: &mut Context<'_>) {
        if self.whole.has(place) {
            return; // The answer is a duplicate.
        }
        if object.is_none() && !self.plan.is_replica(place) {
            return self.plan.quorum.record_failure(place); // A fallback cannot prove that the key is absent.
        }
        if !self.plan.quorum.is_of_one() && !self.is_merging && !self.agrees_with(object.as_ref()) {
            self.begin_merging(cx);
        }
        self.whole.set(place);
        self.plan.quorum.record_answer(place);
        let object = object.map(|object| cx.members.view().retimed(self.key.keyspace(), &object).unwrap_or(object));
        if self.is_merging {
            self.told.push((place, object.clone()));
        }
        self.object = match (self.object.take(), object) {
            (Some(known), Some(told)) if known != told => {
                Some(known.merge(&told, self.plan.policy, &mut cx.state.arena))
            }
            (known, told) => known.or(told),
        };
    }

    fn on_digest(&mut self, place: usize, digest: u64, cx: &mut Context<'_>) {
        if self.is_merging || self.whole.has(place) {
            return; // Only full objects count.
        }
        self.plan.quorum.record_answer(place);
        if self.agreed.is_none() && !self.whole.is_empty() {
            self.agreed = Some(self.object.as_ref().map(EncodedObject::digest));
        }
        if *self.agreed.get_or_insert(Some(digest)) != Some(digest) {
            self.begin_merging(cx);
        }
    }

    pub(super) fn on_refusal(&mut self, place: usize, refusal: Refusal) {
        self.plan.quorum.record_failure(place);
        self.refusal = refusal;
    }

    /// True if a replica's full object equals all earlier answers.
    fn agrees_with(&self, object: Option<&EncodedObject>) -> bool {
        match self.whole.is_empty() {
            true => self.agreed.is_none_or(|agreed| agreed == object.map(EncodedObject::digest)),
            false => self.object.as_ref() == object,
        }
    }

    /// Switches to merging full objects, because an answer differs from the earlier ones.
    #[cold]
    fn begin_merging(&mut self, cx: &mut Context<'_>) {
        self.is_merging = true;
        cx.state.read_counters.read_mismatches += 1;
        self.plan.quorum.recount(self.whole);
        // Until this mismatch all answers agreed, so every full object received so far equals `self.object`.
        let agreed = (0..self.plan.nodes(cx.members.view()).len()).filter(|place| self.whole.has(*place));
        self.told = agreed.map(|place| (place, self.object.clone())).collect();
        for place in self.plan.quorum.replicas().places() {
            let node = self.plan.nodes(cx.members.view())[place];
            if !cx.members.is_reachable(node, self.plan.group.vnode) {
                self.plan.quorum.record_failure(place);
            }
        }
    }

    /// The refusal of a get whose quorum is impossible. An epoch mismatch comes first, because it soon passes. The only
    /// replica of a key gives its own reason.
    fn cause_of_failure(&self) -> Refusal {
        if self.refusal == Refusal::EpochTooOld || !self.other_epoch.is_empty() {
            Refusal::EpochTooOld
        } else if self.plan.quorum.copies() == 1 {
            self.refusal
        } else {
            Refusal::NotEnoughReplicas
        }
    }

    /// Replies if the quorum is reached, gives up if it has become impossible, and otherwise asks more replicas as
    /// needed.
    pub(super) fn advance(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.count_covers();
        self.assert_sets();
        let awaited_own =
            self.plan.me.map(usize::from).filter(|me| self.requester.is_watcher() && !self.whole.has(*me));
        if awaited_own.is_some_and(|me| self.plan.quorum.failed().has(me)) {
            return self.give_up(self.refusal, cx);
        }
        if self.plan.quorum.is_reached() && !self.whole.is_empty() && awaited_own.is_none() {
            let certainty = self.certainty(cx);
            match certainty {
                Certainty::Complete | Certainty::Partial => {}
                Certainty::NeedsSearch => return Progress::NextRound,
                Certainty::Refused => return self.give_up(Refusal::NotEnoughReplicas, cx),
            }
            let latency = cx.now.instant - self.begun;
            cx.state.late.hedging.note(latency);
            if self.bypasses_own {
                cx.state.late.on_own_disk_bypassed(latency);
            }
            if self.hedge == Hedge::Sent && !self.plan.quorum.silent(self.silent).is_empty() {
                cx.state.late.on_hedge_won(self.begun, self.hedged_at, cx.now.instant);
            }
            if self.requester.is_watcher() {
                return self.finish_watch_get(cx);
            }
            self.note_covers(ticket, cx);
            let is_slow = REQUEST_STUCK_AFTER <= latency;
            if is_slow {
                cx.state.remedies.read_repairs.earn();
            }
            self.notify_stale_replicas(is_slow, cx);
            let reply = self.reply(certainty, cx);
            for requester in &self.joined {
                cx.answer_after(self.begun, self.own_at, *requester, reply.clone());
            }
            cx.answer_after(self.begun, self.own_at, self.requester, reply);
            return Progress::Settled;
        }
        if self.plan.is_possible(cx) {
            self.ask_enough(ticket, cx);
        }
        if !self.plan.quorum.can_still_be_reached() {
            return self.give_up(self.cause_of_failure(), cx);
        }
        Progress::Waits
    }

    /// Finishes a get that serves a watch. If the replicas gave the same answer, replies immediately. Otherwise queues
    /// a write-back, which stores the merged object on a majority of the replicas before replying.
    fn finish_watch_get(&mut self, cx: &mut Context<'_>) -> Progress {
        let requesters: Vec<Requester> = self.joined.drain(..).chain([self.requester]).collect();
        let mut needs_write_back = self.is_merging;
        if is_planted(Planted::NoWriteBack) {
            needs_write_back = false;
        }
        match self.object.take() {
            Some(object) if needs_write_back => {
                let me = self.plan.me.map(usize::from);
                let is_stored =
                    self.told.iter().any(|(place, held)| Some(*place) == me && held.as_ref() == Some(&object));
                let (key, plan) = (self.key.copied(), self.plan.clone());
                let write_back = Box::new(WriteBack { requesters, key, plan, object, is_stored });
                cx.state.write_backs.push(WriteBackStep::Begin(write_back));
            }
            object => {
                let reply = reply_of_versions(&self.key, object, self.plan.receipt(), cx);
                for requester in requesters {
                    cx.answer_after(self.begun, self.own_at, requester, reply.clone());
                }
            }
        }
        Progress::Settled
    }

    fn give_up(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        for requester in self.joined.drain(..).chain([self.requester]) {
            cx.answer_after(self.begun, self.own_at, requester, refused(refusal));
        }
        Progress::Settled
    }

    /// Asks each stale replica to fetch the key from a replica that is up to date. A slow get needs budget for that.
    fn notify_stale_replicas(&mut self, is_slow: bool, cx: &mut Context<'_>) {
        if self.told.is_empty() || self.plan.policy == ConflictPolicy::Register {
            return; // All answers are equal, or reads by a majority repair the register.
        }
        let (told, merged) = (core::mem::take(&mut self.told), &self.object);
        for (place, held) in told.iter().filter(|(place, held)| held != merged && self.plan.is_replica(*place)) {
            if is_slow && !cx.state.remedies.read_repairs.spend() {
                missed::notify_later(&self.plan, *place, cx);
                continue;
            }
            let key = self.key.clone();
            if self.plan.me.map(usize::from) == Some(*place) {
                if let Some(object) = merged.clone() {
                    cx.state.read_repairs.report_stale(Finding::Here { key, object });
                }
                continue;
            }
            let knows_all = told.iter().find(|(_, other)| other == merged);
            let knows_else = || told.iter().find(|(_, other)| other.is_some() && other != held);
            let Some((holder, _)) = knows_all.or_else(knows_else) else { continue };
            let nodes = self.plan.nodes(cx.members.view());
            let (behind, holder) = (nodes[*place], nodes[*holder]);
            cx.state.read_repairs.report_stale(Finding::There { key, behind, holder });
        }
    }

    fn reply(&mut self, certainty: Certainty, cx: &mut Context<'_>) -> DataReply {
        let mut receipt = self.plan.receipt();
        let has_replicas = receipt.strict;
        receipt.strict &= certainty == Certainty::Complete;
        if let Some(found) = self.doubts.take().and_then(|doubts| doubts.found) {
            let merged = self.object.as_ref().map(|known| known.merge(&found, self.plan.policy, &mut cx.state.arena));
            self.object = merged.or(Some(found));
        }
        let token_low = self.key.token().low32();
        let object = match self.object.take().map(|object| cx.with_expiry_applied(object)).transpose() {
            Ok(object) => object,
            Err(refusal) => return refused(refusal),
        };
        match object {
            // Only a quorum of replicas may report a key as absent. A fallback node in a sloppy quorum cannot know whether
            // the key has a value.
            object if !has_replicas && object.as_ref().is_none_or(EncodedObject::is_deleted) => {
                DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None }
            }
            // The merged object may be too large for a reply, because each replica accepted its versions independently.
            Some(object) if object.check_limits().is_err() => {
                DataReply::Refused { refusal: Refusal::TooManySiblings, retry_after: None }
            }
            Some(object) if !object.is_deleted() => DataReply::Found { receipt, token_low, object },
            // For a register, return no causal context. A valid one requires a majority read.
            _ if self.plan.policy == ConflictPolicy::Register => {
                DataReply::NotFound { receipt, token_low, object: None }
            }
            object => DataReply::NotFound { receipt, token_low, object },
        }
    }
}
