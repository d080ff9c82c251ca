//! Coordinates a change of a register: queues it per key, chooses a ballot, and builds the record to propose.

use super::ending::give_up;
use super::operation::{Register, RegisterStage};
use super::requests::{EditsMade, Effect, Failure};
use super::rounds::{accept, ask};
use super::{attempt_time, get_mut, replan, take};
use crate::causality::{Ballot, ClockError};
use crate::limits::{CLOCK_LEAD_MAX, REGISTER_CLIENTS_MAX};
use crate::operations::in_flight::{InFlight, Operation};
use crate::register::OlderOutcomes;
use crate::register::edit::EditId;
use crate::register::record::RegisterRecord;
use crate::register::seal;
use crate::register::voting::Ask;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// Starts a register operation, or queues it if another operation on the same key is running on this shard.
pub(super) fn enter(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    match cx.state.registers.enter(&register.key, ticket) {
        Some(true) => {
            register.has_turn = true;
            bid(ticket, operations, cx);
        }
        Some(false) => {}
        None => give_up(ticket, Refusal::Busy, operations, cx),
    }
}

/// Starts the next queued operation of `key`, after the key's active operation has ended.
pub(super) fn next_turn(key: &ObjectKey, operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(next) = cx.state.registers.leave(key) {
        if let Some(register) = get_mut(next, operations) {
            register.has_turn = true;
            return bid(next, operations, cx);
        }
    }
}

/// Moves queued requests for the same key into the running operation `register`, so that one Paxos attempt serves them
/// all. Does nothing once `register` has sent changes to the replicas. Requests that may add join only if
/// `admits_adding` is true, because a full disk would refuse the deletes of their batch too.
fn gather(register: &mut Register, admits_adding: bool, operations: &mut InFlight, cx: &mut Context<'_>) {
    while !register.is_out() && register.requests.len() < REGISTER_CLIENTS_MAX {
        let Some(next) = cx.state.registers.next(&register.key) else { return };
        let can_join = |waiting: &Register| {
            let clashes = |own| waiting.requests.iter().any(|request| request.is_of_same_client(own));
            let is_admitted = admits_adding || !waiting.may_add();
            waiting.key == register.key && is_admitted && !register.requests.iter().any(clashes)
        };
        if get_mut(next, operations).is_some_and(|waiting| !can_join(waiting)) {
            return;
        }
        cx.state.registers.leave(&register.key);
        register.requests.extend(take(next, operations).into_iter().flat_map(|waiting| waiting.requests));
    }
}

/// Starts a Paxos attempt by choosing a ballot. If this shard made the key's last change, the attempt uses the
/// successor of that change's ballot and skips the prepare phase. Skipping is safe because a replica that accepts a
/// ballot also promises the successor.
pub(super) fn bid(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(mut register) = take(ticket, operations) else { return };
    debug_assert!(
        register.has_turn && cx.state.registers.is_active(&register.key),
        "invariant 6: only the active operation of a key chooses a ballot"
    );
    let admits_adding = register.refusal != Refusal::DiskFull;
    gather(&mut register, admits_adding, operations, cx);
    register.stage = RegisterStage::Waiting;
    register.outbid = None;
    register.bid_at = cx.now.instant;
    let refused = replan(&mut register, cx).err();
    let last = register.requests.iter().map(|request| request.deadline).max();
    register.plan.deadline = last.unwrap_or(cx.now.instant).min(cx.now.instant + attempt_time(&register.plan));
    let view = cx.members.view();
    // A get or a repair may bid too, and an attempt may outlast the role of the cluster.
    let may_finish = || register.is_out() && cx.state.standby.is_in_grace(view, cx.now.instant);
    let is_closed = cx.now.wall < view.writable_from && (cx.now.wall < view.site.writes_from || !may_finish());
    let refused = refused.or(is_closed.then_some(Refusal::Busy));
    let epoch = view.site.ballot_epoch(register.plan.epoch);
    let wake = register.wake();
    let key = register.key.clone();
    let ticket = operations.insert(Operation::Register(register), Some(wake));
    if let Some(refusal) = refused {
        return give_up(ticket, refusal, operations, cx);
    }
    if cx.state.clock_skew.is_ours_off(cx.now) {
        return give_up(ticket, Refusal::ClockSkew, operations, cx);
    }
    let lead = cx.state.registers.take_lead(&key).filter(|(record, _)| record.accepted.epoch == epoch);
    // A replica whose clock is ahead may have sealed the record, and would refuse the successor of its ballot.
    let lead = lead.filter(|(record, _)| !seal::is_sealed_at(record, cx.now.wall.plus(CLOCK_LEAD_MAX)));
    // If the other disks are full too, a refused promise has a known outcome, and a refused record has not.
    if let Some((record, older)) = lead
        && !cx.state.durability.is_full()
    {
        let ballot = record.accepted.successor();
        if cx.state.clock.take_next(cx.now, ballot.dot) {
            return write(ticket, ballot, (record, older), operations, cx);
        }
    }
    match cx.state.clock.next_dot(cx.now) {
        Ok(dot) => {
            let ballot = Ballot { epoch, dot };
            let Some(mut register) = take(ticket, operations) else { return };
            // A register's record remembers the outcomes of recent writes, to recognize retries. Treat outcomes from
            // before the tombstone expiry horizon as forgotten, because tombstone cleanup may have purged their record.
            let view = cx.members.view();
            let forgotten = Ballot { epoch: view.site.ballot_epoch(view.sweeps.horizon.epoch), ..Ballot::default() };
            register.stage =
                RegisterStage::Preparing { ballot, record: RegisterRecord { forgotten, ..RegisterRecord::default() } };
            let all = register.plan.quorum.replicas();
            let adds_nothing = !register.may_add();
            ask(register, all, |_| Ask::Prepare { ballot, adds_nothing }, operations, cx);
        }
        Err(ClockError::TooFarAhead) => give_up(ticket, Refusal::ClockSkew, operations, cx),
        Err(ClockError::BoundReached) => match cx.state.durability.check_append(true) {
            Ok(()) => {
                cx.await_bound(ticket);
                cx.raise_bound();
            }
            Err(refusal) => give_up(ticket, refusal, operations, cx),
        },
    }
}

/// Runs the Paxos accept phase: applies the requests to `record` and proposes the result to all replicas. A majority
/// must have promised `ballot`, and must have accepted nothing newer than `record`.
pub(super) fn write(
    ticket: Ticket,
    ballot: Ballot,
    (mut record, mut older): (RegisterRecord, OlderOutcomes),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    // The clock may have stepped since the ballot was chosen. It decides on the old expiry and on the new one.
    if cx.state.clock_skew.is_ours_off(cx.now) {
        return give_up(ticket, Refusal::ClockSkew, operations, cx);
    }
    let Some(mut register) = take(ticket, operations) else { return };
    debug_assert!(
        record.accepted < ballot && !cx.state.registers.has_lead(&register.key),
        "invariant 1: {ballot:?} can propose a second record"
    );
    debug_assert!(
        cx.members.view().sweeps.latest.time < ballot.dot.hlc,
        "invariant 3 of sweeps: {ballot:?} is not later than the latest sweep"
    );
    let admits_adding = register.may_add();
    gather(&mut register, admits_adding, operations, cx);
    record.expire(cx.now.wall);
    register.apply(ballot, &mut record, &mut older, cx);
    if register.requests.is_empty() {
        let ticket = operations.insert(Operation::Register(register), None);
        return give_up(ticket, Refusal::NotRemembered, operations, cx);
    }
    if register.requests.iter().any(|request| request.is_change()) {
        register.first_sent.get_or_insert(ballot);
    }
    record.accepted = ballot;
    record.promised = ballot.successor();
    accept(register, record, Some(older), operations, cx);
}

impl Register {
    /// Applies the batched requests to `record` in order. Rejected requests are answered and removed from the batch.
    fn apply(&mut self, ballot: Ballot, record: &mut RegisterRecord, older: &mut OlderOutcomes, cx: &mut Context<'_>) {
        let edits_made: EditsMade = self.first_sent.map_or(Ok(None), |first| record.find_edit(EditId(first)));
        // `writer` is the index of the last request in the batch that has written a value.
        let (mut writer, mut place) = (None, 0);
        while let Some(request) = self.requests.get_mut(place) {
            let effect = match request.apply((record, older), ballot, edits_made, cx.now) {
                Ok(effect) => effect,
                Err(rejection) => {
                    let request = self.requests.remove(place);
                    request.fail(Failure::of(rejection, self.is_out()), self.plan.receipt(), &self.key, cx);
                    continue;
                }
            };
            // Note each edit (read-modify-write) in the record right away, so that the next edit in the batch can see
            // whether a value was written.
            if request.is_edit() && effect != Effect::Nothing {
                let id = EditId(self.first_sent.unwrap_or(ballot));
                record.remember_edits(id, ballot, effect == Effect::Written, older);
            }
            if effect == Effect::Written
                && let Some(replaced) = writer.replace(place)
            {
                self.requests[replaced].lose_version(record, ballot);
            }
            place += 1;
        }
    }
}
