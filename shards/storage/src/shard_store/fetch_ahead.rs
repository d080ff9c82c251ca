//! Has the processor fetch the objects of many keys from memory at once.
//!
//! A lookup needs the index, then the entry, then key and object. Each step is taken for all keys before the next one, so that their
//! accesses to memory overlap. Nothing is kept: the lookups that follow begin anew.

use super::ShardStore;
use crate::table::TokenHash;

/// Keys of one call of [`ShardStore::fetch_ahead`]. The processor has as many accesses under way, and the objects fit into its cache.
pub const FETCHED_TOGETHER_MAX: usize = 32;

/// What follows a call of [`ShardStore::fetch_ahead`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// The objects are read.
    Read,
    /// Others are merged with the objects, or replace them. The result is written into their memory.
    Write,
}

impl ShardStore {
    /// Brings the objects of up to [`FETCHED_TOGETHER_MAX`] keys into the processor's cache.
    pub fn fetch_ahead(&self, tokens: &[u128], purpose: Purpose) {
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
                None => self.cache.guess(*token),
            };
        }
        let objects = || objects.iter().take(tokens.len()).flatten();
        // A clone or drop changes the count of references, which lies elsewhere. Only this call reads it.
        core::hint::black_box(objects().filter(|object| object.is_unique()).count());
        match purpose {
            Purpose::Read => objects().for_each(|object| rondo_prefetch::for_read(&object[..])),
            Purpose::Write => objects().for_each(|object| rondo_prefetch::for_write(&object[..])),
        }
    }
}
