//! An executor's view of a store's runs: which runs might contain a key, and where to read it. If no run matches, the
//! key is certainly absent and no disk read is needed.
//!
//! A lookup visits the runs that cover the key's token (its *column*), newest first. For each run it tests the Bloom
//! filter, and then finds the place to read in the sparse index (*fences*).
//!
//! ```text
//! token ─► the runs of its column, the newest first ─► the filter of each ─► its fences
//! ```
//! Each run has an immutable Bloom filter, which is written together with the run and read in place ([`run_filter`]).
//! The token is already a hash, so its bits are used directly. The combined false positive rate of all runs is between
//! 1% and 2%.

mod block;
mod run_filter;
mod run_table;

use crate::record::Lsn;
use crate::runs::{Fences, Layout, RunHandle, RunName, Share};
use block::Hash;
use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::ring::Token;
pub(crate) use run_filter::{FilterBuilder, RunFilter};
#[cfg(any(test, feature = "testing"))]
pub(crate) use run_filter::{HEAD_BYTES as FILTER_HEAD_BYTES, seal};
use run_filter::{SLICES, hash_of, slice_of};
use run_table::{RunTable, SliceFilter};
use std::sync::{Arc, LazyLock};

/// The in-memory metadata of one run.
pub(crate) struct RunView {
    pub(crate) filter: RunFilter,
    /// The last record that the run may hold.
    pub(crate) upto: Lsn,
    /// The sparse index and the file handle, with which the shard's own thread reads this run. `None` if only the
    /// background store thread can read it.
    pub(crate) records: Option<(Fences, Arc<dyn RunHandle>)>,
    /// The virtual nodes of this run that belong to this shard; keys in other virtual nodes are ignored. `None` means
    /// that the whole file belongs to this shard.
    pub(crate) share: Option<Share>,
    pub(crate) directory_bytes: usize,
}

/// One token, prepared for the filters of many runs.
struct FilterQuery<'a> {
    token: Token,
    hash: Hash,
    runs: &'a [RunView],
    filters: &'a [SliceFilter<'a>],
}

impl FilterQuery<'_> {
    #[inline]
    fn matches(&self, run: usize) -> bool {
        self.filters[run].may_have(&self.hash) && self.runs[run].share.is_none_or(|share| share.has_token(self.token))
    }
}

/// A snapshot of the Bloom filters and fences of all runs of a store. Clones share their memory, and keep the files of
/// the runs open.
#[derive(Clone)]
pub struct KeyFilter(Arc<Snapshot>);

struct Snapshot {
    layout: Arc<Layout>,
    table: RunTable,
    /// Increases whenever the keys or objects of the store change. Compaction does not change it.
    generation: u64,
    /// True once the store has published a newer snapshot.
    is_outdated: AtomicBool,
    /// A bit mask with one bit per slice of the token ring. A bit is set if some run has no Bloom filter for that
    /// slice, so that lookups cannot rule the file out.
    open: u16,
    bytes: usize,
    keys: u64,
}

const _: () = assert!(SLICES == u16::BITS as usize);

impl fmt::Debug for KeyFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Snapshot { table, open, bytes, keys, .. } = &*self.0;
        write!(f, "KeyFilter {{ runs: {}, open: {open:016b}, bytes: {bytes}, keys: {keys} }}", table.runs().len())
    }
}

impl KeyFilter {
    /// A filter that matches every key.
    pub fn unknown() -> KeyFilter {
        static UNKNOWN: LazyLock<KeyFilter> = LazyLock::new(|| KeyFilter::of_filters(vec![RunFilter::Missing]));
        UNKNOWN.clone()
    }

    /// Builds a Bloom filter from `tokens`, which must be ascending. Used by in-memory stores in tests.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn of_tokens(tokens: impl IntoIterator<Item = Token>) -> KeyFilter {
        let mut builder = FilterBuilder::default();
        tokens.into_iter().for_each(|token| builder.add(token));
        KeyFilter::of_filters(vec![builder.finish(0)])
    }

    /// Builds a `KeyFilter` that has only Bloom filters, and no files to read from. `filters` is ordered oldest first,
    /// and each covers the whole token ring.
    pub(crate) fn of_filters(filters: Vec<RunFilter>) -> KeyFilter {
        let names: Vec<RunName> = (1..=filters.len() as u32).map(RunName::at).collect();
        let run = |filter| RunView { filter, upto: Lsn(u64::MAX), records: None, share: None, directory_bytes: 0 };
        KeyFilter::of_runs(Arc::new(Layout::of(&names, &[])), filters.into_iter().map(run).collect(), 0, 0)
    }

    /// Builds a snapshot of the Bloom filters and sparse indexes of a store's `runs`. `layout` refers to each file by
    /// its index in `runs`. `dictionary_bytes` is the memory of their compression dictionaries.
    pub(crate) fn of_runs(
        layout: Arc<Layout>,
        runs: Box<[RunView]>,
        generation: u64,
        dictionary_bytes: usize,
    ) -> KeyFilter {
        let mut open = 0;
        for (tokens, stack) in layout.columns() {
            let is_open = |slice: &usize| stack.iter().any(|run| runs[*run as usize].filter.is_open(*slice));
            (slice_of(tokens.first)..=slice_of(tokens.last)).filter(is_open).for_each(|slice| open |= 1 << slice);
        }
        let fence_bytes = |run: &RunView| run.records.as_ref().map_or(0, |(fences, _)| fences.memory_bytes());
        let bytes =
            runs.iter().map(|run| run.filter.memory_bytes() + fence_bytes(run) + run.directory_bytes).sum::<usize>()
                + dictionary_bytes;
        let (keys, is_outdated) = (runs.iter().map(|run| run.filter.keys()).sum(), AtomicBool::new(false));
        KeyFilter(Arc::new(Snapshot { layout, table: RunTable::of(runs), generation, is_outdated, open, bytes, keys }))
    }

    /// True if some run may have a key with this token; false if definitely none has.
    pub fn contains(&self, token: Token) -> bool {
        // The oldest runs have most of the keys.
        self.runs_with(token).next_back().is_some()
    }

    /// True if a key with this token may have a record after `since`; false if it certainly has none.
    pub(crate) fn may_have_after(&self, token: Token, since: Lsn) -> bool {
        let query = self.query(token);
        let is_young = |run: &usize| since < query.filters[*run].upto;
        self.stack(token).iter().map(|run| *run as usize).filter(is_young).any(|run| query.matches(run))
    }

    /// True if Bloom filters cannot rule out `token`, because some run has no filter in memory for that part of the
    /// ring.
    pub fn is_open(&self, token: Token) -> bool {
        self.0.open & 1 << slice_of(token) != 0
    }

    /// Returns the indexes of the runs whose Bloom filters match `token`, newest first.
    pub(crate) fn runs_with(&self, token: Token) -> impl DoubleEndedIterator<Item = usize> + '_ {
        let query = self.query(token);
        let stack = self.stack(token).iter().rev().map(|run| *run as usize);
        // Testing a Bloom filter costs a CPU cache miss. Prefetch all filters first, so that the misses overlap.
        stack.clone().for_each(|run| query.filters[run].prefetch(&query.hash));
        stack.filter(move |run| query.matches(*run))
    }

    /// Finds the newest of the `height` oldest runs of `token` whose Bloom filter matches. Returns it with its height.
    pub(crate) fn match_below(&self, token: Token, height: usize) -> Option<(usize, &RunView)> {
        let query = self.query(token);
        let stack = &self.stack(token)[..height];
        let found = stack.iter().rposition(|run| query.matches(*run as usize))?;
        Some((found, self.run(stack[found] as usize)))
    }

    /// True if the run at `index` may have a key with this token; false if it definitely has none.
    pub(crate) fn may_have(&self, index: usize, token: Token) -> bool {
        self.query(token).matches(index)
    }

    #[inline]
    fn query(&self, token: Token) -> FilterQuery<'_> {
        let table = &self.0.table;
        FilterQuery {
            token,
            hash: Hash::of(hash_of(token)),
            runs: table.runs(),
            filters: table.filters(slice_of(token)),
        }
    }

    /// Returns the indexes of the runs that currently cover `token`, oldest first.
    pub(crate) fn stack(&self, token: Token) -> &[u32] {
        self.0.layout.stack(token)
    }

    pub(crate) fn run(&self, index: usize) -> &RunView {
        &self.0.table.runs()[index]
    }

    pub(crate) fn generation(&self) -> u64 {
        self.0.generation
    }

    /// True if the store has published a newer snapshot of its runs. The disk space of runs that have been replaced is
    /// freed only after this snapshot is dropped.
    pub fn is_outdated(&self) -> bool {
        self.0.is_outdated.load(Ordering::Relaxed)
    }

    pub(crate) fn set_outdated(&self) {
        self.0.is_outdated.store(true, Ordering::Relaxed);
    }

    /// True if no other clone of this snapshot exists.
    pub(crate) fn is_unshared(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// True if both are the same snapshot.
    pub(crate) fn is_same(&self, other: &KeyFilter) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the memory used by the Bloom filters, sparse indexes and block directories of all runs, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.bytes
    }

    /// The total number of keys in the Bloom filters of all runs. A key counts once for each run that contains it.
    pub fn keys(&self) -> u64 {
        self.0.keys
    }

    /// Returns how many of the `2^vnode_bits` virtual nodes are not fully covered by Bloom filters. A virtual node is
    /// counted if any run lacks a filter for any part of it.
    pub fn vnodes_open(&self, vnode_bits: u8) -> u32 {
        let open = self.0.open;
        match u32::from(vnode_bits).checked_sub(SLICES.ilog2()) {
            Some(bits) => open.count_ones() << bits,
            None => {
                let slices = SLICES >> vnode_bits;
                let is_open =
                    |vnode: &usize| (vnode * slices..(vnode + 1) * slices).any(|slice| open & 1 << slice != 0);
                (0..1 << vnode_bits).filter(is_open).count() as u32
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rondo_protocol::ring::TokenRange;
    use xxhash_rust::xxh3::xxh3_128;

    fn tokens(keys: core::ops::Range<u64>) -> Vec<Token> {
        let mut tokens: Vec<Token> = keys.map(|key| Token(xxh3_128(&key.to_le_bytes()))).collect();
        tokens.sort_unstable();
        tokens
    }

    fn filter_of(tokens: &[Token]) -> RunFilter {
        let mut builder = FilterBuilder::default();
        tokens.iter().for_each(|&token| builder.add(token));
        builder.finish(7)
    }

    /// The fraction of these keys that the filter matches.
    fn let_through(filter: &KeyFilter, keys: core::ops::Range<u64>) -> f64 {
        let strangers = tokens(keys);
        strangers.iter().filter(|&&token| filter.contains(token)).count() as f64 / strangers.len() as f64
    }

    #[test]
    fn the_filters_of_many_runs_let_one_stranger_in_a_hundred_through_and_take_three_bytes_a_key() {
        let sizes = [200_000; 6].into_iter().chain([20_000; 15]);
        let mut keys = 0;
        let runs = sizes.map(|size| {
            keys += size;
            filter_of(&tokens(keys - size..keys))
        });
        let filter = KeyFilter::of_filters(runs.collect());
        let rate = let_through(&filter, keys..keys + 100_000);
        let bytes = filter.bytes() as f64 / keys as f64;
        assert!(rate < 0.01 && bytes < 3.0, "{rate}, {bytes} bytes a key");
        assert_eq!((filter.keys(), filter.vnodes_open(10)), (keys, 0));
    }

    #[test]
    fn a_filter_finds_the_runs_of_a_key_the_newest_first() {
        let runs = [0..1000, 500..1500, 0..1000].map(|keys| filter_of(&tokens(keys)));
        let filter = KeyFilter::of_filters(runs.into());
        let mut found = tokens(0..500).into_iter().map(|token| filter.runs_with(token).collect::<Vec<_>>());
        assert!(found.all(|places| places == [2, 0] || places == [2, 1, 0]));
        assert_eq!(filter.runs_with(tokens(700..701)[0]).collect::<Vec<_>>(), [2, 1, 0]);
    }

    #[test]
    fn the_filter_of_an_oldest_run_takes_a_byte_and_a_half_a_key() {
        let mut builder = FilterBuilder::small();
        tokens(0..100_000).into_iter().for_each(|token| builder.add(token));
        let filter = KeyFilter::of_filters(vec![builder.finish(7)]);
        let rate = let_through(&filter, 100_000..200_000);
        assert!(rate < 0.01 && filter.bytes() < 155_000, "{rate}, {filter:?}");
    }

    #[test]
    fn a_range_of_unknown_keys_is_let_through_and_its_neighbours_are_not() {
        let mut builder = FilterBuilder::default();
        builder.add(Token(1));
        builder.open(TokenRange::new(3 << 124, (5 << 124) - 1));
        builder.add(Token(5 << 124 | 8));
        let filter = KeyFilter::of_filters(vec![builder.finish(7)]);
        let is_open = [0, 1, 2, 3, 4, 5, 6].map(|slice: u128| filter.contains(Token(slice << 124 | 12_345)));
        assert_eq!(is_open, [false, false, false, true, true, false, false]);
        assert_eq!((filter.vnodes_open(10), filter.vnodes_open(2), filter.vnodes_open(0)), (128, 2, 1));
        assert!(filter.contains(Token(1)) && filter.contains(Token(5 << 124 | 8)));
    }

    #[test]
    fn no_flipped_bit_and_no_cut_makes_another_filter() {
        let filter = filter_of(&tokens(0..100));
        let good = filter.encoded().expect("it is known");
        let decode = |bytes: &[u8]| {
            let mut aligned = rkyv::util::AlignedVec::new();
            aligned.extend_from_slice(bytes);
            RunFilter::decode(aligned)
        };
        let mut padded = good.to_vec();
        padded.resize(4096, 0);
        assert_eq!(decode(&padded).expect("zeros may follow").encoded(), Some(good));
        for bit in 0..good.len() * 8 {
            let mut bytes = good.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bytes).is_err(), "bit {bit}");
        }
        for length in 0..good.len() {
            assert!(decode(&good[..length]).is_err(), "the first {length} bytes");
        }
    }

    proptest! {
        #[test]
        fn it_never_denies_a_key_of_a_run(
            runs in prop::collection::vec(prop::collection::btree_set(any::<u128>(), 0..300), 0..5),
            clustered in prop::collection::btree_set(0u128..1 << 24, 0..600),
        ) {
            let runs = runs.into_iter().chain([clustered]);
            let runs: Vec<Vec<Token>> = runs.map(|run| run.into_iter().map(Token).collect()).collect();
            let filter = KeyFilter::of_filters(runs.iter().map(|run| filter_of(run)).collect());
            for (place, run) in runs.iter().enumerate() {
                prop_assert!(run.iter().all(|&token| filter.contains(token)));
                prop_assert!(run.iter().all(|&token| filter.runs_with(token).any(|found| found == place)));
            }
        }
    }
}
