//! Resumes waiting operations after an event: a durable log record, a broken link, a view change, a timeout.
//!
//! This module finds the operations and removes those that end. Each operation's own module decides what the event
//! means for it.
//!
//! A match names only the kinds whose step needs the table of operations. All others handle the event themselves
//! (`kinds`).

use core::num::NonZeroU16;

use super::in_flight::{InFlight, Operation};
use crate::coordinator::plan::Plan;
use crate::coordinator::{flow, forward, get, key_list, put, register, start_over};
use crate::event::DiskState;
use crate::key_queue;
use crate::node::PeerShard;
use crate::repair::{pull, store_scan};
use crate::shard_state::context::Context;
use crate::shard_state::durability::Waiter;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// The prefetch distance. While one waiting operation is resumed, the operation this many places further down the queue
/// is prefetched into the CPU cache.
const FETCHED_AHEAD: usize = 4;

/// Resumes all operations whose log records are durable.
pub(crate) fn release(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(waiter) = cx.state.durability.pop_durable() {
        if let Some(Waiter::Operation(later)) = cx.state.durability.waiter_behind(FETCHED_AHEAD) {
            operations.prefetch(later);
        }
        let ticket = match waiter {
            Waiter::Operation(ticket) => ticket,
            Waiter::Bound(bound) => {
                cx.state.clock.raise_bound(bound, cx.now.instant);
                cx.state.feeds.on_bound_durable(bound);
                cx.renew_bound_on_slow_disk();
                retry_waiting(operations, cx);
                continue;
            }
        };
        let progress = match operations.get_mut(ticket) {
            Some(Operation::StoreScan(_)) => {
                store_scan::answer(ticket, operations, cx);
                continue;
            }
            Some(Operation::Pull(_)) => {
                pull::on_durable(ticket, operations, cx);
                continue;
            }
            Some(operation) => operation.on_durable(ticket, cx),
            None => continue,
        };
        operations.settle(ticket, progress);
    }
}

/// Handles a change of the disk's state. Operations whose records are already in the log keep waiting. If the disk is
/// full or failing, writes that are still waiting for a timestamp are retried. They have logged nothing yet, so the
/// retry can safely refuse them if the disk does not accept them.
pub(crate) fn disk_changed(state: DiskState, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.durability.change_disk(state);
    cx.renew_bound_on_slow_disk();
    if state != DiskState::Writable {
        retry_waiting(operations, cx);
    }
}

/// Notifies the operations that wait for `peer` that its link is down. `shards` is the shard count of the peer's node.
pub(crate) fn link_down(peer: PeerShard, shards: NonZeroU16, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (epoch, bits) = (cx.members.epoch(), cx.members.view().ring.bits());
    // The virtual node of an older plan may have been renumbered by a split.
    let is_known = |plan: &Plan| plan.epoch == epoch || bits.split() == 0;
    let is_elsewhere = |plan: &Plan| is_known(plan) && bits.shard_of(plan.group.vnode, shards) != peer.shard;
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        let progress = match operations.get_mut(ticket) {
            Some(operation) if operation.plan().is_some_and(is_elsewhere) => continue,
            Some(Operation::Register(_)) => {
                register::link_down(ticket, peer.node, operations, cx);
                continue;
            }
            Some(Operation::KeyList(_)) => {
                key_list::link_down(ticket, peer, operations, cx);
                continue;
            }
            Some(Operation::Pull(pull)) if pull.source() == peer => {
                pull::link_down(ticket, operations, cx);
                continue;
            }
            Some(operation) => operation.on_link_down(ticket, peer.node, cx),
            None => continue,
        };
        operations.settle(ticket, progress);
    }
}

/// Sends `peer` the copies of writes that may have been lost with its former link. Clients repeat other requests by
/// themselves, but not a write whose outcome is unknown.
pub(crate) fn link_replaced(peer: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    for index in 0..operations.places() {
        if let Some(ticket) = operations.ticket_at(index)
            && let Some(Operation::Put(put)) = operations.get_mut(ticket)
        {
            put.resend_to(peer, ticket, cx);
        }
    }
}

/// Selects replicas and quorums again for the operations in progress, after a topology change. Writes that were
/// forwarded to another node are left alone.
pub(crate) fn view_changed(operations: &mut InFlight, cx: &mut Context<'_>) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        match operations.get_mut(ticket) {
            // Skip operations that are already planned for the new epoch. A restart earlier in this loop can move an
            // operation to a later slot, so the loop meets it again.
            Some(operation) if operation.plan().is_some_and(|plan| plan.epoch == cx.members.epoch()) => {}
            Some(Operation::Put(put)) if !put.is_waiting() => put::next_round(ticket, operations, cx),
            Some(Operation::Get(_) | Operation::Search(_) | Operation::Put(_)) => start_over(ticket, operations, cx),
            Some(Operation::Register(_)) => register::view_changed(ticket, operations, cx),
            Some(Operation::KeyList(_)) => key_list::view_changed(ticket, operations, cx),
            Some(operation) => {
                let progress = operation.on_view_change(cx);
                operations.settle(ticket, progress);
            }
            None => {}
        }
    }
}

/// Tells the operation `ticket` that stored data it may depend on were lost. A write that is already in the log ends
/// with an unknown outcome. A get, or a write that has had no effect yet, is restarted.
pub(crate) fn lost(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let progress = match operations.get_mut(ticket) {
        Some(Operation::Put(put)) if !put.is_waiting() => put.give_up(cx),
        Some(Operation::Get(_) | Operation::Search(_) | Operation::Put(_)) => {
            return start_over(ticket, operations, cx);
        }
        Some(operation) => operation.refuse(Refusal::Unreadable, cx),
        None => return,
    };
    operations.settle(ticket, progress);
}

/// Resumes the operation of `ticket` at its wake time.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let progress = match operations.get_mut(ticket) {
        Some(Operation::Get(get)) => {
            let (progress, next) = get.woken(ticket, cx);
            operations.wake_at(ticket, next);
            progress
        }
        Some(Operation::Put(put)) => {
            if let Some(passed_over) = put.passed_over(cx) {
                return forward::pass_on(ticket, passed_over, operations, cx);
            }
            let (progress, next) = put.woken(ticket, cx);
            operations.wake_at(ticket, next);
            progress
        }
        Some(Operation::Held(_)) => return flow::woken(ticket, operations, cx),
        Some(Operation::Register(_)) => return register::woken(ticket, operations, cx),
        Some(Operation::KeyList(_)) => return key_list::woken(ticket, operations, cx),
        Some(Operation::StoreScan(_)) => return store_scan::go_on(ticket, operations, cx),
        Some(Operation::Pull(_)) => return pull::woken(ticket, operations, cx),
        Some(Operation::StandbyPull(_)) => return crate::standby::serve::woken(ticket, operations, cx),
        Some(operation) => operation.on_timer(cx),
        None => return,
    };
    operations.settle(ticket, progress);
}

/// Retries the writes that got no timestamp because the hybrid clock had reached its persisted limit. Called when that
/// limit has been raised, when the disk starts refusing writes, or when the shard's actor is confirmed.
pub(crate) fn retry_waiting(operations: &mut InFlight, cx: &mut Context<'_>) {
    for ticket in cx.state.clock.take_waiting() {
        match operations.get_mut(ticket) {
            Some(Operation::Register(_)) => register::woken(ticket, operations, cx),
            Some(_) => key_queue::begin(ticket, operations, cx),
            None => {}
        }
    }
}

/// Ends all writes that have already replied and are only waiting for slow replicas. Called before a topology change,
/// which makes waiting pointless. Replicas in the new epoch refuse writes from the old one, and late acknowledgements
/// do not count.
pub(crate) fn epoch_ends(operations: &mut InFlight, cx: &mut Context<'_>) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        let Some(operation) = operations.get_mut(ticket) else { continue };
        let progress = operation.on_epoch_end(cx);
        operations.settle(ticket, progress);
    }
}

/// Begins the next round of each operation that has asked for one during the current event.
#[inline]
pub(crate) fn begin_next_rounds(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(ticket) = operations.take_between_rounds() {
        match operations.get_mut(ticket) {
            Some(Operation::Put(_)) => put::next_round(ticket, operations, cx),
            Some(_) | None => get::next_round(ticket, operations, cx),
        }
    }
}

/// Starts repair for the writes that were ended right after their reply, because too many others were already waiting
/// for slow replicas. Each replica that has not acknowledged such a write is told to fetch it.
#[inline]
pub(crate) fn end_cut_short(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(operation) = operations.take_cut_short() {
        operation.on_cut_short(cx);
    }
}
