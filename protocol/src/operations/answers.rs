//! Delivers the answers of the store and of peers to the operations that have asked for them.
//!
//! A match names only the kinds whose step needs the table of operations. All others handle the answer themselves
//! (`kinds`).

use super::in_flight::{InFlight, Operation};
use super::kind::late_answer;
use crate::causality::{ActorId, Hlc};
use crate::event::{LoadResult, ScannedPage};
use crate::key_list::replica as held_keys;
use crate::key_queue;
use crate::node::PeerShard;
use crate::repair::{read_repair, store_scan};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::watch::serve as watch;
use crate::wire::peer::{Doubt, FetchAnswer};
use crate::wire::reply::Refusal;

/// Delivers what the store holds for a key.
#[inline]
pub(crate) fn loaded(ticket: Ticket, found: LoadResult, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.late.on_loaded();
    let found = cx.unless_purged(found);
    let progress = match operations.get_mut(ticket) {
        Some(Operation::WatchLoad(_)) => return watch::loaded(ticket, &found, operations, cx),
        Some(Operation::KeyLoad(_)) => return key_queue::loaded(ticket, found, operations, cx),
        Some(operation) => operation.on_loaded(ticket, found, cx),
        None => late_answer(cx),
    };
    operations.settle(ticket, progress);
}

/// Delivers a page that the store has read.
pub(crate) fn scanned(ticket: Ticket, page: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    match operations.get_mut(ticket) {
        Some(Operation::KeyScan(_)) => held_keys::scanned(ticket, page, operations, cx),
        Some(Operation::FeedScan(_)) => crate::watch::feed::scan::scanned(ticket, page, operations, cx),
        Some(Operation::StandbyPull(_)) => crate::standby::serve::scanned(ticket, page, operations, cx),
        Some(Operation::StoreScan(_)) => store_scan::scanned(ticket, page, operations, cx),
        Some(_) | None => {}
    }
}

/// Delivers a replica's answer to a replicated object.
#[inline]
pub(crate) fn replicated(
    ticket: Ticket,
    (peer, epoch): (PeerShard, u64),
    outcome: Result<(), Refusal>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let progress = match operations.get_mut(ticket) {
        Some(operation) => operation.on_replicated(ticket, (peer.node, epoch), outcome, cx),
        None => late_answer(cx),
    };
    operations.settle(ticket, progress);
}

/// Delivers a replica's report that a write does not replace its versions.
#[cold]
pub(crate) fn conflict(
    ticket: Ticket,
    (peer, epoch): (PeerShard, u64),
    seen: &[(ActorId, Hlc)],
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let progress = match operations.get_mut(ticket) {
        Some(Operation::Put(put)) => put.on_conflict(ticket, (peer.node, epoch), seen, cx),
        Some(_) | None => late_answer(cx),
    };
    operations.settle(ticket, progress);
}

/// Delivers the doubt that comes with a replica's answer to a fetch.
#[cold]
pub(crate) fn doubted(ticket: Ticket, peer: PeerShard, doubt: Doubt, operations: &mut InFlight, cx: &Context<'_>) {
    if let Some(Operation::Get(get)) = operations.get_mut(ticket)
        && let Some(place) = get.plan.place(peer.node, cx)
    {
        get.note_doubt(place, doubt);
    }
}

/// Delivers a replica's answer to a fetch.
#[inline]
pub(crate) fn fetched(
    ticket: Ticket,
    (peer, epoch): (PeerShard, u64),
    answer: FetchAnswer,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let from = (peer.node, epoch);
    let progress = match operations.get_mut(ticket) {
        Some(Operation::ReadRepair(_)) => return read_repair::fetched(ticket, from, answer, operations, cx),
        Some(operation) => operation.on_fetched(ticket, from, answer, cx),
        None => late_answer(cx),
    };
    operations.settle(ticket, progress);
}
