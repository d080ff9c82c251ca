//! Delivers the answers of the store and of peers to the operations that have asked for them.
//!
//! Each match names all kinds of operations, so that a new kind does not compile until it is handled for each answer.

use super::in_flight::{InFlight, Operation};
use crate::coordinator::key_list;
use crate::event::{LoadResult, ScannedPage};
use crate::key_list::replica as held_keys;
use crate::key_queue;
use crate::node::PeerShard;
use crate::repair::{pull, read_repair, store_scan};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::watch::serve as watch;
use crate::wire::peer::FetchAnswer;
use crate::wire::reply::Refusal;

/// Delivers what the store holds for a key.
#[inline]
pub(crate) fn loaded(ticket: Ticket, found: LoadResult, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.late.on_loaded();
    let found = cx.unless_purged(found);
    let progress = match operations.get_mut(ticket) {
        Some(Operation::Get(get)) => get.loaded(ticket, found, cx),
        Some(Operation::ServeFetch(serve)) => serve.loaded(ticket, found, cx),
        Some(Operation::KeyInspection(call)) => call.loaded(ticket, found, cx),
        Some(Operation::WatchLoad(_)) => return watch::loaded(ticket, &found, operations, cx),
        Some(Operation::KeyLoad(_)) => return key_queue::loaded(ticket, found, operations, cx),
        Some(
            Operation::Put(_)
            | Operation::Held(_)
            | Operation::Forward(_)
            | Operation::StandbyPull(_)
            | Operation::StandbyCopy(_)
            | Operation::Merge(_)
            | Operation::Pull(_)
            | Operation::StoreScan(_)
            | Operation::ReadRepair(_)
            | Operation::KeyList(_)
            | Operation::KeyScan(_)
            | Operation::Register(_)
            | Operation::Outstanding(_)
            | Operation::Voting(_)
            | Operation::WriteBack(_)
            | Operation::FeedScan(_),
        )
        | None => {
            cx.state.request_counters.late_answers += 1;
            return;
        }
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
        Some(
            Operation::Get(_)
            | Operation::Put(_)
            | Operation::Held(_)
            | Operation::Forward(_)
            | Operation::ServeFetch(_)
            | Operation::StandbyCopy(_)
            | Operation::Merge(_)
            | Operation::KeyLoad(_)
            | Operation::Pull(_)
            | Operation::ReadRepair(_)
            | Operation::KeyInspection(_)
            | Operation::KeyList(_)
            | Operation::Register(_)
            | Operation::Outstanding(_)
            | Operation::Voting(_)
            | Operation::WriteBack(_)
            | Operation::WatchLoad(_),
        )
        | None => {}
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
    match operations.get_mut(ticket) {
        Some(Operation::Put(put)) => {
            let progress = put.replicated(ticket, (peer.node, epoch), outcome, cx);
            operations.settle(ticket, progress);
        }
        Some(Operation::StandbyCopy(copy)) => {
            let progress = copy.on_answer((peer.node, epoch), outcome, cx);
            operations.settle(ticket, progress);
        }
        Some(Operation::WriteBack(write_back)) => {
            let progress = write_back.replicated((peer.node, epoch), outcome, cx);
            operations.settle(ticket, progress);
        }
        Some(
            Operation::Get(_)
            | Operation::Held(_)
            | Operation::Forward(_)
            | Operation::ServeFetch(_)
            | Operation::StandbyPull(_)
            | Operation::Merge(_)
            | Operation::KeyLoad(_)
            | Operation::Pull(_)
            | Operation::StoreScan(_)
            | Operation::ReadRepair(_)
            | Operation::KeyInspection(_)
            | Operation::KeyList(_)
            | Operation::KeyScan(_)
            | Operation::Register(_)
            | Operation::Outstanding(_)
            | Operation::Voting(_)
            | Operation::WatchLoad(_)
            | Operation::FeedScan(_),
        )
        | None => cx.state.request_counters.late_answers += 1,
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
    match operations.get_mut(ticket) {
        Some(Operation::Get(get)) => {
            let progress = get.fetched(ticket, (peer.node, epoch), answer, cx);
            operations.settle(ticket, progress);
        }
        Some(Operation::ReadRepair(_)) => read_repair::fetched(ticket, (peer.node, epoch), answer, operations, cx),
        Some(Operation::KeyInspection(call)) => {
            let progress = call.on_answer(ticket, peer.node, Some(answer), cx);
            operations.settle(ticket, progress);
        }
        Some(
            Operation::Put(_)
            | Operation::Held(_)
            | Operation::Forward(_)
            | Operation::ServeFetch(_)
            | Operation::StandbyPull(_)
            | Operation::StandbyCopy(_)
            | Operation::Merge(_)
            | Operation::KeyLoad(_)
            | Operation::Pull(_)
            | Operation::StoreScan(_)
            | Operation::KeyList(_)
            | Operation::KeyScan(_)
            | Operation::Register(_)
            | Operation::Outstanding(_)
            | Operation::Voting(_)
            | Operation::WriteBack(_)
            | Operation::WatchLoad(_)
            | Operation::FeedScan(_),
        )
        | None => cx.state.request_counters.late_answers += 1,
    }
}

/// Reports that the version of `peer` does not support the request that the operation has sent.
pub(crate) fn peer_too_old(ticket: Ticket, peer: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    match operations.get_mut(ticket) {
        // The request of a pull has a ticket of its own.
        Some(Operation::Pull(_)) | None => pull::peer_too_old(ticket, peer, operations, cx),
        Some(Operation::KeyList(_)) => key_list::peer_too_old(ticket, peer, operations, cx),
        Some(
            Operation::Get(_)
            | Operation::Put(_)
            | Operation::Held(_)
            | Operation::Forward(_)
            | Operation::ServeFetch(_)
            | Operation::StandbyPull(_)
            | Operation::StandbyCopy(_)
            | Operation::Merge(_)
            | Operation::KeyLoad(_)
            | Operation::StoreScan(_)
            | Operation::ReadRepair(_)
            | Operation::KeyInspection(_)
            | Operation::KeyScan(_)
            | Operation::Register(_)
            | Operation::Outstanding(_)
            | Operation::Voting(_)
            | Operation::WriteBack(_)
            | Operation::WatchLoad(_)
            | Operation::FeedScan(_),
        ) => {}
    }
}
