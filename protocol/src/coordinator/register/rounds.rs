//! Paxos rounds: sends one request to the replicas and counts their votes until a quorum is reached or impossible.

use super::changing::{enter, write};
use super::ending::{agreed, give_up, give_way};
use super::operation::{Register, RegisterStage};
use super::reading::{conclude_read, read_again};
use super::requests::RegisterRequest;
use super::{back_off, get_mut, pause, sealed, woken};
use crate::causality::Ballot;
use crate::deadline::Deadline;
use crate::limits::{REGISTER_TRY_MAX, REQUEST_STUCK_AFTER};
use crate::node::NodeId;
use crate::now::Instant;
use crate::operations::in_flight::{InFlight, Operation};
use crate::register::record::RegisterRecord;
use crate::register::vote::Vote;
use crate::register::voting::{Ask, Asker};
use crate::register::{OlderOutcomes, acceptor};
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

pub(super) fn accept(
    mut register: Box<Register>,
    record: RegisterRecord,
    older: Option<OlderOutcomes>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let object = record.encode();
    register.stage = RegisterStage::Accepting { record, older };
    let all = register.plan.quorum.replicas();
    ask(register, all, |_| Ask::Accept(object.clone()), operations, cx);
}

/// Starts a Paxos round under a new ticket, by sending a request to each replica in `asked`. All other replicas count
/// as failed.
pub(super) fn ask(
    mut register: Box<Register>,
    asked: ReplicaSet,
    question: impl Fn(usize) -> Ask,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let mut quorum = register.plan.quorum.anew();
    quorum.replicas().without(asked).places().for_each(|place| quorum.record_failure(place));
    register.plan.quorum = quorum;
    register.has_passing_refusal = false;
    register.sealed = ReplicaSet::NONE;
    register.is_spreading = matches!(register.stage, RegisterStage::Accepting { .. });
    let mut wake = register.wake();
    if matches!(register.stage, RegisterStage::Reading { is_first: true, .. }) {
        wake = wake.min(cx.now.instant + cx.state.late.hedging.delay());
    } else if matches!(register.stage, RegisterStage::Confirming { .. }) {
        wake = wake.min(cx.now.instant + sealed::patience(&register, cx));
    }
    let ticket = operations.insert(Operation::Register(register), Some(wake));
    let Some(register) = get_mut(ticket, operations) else { return };
    let mut own = None;
    for place in asked.places() {
        let (key, question) = (register.key.clone(), question(place));
        if register.plan.nodes(cx.members.view())[place] == cx.members.view().me {
            own = Some((key, question));
        } else if !cx.send(&register.plan, place, message(ticket, key, question, register.plan.deadline)) {
            register.plan.quorum.record_failure(place);
        }
    }
    if let Some((key, question)) = own {
        let asker = Asker::Own(ticket, register.plan.epoch);
        acceptor::begin(asker, key, question, operations, cx);
    }
    advance(ticket, operations, cx);
}

fn message(ticket: Ticket, key: ObjectKey, ask: Ask, deadline: Instant) -> PeerMessage {
    match ask {
        Ask::Read { is_whole } => PeerMessage::RegRead { ticket, key, is_whole, deadline: Deadline::at(deadline) },
        Ask::Prepare { ballot, adds_nothing } => PeerMessage::RegPrepare { ticket, key, ballot, adds_nothing },
        Ask::Accept(record) => PeerMessage::RegAccept { ticket, key, record },
    }
}

pub(crate) fn on_answer(
    ticket: Ticket,
    (from, epoch): (NodeId, u64),
    vote: Vote,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if let Some(Operation::Outstanding(change)) = operations.get_mut(ticket) {
        if let Vote::Promised(ballot) = vote {
            give_way(change.key(), ballot, cx);
        }
        let progress = change.on_answer((from, epoch), vote == Vote::Taken, cx);
        return operations.settle(ticket, progress);
    }
    // Handle expired timers before counting the vote, because after a stall this shard works through a backlog of old
    // answers. In the meantime the replica may have lost the state that it voted on, and requests may have timed out.
    if get_mut(ticket, operations).is_some_and(|register| register.wake() <= cx.now.instant) {
        woken(ticket, operations, cx);
    }
    let Some(register) = get_mut(ticket, operations) else {
        cx.state.request_counters.late_answers += 1;
        return;
    };
    let place = register.plan.place(from, cx).filter(|place| register.plan.is_replica(*place));
    let Some(place) = place else { return };
    let vote = if epoch == register.plan.epoch { vote } else { Vote::Refused(Refusal::EpochTooOld) };
    register.count(place, vote);
    advance(ticket, operations, cx);
}

/// Checks the votes of the current Paxos round. Once they form a quorum, or a quorum has become impossible, moves the
/// register operation to its next stage.
pub(super) fn advance(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let quorum = register.plan.quorum;
    if matches!(register.stage, RegisterStage::Waiting) {
        return;
    }
    if matches!(register.stage, RegisterStage::Confirming { .. }) {
        return sealed::advance(ticket, operations, cx);
    }
    if quorum.is_reached() {
        debug_assert!(
            register.plan.epoch == cx.members.epoch(),
            "invariant 3: the answers of an earlier epoch decide a round"
        );
        debug_assert!(
            !register.has_turn
                || cx.now.instant - register.bid_at <= REGISTER_TRY_MAX
                || quorum.replicas().count() == 1,
            "invariant 4: an attempt has outlasted its time limit"
        );
        if register.lacks_own_vote() {
            if register.plan.me.is_none_or(|me| quorum.failed().has(me.into())) {
                give_up(ticket, register.refusal, operations, cx);
            }
            return;
        }
        return match core::mem::replace(&mut register.stage, RegisterStage::Waiting) {
            RegisterStage::Waiting | RegisterStage::Confirming { .. } => {}
            RegisterStage::Reading { newest, holders, record, .. } => {
                conclude_read(ticket, newest, holders, record, operations, cx)
            }
            RegisterStage::Preparing { ballot, record } => {
                let older = OlderOutcomes::since(record.forgotten);
                write(ticket, ballot, (record, older), operations, cx);
            }
            RegisterStage::Accepting { record, older } => agreed(ticket, &record, older, operations, cx),
        };
    }
    if quorum.can_still_be_reached() {
        // The round may need all other replicas now, and one of them may be dead. It does not wait for them for long,
        // but longer with each attempt, because they may only be slow.
        if register.is_turned_away() {
            let now = cx.now.instant;
            let patience = REQUEST_STUCK_AFTER * (1 + register.pauses);
            let wake = register.wake().min(now + patience.max(now - register.bid_at));
            operations.wake_at(ticket, wake);
        }
        return;
    }
    if matches!(register.stage, RegisterStage::Reading { is_first: true, .. }) {
        return read_again(ticket, operations, cx);
    }
    let refusal = register.refusal;
    match register.outbid {
        Some(ballot) if register.has_turn => back_off(ticket, ballot, operations, cx),
        Some(_) => {
            register.stage = RegisterStage::Waiting;
            enter(ticket, operations, cx);
        }
        // A new epoch reaches the nodes one after the other, so the next attempt may find them in the same one.
        None if refusal == Refusal::EpochTooOld && register.has_turn => pause(ticket, operations, cx),
        None => give_up(ticket, refusal, operations, cx),
    }
}

/// Ends a round by counting the replicas that have not voted as failed.
pub(super) fn give_up_on_silent(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let quorum = &mut register.plan.quorum;
    quorum.silent(quorum.replicas()).places().for_each(|place| quorum.record_failure(place));
    advance(ticket, operations, cx);
}

/// Counts a node as failed because its link went down.
pub(crate) fn link_down(ticket: Ticket, node: NodeId, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let place = register.plan.place(node, cx).filter(|place| register.plan.is_replica(*place));
    if let Some(place) = place {
        register.plan.quorum.record_failure(place);
        advance(ticket, operations, cx);
    }
}

impl Register {
    /// True if a replica has refused the current round, and would probably take part in the next: it has promised a
    /// higher ballot, or is in another epoch.
    pub(super) fn is_turned_away(&self) -> bool {
        let is_other_epoch = self.has_turn && self.has_passing_refusal && self.refusal == Refusal::EpochTooOld;
        !matches!(self.stage, RegisterStage::Waiting) && (self.outbid.is_some() || is_other_epoch)
    }

    /// True if this operation is reading a watched key and the local replica has not answered yet. A read for a watch
    /// must include the local copy.
    fn lacks_own_vote(&self) -> bool {
        matches!(self.stage, RegisterStage::Reading { .. })
            && self.requests.iter().any(RegisterRequest::is_watch_get)
            && !self.plan.me.is_some_and(|me| self.plan.quorum.has_answered(me.into()))
    }

    fn count(&mut self, place: usize, vote: Vote) {
        let quorum = &mut self.plan.quorum;
        if let RegisterStage::Confirming { record, .. } = &self.stage {
            let is_confirmed = vote == Vote::Sealed(record.accepted);
            return if is_confirmed { quorum.record_answer(place) } else { quorum.record_failure(place) };
        }
        let (ballot, told) = match vote {
            Vote::Refused(refusal) => {
                let is_passing = matches!(refusal, Refusal::EpochTooOld | Refusal::Busy);
                if is_passing || !self.has_passing_refusal {
                    self.refusal = refusal;
                }
                self.has_passing_refusal |= is_passing;
                return quorum.record_failure(place);
            }
            Vote::Promised(ballot) => {
                self.outbid = self.outbid.max(Some(ballot));
                return quorum.record_failure(place);
            }
            Vote::Taken => return quorum.record_answer(place),
            Vote::Nothing => (Ballot::default(), None),
            Vote::Held(ballot) => (ballot, None),
            Vote::Sealed(ballot) => {
                self.sealed.set(place);
                (ballot, None)
            }
            Vote::Record(object) => {
                let record = RegisterRecord::of(&object).unwrap_or_default();
                (record.accepted, Some(record))
            }
        };
        quorum.record_answer(place);
        match &mut self.stage {
            RegisterStage::Reading { newest, holders, record, .. } => {
                if *newest < ballot {
                    *newest = ballot;
                    *holders = ReplicaSet::NONE;
                }
                if *newest == ballot {
                    holders.set(place);
                }
                if told.as_ref().map(|told| told.accepted) > record.as_ref().map(|record| record.accepted) {
                    *record = told;
                }
            }
            // Ignore records that were accepted at or above this attempt's ballot. A replica can return one if it
            // receives the prepare request twice and accepts a higher ballot in between.
            RegisterStage::Preparing { ballot, record } => {
                if let Some(told) = told.filter(|told| record.accepted < told.accepted && told.accepted < *ballot) {
                    *record = told;
                }
            }
            RegisterStage::Waiting | RegisterStage::Confirming { .. } | RegisterStage::Accepting { .. } => {}
        }
    }
}
