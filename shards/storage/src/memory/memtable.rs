//! The memtable: the newest object or removal of each key that the sorted store does not have yet.
//!
//! Entries are stored in a vector in insertion order, with a hash index. Freezing a memtable is therefore just a move,
//! and the store thread does the sorting. After the checkpoint, the memtable is emptied entry by entry from the end.
//!
//! The ring is divided into token ranges called *stripes*, and the entries of each stripe form a linked list. To
//! compare a virtual node with its replicas, the shard follows only the lists of that node's stripes. It thus visits a
//! few dozen entries instead of all.

use super::checksums::CachedChecksums;
use super::hashed_key::{HashedKey, TokenHash};
use crate::keys::keyspace_of;

use crate::purge::{Purgeable, purge_at};
use crate::record::Lsn;
use bytes::Bytes;
use core::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use hashbrown::HashTable;
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The memory overhead of one memtable entry, in bytes. It covers the entry's hash index slot, two allocation headers,
/// and the entry itself. The entry counts twice, because its vector may be half empty.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 2 * size_of::<Entry>() + 64;

/// The memtable splits the token ring into `2^STRIPE_BITS` equal ranges (*stripes*), each with its own list of entries.
/// A full memtable of 1 KB objects has about ten entries per stripe.
const STRIPE_BITS: u32 = 12;

/// The entry index that marks the end of a linked list of memtable entries.
const NONE: u32 = u32::MAX;

fn stripe_of(token: Token) -> usize {
    (token.0 >> (u128::BITS - STRIPE_BITS)) as usize
}

/// Divides `range` at the borders of the stripes.
pub(crate) fn stripes_of(range: TokenRange) -> impl Iterator<Item = TokenRange> {
    (stripe_of(range.first)..=stripe_of(range.last)).map(move |stripe| {
        let first = (stripe as u128) << (u128::BITS - STRIPE_BITS);
        TokenRange {
            first: range.first.max(Token(first)),
            last: range.last.min(Token(first | u128::MAX >> STRIPE_BITS)),
        }
    })
}

/// Hashes a keyspace name to a 64-bit mask with exactly one bit set.
pub(crate) fn keyspace_bit(keyspace: &[u8]) -> u64 {
    1 << (xxh3_64(keyspace) % 64)
}

/// The newest object or removal of one key.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) token: Token,
    pub(crate) hash: TokenHash,
    pub(crate) routed: Arc<[u8]>,
    /// The encoded object, or `None` if the key was removed.
    pub(crate) object: Option<Bytes>,
    pub(crate) lsn: Lsn,
    /// The index of the previously inserted entry in the same stripe. It links the stripe's entries into a list.
    next: u32,
    /// True if the entry was read after it was written. Only such entries move into the cache after the checkpoint.
    was_read: AtomicBool,
    /// True if the object has been validated as well-formed.
    is_checked: AtomicBool,
    sum: AtomicU32,
    digest: AtomicU64,
}

impl Entry {
    pub(crate) fn key(&self) -> HashedKey<'_> {
        HashedKey { hash: self.hash, token: self.token, routed: &self.routed }
    }

    pub(crate) fn mark_read(&self) {
        // Check first: a load does not dirty the cache line.
        if !self.was_read() {
            self.was_read.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn checksums(&self) -> CachedChecksums<'_> {
        CachedChecksums { sum: &self.sum, digest: &self.digest }
    }

    pub(crate) fn was_read(&self) -> bool {
        self.was_read.load(Ordering::Relaxed)
    }

    /// True if the object is well-formed according to `check`. A positive result is cached until the object changes.
    #[inline]
    pub(crate) fn is_valid(&self, check: fn(&Bytes) -> bool) -> bool {
        if self.is_checked.load(Ordering::Relaxed) {
            return true;
        }
        let is_valid = self.object.as_ref().is_none_or(check);
        self.is_checked.store(is_valid, Ordering::Relaxed);
        is_valid
    }

    /// The combined size of the entry's key and object, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.routed.len() + self.object.as_ref().map_or(0, Bytes::len)
    }

    fn charge(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.bytes()
    }
}

/// Returns a copy of `object`. If `replaced` has the same size and no reader still refers to it, the copy reuses its
/// allocation.
fn copy_over(replaced: Option<Bytes>, object: &[u8]) -> Bytes {
    let fitting = replaced.filter(|replaced| replaced.len() == object.len());
    let Some(Ok(mut memory)) = fitting.map(Bytes::try_into_mut) else { return Bytes::copy_from_slice(object) };
    memory.copy_from_slice(object);
    memory.freeze()
}

/// An element of the memtable's hash index: the position of a key's entry in the vector of entries, and the key's hash.
/// With the hash stored here, a lookup need not load the entries of other keys.
#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: TokenHash,
    place: u32,
}

#[derive(Debug)]
pub(crate) struct Memtable {
    entries: Vec<Entry>,
    index: HashTable<Slot>,
    /// The heads of the linked lists of entries, one list per token range (*stripe*). Each head is the index of the
    /// entry inserted last in that range.
    stripes: Box<[u32]>,
    /// For each stripe, a bit mask of the keyspaces that have entries in it; see [`keyspace_bit`]. It lets a listing
    /// skip the ranges that have no keys of the requested keyspace.
    keyspaces: Box<[u64]>,
    bytes: usize,
    /// The count, total size and latest purge time of the purgeable objects that were put into this memtable. A purge
    /// time is the time from which compaction can drop an object.
    pub(crate) purgeable: Purgeable,
    /// The LSN of the last delete in this memtable, or `Lsn(0)` if there is none. A delete is a record that removes a
    /// key, or that writes an object to be purged later, such as a tombstone.
    pub(crate) last_delete: Lsn,
}

impl Default for Memtable {
    fn default() -> Memtable {
        Memtable::with_room_for(0)
    }
}

impl Memtable {
    /// Creates an empty memtable with capacity for `keys` keys. A put that exceeds the capacity takes a millisecond or
    /// two longer, because the memtable must grow.
    pub(crate) fn with_room_for(keys: usize) -> Memtable {
        let stripes = vec![NONE; 1 << STRIPE_BITS].into_boxed_slice();
        Memtable {
            entries: Vec::with_capacity(keys),
            index: HashTable::with_capacity(keys),
            stripes,
            keyspaces: vec![0; 1 << STRIPE_BITS].into_boxed_slice(),
            bytes: 0,
            purgeable: Purgeable::default(),
            last_delete: Lsn(0),
        }
    }

    /// Resets an emptied memtable so that its allocations can be reused. Freeing them would take about a millisecond.
    pub(crate) fn into_room(mut self) -> Memtable {
        assert_eq!(self.len(), 0, "a table that holds something is not reused");
        // Clear the hash index although it is empty: removing entries one by one has left deletion markers, which count
        // towards its load factor.
        self.index.clear();
        self.keyspaces.fill(0);
        (self.purgeable, self.last_delete) = Default::default();
        self
    }

    pub(crate) fn find(&self, key: &HashedKey<'_>) -> Option<&Entry> {
        Some(&self.entries[self.place_of(key)? as usize])
    }

    fn place_of(&self, key: &HashedKey<'_>) -> Option<u32> {
        let is_same = |slot: &Slot| {
            let entry = || &self.entries[slot.place as usize];
            slot.hash == key.hash && key.is(entry().token, &entry().routed)
        };
        self.index.find(key.hash.for_index(), is_same).map(|slot| slot.place)
    }

    /// Finds an entry by its hash alone, for prefetching. Does not compare keys or load the entry.
    #[inline]
    pub(crate) fn guess(&self, hash: TokenHash) -> Option<&Entry> {
        let slot = self.index.find(hash.for_index(), |slot| slot.hash == hash)?;
        Some(&self.entries[slot.place as usize])
    }

    /// Stores a copy of `object` under `key`; `None` records a removal. Returns a shared copy of the key with its
    /// keyspace prefix, and whether the key is new in this memtable.
    pub(crate) fn put(&mut self, key: &HashedKey<'_>, object: Option<&[u8]>, lsn: Lsn) -> (Arc<[u8]>, bool) {
        let purge_at = object.map_or(0, purge_at);
        self.purgeable.add(purge_at, 0);
        if object.is_none() || purge_at != 0 {
            self.last_delete = lsn;
        }
        if let Some(place) = self.place_of(key) {
            let entry = &mut self.entries[place as usize];
            self.bytes -= entry.bytes();
            let replaced = entry.object.take();
            entry.object = object.map(|object| copy_over(replaced, object));
            entry.lsn = lsn;
            *entry.is_checked.get_mut() = false;
            *entry.sum.get_mut() = 0;
            *entry.digest.get_mut() = 0;
            self.bytes += entry.bytes();
            return (entry.routed.clone(), false);
        }
        let place = u32::try_from(self.entries.len()).expect("a table is frozen long before 2^32 keys");
        let next = core::mem::replace(&mut self.stripes[stripe_of(key.token)], place);
        self.keyspaces[stripe_of(key.token)] |= keyspace_bit(keyspace_of(key.routed).unwrap_or_default());
        let routed: Arc<[u8]> = Arc::from(key.routed);
        let entry = Entry {
            token: key.token,
            hash: key.hash,
            routed: routed.clone(),
            object: object.map(Bytes::copy_from_slice),
            lsn,
            next,
            was_read: AtomicBool::new(false),
            is_checked: AtomicBool::new(false),
            sum: AtomicU32::new(0),
            digest: AtomicU64::new(0),
        };
        self.bytes += entry.charge();
        self.entries.push(entry);
        self.index.insert_unique(key.hash.for_index(), Slot { hash: key.hash, place }, |slot| slot.hash.for_index());
        (routed, true)
    }

    /// Removes and returns the most recently inserted entry.
    pub(crate) fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop()?;
        let place = self.entries.len() as u32;
        let indexed = self.index.find_entry(entry.hash.for_index(), |slot| slot.place == place);
        indexed.expect("every entry is in the index").remove();
        self.stripes[stripe_of(entry.token)] = entry.next;
        self.bytes -= entry.charge();
        Some(entry)
    }

    /// The indexes of the entries, sorted by token and key.
    pub(crate) fn sorted(&self) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.entries.len() as u32).collect();
        order.sort_unstable_by(|&a, &b| {
            let (a, b) = (&self.entries[a as usize], &self.entries[b as usize]);
            (a.token, &a.routed).cmp(&(b.token, &b.routed))
        });
        order
    }

    /// The entries with tokens in `ranges`, in no particular order. `ranges` must be sorted and disjoint.
    pub(crate) fn entries_in(&self, ranges: &[TokenRange]) -> impl Iterator<Item = &Entry> {
        ranges.iter().flat_map(|&range| stripes_of(range)).flat_map(|stripe| self.entries_of_stripe(stripe, u64::MAX))
    }

    /// The entries with tokens in `range`, which lies within one stripe. Returns none if the stripe has no keyspace of
    /// the mask `keyspaces`; see [`keyspace_bit`].
    pub(crate) fn entries_of_stripe(&self, range: TokenRange, keyspaces: u64) -> impl Iterator<Item = &Entry> {
        let stripe = stripe_of(range.first);
        let head = if self.keyspaces[stripe] & keyspaces != 0 { self.linked(self.stripes[stripe]) } else { None };
        core::iter::successors(head, |entry| self.linked(entry.next)).filter(move |entry| range.contains(entry.token))
    }

    fn linked(&self, place: u32) -> Option<&Entry> {
        self.entries.get(place as usize)
    }

    /// All entries, in insertion order.
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) fn entry(&self, place: u32) -> &Entry {
        &self.entries[place as usize]
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The memory used by the table's keys, objects and overhead, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(table: &mut Memtable, token: u128, routed: &str, object: &'static str, lsn: u64) -> bool {
        // All keys get the same hash, so every lookup has to compare the keys.
        let key = HashedKey { hash: TokenHash(7), token: Token(token), routed: routed.as_bytes() };
        table.put(&key, Some(object.as_bytes()), Lsn(lsn)).1
    }

    fn get(table: &Memtable, token: u128, routed: &str) -> Option<Bytes> {
        let key = HashedKey { hash: TokenHash(7), token: Token(token), routed: routed.as_bytes() };
        table.find(&key)?.object.clone()
    }

    #[test]
    fn the_memory_of_an_object_is_reused_unless_a_reader_has_it() {
        let mut table = Memtable::default();
        put(&mut table, 1, "key", "one", 1);
        let address = get(&table, 1, "key").expect("it was put").as_ptr();
        put(&mut table, 1, "key", "two", 2);
        let read = get(&table, 1, "key").expect("it was put");
        assert_eq!(read.as_ptr(), address);
        put(&mut table, 1, "key", "six", 3);
        assert_eq!((read, get(&table, 1, "key")), ("two".into(), Some("six".into())));
        put(&mut table, 1, "key", "seven", 4);
        assert_eq!(get(&table, 1, "key"), Some("seven".into()));
    }

    #[test]
    fn taken_apart_a_table_weighs_nothing() {
        let mut table = Memtable::default();
        for n in 0..100u128 {
            put(&mut table, n % 10, &format!("{n}"), "object", n as u64);
        }
        for n in (0..100u128).rev() {
            assert_eq!(table.pop().map(|entry| entry.lsn), Some(Lsn(n as u64)));
            assert_eq!(get(&table, n % 10, &format!("{n}")), None);
        }
        assert_eq!((table.bytes(), table.len()), (0, 0));
    }

    #[test]
    fn what_is_kept_beside_an_object_goes_with_it() {
        let mut table = Memtable::default();
        for object in ["first", "second"] {
            put(&mut table, 1, "key", object, 1);
            let cached = table.entries[0].checksums();
            assert_eq!(
                (cached.sum.swap(7, Ordering::Relaxed), cached.digest.swap(8, Ordering::Relaxed)),
                (0, 0),
                "{object}"
            );
        }
    }

    #[test]
    fn the_room_of_a_table_taken_apart_is_filled_again() {
        let mut table = Memtable::with_room_for(50);
        let room = (table.entries.capacity(), table.index.capacity());
        (0..50u128).for_each(|n| assert!(put(&mut table, n, "a", "old", 1)));
        while table.pop().is_some() {}
        let mut table = table.into_room();
        (0..50u128).for_each(|n| assert!(put(&mut table, n, "a", "new", 2)));
        assert_eq!((table.entries.capacity(), table.index.capacity()), room, "it has not grown");
        assert_eq!((get(&table, 7, "a").as_deref(), table.len()), (Some(&b"new"[..]), 50));
    }

    #[test]
    fn a_stretch_of_the_ring_has_its_own_entries_only() {
        let mut table = Memtable::default();
        let tokens: Vec<u128> =
            (0..1000u128).map(|n| n.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835)).collect();
        tokens.iter().for_each(|&token| assert!(put(&mut table, token, "a", "", 1)));
        let ranges = [(0, 0), (1 << 100, 1 << 124), ((1 << 124) + 1, 1 << 126), (u128::MAX / 2, u128::MAX)];
        let ranges = ranges.map(|(first, last)| TokenRange::new(first, last));
        let expected = |held: &[u128]| {
            let is_within = |token: &u128| ranges.iter().any(|range| range.contains(Token(*token)));
            held.iter().copied().filter(is_within).collect::<std::collections::BTreeSet<_>>()
        };
        for held in (0..=tokens.len()).rev() {
            let found: Vec<u128> = table.entries_in(&ranges).map(|entry| entry.token.0).collect();
            assert_eq!(found.len(), expected(&tokens[..held]).len(), "each once");
            assert_eq!(found.into_iter().collect::<std::collections::BTreeSet<_>>(), expected(&tokens[..held]));
            table.pop();
        }
    }
}
