//! A scan-resistant cache of objects, which also caches the absence of keys.
//!
//! Its size is limited in bytes, including overhead, and the limit can change at any time. The cache does not track
//! versions: its owner removes a key whenever the key is written.
//!
//! A large cache is split into segments, so that no single operation (growing a hash table, evicting or clearing)
//! blocks the executor for long. Forgetting token ranges visits no entry: lookups ignore the stale ones, which keep their
//! memory until they are replaced or evicted.

use crate::limits::{CACHE_SEGMENT_BYTES, CACHE_SEGMENTS_MAX, CACHE_TRIM_BYTES, TABLE_BYTES_EACH};
use crate::memory::hashed_key::{HashedKey, TokenHash, TokenHashing};
use crate::memory::invalidations::Invalidations;
use ahash::RandomState;
use bytes::Bytes;
use core::hash::{Hash, Hasher};
use core::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use quick_cache::unsync::Cache;
use quick_cache::{Equivalent, OptionsBuilder, Weighter};
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::Arc;

/// The memory overhead of one cache entry, in bytes. It covers the entry's slab slot, list links and hash index slot,
/// plus two allocation headers. The slots count twice, because the slab may be half empty.
const ENTRY_OVERHEAD_BYTES: usize = 2 * (size_of::<(Key, Known)>() + 21) + 64;

#[derive(PartialEq, Eq, Debug)]
struct Key {
    token: Token,
    routed: Arc<[u8]>,
}

/// Hashes only the token, which is already a hash of the key.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.token.hash(state);
    }
}

impl Hash for HashedKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u32(self.hash.0);
    }
}

impl Equivalent<Key> for HashedKey<'_> {
    fn equivalent(&self, Key { token, routed }: &Key) -> bool {
        self.is(*token, routed)
    }
}

/// A lookup key that matches any cached key with the given token.
struct AnyKeyOf(Token, TokenHash);

impl Hash for AnyKeyOf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u32(self.1.0);
    }
}

impl Equivalent<Key> for AnyKeyOf {
    fn equivalent(&self, key: &Key) -> bool {
        let is_same = key.token == self.0;
        if is_same {
            // Prefetch the key's bytes here: the real lookup that follows compares them, and `peek` does not return the
            // key to the caller.
            rondo_prefetch::for_read(&key.routed[..]);
        }
        is_same
    }
}

/// A cache entry: the object of a key, or the fact that the key is absent.
#[derive(Debug)]
pub(crate) struct Known {
    /// The cached object; `None` if the key is known to be absent.
    pub(crate) object: Option<Bytes>,
    /// The object's checksum, cached so that readers need not recompute it; 0 until it is computed. See
    /// [`crate::CachedChecksums`].
    pub(crate) sum: AtomicU32,
    pub(crate) digest: AtomicU64,
    /// The last generation of [`Invalidations`] in which the entry was known to be valid.
    generation: AtomicU32,
}

/// Returns the memory that a cache entry uses, in bytes.
fn charge(routed: &[u8], object: Option<&Bytes>) -> usize {
    ENTRY_OVERHEAD_BYTES + allocated(routed.len()) + allocated(object.map_or(0, Bytes::len))
}

/// Rounds `bytes` up to the allocator's size class. There are four size classes between two powers of two.
fn allocated(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(1))
}

#[derive(Debug)]
struct Charge;

impl Weighter<Key, Known> for Charge {
    fn weight(&self, key: &Key, known: &Known) -> u64 {
        charge(&key.routed, known.object.as_ref()) as u64
    }
}

type Segment = Cache<Key, Known, Charge, TokenHashing>;

/// Sets the size of a cache segment's probation queue to `1 / PROBATION_PARTS` of the segment. New entries stay in that
/// queue until they are first read.
///
/// Segment capacities are kept at multiples of this number. `quick_cache` recomputes the queue's size whenever the
/// capacity changes, so rounding errors would otherwise add up.
const PROBATION_PARTS: u64 = 32;

/// The cache of one shard.
#[derive(Debug)]
pub(crate) struct ObjectCache {
    /// The segments of the cache. Their count is a power of two, and the low bits of a token select one.
    segments: Box<[Segment]>,
    /// The target capacity of each cache segment, in bytes. [`ObjectCache::trim`] shrinks any segment that is larger.
    segment_bytes_max: u64,
    /// Old segments left over from clearing the cache. `trim` frees them in steps, to avoid a long pause.
    discarded: Vec<Segment>,
    /// The number of entries inserted, minus those explicitly removed. Subtracting the current number of entries gives
    /// the number of evictions.
    admitted: u64,
    invalidations: Invalidations,
    hashing: TokenHashing,
}

impl ObjectCache {
    /// `seeds` must be those with which the keys of all calls are hashed.
    pub(crate) fn new(bytes_max: usize, seeds: &RandomState) -> ObjectCache {
        let count = bytes_max.div_ceil(CACHE_SEGMENT_BYTES).next_power_of_two().min(CACHE_SEGMENTS_MAX);
        let (segment_bytes_max, hashing) = (whole_parts((bytes_max / count) as u64), TokenHashing(seeds.clone()));
        let segments = (0..count).map(|_| new_segment(segment_bytes_max, &hashing)).collect();
        let (discarded, invalidations) = Default::default();
        ObjectCache { segments, segment_bytes_max, discarded, admitted: 0, invalidations, hashing }
    }

    #[inline]
    pub(crate) fn get(&self, key: &HashedKey<'_>) -> Option<&Known> {
        let known = self.segments[self.index_of(key.token)].get(key)?;
        let is_current = known.generation.load(Ordering::Relaxed) == self.invalidations.generation();
        (is_current || self.revalidate(key.token, known)).then_some(known)
    }

    /// True if no invalidation concerns the entry. It then gets the current generation, and is not checked again.
    #[cold]
    fn revalidate(&self, token: Token, known: &Known) -> bool {
        let is_valid = !self.is_stale(token, known);
        if is_valid {
            known.generation.store(self.invalidations.generation(), Ordering::Relaxed);
        }
        is_valid
    }

    fn is_stale(&self, token: Token, known: &Known) -> bool {
        self.invalidations.is_stale(token, known.generation.load(Ordering::Relaxed))
    }

    /// Like [`ObjectCache::get`], but does not mark the entry as recently used.
    pub(crate) fn peek(&self, key: &HashedKey<'_>) -> Option<&Known> {
        self.segments[self.index_of(key.token)].peek(key).filter(|known| !self.is_stale(key.token, known))
    }

    /// The keys in segment number `index`, stale ones too. `None` beyond the last segment.
    pub(crate) fn keys_of(&self, index: usize) -> Option<Vec<(Token, Arc<[u8]>)>> {
        Some(self.segments.get(index)?.iter().map(|(key, _)| (key.token, Arc::clone(&key.routed))).collect())
    }

    /// Returns the cached object of any key with this token, for prefetching; it may be stale. Does not mark the entry as
    /// recently used.
    #[inline]
    pub(crate) fn guess(&self, token: Token, hash: TokenHash) -> Option<&Bytes> {
        self.segments[self.index_of(token)].peek(&AnyKeyOf(token, hash))?.object.as_ref()
    }

    /// Caches a key's object, or the fact that the key is absent, replacing any previous entry. An object larger than
    /// an eighth of the cache, or than half a segment, is not cached.
    pub(crate) fn insert(&mut self, key: &HashedKey<'_>, routed: Arc<[u8]>, object: Option<Bytes>) {
        debug_assert_eq!(key.hash, TokenHash::of(&self.hashing.0, key.token), "the key has the seeds of the cache");
        self.remove(key);
        if charge(&routed, object.as_ref()) as u64 <= self.segment_bytes_max / 8 * self.segments.len().min(4) as u64 {
            self.admitted += 1;
            let generation = AtomicU32::new(self.invalidations.generation());
            self.segments[self.index_of(key.token)].insert(
                Key { token: key.token, routed },
                Known { object, sum: AtomicU32::new(0), digest: AtomicU64::new(0), generation },
            );
        }
    }

    /// Invalidates the entry of a key that is being written or replaced.
    pub(crate) fn remove(&mut self, key: &HashedKey<'_>) {
        self.admitted -= u64::from(self.segments[self.index_of(key.token)].remove(key).is_some());
    }

    /// Removes all keys. One step of [`ObjectCache::trim`] frees some memory immediately, and later ones the rest.
    pub(crate) fn clear(&mut self) {
        self.admitted = self.evictions();
        for segment in &mut self.segments {
            let cleared = core::mem::replace(segment, new_segment(self.segment_bytes_max, &self.hashing));
            self.discarded.extend(Some(cleared).filter(|cleared| !cleared.is_empty()));
        }
        self.invalidations = Invalidations::default();
        self.trim();
    }

    /// Sets the size limit of the cache. The limit takes effect in [`ObjectCache::trim`].
    pub(crate) fn set_limit(&mut self, bytes_max: usize) {
        self.segment_bytes_max = whole_parts((bytes_max / self.segments.len()) as u64);
    }

    /// Frees about [`CACHE_TRIM_BYTES`], and returns true if more remains to be freed. It frees the segments left over
    /// from `clear` first. Then it evicts entries if the cache exceeds its size limit.
    pub(crate) fn trim(&mut self) -> bool {
        if let Some(segment) = self.discarded.last_mut() {
            match segment.weight().saturating_sub(CACHE_TRIM_BYTES as u64) {
                0 => drop(self.discarded.pop()),
                left => segment.set_capacity(left),
            }
            return true;
        }
        let (wanted, step) = (self.segment_bytes_max, (CACHE_TRIM_BYTES / self.segments.len()) as u64);
        let mut is_above = false;
        for segment in self.segments.iter_mut().filter(|segment| segment.capacity() != wanted) {
            segment.set_capacity(wanted.max(whole_parts(segment.weight().saturating_sub(step))));
            is_above |= segment.capacity() != wanted;
        }
        is_above
    }

    /// Invalidates all entries in the disjoint token `ranges`.
    pub(crate) fn forget_ranges(&mut self, ranges: &[TokenRange]) {
        if self.invalidations.is_exhausted() { self.clear() } else { self.invalidations.add(ranges) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.segments.iter().chain(&self.discarded).map(Segment::weight).sum::<u64>() as usize
    }

    /// Returns the number of entries that were evicted for lack of space.
    pub(crate) fn evictions(&self) -> u64 {
        self.admitted - self.segments.iter().map(Segment::len).sum::<usize>() as u64
    }

    #[inline]
    fn index_of(&self, token: Token) -> usize {
        token.0 as usize & (self.segments.len() - 1)
    }
}

fn whole_parts(bytes: u64) -> u64 {
    bytes - bytes % PROBATION_PARTS
}

fn new_segment(bytes_max: u64, hashing: &TokenHashing) -> Segment {
    let options = OptionsBuilder::new()
        .estimated_items_capacity(bytes_max as usize / TABLE_BYTES_EACH)
        .weight_capacity(bytes_max)
        .hot_allocation(1.0 - 1.0 / PROBATION_PARTS as f64)
        // Disable the ghost queue, because remembering evicted keys costs more memory and time than it saves.
        .ghost_allocation(0.0)
        .build()
        .expect("all required options are set");
    Cache::with_options(options, Charge, hashing.clone(), Default::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEDS: RandomState = RandomState::with_seeds(1, 2, 3, 4);

    fn key(token: &u128) -> HashedKey<'static> {
        HashedKey::new(&SEEDS, Token(*token), b"k")
    }

    fn insert(cache: &mut ObjectCache, token: u128, bytes: usize) {
        cache.insert(&key(&token), Arc::from(&b"k"[..]), Some(Bytes::from(vec![0; bytes])));
    }

    #[test]
    fn an_object_is_found_by_its_token_alone() {
        let mut cache = ObjectCache::new(1 << 20, &SEEDS);
        (1..=100).for_each(|token| insert(&mut cache, token, token as usize));
        assert!(
            (1..=100).all(|token| cache.guess(Token(token), key(&token).hash).map(Bytes::len) == Some(token as usize))
        );
        assert_eq!(cache.guess(Token(101), key(&101).hash), None);
    }

    #[test]
    fn never_holds_more_than_its_bytes() {
        let mut cache = ObjectCache::new(100_000, &SEEDS);
        for token in 0..5_000u128 {
            insert(&mut cache, token % 700, (token as usize * 37) % 4_000);
            assert!(cache.bytes() <= 100_000, "{} bytes", cache.bytes());
        }
        assert!(cache.evictions() > 0);
        for token in 0..700u128 {
            cache.remove(&key(&token));
        }
        assert_eq!((cache.bytes(), cache.segments[0].len()), (0, 0));
    }

    /// Four segments with 1,000 objects of 16 KiB.
    fn large_cache() -> ObjectCache {
        let mut cache = ObjectCache::new(4 * CACHE_SEGMENT_BYTES, &SEEDS);
        (0..1000).for_each(|token| insert(&mut cache, token, 16 << 10));
        assert!(cache.segments.iter().map(Segment::len).eq([250; 4]));
        cache
    }

    #[test]
    fn a_cache_of_many_segments_holds_values_of_the_largest_size() {
        for mib in [16, 33, 700] {
            let mut cache = ObjectCache::new(mib << 20, &SEEDS);
            insert(&mut cache, 1, (1 << 20) + 100);
            assert!(cache.get(&key(&1)).is_some(), "{mib} MiB");
        }
    }

    #[test]
    fn a_lower_limit_is_reached_in_bounded_steps_and_a_higher_one_at_once() {
        let mut cache = large_cache();
        cache.set_limit(1 << 20);
        let mut is_above = true;
        while is_above {
            let before = cache.bytes();
            is_above = cache.trim();
            assert!((1..CACHE_TRIM_BYTES + (80 << 10)).contains(&(before - cache.bytes())));
        }
        assert!((900 << 10..=1 << 20).contains(&cache.bytes()), "{} bytes", cache.bytes());
        cache.set_limit(32 << 20);
        assert!(!cache.trim());
        (0..1000).for_each(|token| insert(&mut cache, token, 16 << 10));
        assert!((0..1000).all(|token| cache.get(&key(&token)).is_some()));
    }

    #[test]
    fn a_cleared_cache_answers_nothing_at_once_and_frees_its_memory_in_steps() {
        let mut cache = large_cache();
        let full = cache.bytes();
        cache.clear();
        assert!((0..1000).all(|token| cache.get(&key(&token)).is_none()));
        let mut before = full;
        while before != 0 {
            assert!((1..CACHE_TRIM_BYTES + (80 << 10)).contains(&(before - cache.bytes())));
            before = cache.bytes();
            assert_eq!(cache.trim(), before != 0);
        }
        assert_eq!(cache.evictions(), 0);
    }

    /// The smallest virtual node with this number.
    fn vnode(number: u128) -> TokenRange {
        TokenRange::new(number << 112, number << 112 | u128::MAX >> 16)
    }

    #[test]
    fn forgetting_a_range_frees_no_entry_and_hides_only_those_in_it() {
        let mut cache = ObjectCache::new(1 << 20, &SEEDS);
        let tokens = [vnode(4).last.0, vnode(5).first.0, vnode(5).last.0, vnode(6).first.0];
        tokens.iter().for_each(|token| insert(&mut cache, *token, 10));
        let bytes = cache.bytes();
        cache.forget_ranges(&[vnode(5)]);
        assert_eq!(tokens.map(|token| cache.get(&key(&token)).is_some()), [true, false, false, true]);
        assert_eq!(cache.bytes(), bytes);
    }

    #[test]
    fn no_stale_entry_is_served_and_no_valid_one_is_lost_however_often_ranges_are_forgotten() {
        let (mut cache, mut model) = (ObjectCache::new(1 << 20, &SEEDS), std::collections::BTreeMap::new());
        for step in 0..20_000usize {
            let random = u128::from(xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes()));
            let range = vnode(random % 4);
            let token = range.first.0 + (random >> 8) % 8;
            match (random >> 16) % 16 {
                0 => {
                    cache.forget_ranges(&[range]);
                    model.retain(|token, _| !range.contains(Token(*token)));
                }
                kind @ 1..8 => {
                    let object = (kind < 5).then(|| Bytes::from(step.to_string()));
                    cache.insert(&key(&token), Arc::from(&b"k"[..]), object.clone());
                    model.insert(token, object);
                }
                _ => assert_eq!(cache.get(&key(&token)).map(|known| &known.object), model.get(&token), "step {step}"),
            }
        }
    }

    #[test]
    fn no_stale_entry_returns_when_the_generations_are_used_up() {
        let mut cache = ObjectCache::new(1 << 20, &SEEDS);
        insert(&mut cache, 1, 10);
        cache.invalidations.skip_to(u32::MAX - 1);
        for number in 0..3 {
            cache.forget_ranges(&[vnode(number)]);
            assert!(cache.get(&key(&1)).is_none());
        }
        insert(&mut cache, 1, 10);
        assert!(cache.get(&key(&1)).is_some());
    }

    #[test]
    fn an_object_is_charged_with_the_block_that_holds_it() {
        assert_eq!([0, 1, 100, 1024, 1025, 1100, 1800].map(allocated), [0, 1, 112, 1024, 1280, 1280, 2048]);
    }

    #[test]
    fn a_crowd_of_strangers_does_not_push_out_a_regular() {
        let mut cache = ObjectCache::new(64 * 1024, &SEEDS);
        insert(&mut cache, 1, 1000);
        for stranger in 2..10_000u128 {
            assert!(cache.get(&key(&1)).is_some(), "pushed out by {stranger}");
            insert(&mut cache, stranger, 1000);
        }
    }

    #[test]
    fn an_object_larger_than_an_eighth_stays_outside_and_its_older_version_leaves() {
        let mut cache = ObjectCache::new(64 * 1024, &SEEDS);
        insert(&mut cache, 1, 100);
        insert(&mut cache, 1, 60 * 1024);
        assert!(cache.get(&key(&1)).is_none());
    }
}
