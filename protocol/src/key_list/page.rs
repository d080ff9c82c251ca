//! Builds the per-shard requests for one page of a key listing, and merges their answers.
//!
//! Each shard of a node lists the keys of its own virtual nodes, which are interleaved with those of the other shards.
//! So all shards are asked, and the page ends at the earliest position at which one of them has stopped.

use core::num::NonZeroU16;

use bytes::Bytes;

use super::KeyCursor;
use super::cursor::are_apart;
use crate::limits::{KEY_BYTES_MAX, KEY_PAGE_KEYS_MAX, KEYSPACE_NAME_BYTES_MAX};
use crate::ring::{ObjectKey, VNodeBits};
use crate::wire::reply::{DataReply, Receipt};
use crate::wire::request::{DataRequest, RequestOptions};

/// A request for one page of a keyspace's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyQuery {
    pub keyspace: Bytes,
    pub options: RequestOptions,
    pub cursor: KeyCursor,
    /// Only keys with this prefix are listed. The prefix does not shorten the scan: the replicas read the other keys
    /// too, and filter them out.
    pub prefix: Bytes,
    /// The maximum number of keys in the page, from 1 to [`KEY_PAGE_KEYS_MAX`]. A page may be shorter, or even empty,
    /// although more keys follow.
    pub keys_max: u16,
}

/// One page of a key listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPage {
    pub receipt: Receipt,
    /// The cursor of the next page. On the last page, [`KeyCursor::is_end`] is true for it.
    pub next: KeyCursor,
    /// The keys of the page, sorted by token.
    pub keys: Vec<ObjectKey>,
}

impl KeyQuery {
    /// True if the keyspace name, page size and prefix are within their limits.
    pub fn is_valid(&self) -> bool {
        (1..=KEYSPACE_NAME_BYTES_MAX).contains(&self.keyspace.len())
            && (1..=KEY_PAGE_KEYS_MAX).contains(&usize::from(self.keys_max))
            && self.prefix.len() <= KEY_BYTES_MAX
    }

    /// Builds the requests for this page, at most one for each shard of the node. The result is empty if the keyspace
    /// name is invalid.
    pub fn requests(&self, bits: VNodeBits, shards: NonZeroU16) -> Vec<DataRequest> {
        let (position, unsplit) = (self.cursor.token(), bits.unsplit());
        let first = unsplit.vnodes().skip(unsplit.vnode(position).0.into()).take(shards.get().into());
        let request = |vnode| {
            let from = ObjectKey::place(&self.keyspace, position.max(unsplit.tokens(vnode).first))?;
            let (options, prefix, keys_max) = (self.options, self.prefix.clone(), self.keys_max);
            Some(DataRequest::ListKeys { from, options, prefix, keys_max })
        };
        first.filter_map(request).collect()
    }

    /// Merges the shards' answers to [`KeyQuery::requests`] into one page. The answers may be in any order.
    ///
    /// # Errors
    /// The first answer that is not a key list, such as a refusal.
    pub fn merge<'a>(&self, answers: impl IntoIterator<Item = &'a DataReply>) -> Result<KeyPage, DataReply> {
        let mut page = KeyPage { receipt: Receipt::default(), next: KeyCursor::START, keys: Vec::new() };
        for answer in answers {
            let DataReply::Keys { receipt, keys, next } = answer else { return Err(answer.clone()) };
            page.receipt = *receipt;
            if page.next.is_end() || !next.is_end() && *next < page.next {
                page.next = *next;
            }
            page.keys.extend(keys.iter().cloned());
        }
        if !page.next.is_end() {
            page.keys.retain(|key| key.token() < page.next.token());
        }
        page.keys.sort_unstable_by_key(ObjectKey::token);
        page.cut(usize::from(self.keys_max));
        Ok(page)
    }
}

impl KeyPage {
    /// Truncates the page to `keys_max` keys. Keys with the same cursor position must stay on one page, so the page may
    /// keep a few more.
    fn cut(&mut self, keys_max: usize) {
        let ends = |place: &usize| are_apart(self.keys[*place - 1].token(), self.keys[*place].token());
        if let Some(end) = (keys_max.max(1)..self.keys.len()).find(ends) {
            self.next = KeyCursor::behind(self.keys[end - 1].token());
            self.keys.truncate(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::reply::Refusal;

    fn key(number: usize) -> ObjectKey {
        ObjectKey::new(b"carts", number.to_string().as_bytes()).expect("a short key")
    }

    fn query(cursor: KeyCursor, keys_max: u16) -> KeyQuery {
        let (options, prefix) = (RequestOptions::default(), Bytes::new());
        KeyQuery { keyspace: Bytes::from_static(b"carts"), options, cursor, prefix, keys_max }
    }

    /// The answer of a shard that holds `keys` and stops after `keys_max` of them.
    fn answer(request: &DataRequest, keys: &[ObjectKey], bits: VNodeBits, shards: NonZeroU16) -> DataReply {
        let DataRequest::ListKeys { from, keys_max, .. } = request else { panic!("{request:?}") };
        let shard = bits.shard_of(bits.vnode(from.token()), shards);
        let is_own = |key: &&ObjectKey| bits.shard_of(bits.vnode(key.token()), shards) == shard;
        let mut keys: Vec<ObjectKey> =
            keys.iter().filter(is_own).filter(|key| from.token() <= key.token()).cloned().collect();
        keys.sort_by_key(ObjectKey::token);
        let is_cut = usize::from(*keys_max) < keys.len();
        keys.truncate((*keys_max).into());
        let last = keys.last().filter(|_| is_cut);
        let next = last.map_or(KeyCursor::START, |key| KeyCursor::behind(key.token()));
        DataReply::Keys { receipt: Receipt::default(), keys, next }
    }

    #[test]
    fn pages_of_any_size_have_each_key_once_whatever_the_number_of_shards() {
        let keys: Vec<ObjectKey> = (0..200).map(key).collect();
        let bits = VNodeBits::new(4).expect("a size");
        for keys_max in [1, 7, 1000] {
            let (mut cursor, mut listed, mut pages) = (KeyCursor::START, Vec::new(), 0u16);
            loop {
                // The next page comes from a node with another number of shards.
                let shards = NonZeroU16::new(1 + pages % 5).expect("at least one");
                let query = query(cursor, keys_max);
                let requests = query.requests(bits, shards);
                let answers: Vec<DataReply> =
                    requests.iter().map(|request| answer(request, &keys, bits, shards)).collect();
                let page = query.merge(&answers).expect("each shard has answered");
                assert!(page.keys.len() <= keys_max.into());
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
    fn a_page_without_the_answer_of_a_shard_is_refused() {
        let refused = DataReply::Refused { refusal: Refusal::Busy, retry_after: None };
        let answers = [DataReply::Keys { receipt: Receipt::default(), keys: vec![key(1)], next: KeyCursor::START }];
        let query = query(KeyCursor::START, 9);
        assert!(query.merge(&answers).is_ok());
        assert_eq!(query.merge([&answers[0], &refused]), Err(refused));
    }
}
