//! Prefetches the objects of many keys into the CPU cache.
//!
//! A lookup reads the index, then the entry, then key and object. Each step is done for all keys before the next one,
//! so that their cache misses overlap. No result is kept: the actual lookups start from scratch.

use super::ShardStore;
use crate::memory::hashed_key::TokenHash;
use rondo_protocol::ring::Token;

/// The most keys per call of [`ShardStore::prefetch`]. The CPU can have about that many memory accesses in flight,
/// and the objects fit into its cache.
pub const FETCHED_TOGETHER_MAX: usize = 32;

/// How the objects will be used after [`ShardStore::prefetch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// The caller will only read the prefetched objects.
    Read,
    /// The caller needs only the digests of the objects, which are usually cached.
    Digest,
    /// The caller will overwrite the prefetched objects in memory, by merging in new versions or by replacing them.
    Write,
}

impl ShardStore {
    /// Prefetches the objects of up to [`FETCHED_TOGETHER_MAX`] keys into the CPU cache.
    pub fn prefetch(&self, tokens: &[Token], purpose: Purpose) {
        let mut entries = [None; FETCHED_TOGETHER_MAX];
        for (entry, token) in entries.iter_mut().zip(tokens) {
            let hash = TokenHash::of(&self.seeds, *token);
            *entry = self.active.guess(hash).or_else(|| self.frozen.table()?.guess(hash));
            entry.iter().copied().for_each(rondo_prefetch::for_read);
        }
        let mut objects = [None; FETCHED_TOGETHER_MAX];
        for ((object, entry), token) in objects.iter_mut().zip(entries).zip(tokens) {
            *object = match entry {
                Some(entry) => {
                    rondo_prefetch::for_read(&entry.routed[..]);
                    entry.object.as_ref()
                }
                None => self.cache.guess(*token, TokenHash::of(&self.seeds, *token)),
            };
        }
        let objects = || objects.iter().take(tokens.len()).flatten();
        // Also load each object's reference count, which a clone or drop will change. It is in a separate allocation,
        // and `is_unique` is the only way to load it.
        core::hint::black_box(objects().filter(|object| object.is_unique()).count());
        match purpose {
            Purpose::Read => objects().for_each(|object| rondo_prefetch::for_read(&object[..])),
            Purpose::Digest => objects().for_each(|object| rondo_prefetch::head_for_read(object)),
            Purpose::Write => objects().for_each(|object| rondo_prefetch::for_write(&object[..])),
        }
    }
}
