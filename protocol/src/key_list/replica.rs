//! The replica side of a key listing: scans the local store's keys in some virtual nodes, for a local or remote
//! coordinator.
//!
//! ```text
//! begun ──reads pages of the store, without values, until there are enough keys──► answered when all is durable
//! ```
//! The scan reads the store page by page until it has enough keys. It answers only when the data that it has read are
//! durable.

pub use super::messages::{HeldKey, HeldKeys, KeyAnswer, KeyAsk};
use super::scan::{KeyAsker, KeyScan, skip_to};
use crate::event::ScannedPage;
use crate::limits::{KEY_LIST_VNODES_MAX, PEER_WAIT_MAX};
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::{ReplicaGroup, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;

pub(crate) fn begin(asker: KeyAsker, ask: KeyAsk, operations: &mut InFlight, cx: &mut Context<'_>) {
    let rest = match admit(&ask, operations, cx) {
        Ok(rest) => rest,
        Err(refusal) => return asker.reply(KeyAnswer::Refused(refusal), cx),
    };
    let last = rest.last().expect("an admitted request has a range").last;
    let scan = KeyScan { asker, ask, rest, last, held: HeldKeys::default(), bytes: 0, entries: 0 };
    let ticket = operations.insert(Operation::KeyScan(Box::new(scan)), Some(cx.now.instant + PEER_WAIT_MAX));
    if let Some(Operation::KeyScan(scan)) = operations.get_mut(ticket) {
        scan.read_page(ticket, cx);
    }
}

/// Validates a key listing request, and returns the token ranges to scan.
fn admit(ask: &KeyAsk, operations: &InFlight, cx: &Context<'_>) -> Result<Vec<TokenRange>, Refusal> {
    let view = cx.members.view();
    let (keyspace, copies) = view.place(&ask.keyspace).ok_or(Refusal::UnknownKeyspace)?;
    let bits = view.ring.bits();
    let is_own = |vnode: &VNode| usize::from(vnode.0) < bits.count() && cx.members.owns_vnode(*vnode);
    let is_in_order = !ask.vnodes.is_empty() && ask.vnodes.is_sorted_by(|one, next| one < next);
    if KEY_LIST_VNODES_MAX < ask.vnodes.len() || !is_in_order || !ask.vnodes.iter().all(is_own) || ask.keys_max == 0 {
        return Err(Refusal::BadRequest);
    }
    if !operations.has_room() {
        return Err(Refusal::Busy);
    }
    let is_register = keyspace.policy == ConflictPolicy::Register;
    let local = cx.state.local_replica();
    let is_readable = |vnode: &VNode| {
        let group = ReplicaGroup { vnode: *vnode, copies };
        !local.is_recovering_in(group) && (!is_register || local.votes(group, bits.tokens(*vnode).first))
    };
    // Stop before the first unreadable virtual node. The coordinator requests the rest afterwards, is refused, and then
    // asks another replica.
    let readable = &ask.vnodes[..ask.vnodes.iter().take_while(|vnode| is_readable(vnode)).count()];
    if readable.is_empty() {
        return Err(Refusal::Unreadable);
    }
    let mut ranges = ranges_of(readable, cx);
    skip_to(&mut ranges, ask.from.token());
    if ranges.is_empty() { Err(Refusal::BadRequest) } else { Ok(ranges) }
}

/// The fewest token ranges that cover the sorted `vnodes`, and no other virtual node that this shard replicates.
fn ranges_of(vnodes: &[VNode], cx: &Context<'_>) -> Vec<TokenRange> {
    let view = cx.members.view();
    let bits = view.ring.bits();
    let is_stored = |vnode: VNode| {
        cx.members.owns_vnode(vnode) && view.copies().any(|copies| view.is_replica(ReplicaGroup { vnode, copies }))
    };
    let runs = vnodes.chunk_by(|one, next| !(one.0 + 1..next.0).map(VNode).any(is_stored));
    runs.map(|run| TokenRange { first: bits.tokens(run[0]).first, last: bits.tokens(run[run.len() - 1]).last })
        .collect()
}

/// Handles one page of the store scan for a key listing.
pub(crate) fn scanned(ticket: Ticket, page: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyScan(scan)) = operations.get_mut(ticket) else { return };
    cx.state.read_counters.list_scanned_keys += (page.objects.len() + page.skipped) as u64;
    if page.has_loss && cx.members.view().has_one_copy(&scan.ask.keyspace) {
        let progress = scan.refuse(Refusal::Unreadable, cx);
        return operations.settle(ticket, progress);
    }
    if !scan.take(page, cx) {
        return scan.read_page(ticket, cx);
    }
    if cx.await_all_durable(ticket) {
        let progress = scan.durable(cx);
        operations.settle(ticket, progress);
    }
}
