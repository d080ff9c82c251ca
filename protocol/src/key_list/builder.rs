//! Builds one page of a key listing from the answers of a node's shards.
//!
//! ```text
//!    ╭───────────the page has space and time left: the next window───────────╮
//!    ▼                                                                       │
//! asking the shards for a window of virtual nodes ──all have answered──► collecting ──► the page
//! ```
//! A page is a contiguous part of the ring, and the next page knows nothing but its end. Everything that a replica has
//! read beyond that end is read again. Asking each shard for a full page would therefore read each name once for each
//! shard. So the page grows in *rounds*. Each round lists a *window*: a few whole virtual nodes, in parallel.
//!
//! 1. The first window is the rest of one virtual node. Its replicas stop when the page is full, so no name is wasted,
//!    however large the virtual node is.
//! 2. Keys are spread evenly, so the rounds so far give their density. A later window has as many virtual nodes as
//!    probably fit into the page, and at least one. An empty keyspace takes four rounds with 1,024 virtual nodes.
//! 3. With a prefix, few keys can cost much reading. So a window is also limited by the time that the earlier ones
//!    took. The time of the first round counts as latency, which does not grow with the window.
//! 4. The page ends where a shard has stopped before the end of the window.

use core::num::NonZeroU16;
use core::time::Duration;

use super::cursor::are_apart;
use super::{KeyCursor, KeyPage, KeyQuery};
use crate::limits::{
    KEY_LIST_BYTES_MAX, KEY_LIST_VNODES_MAX, KEY_LIST_WITHIN, KEY_PAGE_BYTES_MAX, KEY_PAGE_GROWTH_MAX,
    KEY_PAGE_ROUNDS_MAX, REQUEST_TIMEOUT_DEFAULT,
};
use crate::now::Instant;
use crate::ring::{ObjectKey, Token, VNode, VNodeBits};
use crate::wire::reply::{DataReply, Receipt};
use crate::wire::request::DataRequest;

/// A page of a key listing that is not complete yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPageBuilder {
    query: KeyQuery,
    begun: Instant,
    /// The number of finished rounds.
    rounds: u32,
    /// The duration of the first round.
    latency: Duration,
    /// The time that the later rounds took beyond `latency`.
    reading_time: Duration,
    /// The last token of the current window.
    upto: Token,
    /// The keys so far. Its cursor is the start of the current window.
    page: KeyPage,
    /// The size of the keys in `page`, with their keyspace.
    bytes: usize,
}

impl KeyPageBuilder {
    pub fn new(query: KeyQuery, now: Instant) -> KeyPageBuilder {
        let page = KeyPage { receipt: Receipt::default(), next: query.cursor, keys: Vec::new() };
        let (latency, reading_time) = (Duration::ZERO, Duration::ZERO);
        KeyPageBuilder { query, begun: now, rounds: 0, latency, reading_time, upto: Token::MAX, page, bytes: 0 }
    }

    /// Begins a round, and returns its requests: at most one for each shard of the node. The result is empty if the
    /// keyspace name is invalid.
    pub fn requests(&mut self, bits: VNodeBits, shards: NonZeroU16) -> Vec<DataRequest> {
        let (position, unsplit) = (self.page.next.token(), bits.unsplit());
        let vnodes = self.window_vnodes(bits).clamp(1, KEY_LIST_VNODES_MAX * usize::from(shards.get()));
        let last = (usize::from(bits.vnode(position).0) + vnodes).min(bits.count()) - 1;
        self.upto = bits.tokens(VNode(last as u16)).last;
        let (upto, keys_max) = (self.upto, self.missing_keys());
        let request = |vnode| {
            let from = ObjectKey::place(&self.query.keyspace, position.max(unsplit.tokens(VNode(vnode)).first))?;
            let (options, prefix) = (self.query.options, self.query.prefix.clone());
            Some(DataRequest::ListKeys { from, upto: KeyCursor::at(upto), options, prefix, keys_max })
        };
        (unsplit.vnode(position).0..=unsplit.vnode(upto).0).take(shards.get().into()).filter_map(request).collect()
    }

    /// Ends a round with the answers to its requests, in any order. Returns the page, or `None` if it needs another
    /// round.
    ///
    /// # Errors
    /// The first answer that is not a key list, such as a refusal. The page has then failed.
    pub fn on_answers<'a>(
        &mut self,
        answers: impl IntoIterator<Item = &'a DataReply>,
        now: Instant,
    ) -> Result<Option<KeyPage>, DataReply> {
        let (mut found, mut stops) = (Vec::new(), Vec::new());
        for answer in answers {
            let DataReply::Keys { receipt, keys, next } = answer else { return Err(answer.clone()) };
            self.page.receipt = *receipt;
            found.extend(keys.iter().cloned());
            stops.extend(Some(*next).filter(|next| !next.is_end() && next.token() <= self.upto));
        }
        let stop = stops.into_iter().min();
        found.retain(|key| key.token() <= self.upto && stop.is_none_or(|stop| key.token() < stop.token()));
        found.sort_unstable_by_key(ObjectKey::token);
        self.bytes += found.iter().map(|key| key.routed().len()).sum::<usize>();
        self.page.keys.append(&mut found);
        self.page.next = stop.unwrap_or(KeyCursor::behind(self.upto));
        self.rounds += 1;
        if self.rounds == 1 {
            self.latency = now - self.begun;
        }
        self.reading_time = (now - self.begun).saturating_sub(self.latency * self.rounds);
        let is_full = self.missing_keys() == 0 || KEY_PAGE_BYTES_MAX <= self.bytes;
        Ok((stop.is_some() || self.page.next.is_end() || is_full || self.is_late(now)).then(|| self.take_page()))
    }

    fn missing_keys(&self) -> u16 {
        usize::from(self.query.keys_max).saturating_sub(self.page.keys.len()) as u16
    }

    /// The number of virtual nodes that the next round can probably list without reading too much. 0 in the first one.
    fn window_vnodes(&self, bits: VNodeBits) -> usize {
        let found = self.page.keys.len();
        let covered = u128::from(self.page.next.number() - self.query.cursor.number());
        // One replica may hold the whole window, and its answer is limited in bytes.
        let fitting = (KEY_LIST_BYTES_MAX / 4 * 3 * found).checked_div(self.bytes).unwrap_or(usize::MAX);
        let wanted = fitting.min(self.missing_keys().into());
        // A standard deviation more than was found: a window that is too small costs only another round.
        let by_keys = covered * wanted as u128 / (found + found.isqrt() + 1) as u128;
        let by_time = covered * KEY_LIST_WITHIN.as_micros() / self.reading_time.as_micros().max(1);
        let width = by_keys.min(by_time).min(covered * u128::from(KEY_PAGE_GROWTH_MAX));
        let vnode_width = KeyCursor::at(bits.tokens(VNode(0)).last).number() + 1;
        (width / u128::from(vnode_width)) as usize
    }

    /// True if no further round may begin. A page uses only a part of its timeout, so that slow replicas shorten it
    /// instead of failing it.
    fn is_late(&self, now: Instant) -> bool {
        let timeout = self.query.options.deadline.instant(now).map_or(REQUEST_TIMEOUT_DEFAULT, |end| end - self.begun);
        KEY_PAGE_ROUNDS_MAX <= self.rounds || KEY_LIST_WITHIN <= self.reading_time || timeout / 4 <= now - self.begun
    }

    /// Returns the page, truncated to its limits. Keys with the same cursor position must stay on one page, so it may
    /// keep a few more.
    fn take_page(&mut self) -> KeyPage {
        let (mut keys, mut next, mut bytes) = (core::mem::take(&mut self.page.keys), self.page.next, 0);
        let end = (1..keys.len()).find(|count| {
            let (last, following) = (&keys[count - 1], &keys[*count]);
            bytes += last.routed().len();
            let is_full = usize::from(self.query.keys_max) <= *count || KEY_PAGE_BYTES_MAX <= bytes;
            is_full && are_apart(last.token(), following.token())
        });
        if let Some(end) = end {
            next = KeyCursor::behind(keys[end - 1].token());
            keys.truncate(end);
        }
        KeyPage { receipt: self.page.receipt, next, keys }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::deadline::Deadline;
    use crate::wire::reply::Refusal;
    use crate::wire::request::RequestOptions;

    const NOW: Instant = Instant(0);
    const SHARDS: NonZeroU16 = NonZeroU16::new(16).expect("not 0");

    fn key(number: usize) -> ObjectKey {
        ObjectKey::new(b"carts", number.to_string().as_bytes()).expect("a short key")
    }

    fn query(cursor: KeyCursor, keys_max: u16) -> KeyQuery {
        let (options, prefix) = (RequestOptions::default(), Bytes::new());
        KeyQuery { keyspace: Bytes::from_static(b"carts"), options, cursor, prefix, keys_max }
    }

    /// The answer of a shard that holds `keys` and stops after `keys_max` of them.
    fn answer(request: &DataRequest, keys: &[ObjectKey], bits: VNodeBits, shards: NonZeroU16) -> DataReply {
        let DataRequest::ListKeys { from, upto, keys_max, .. } = request else { panic!("{request:?}") };
        let is_own = |key: &&ObjectKey| bits.shard_at(key.token(), shards) == bits.shard_at(from.token(), shards);
        let is_asked = |key: &&ObjectKey| from.token() <= key.token() && KeyCursor::at(key.token()) <= *upto;
        let mut keys: Vec<ObjectKey> = keys.iter().filter(is_own).filter(is_asked).cloned().collect();
        keys.sort_by_key(ObjectKey::token);
        let is_cut = usize::from(*keys_max) < keys.len();
        keys.truncate((*keys_max).into());
        let last = keys.last().filter(|_| is_cut);
        let next = last.map_or(KeyCursor::START, |key| KeyCursor::behind(key.token()));
        DataReply::Keys { receipt: Receipt::default(), keys, next }
    }

    /// Builds a page, of which round number `n` takes `time(n)`. Returns it with the number of rounds.
    fn build(
        query: KeyQuery,
        keys: &[ObjectKey],
        (bits, shards): (VNodeBits, NonZeroU16),
        time: impl Fn(u32) -> Duration,
    ) -> (KeyPage, u32) {
        let (mut builder, mut now) = (KeyPageBuilder::new(query, NOW), NOW);
        loop {
            let requests = builder.requests(bits, shards);
            let answers: Vec<DataReply> = requests.iter().map(|request| answer(request, keys, bits, shards)).collect();
            now = now + time(builder.rounds);
            if let Some(page) = builder.on_answers(&answers, now).expect("each shard has answered") {
                return (page, builder.rounds);
            }
        }
    }

    #[test]
    fn pages_of_any_size_have_each_key_once_whatever_the_shards_and_splits() {
        let keys: Vec<ObjectKey> = (0..200).map(key).collect();
        for keys_max in [1, 7, 1000] {
            let (mut cursor, mut listed, mut pages) = (KeyCursor::START, Vec::new(), 0u16);
            loop {
                // The next page comes from a node with another number of shards, and in another epoch.
                let shards = NonZeroU16::new(1 + pages % 5).expect("at least one");
                let bits = VNodeBits::new(4).and_then(|bits| bits.split_by(pages as u8 % 7)).expect("a size");
                let (page, _) = build(query(cursor, keys_max), &keys, (bits, shards), |_| Duration::ZERO);
                assert!(page.keys.len() == usize::from(keys_max) || page.next.is_end());
                listed.extend(page.keys);
                (cursor, pages) = (page.next, pages + 1);
                if cursor.is_end() {
                    break;
                }
            }
            let mut expected = keys.clone();
            expected.sort_by_key(ObjectKey::token);
            assert_eq!(listed, expected, "{keys_max}");
        }
    }

    #[test]
    fn a_small_keyspace_is_one_page_of_few_rounds_even_on_slow_links() {
        let keys: Vec<ObjectKey> = (0..3).map(key).collect();
        for (bits, rounds_max) in [(10, 4), (16, 12)] {
            let layout = (VNodeBits::new(bits).expect("a size"), SHARDS);
            let (page, rounds) = build(query(KeyCursor::START, 1000), &keys, layout, |_| Duration::from_millis(100));
            assert!(page.keys.len() == 3 && page.next.is_end() && rounds <= rounds_max, "{page:?} in {rounds}");
        }
    }

    #[test]
    fn a_page_ends_early_if_reading_is_slow_or_its_timeout_is_near() {
        let layout = (VNodeBits::DEFAULT, SHARDS);
        let (page, rounds) = build(query(KeyCursor::START, 1000), &[], layout, |round| KEY_LIST_WITHIN * round);
        assert_eq!((page.next.token(), rounds), (VNodeBits::DEFAULT.tokens(VNode(17)).first, 2));
        let mut hurried = query(KeyCursor::START, 1000);
        hurried.options.deadline = Deadline::at(NOW + Duration::from_millis(200));
        let (page, rounds) = build(hurried, &[], layout, |_| Duration::from_millis(150));
        assert_eq!((page.next.token(), rounds), (VNodeBits::DEFAULT.tokens(VNode(1)).first, 1));
    }

    #[test]
    fn a_page_of_long_keys_is_limited_in_bytes() {
        let long = |number: usize| ObjectKey::new(b"carts", format!("{number:4000}").as_bytes()).expect("allowed");
        let keys: Vec<ObjectKey> = (0..1000).map(long).collect();
        let layout = (VNodeBits::new(1).expect("a size"), SHARDS);
        let (page, _) = build(query(KeyCursor::START, 1000), &keys, layout, |_| Duration::ZERO);
        assert_eq!(page.keys.len(), KEY_PAGE_BYTES_MAX.div_ceil(keys[0].routed().len()));
        assert_eq!(page.keys.last().map(|key| KeyCursor::behind(key.token())), Some(page.next));
    }

    #[test]
    fn a_page_without_the_answer_of_a_shard_is_refused() {
        let refused = DataReply::Refused { refusal: Refusal::Busy, retry_after: None };
        let listed = DataReply::Keys { receipt: Receipt::default(), keys: vec![key(1)], next: KeyCursor::START };
        let mut builder = KeyPageBuilder::new(query(KeyCursor::START, 9), NOW);
        builder.requests(VNodeBits::DEFAULT, SHARDS);
        assert_eq!(builder.on_answers([&listed, &refused], NOW), Err(refused.clone()));
    }
}
