//! The state machine of a replica's scan for a key listing: collects the keys of one answer from pages of the store.

use super::KeyCursor;
use super::cursor::are_apart;
use super::messages::{HeldKey, HeldKeys, KeyAnswer, KeyAsk};
use crate::causality::Hlc;
use crate::event::ScannedPage;
use crate::limits::{CLOCK_SKEW_MAX, KEY_LIST_BYTES_MAX, KEY_LIST_ENTRIES_MAX};
use crate::operations::progress::Progress;
use crate::replica::peer_request::PeerRequest;
use crate::ring::{Token, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyAsker {
    Peer(PeerRequest),
    /// This shard itself, as the coordinator of the key listing. Holds the listing's operation ID.
    Own(Ticket),
}

/// The state of a replica's scan for a key listing.
#[derive(Debug)]
pub(crate) struct KeyScan {
    pub(super) asker: KeyAsker,
    pub(super) ask: KeyAsk,
    /// The token ranges that the scan has not read yet.
    pub(super) rest: Vec<TokenRange>,
    /// The end of the last range.
    pub(super) last: Token,
    pub(super) held: HeldKeys,
    /// Total size of the keys collected so far, in bytes.
    pub(super) bytes: usize,
    /// The number of store entries that the scan has read so far.
    pub(super) entries: usize,
}

impl KeyAsker {
    pub(super) fn reply(self, answer: KeyAnswer, cx: &mut Context<'_>) {
        match self {
            KeyAsker::Peer(PeerRequest { peer, ticket, .. }) => {
                cx.send_back(peer, PeerMessage::KeysListed { ticket, answer });
            }
            KeyAsker::Own(ticket) => cx.state.key_answers.push((ticket, answer)),
        }
    }
}

impl KeyScan {
    /// Requests the next page of the store. It has as many entries as probably complete the answer, by the share of
    /// the entries so far that were listed.
    pub(super) fn read_page(&self, ticket: Ticket, cx: &mut Context<'_>) {
        let (found, keyspace) = (self.held.keys.len(), self.ask.keyspace.clone());
        let missing = usize::from(self.ask.keys_max).saturating_sub(found).max(1);
        cx.scan_names(ticket, self.rest.clone(), keyspace, (missing * (self.entries + 1) / (found + 1)).max(1));
    }

    /// Collects the matching keys from one page of the store scan. Returns true if the answer is complete.
    pub(super) fn take(&mut self, page: ScannedPage, cx: &Context<'_>) -> bool {
        let bits = cx.members.view().ring.bits();
        self.entries += page.objects.len() + page.skipped;
        // With a wrong clock, this replica cannot tell which keys have expired. A get of each decides.
        let has_time = !cx.state.clock_skew.is_ours_off(cx.now);
        for found in page.objects {
            let (key, wall) = (found.key, cx.now.wall);
            let is_wanted = key.keyspace() == &self.ask.keyspace[..]
                && key.key().starts_with(&self.ask.prefix)
                && self.ask.vnodes.binary_search(&bits.vnode(key.token())).is_ok();
            let lasts = found.purge_at == Hlc::default();
            if !is_wanted || !lasts && has_time && found.purge_at <= wall {
                continue;
            }
            if self.ends_before(key.token()) {
                return true;
            }
            // The key is certainly live only if its deletion or expiry time is further away than the maximum clock
            // skew. Deletions are timestamped by the hybrid clock, which may be ahead of the wall clock.
            let is_sure = lasts || has_time && wall.plus(CLOCK_SKEW_MAX) < found.purge_at;
            self.bytes += key.routed().len();
            self.held.keys.push(HeldKey { key, is_sure });
        }
        let Some(upto) = page.upto.filter(|upto| *upto < self.last) else {
            // The scan is finished, but its range may have left out requested virtual nodes that are unreadable. If so,
            // return a cursor that points to them.
            let is_all = self.ask.vnodes.last().is_some_and(|last| bits.tokens(*last).last <= self.last);
            self.held.next = if is_all { KeyCursor::START } else { KeyCursor::behind(self.last) };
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
        skip_to(&mut self.rest, Token(upto.0 + 1));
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

/// Removes the tokens before `first` from the sorted `ranges`.
pub(super) fn skip_to(ranges: &mut Vec<TokenRange>, first: Token) {
    ranges.retain(|range| first <= range.last);
    if let Some(range) = ranges.first_mut() {
        range.first = range.first.max(first);
    }
}
