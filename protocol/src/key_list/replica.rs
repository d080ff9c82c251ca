//! The replica side of a key listing: scans the local store's keys in some virtual nodes, for a local or remote
//! coordinator.
//!
//! ```text
//! begun ──reads pages of the store, without values, until there are enough keys──► answered when all is durable
//! ```
//! The scan reads the store page by page until it has enough keys. It answers only when the data that it has read are
//! durable.

use bytes::Bytes;

use super::KeyCursor;
use super::cursor::are_apart;
use crate::causality::Hlc;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation, Progress};
use crate::encoding::{fields, kinds};
use crate::event::ScannedPage;
use crate::limits::{CLOCK_SKEW_MAX, KEY_LIST_BYTES_MAX, KEY_LIST_ENTRIES_MAX, KEY_LIST_VNODES_MAX, PEER_WAIT_MAX};
use crate::replica::PeerRequest;
use crate::ring::{ObjectKey, ReplicaGroup, Token, TokenRange, VNode, shard_of};
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// A coordinator's request that a replica list its keys in some virtual nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyAsk {
    pub keyspace: Bytes,
    /// The virtual nodes to list: at most [`KEY_LIST_VNODES_MAX`], sorted. The replica owns a copy of each.
    pub vnodes: Vec<VNode>,
    pub from: KeyCursor,
    pub prefix: Bytes,
    pub keys_max: u16,
}

fields!(KeyAsk: keyspace, vnodes, from, prefix, keys_max);

/// A replica's answer to a key listing request. It reflects only data that are durable on the replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyAnswer {
    Held(HeldKeys),
    Refused(Refusal),
}

kinds!(KeyAnswer: Held(keys) = 1, Refused(refusal) = 2);

/// One page of a replica's keys, returned for a key listing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HeldKeys {
    /// The keys, sorted by token.
    pub keys: Vec<HeldKey>,
    /// The cursor for the next request; `keys` holds all keys before it. It is the end-of-listing cursor if the
    /// requested virtual nodes have no more keys.
    pub next: KeyCursor,
}

fields!(HeldKeys: keys, next);

/// A listed key, for which a replica holds a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldKey {
    pub key: ObjectKey,
    /// True if the key certainly has a live value. False if its deletion or expiry time is too close to the current
    /// time to tell.
    pub is_sure: bool,
}

fields!(HeldKey: key, is_sure);

#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyAsker {
    Peer(PeerRequest),
    /// This shard itself, as the coordinator of the key listing. Holds the listing's operation ID.
    Own(Ticket),
}

/// The state of a replica's scan for a key listing.
#[derive(Debug)]
pub(crate) struct KeyScan {
    asker: KeyAsker,
    ask: KeyAsk,
    /// The token range that the scan has not read yet.
    rest: TokenRange,
    held: HeldKeys,
    /// Total size of the keys collected so far, in bytes.
    bytes: usize,
    /// The number of store entries that the scan has read so far.
    entries: usize,
}

pub(crate) fn begin(asker: KeyAsker, ask: KeyAsk, operations: &mut InFlight, cx: &mut Context<'_>) {
    let rest = match admit(asker, &ask, operations, cx) {
        Ok(rest) => rest,
        Err(refusal) => return asker.reply(KeyAnswer::Refused(refusal), cx),
    };
    let keyspace = ask.keyspace.clone();
    let scan = KeyScan { asker, ask, rest, held: HeldKeys::default(), bytes: 0, entries: 0 };
    let ticket = operations.insert(Operation::KeyScan(Box::new(scan)), Some(cx.now.instant + PEER_WAIT_MAX));
    cx.scan_keyspace(ticket, vec![rest], keyspace);
}

/// Validates a key listing request, and returns the token range to scan.
fn admit(asker: KeyAsker, ask: &KeyAsk, operations: &InFlight, cx: &mut Context<'_>) -> Result<TokenRange, Refusal> {
    if let KeyAsker::Peer(question) = asker
        && question.is_outdated(cx)
    {
        return Err(Refusal::EpochTooOld);
    }
    let (state, view) = (&*cx.state, &cx.state.view);
    let (keyspace, copies) = view.place(&ask.keyspace).ok_or(Refusal::UnknownKeyspace)?;
    let bits = view.ring.bits();
    let is_own = |vnode: &VNode| usize::from(vnode.0) < bits.count() && shard_of(*vnode, state.shards) == state.index;
    let (Some(first), Some(last)) = (ask.vnodes.first(), ask.vnodes.last()) else { return Err(Refusal::BadRequest) };
    let is_in_order = ask.vnodes.is_sorted_by(|one, next| one < next);
    if KEY_LIST_VNODES_MAX < ask.vnodes.len() || !is_in_order || !ask.vnodes.iter().all(is_own) || ask.keys_max == 0 {
        return Err(Refusal::BadRequest);
    }
    if !operations.has_room() {
        return Err(Refusal::Busy);
    }
    let (is_register, repair) = (keyspace.policy == ConflictPolicy::Register, &state.repair);
    let is_readable = |vnode: &VNode| {
        let group = ReplicaGroup { vnode: *vnode, copies };
        !repair.is_recovering_in(group) && (!is_register || repair.votes(group, bits.tokens(*vnode).first))
    };
    // Stop before the first unreadable virtual node. The coordinator requests the rest afterwards, is refused, and then
    // asks another replica.
    let readable = ask.vnodes.iter().take_while(|vnode| is_readable(vnode)).last();
    let readable = readable.ok_or(Refusal::Unreadable)?;
    debug_assert!(first <= readable && readable <= last);
    let first = bits.tokens(*first).first.max(ask.from.token());
    let range = TokenRange { first, last: bits.tokens(*readable).last };
    if range.first <= range.last { Ok(range) } else { Err(Refusal::BadRequest) }
}

impl KeyAsker {
    fn reply(self, answer: KeyAnswer, cx: &mut Context<'_>) {
        match self {
            KeyAsker::Peer(PeerRequest { peer, ticket, .. }) => {
                cx.send_back(peer, PeerMessage::KeysListed { ticket, answer });
            }
            KeyAsker::Own(ticket) => cx.state.key_answers.push((ticket, answer)),
        }
    }
}

/// Handles one page of the store scan for a key listing.
pub(crate) fn scanned(ticket: Ticket, page: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyScan(scan)) = operations.get_mut(ticket) else { return };
    if page.has_loss && cx.state.view.has_one_copy(&scan.ask.keyspace) {
        let progress = scan.refuse(Refusal::Unreadable, cx);
        return operations.settle(ticket, progress);
    }
    if !scan.take(page, cx) {
        return cx.scan_keyspace(ticket, vec![scan.rest], scan.ask.keyspace.clone());
    }
    if cx.await_all_durable(ticket) {
        let progress = scan.durable(cx);
        operations.settle(ticket, progress);
    }
}

impl KeyScan {
    /// Collects the matching keys from one page of the store scan. Returns true if the answer is complete.
    fn take(&mut self, page: ScannedPage, cx: &Context<'_>) -> bool {
        let bits = cx.state.view.ring.bits();
        self.entries += page.objects.len() + page.skipped;
        for found in page.objects {
            let (key, wall) = (found.key, cx.now.wall);
            let is_wanted = key.keyspace() == &self.ask.keyspace[..]
                && key.key().starts_with(&self.ask.prefix)
                && self.ask.vnodes.binary_search(&bits.vnode(key.token())).is_ok();
            let lasts = found.purge_at == Hlc::default();
            if !is_wanted || !lasts && found.purge_at <= wall {
                continue;
            }
            if self.ends_before(key.token()) {
                return true;
            }
            // The key is certainly live only if its deletion or expiry time is further away than the maximum clock
            // skew. Deletions are timestamped by the hybrid clock, which may be ahead of the wall clock.
            let is_sure = lasts || wall.plus(CLOCK_SKEW_MAX) < found.purge_at;
            self.bytes += key.routed().len();
            self.held.keys.push(HeldKey { key, is_sure });
        }
        let Some(upto) = page.upto else {
            // The scan is finished, but its range may have left out requested virtual nodes that are unreadable. If so,
            // return a cursor that points to them.
            let is_all = self.ask.vnodes.last().is_some_and(|last| bits.tokens(*last).last <= self.rest.last);
            self.held.next = if is_all { KeyCursor::START } else { KeyCursor::behind(self.rest.last) };
            return true;
        };
        if self.ends_before(upto) {
            return true;
        }
        let next = KeyCursor::at(upto);
        if KEY_LIST_ENTRIES_MAX <= self.entries && self.ask.from < next {
            // Drop the keys at or after the returned cursor, because the next request reads them again.
            self.held.keys.retain(|held| held.key.token() < next.token());
            self.held.next = next;
            return true;
        }
        self.rest.first = Token(upto.0 + 1);
        false
    }

    /// True if this page of the key listing is full and ends before `token`. In that case, also sets the cursor for the
    /// next page. Keys with the same cursor position are never split across pages.
    fn ends_before(&mut self, token: Token) -> bool {
        let is_full = usize::from(self.ask.keys_max) <= self.held.keys.len() || KEY_LIST_BYTES_MAX <= self.bytes;
        let last = self.held.keys.last().map(|held| held.key.token()).filter(|last| is_full && are_apart(*last, token));
        self.held.next = last.map_or(KeyCursor::START, KeyCursor::behind);
        last.is_some()
    }

    /// Sends the answer, once the scanned data are durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        let held = core::mem::take(&mut self.held);
        self.asker.reply(KeyAnswer::Held(held), cx);
        Progress::Settled
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.asker.reply(KeyAnswer::Refused(refusal), cx);
        Progress::Settled
    }
}
