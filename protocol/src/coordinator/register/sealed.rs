//! Reports an expired register as absent without a round of Paxos, if all replicas have [sealed](seal) its record.

use core::time::Duration;

use super::changing::enter;
use super::ending::succeed;
use super::get_mut;
use super::operation::{Register, RegisterStage};
use super::requests::RegisterRequest;
use super::rounds::ask;
use crate::coordinator::late_replicas::stuck_at;
use crate::limits::STUCK_LATENCY_TIMES;
use crate::operations::in_flight::InFlight;
use crate::register::record::RegisterRecord;
use crate::register::seal;
use crate::register::voting::Ask;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

/// True if all replicas can be expected to report `record` as sealed. A watch compares the stored record, so its get
/// deletes the value.
pub(super) fn may_confirm(register: &Register, record: &RegisterRecord, cx: &Context<'_>) -> bool {
    let (plan, replicas) = (&register.plan, register.plan.quorum.replicas());
    // The local copy was read at some time since the operation began.
    seal::is_sealed_at(record, cx.now.wall.minus(cx.now.instant - register.bid_at))
        && !register.requests.iter().any(RegisterRequest::is_watch_get)
        && cx.members.has_no_former_replica_after(record.accepted)
        && plan.reachable(replicas, cx) == replicas
        && !replicas.places().any(|place| cx.rank_at(plan, place).is_overdue_by(patience(register, cx)))
}

/// How long a get waits for the last replicas. It is relative to the time that the majority has taken: if all replicas
/// are slow, falling back on Paxos would keep them so.
pub(super) fn patience(register: &Register, cx: &Context<'_>) -> Duration {
    let now = cx.now.instant;
    (stuck_at(now, register.plan.deadline) - now).max((now - register.bid_at) * STUCK_LATENCY_TIMES)
}

/// Asks the replicas that have not reported `record` as sealed yet. `holders` have answered the read with its ballot.
pub(super) fn confirm(
    mut register: Box<Register>,
    (record, holders): (RegisterRecord, ReplicaSet),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let own: ReplicaSet = register.plan.me.map(usize::from).into_iter().collect();
    let awaited = register.plan.quorum.replicas().without(register.sealed.or(own).and(holders));
    register.stage = RegisterStage::Confirming { record, awaited };
    ask(register, awaited, |_| Ask::Read { is_whole: false }, operations, cx);
}

/// Replies once all replicas have confirmed the seal. Falls back on a round of Paxos if one of them has not.
pub(super) fn advance(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let RegisterStage::Confirming { record, awaited } = &mut register.stage else { return };
    let quorum = &mut register.plan.quorum;
    if !awaited.and(quorum.failed()).is_empty() {
        return fall_back(ticket, operations, cx);
    }
    if !awaited.is_subset(quorum.answers()) {
        return;
    }
    quorum.replicas().places().for_each(|place| quorum.record_answer(place));
    let mut record = core::mem::take(record);
    record.expire(record.expires_at.unwrap_or_default());
    succeed(ticket, &record, operations, cx);
}

/// Queues the get for a round of Paxos, which needs only a majority.
pub(super) fn fall_back(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    register.stage = RegisterStage::Waiting;
    let wake = register.wake();
    operations.wake_at(ticket, wake);
    enter(ticket, operations, cx);
}
