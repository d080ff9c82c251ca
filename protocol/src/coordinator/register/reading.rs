//! Reads a register from a majority of its replicas.

use super::changing::enter;
use super::ending::succeed;
use super::operation::{Register, RegisterStage};
use super::requests::RegisterRequest;
use super::rounds::{accept, ask};
use super::{has_majority, sealed, take};
use crate::causality::Ballot;
use crate::operations::in_flight::{InFlight, Operation};
use crate::register::record::RegisterRecord;
use crate::register::voting::Ask;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

/// Asks the replicas of a register for their state. The first round (`is_first`) asks only as many replicas as a quorum
/// needs: one for the full record, and the others for their accepted ballot. A later round asks all replicas for the
/// full record.
pub(super) fn read(mut register: Box<Register>, is_first: bool, operations: &mut InFlight, cx: &mut Context<'_>) {
    register.stage =
        RegisterStage::Reading { is_first, newest: Ballot::default(), holders: ReplicaSet::NONE, record: None };
    cx.state.late.forget_old_loads(cx.now.instant);
    let (asked, teller) = if is_first { nearest(&register, cx) } else { (register.plan.quorum.replicas(), None) };
    let is_whole = |place| teller.is_none_or(|teller| teller == place);
    ask(register, asked, |place| Ask::Read { is_whole: is_whole(place) }, operations, cx);
}

/// Selects a minimal quorum of reachable replicas, the least late first. Also returns the replica to ask for the full
/// record. If too few replicas are reachable, returns all of them and `None`.
fn nearest(register: &Register, cx: &Context<'_>) -> (ReplicaSet, Option<usize>) {
    let (plan, quorum) = (&register.plan, register.plan.quorum.anew());
    // A read for a watch needs the local copy, however late it is.
    let is_watched = register.requests.iter().any(RegisterRequest::is_watch_get);
    let mut teller = if is_watched { plan.me.map(usize::from) } else { None };
    let mut nearest = ReplicaSet::NONE;
    teller.into_iter().for_each(|own| nearest.set(own));
    while let Some(place) = cx.least_late(plan, quorum.wanted(nearest).without(nearest)) {
        nearest.set(place);
        teller = teller.or(Some(place));
    }
    if quorum.suffice(nearest) { (nearest, teller) } else { (quorum.replicas(), None) }
}

/// Repeats a read with all replicas, because those asked first have failed or are slow.
pub(super) fn read_again(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(register) = take(ticket, operations) {
        read(register, false, operations, cx);
    }
}

/// Evaluates a register read after a majority has answered. The newest record is returned only if a majority holds it.
/// Otherwise it is first written back to a majority, because the next reader might miss it.
pub(super) fn conclude_read(
    ticket: Ticket,
    newest: Ballot,
    holders: ReplicaSet,
    record: Option<RegisterRecord>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(mut register) = take(ticket, operations) else { return };
    if !register.plan.quorum.silent(core::mem::replace(&mut register.silent, ReplicaSet::NONE)).is_empty() {
        cx.state.late.on_hedge_won(register.bid_at, register.hedged_at, cx.now.instant);
    }
    let mut agreeing = register.plan.quorum;
    agreeing.recount(holders);
    let record = record.unwrap_or_default();
    if record.accepted != newest {
        return read(register, false, operations, cx);
    }
    if record.expires_at.is_some() {
        let is_over = record.has_expired(cx.now.wall);
        let is_clock_off = cx.state.clock_skew.is_ours_off(cx.now);
        if is_over && !is_clock_off && agreeing.is_reached() && sealed::may_confirm(&register, &record, cx) {
            return sealed::confirm(register, (record, holders), operations, cx);
        }
        if is_over || is_clock_off {
            // Clocks differ between nodes, so a client may see a value as expired only after the replicas have agreed
            // on that. Queue the get for a Paxos round.
            register.stage = RegisterStage::Waiting;
            let wake = register.wake();
            let ticket = operations.insert(Operation::Register(register), Some(wake));
            return enter(ticket, operations, cx);
        }
    }
    if agreeing.is_reached() {
        debug_assert!(has_majority(&agreeing), "invariant 2: a get reports a record that no majority holds");
        let ticket = operations.insert(Operation::Register(register), None);
        return succeed(ticket, &record, operations, cx);
    }
    cx.state.read_counters.read_mismatches += 1;
    register.outbid = None;
    let record = RegisterRecord { promised: newest.successor(), ..record };
    accept(register, record, None, operations, cx);
}
