//! Flow control: holds new writes until their replicas can take them.
//!
//! A write replies after W copies. Without flow control, writers would go at the pace of the W-th replica, and the
//! slowest one would fall behind for as long as the load lasts. Always waiting for all replicas fails as well: one sick
//! replica would fail most writes.
//!
//! ```text
//! new write ──nothing is queued, windows open──────────────────────────────► started
//!     ╰──► queued ──windows open, or within the free rate, or half its time──►   ▲
//!                        ╰──the quorum needs a silent peer──► parked ──heard─────╯
//!                                                               ╰──half its time, or link down──► refused
//! ```
//! Each peer shard has a [`window`] of unanswered copies. The rules are:
//!
//! 1. A write starts when the windows of all its reachable replicas are open. Until then it has had no effect. Writes
//!    of one key start in the order of their arrival.
//! 2. [`crate::limits::FREE_WRITES_A_SECOND`] writes start although a window is closed. So a sick replica costs a
//!    moderate load nothing.
//! 3. A closed window fails no write. Before a write has waited half its time, or the held writes fill the shard, the
//!    replica is *left behind*: no write waits for it. It is notified that it has missed copies, and pulls them.
//! 4. A write does not start while its quorum needs a peer that has fallen silent. If this node is cut off, the write
//!    is thus refused, and its client can go elsewhere. Once started, it could only end as unknown.

pub(crate) mod held_write;
pub(crate) mod obstacle;
pub(crate) mod state;
mod window;
mod windows;

use core::time::Duration;

use super::begin;
use super::plan::Plan;
use super::requester::Requester;
use crate::limits::PEER_SILENT_AFTER;
use crate::operations::in_flight::{InFlight, Operation};
use crate::operations::progress::Progress;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use crate::wire::request::DataRequest;
use held_write::HeldWrite;
use obstacle::{Obstacle, obstacle, window_at};

/// True if a write with this plan can start without being held.
#[inline]
pub(crate) fn is_free(plan: &Plan, cx: &mut Context<'_>) -> bool {
    let flow = &cx.state.flow;
    flow.queued.is_empty() && flow.parked.is_empty() && obstacle(plan, cx).is_none()
}

/// Queues a write for which [`is_free`] has returned false. [`finish_event`] starts it when its turn has come.
#[cold]
pub(crate) fn hold(
    requester: Requester,
    mut request: DataRequest,
    plan: &Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let now = cx.now.instant;
    if !operations.has_room_for_write(request.payload_bytes()) {
        // A deep pipeline fills the shard too, but then the queue moves. Only a replica that holds it up is to blame.
        let first = cx.state.flow.queued.front().copied();
        if let Some(first) = first.filter(|first| has_waited(*first, PEER_SILENT_AFTER, operations, cx)) {
            stop_waiting(first, operations, cx);
        }
        if !operations.has_room_for_write(request.payload_bytes()) {
            return cx.refuse(requester, Refusal::Busy);
        }
    }
    *request.options_mut() = plan.options;
    let held = Box::new(HeldWrite { requester, request, arrived: now });
    let half_time = now + (plan.deadline - now) / 2;
    cx.state.flow.queued.push_back(operations.insert(Operation::Held(held), Some(half_time)));
    cx.state.write_counters.writes_held += 1;
}

/// Starts the held writes that may start after the current event.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    let flow = &mut cx.state.flow;
    if flow.windows.take_news() && !flow.parked.is_empty() {
        flow.unpark();
    }
    if !flow.queued.is_empty() {
        release(None, operations, cx);
    }
}

/// Handles the timer of a held write, which has waited for half its time.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if !cx.state.flow.parked.contains(&ticket) {
        stop_waiting(ticket, operations, cx);
    }
    let Some(held) = held_mut(ticket, operations) else { return };
    cx.refuse(held.requester, Refusal::NotEnoughReplicas);
    operations.settle(ticket, Progress::Settled);
    let flow = &mut cx.state.flow;
    while flow.parked.front().is_some_and(|first| !operations.has(*first)) {
        flow.parked.pop_front();
    }
    if flow.parked.is_empty() {
        flow.parked_tokens.clear();
    }
}

/// Does the periodic work that is due: forgets lost copies, and notifies the peers that have missed some.
pub(crate) fn on_deadline(cx: &mut Context<'_>) {
    cx.state.flow.windows.forget_lost(cx.now.instant);
    for peer in cx.state.flow.windows.take_due_notices(cx.now.instant) {
        cx.send_back(peer, PeerMessage::Missed);
    }
}

/// Leaves behind the replicas for which the first queued write waits, and starts the writes up to `last`.
fn stop_waiting(last: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (first, now) = (cx.state.flow.queued.front().copied(), cx.now.instant);
    if let Some(plan) = first.and_then(|first| held_mut(first, operations)?.plan(cx)) {
        for place in plan.quorum.replicas().places() {
            if let Some(window) = window_at(&plan, place, cx)
                && window.holds_writers(now)
            {
                window.leave_behind(now);
            }
        }
    }
    release(Some(last), operations, cx);
}

/// Starts queued writes in their order, until one must wait for a window. No write up to `urgent` waits for a window.
fn release(mut urgent: Option<Ticket>, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.flow.polled_at = cx.now.instant;
    while let Some(&ticket) = cx.state.flow.queued.front() {
        if let Some(held) = held_mut(ticket, operations) {
            let token = held.request.key().token();
            // A write without a plan starts, in order to be refused.
            let obstacle = match cx.state.flow.parked_tokens.contains(&token) {
                true => Some(Obstacle::SilentPeer),
                false => held.plan(cx).and_then(|plan| obstacle(&plan, cx)),
            };
            let (flow, bytes) = (&mut cx.state.flow, held.bytes());
            match obstacle {
                Some(Obstacle::SilentPeer) => {
                    flow.parked.push_back(ticket);
                    flow.parked_tokens.insert(token);
                }
                Some(Obstacle::ClosedWindow) if urgent.is_none() && !flow.take_free(bytes, cx.now.instant) => return,
                Some(Obstacle::ClosedWindow) | None => start(ticket, operations, cx),
            }
        }
        cx.state.flow.queued.pop_front();
        urgent.take_if(|last| *last == ticket);
    }
}

fn start(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(Operation::Held(held)) = operations.remove(ticket) {
        begin(held.requester, held.arrived, held.request, operations, cx);
    }
}

fn held_mut(ticket: Ticket, operations: &mut InFlight) -> Option<&mut HeldWrite> {
    match operations.get_mut(ticket) {
        Some(Operation::Held(held)) => Some(held),
        Some(_) | None => None,
    }
}

fn has_waited(ticket: Ticket, time: Duration, operations: &mut InFlight, cx: &Context<'_>) -> bool {
    held_mut(ticket, operations).is_some_and(|held| time <= cx.now.instant - held.arrived)
}
