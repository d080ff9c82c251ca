//! The objects that are read again and again, and the keys that are known to have none.
//!
//! Who was read since he came may stay; a crowd of strangers that nobody asks for again passes through without pushing out the
//! regulars. Bounded in bytes, overhead included. Knows nothing of versions: its owner takes a key out when it is written.

use crate::limits::TABLE_BYTES_EACH;
use crate::table::HashedKey;
use ahash::RandomState;
use bytes::Bytes;
use core::hash::{Hash, Hasher};
use core::sync::atomic::{AtomicU32, AtomicU64};
use quick_cache::unsync::Cache;
use quick_cache::{Equivalent, OptionsBuilder, Weighter};
use std::sync::Arc;

/// What an entry costs beside its key and object, in bytes: itself in a slab that may be half empty, with its links and its place in
/// the index, and the heads of two allocations.
const ENTRY_OVERHEAD_BYTES: usize = 2 * (size_of::<(Key, Known)>() + 21) + 64;

#[derive(PartialEq, Eq, Debug)]
struct Key {
    token: u128,
    routed: Arc<[u8]>,
}

/// The token is a hash of the key already.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.token.hash(state);
    }
}

impl Hash for HashedKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.token.hash(state);
    }
}

impl Equivalent<Key> for HashedKey<'_> {
    fn equivalent(&self, Key { token, routed }: &Key) -> bool {
        self.is(*token, routed)
    }
}

/// Stands for any key with this token.
struct AnyKeyOf(u128);

impl Hash for AnyKeyOf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl Equivalent<Key> for AnyKeyOf {
    fn equivalent(&self, key: &Key) -> bool {
        let is_same = key.token == self.0;
        if is_same {
            // A lookup does not return the key, which the next one compares.
            rondo_prefetch::for_read(&key.routed[..]);
        }
        is_same
    }
}

/// The object of a key, or the fact that it has none.
#[derive(Debug)]
pub(crate) struct Known {
    /// `None`: it has no object.
    pub(crate) object: Option<Bytes>,
    /// See [`crate::Kept`].
    pub(crate) sum: AtomicU32,
    pub(crate) digest: AtomicU64,
}

/// What an object costs here.
fn charge(routed: &[u8], object: Option<&Bytes>) -> usize {
    ENTRY_OVERHEAD_BYTES + routed.len() + object.map_or(0, Bytes::len)
}

#[derive(Debug)]
struct Charge;

impl Weighter<Key, Known> for Charge {
    fn weight(&self, key: &Key, known: &Known) -> u64 {
        charge(&key.routed, known.object.as_ref()) as u64
    }
}

/// The cache of one shard.
#[derive(Debug)]
pub(crate) struct ObjectCache {
    entries: Cache<Key, Known, Charge, RandomState>,
    /// Came in, and were not taken out.
    admitted: u64,
}

impl ObjectCache {
    pub(crate) fn new(bytes_max: usize) -> ObjectCache {
        let options = OptionsBuilder::new()
            .estimated_items_capacity(bytes_max / TABLE_BYTES_EACH)
            .weight_capacity(bytes_max as u64)
            // To remember who has left takes more room and time than it wins.
            .ghost_allocation(0.0)
            .build()
            .expect("all that is needed was said");
        ObjectCache {
            entries: Cache::with_options(options, Charge, RandomState::new(), Default::default()),
            admitted: 0,
        }
    }

    pub(crate) fn get(&self, key: &HashedKey<'_>) -> Option<&Known> {
        self.entries.get(key)
    }

    /// Like [`ObjectCache::get`], but that does not count as a read.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn peek(&self, key: &HashedKey<'_>) -> Option<&Known> {
        self.entries.peek(key)
    }

    /// The object that a key with this token has, if it is here. That does not count as a read.
    #[inline]
    pub(crate) fn guess(&self, token: u128) -> Option<&Bytes> {
        self.entries.peek(&AnyKeyOf(token))?.object.as_ref()
    }

    /// Takes in an object (or its absence), replacing what the key had. What would take more than an eighth of the cache stays outside.
    pub(crate) fn insert(&mut self, key: &HashedKey<'_>, routed: Arc<[u8]>, object: Option<Bytes>) {
        self.remove(key);
        if charge(&routed, object.as_ref()) as u64 <= self.entries.capacity() / 8 {
            self.admitted += 1;
            self.entries.insert(
                Key { token: key.token, routed },
                Known { object, sum: AtomicU32::new(0), digest: AtomicU64::new(0) },
            );
        }
    }

    /// Takes a key out, because it is written or replaced.
    pub(crate) fn remove(&mut self, key: &HashedKey<'_>) {
        self.admitted -= u64::from(self.entries.remove(key).is_some());
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.weight() as usize
    }

    /// How many had to leave for want of room.
    pub(crate) fn evictions(&self) -> u64 {
        self.admitted - self.entries.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(token: &u128) -> HashedKey<'static> {
        HashedKey { hash: crate::table::TokenHash(*token as u32), token: *token, routed: b"k" }
    }

    fn insert(cache: &mut ObjectCache, token: u128, bytes: usize) {
        cache.insert(&key(&token), Arc::from(&b"k"[..]), Some(Bytes::from(vec![0; bytes])));
    }

    #[test]
    fn an_object_is_found_by_its_token_alone() {
        let mut cache = ObjectCache::new(1 << 20);
        (1..=100).for_each(|token| insert(&mut cache, token, token as usize));
        assert!((1..=100).all(|token| cache.guess(token).map(Bytes::len) == Some(token as usize)));
        assert_eq!(cache.guess(101), None);
    }

    #[test]
    fn never_holds_more_than_its_bytes() {
        let mut cache = ObjectCache::new(100_000);
        for token in 0..5_000u128 {
            insert(&mut cache, token % 700, (token as usize * 37) % 4_000);
            assert!(cache.bytes() <= 100_000, "{} bytes", cache.bytes());
        }
        assert!(cache.evictions() > 0);
        for token in 0..700u128 {
            cache.remove(&key(&token));
        }
        assert_eq!((cache.bytes(), cache.entries.len()), (0, 0));
    }

    #[test]
    fn a_crowd_of_strangers_does_not_push_out_a_regular() {
        let mut cache = ObjectCache::new(64 * 1024);
        insert(&mut cache, 1, 1000);
        for stranger in 2..10_000u128 {
            assert!(cache.get(&key(&1)).is_some(), "pushed out by {stranger}");
            insert(&mut cache, stranger, 1000);
        }
    }

    #[test]
    fn an_object_larger_than_an_eighth_stays_outside_and_its_older_version_leaves() {
        let mut cache = ObjectCache::new(64 * 1024);
        insert(&mut cache, 1, 100);
        insert(&mut cache, 1, 60 * 1024);
        assert!(cache.get(&key(&1)).is_none());
    }
}
