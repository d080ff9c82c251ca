//! A sample of the keys in the memtable, so that key counts include recent writes without waiting for a checkpoint.
//!
//! The executor collects the sample a few thousand entries at a time, and the store thread compares it with the
//! catalogue. This adds no cost to puts.

use super::names::{KeyName, NameTable};
use super::refresh::bytes_of;
use super::sampling::{KeyspaceSample, LEVEL_MAX, Samples, rank_of};
use super::sizes::{BYTE_LEVEL_MAX, Levels, byte_level_for};
use super::tally::Tally;
use crate::keys::keyspace_of;
use crate::limits::{RECENT_KEYS_MAX, RECENT_KEYS_STEP, RECENT_KEYSPACE_KEYS_MAX};
use crate::memory::memtable::{Entry, Memtable};
use crate::purge::purge_at;
use crate::record::Lsn;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// A sample of the memtable's keys, filled by [`crate::ShardStore::sample_recent`].
#[derive(Debug, Default)]
pub struct RecentKeys {
    /// The log sequence number of the last write before the sampled memtable began. It identifies that memtable.
    pub(super) after: Lsn,
    /// The number of memtable entries visited so far.
    visited: usize,
    keyspaces: BTreeMap<Vec<u8>, RecentSample>,
    len: usize,
}

#[derive(Debug, Default)]
struct RecentSample {
    levels: Levels,
    /// The size of all visited keys and their objects, in bytes.
    bytes: i64,
    /// The sampled key names, each with a flag that is false if the key was removed.
    names: Vec<(KeyName, bool)>,
}

/// The estimated change of each keyspace due to the writes in the memtable.
pub(super) type RecentChanges = BTreeMap<Vec<u8>, RecentChange>;

#[derive(Debug, Default)]
pub(super) struct RecentChange {
    /// The change of the key counts in a sample of one key in 2^`level`.
    pub(super) tally: Tally,
    pub(super) level: u8,
    /// The change of the size of the whole keyspace.
    pub(super) bytes: i64,
    /// The terms of `bytes` that count only until a time, because their keys are deleted or expire then.
    ending: Vec<(u64, i64)>,
}

impl RecentChange {
    /// The change of the size of the keys that are neither deleted nor expired at `now`.
    pub(super) fn live_bytes(&self, now: u64) -> i64 {
        let ended = self.ending.iter().filter(|(end, _)| *end <= now);
        ended.fold(self.bytes, |live, (_, bytes)| live.saturating_sub(*bytes))
    }
}

impl KeyName {
    /// Builds the catalogue's record for a memtable entry. Returns `None` if the entry removes its key.
    pub(super) fn of(entry: &Entry) -> Option<KeyName> {
        let (object, routed) = (entry.object.as_ref()?, Arc::clone(&entry.routed));
        Some(KeyName { token: entry.token, routed, purge_at: purge_at(object), object_bytes: object.len() as u32 })
    }
}

impl RecentKeys {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Samples the next batch of entries of the memtable `table`, and returns true once all have been visited. `after`
    /// is the last LSN before this memtable, and identifies it. If `after` has changed since the last call, sampling
    /// starts over.
    pub(crate) fn visit(&mut self, table: &Memtable, after: Lsn) -> bool {
        if self.after != after {
            *self = RecentKeys { after, ..RecentKeys::default() };
        }
        for entry in table.entries().iter().skip(self.visited).take(RECENT_KEYS_STEP) {
            self.visited += 1;
            self.add(entry);
        }
        table.len() <= self.visited
    }

    fn add(&mut self, entry: &Entry) {
        let Some(keyspace) = keyspace_of(&entry.routed) else { return };
        let sample = match self.keyspaces.get_mut(keyspace) {
            Some(sample) => sample,
            None => self.keyspaces.entry(keyspace.to_vec()).or_default(),
        };
        sample.bytes += bytes_of(entry).cast_signed();
        if !sample.levels.keep(entry.token, bytes_of(entry)) {
            return;
        }
        let removed =
            || KeyName { token: entry.token, routed: Arc::clone(&entry.routed), purge_at: 0, object_bytes: 0 };
        sample.names.push(KeyName::of(entry).map_or_else(|| (removed(), false), |name| (name, true)));
        self.len += 1;
        if RECENT_KEYSPACE_KEYS_MAX < sample.names.len() {
            self.len -= sample.halve();
        } else if RECENT_KEYS_MAX < self.len {
            self.len -=
                self.keyspaces.values_mut().max_by_key(|sample| sample.names.len()).map_or(0, RecentSample::halve);
        }
    }

    /// Estimates how the writes in the memtable change each keyspace's key counts. To do so, looks up each sampled
    /// memtable key in `table`, the index of the key names already stored.
    pub(super) fn changes(&self, table: &NameTable, samples: &Samples) -> io::Result<RecentChanges> {
        let mut changes = RecentChanges::new();
        for (keyspace, recent) in &self.keyspaces {
            let counted = samples.keyspaces.get(keyspace).map(KeyspaceSample::counted_levels).unwrap_or_default();
            let mut change = RecentChange { level: counted.keys.max(recent.levels.keys), ..RecentChange::default() };
            for (name, exists) in &recent.names {
                let (rank, rank_min) = (rank_of(name.token), recent.levels.rank_for(name.bytes()));
                let stored =
                    if samples.has(keyspace, name.token) { table.get(name.token, &name.routed)? } else { None };
                for (version, times) in stored.iter().map(|stored| (stored, -1)).chain(exists.then_some((name, 1))) {
                    if change.level <= rank {
                        change.tally.count(version, times);
                    }
                    // Apply the catalogue's rule to both versions, so that an overwrite of equal size adds nothing.
                    let needed = rank_min.max(counted.rank_for(version.bytes()));
                    if needed <= rank {
                        let bytes = version.bytes().cast_signed().saturating_mul(times << needed);
                        change.bytes = change.bytes.saturating_add(bytes);
                        change.ending.extend((version.purge_at != 0).then_some((version.purge_at, bytes)));
                    }
                }
            }
            changes.insert(keyspace.clone(), change);
        }
        Ok(changes)
    }
}

impl RecentSample {
    /// Drops about half of the sampled key names, by raising the sampling levels. Returns the number dropped.
    fn halve(&mut self) -> usize {
        let before = self.names.len();
        let by_size = byte_level_for(self.bytes, (before / 4) as u32).max(self.levels.bytes + 1);
        self.levels = Levels { keys: (self.levels.keys + 1).min(LEVEL_MAX), bytes: by_size.min(BYTE_LEVEL_MAX) };
        self.names.retain(|(name, _)| self.levels.keep(name.token, name.bytes()));
        before - self.names.len()
    }
}
