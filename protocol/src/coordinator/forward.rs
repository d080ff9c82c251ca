//! Forwards a write from a node that has no usable copy of the key. The target is the least late reachable replica. If all
//! replicas are unreachable and a sloppy quorum is allowed, the target is the first fallback node, which may be this node.
//!
//! A replica whose own disk holds a write up *passes it on* in the same way, but only to replicas that are in time. If
//! they refuse it, it comes back and waits for the disk. If all disks are slow, the unanswered write soon makes each
//! replica overdue for the one that sent it, so it does not circle. A replica whose disk is full passes on the puts of its
//! clients, and refuses one that comes back.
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

use super::plan::Plan;
use super::put::operation::WhenStuck;
use super::requester::Requester;
use super::{put, start_over};
use crate::node::PeerShard;
use crate::operations::in_flight::{InFlight, Operation};
use crate::operations::progress::Progress;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;
use operation::{Forward, ForwardTarget};

/// Forwards the write `request` to a node that can coordinate it, or refuses the request.
pub(crate) fn start(
    requester: Requester,
    request: DataRequest,
    plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    match requester {
        Requester::Client(_) if plan.is_write_possible(cx) => {}
        Requester::Client(_) => return cx.refuse(requester, Refusal::NotEnoughReplicas),
        // A peer forwarded this write, unaware that this replica is still repairing lost data. Refuse it, so that
        // the peer chooses another one.
        Requester::Peer { .. } if plan.is_recovering => return cx.refuse(requester, Refusal::Unreadable),
        Requester::Peer { .. } => return stand_in(requester, request, plan, operations, cx),
        Requester::KeyList { .. } | Requester::Watcher(_) => unreachable!("lists and watches forward no write"),
    }
    if !operations.has_room_for_write(request.payload_bytes()) {
        return cx.refuse(requester, Refusal::Busy);
    }
    if plan.options.is_ttl_absolute && cx.state.clock_skew.is_ours_off(cx.now) {
        return cx.refuse(requester, Refusal::ClockSkew);
    }
    let mut own = ReplicaSet::NONE;
    if let Some(place) = plan.me {
        own.set(place.into());
    }
    begin(Forward::new(requester, request, plan, own, cx), operations, cx);
}

/// Turns the waiting put of `ticket` into a forwarded write, which goes to none of the replicas in `passed_over`.
pub(crate) fn pass_on(ticket: Ticket, passed_over: ReplicaSet, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Put(put)) = operations.remove(ticket) else { return };
    let plan = put.plan.clone();
    let (requesters, request) = put.into_request().expect("only a write that has had no effect is passed on");
    begin(Forward::new(requesters[0], request, plan, passed_over, cx), operations, cx);
}

fn begin(forward: Forward, operations: &mut InFlight, cx: &mut Context<'_>) {
    let deadline = forward.plan.deadline;
    let ticket = operations.insert(Operation::Forward(forward), Some(deadline));
    forward_to_next(ticket, Refusal::NotEnoughReplicas, operations, cx);
}

/// Forwards the write to the next node that can coordinate it. If there is none, refuses the write with `refusal`.
fn forward_to_next(ticket: Ticket, refusal: Refusal, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Forward(forward)) = operations.get_mut(ticket) else { return };
    match forward.next(ticket, cx) {
        ForwardTarget::Peer => {}
        ForwardTarget::Here => {
            let Some(Operation::Forward(Forward { requester, request, plan, .. })) = operations.remove(ticket) else {
                return;
            };
            match plan.me {
                Some(_) => put::start(requester, request, plan, WhenStuck::Waits, operations, cx),
                None => stand_in(requester, request, plan, operations, cx),
            }
        }
        ForwardTarget::Nobody => {
            // `Unreadable` describes the failure of one replica. If the key has several replicas, report
            // `NotEnoughReplicas` instead.
            let is_one_of_many = refusal == Refusal::Unreadable && 1 < forward.plan.quorum.copies();
            let refusal = if is_one_of_many { Refusal::NotEnoughReplicas } else { refusal };
            cx.refuse(forward.requester, forward.shared_refusal.unwrap_or(refusal));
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
    if !plan.stand_in_here(cx) {
        return cx.refuse(requester, Refusal::NotEnoughReplicas);
    }
    if let Err(refusal) = cx.state.local_replica().check_hint_space(plan.group, request.payload_bytes()) {
        return cx.refuse(requester, refusal);
    }
    put::start(requester, request, plan, WhenStuck::Waits, operations, cx);
}

pub(crate) fn answered(
    ticket: Ticket,
    from: PeerShard,
    reply: DataReply,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(Operation::Forward(forward)) = operations.get_mut(ticket) else {
        cx.state.request_counters.late_answers += 1;
        return;
    };
    if from.node != forward.target {
        return; // An earlier target repeats its refusal.
    }
    if let DataReply::Refused { refusal, .. } = reply {
        if refusal == Refusal::Stopping {
            cx.state.late.on_stopping(from, cx.now.instant);
        }
        if forward.plan.epoch != cx.members.epoch() {
            return start_over(ticket, operations, cx);
        }
        let may_be_shared = matches!(refusal, Refusal::Busy | Refusal::NotEnoughReplicas);
        if may_be_shared {
            forward.shared_refusal.get_or_insert(refusal);
        }
        if may_be_shared || is_specific_to_node(refusal) || forward.is_passed_on() {
            return forward_to_next(ticket, refusal, operations, cx);
        }
    }
    cx.answer_after(forward.begun, Some(forward.begun), forward.requester, reply);
    operations.settle(ticket, Progress::Settled);
}

/// Handles a forwarded write that never left this node, because no link to `peer` could be opened.
pub(crate) fn not_sent(ticket: Ticket, peer: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Forward(forward)) = operations.get_mut(ticket) else { return };
    match forward.plan.epoch == cx.members.epoch() {
        _ if peer.node != forward.target => {}
        true => forward_to_next(ticket, Refusal::NotEnoughReplicas, operations, cx),
        false => start_over(ticket, operations, cx),
    }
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
