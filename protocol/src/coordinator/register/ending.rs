//! Ends the requests of a register: replies to them, and lets the next request of the key begin.

use super::operation::Register;
use super::requests::RegisterRequest;
use super::{get_mut, has_majority, pause, take};
use crate::causality::Ballot;
use crate::coordinator::missed::Outstanding;
use crate::operations::in_flight::{InFlight, Operation};
use crate::register::OlderOutcomes;
use crate::register::record::RegisterRecord;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

pub(super) fn agreed(
    ticket: Ticket,
    record: &RegisterRecord,
    older: Option<OlderOutcomes>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if let Some(register) = get_mut(ticket, operations) {
        debug_assert!(
            has_majority(&register.plan.quorum),
            "invariant 2: a reply reports a record that no majority has accepted"
        );
        if let Some(ballot) = register.outbid {
            give_way(&register.key, ballot, cx);
        } else if let Some(older) = older {
            cx.state.registers.lead(&register.key, record, older);
        }
    }
    succeed(ticket, record, operations, cx);
}

/// Reacts to the news that a replica has promised a higher `ballot` to another coordinator. Drops the cached record of
/// `key`, so that the next change runs a prepare phase. Also advances the clock, so that this shard's next ballot is
/// higher than `ballot`.
pub(super) fn give_way(key: &ObjectKey, ballot: Ballot, cx: &mut Context<'_>) {
    cx.state.registers.take_lead(key);
    // Ignore a failure: if `ballot` is too far in the future, the clock stays unchanged. The replica then rejects this
    // shard's next ballot too, but accepts later ones.
    let _ = cx.observe(ballot.dot.hlc);
}

/// Replies to all batched requests once a majority has accepted `record`, and releases the key for the next operation.
pub(super) fn succeed(ticket: Ticket, record: &RegisterRecord, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = take_ended(ticket, operations, cx) else { return };
    let receipt = register.plan.receipt();
    register.requests.iter().for_each(|request| request.succeed(record, receipt, &register.key, cx));
    free(register, cx);
}

/// Fails the requests of the current Paxos attempt, with two exceptions. A read-modify-write edit that may already have
/// taken effect is retried until its deadline. If full disks have refused a batch, its requests that add nothing are
/// retried without the others.
pub(super) fn give_up(ticket: Ticket, refusal: Refusal, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let (now, is_out) = (cx.now.instant, register.is_out());
    if refusal == Refusal::DiskFull && !is_out && register.may_add() {
        register.fail(refusal, RegisterRequest::may_add, cx);
    } else {
        register.fail(refusal, |request| !is_out || !request.is_edit() || request.deadline <= now, cx);
    }
    if !register.requests.is_empty() {
        return pause(ticket, operations, cx);
    }
    if let Some(register) = take_ended(ticket, operations, cx) {
        free(register, cx);
    }
}

/// Releases the per-key lock if the operation `register` holds it, so that the next queued request for the key can
/// start.
fn free(register: Box<Register>, cx: &mut Context<'_>) {
    if register.has_turn {
        cx.state.registers.queue_next_turn(register.key);
    }
}

/// Removes a finished register operation from the table of operations, and returns it. If some replicas may still lack
/// the new record, an [`Outstanding`] operation takes over the same operation ID and waits for their acknowledgements.
fn take_ended(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) -> Option<Box<Register>> {
    let register = get_mut(ticket, operations)?;
    if !register.is_spreading {
        return take(ticket, operations);
    }
    let change = Box::new(Outstanding::new(register.key.clone(), register.plan.clone()));
    let (progress, deadline) = (change.replied(cx), register.plan.deadline);
    let Some(Operation::Register(register)) = operations.replace(ticket, Operation::Outstanding(change)) else {
        return None;
    };
    operations.wake_at(ticket, deadline);
    operations.settle(ticket, progress);
    Some(register)
}
