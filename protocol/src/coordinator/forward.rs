//! Forwards a write from a node that has no usable copy of the key. The target is the least late reachable replica. If there
//! is none and a sloppy quorum is allowed, the target is the first fallback node, which may be this node.
//!
//! ```text
//! forwarded ──reply──► passed on to the client
//!    │ ╲──refused for a reason of that node──► forwarded to the next
//!    │  ╲──refused, and the view has changed──► restarted
//!    ╰──deadline, or link down──► unknown (it may have been written)
//! ```
//! The target's reply is normally passed on to the client. After a refusal that is specific to the target, the next
//! node is tried. After a refusal and a topology change, the request starts over. Without a reply, the outcome is
//! unknown.
//!
//! A target may have executed the write. So the write is sent to another node only if the target replies that it had no
//! effect.

pub(crate) mod operation;

use super::context::Context;
use super::in_flight::{InFlight, Operation};
use super::plan::Plan;
use super::progress::Progress;
use super::replica_set::ReplicaSet;
use super::requester::Requester;
use super::{put, start_over};
use crate::node::NodeId;
use crate::ticket::Ticket;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;
use operation::{Forward, ForwardTarget};

/// Forwards the write `request` to a node that can coordinate it, or refuses the request.
pub(crate) fn start(
    requester: Requester,
    mut request: DataRequest,
    plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let origin = match requester {
        Requester::Client(origin) if plan.is_possible(cx) => origin,
        Requester::Client(_) => return cx.refuse(requester, Refusal::NotEnoughReplicas),
        // A peer forwarded this write, unaware that this replica is still repairing lost data. Refuse it, because a
        // write is never forwarded twice.
        Requester::Peer { .. } if plan.is_recovering => return cx.refuse(requester, Refusal::Unreadable),
        Requester::Peer { .. } => return stand_in(requester, request, plan, operations, cx),
        Requester::KeyList { .. } | Requester::Watcher(_) => unreachable!("lists and watches forward no write"),
    };
    if !operations.has_room_for_write(request.payload_bytes()) {
        return cx.refuse(requester, Refusal::Busy);
    }
    if plan.options.is_ttl_absolute && cx.state.clock_skew.is_ours_off(cx.now) {
        return cx.refuse(requester, Refusal::ClockSkew);
    }
    *request.options_mut() = plan.lifetime.for_peer(plan.options, cx.now.wall);
    let (deadline, target) = (plan.deadline, cx.state.members.view().me);
    let forward = Forward { origin, request, plan, tried: ReplicaSet::NONE, target, begun: cx.now.instant };
    let ticket = operations.insert(Operation::Forward(forward), Some(deadline));
    forward_to_next(ticket, Refusal::NotEnoughReplicas, operations, cx);
}

/// Forwards the write to the next node that can coordinate it. If there is none, refuses the write with `refusal`.
fn forward_to_next(ticket: Ticket, refusal: Refusal, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Forward(forward)) = operations.get_mut(ticket) else { return };
    match forward.next(ticket, cx) {
        ForwardTarget::Peer => {}
        ForwardTarget::Here => {
            let Some(Operation::Forward(Forward { origin, request, plan, .. })) = operations.remove(ticket) else {
                return;
            };
            stand_in(Requester::Client(origin), request, plan, operations, cx);
        }
        ForwardTarget::Nobody => {
            // `Unreadable` describes the failure of one replica. If the key has several replicas, report
            // `NotEnoughReplicas` instead.
            let is_one_of_many = refusal == Refusal::Unreadable && 1 < forward.plan.quorum.copies();
            let refusal = if is_one_of_many { Refusal::NotEnoughReplicas } else { refusal };
            cx.refuse(Requester::Client(forward.origin), refusal);
            operations.settle(ticket, Progress::Settled);
        }
    }
}

/// Coordinates the write on this node as a fallback for unavailable replicas, if a sloppy quorum is allowed.
fn stand_in(
    requester: Requester,
    request: DataRequest,
    mut plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let place = plan.place(cx.state.members.view().me, cx).filter(|place| plan.is_sloppy && !plan.is_replica(*place));
    let Some(place) = place else { return cx.refuse(requester, Refusal::NotEnoughReplicas) };
    if let Err(refusal) = cx.state.repair.check_hint_space(plan.group, request.payload_bytes()) {
        return cx.refuse(requester, refusal);
    }
    plan.quorum.add_fallback(place);
    plan.me = u8::try_from(place).ok();
    put::start(requester, request, plan, operations, cx);
}

pub(crate) fn answered(
    ticket: Ticket,
    from: NodeId,
    reply: DataReply,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(Operation::Forward(forward)) = operations.get_mut(ticket) else {
        cx.state.stats.late_answers += 1;
        return;
    };
    if from != forward.target {
        return; // An earlier target repeats its refusal.
    }
    if let DataReply::Refused { refusal, .. } = reply {
        if forward.plan.epoch != cx.state.members.view().epoch {
            return start_over(ticket, operations, cx);
        }
        if is_specific_to_node(refusal) {
            return forward_to_next(ticket, refusal, operations, cx);
        }
    }
    cx.answer_after(forward.begun, Some(forward.begun), Requester::Client(forward.origin), reply);
    operations.settle(ticket, Progress::Settled);
}

/// True if the refusal is specific to the refusing node, so that another node may accept the write.
fn is_specific_to_node(refusal: Refusal) -> bool {
    matches!(
        refusal,
        Refusal::ClockSkew
            | Refusal::DiskFull
            | Refusal::DiskFailed
            | Refusal::Unreadable
            | Refusal::Stopping
            | Refusal::HintsFull
    )
}
