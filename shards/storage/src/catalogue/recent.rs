//! A sample of the keys in the memtable, so that key counts include recent writes without waiting for a checkpoint.
//!
//! The executor collects the sample a few thousand entries at a time, and the store thread compares it with the
//! catalogue. This adds no cost to puts.

use super::names::{KeyName, NameTable, keyspace_of};
use super::sampling::{LEVEL_MAX, Samples, rank_of};
use super::tally::Tally;
use crate::limits::{RECENT_KEYS_MAX, RECENT_KEYS_STEP, RECENT_KEYSPACE_KEYS_MAX};
use crate::memtable::{Entry, Memtable};
use crate::purge::purge_at;
use crate::record::Lsn;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// A sample of the memtable's keys, filled by [`crate::ShardStore::sample_recent`].
#[derive(Debug, Default)]
pub struct RecentKeys {
    /// The sequence number of the last log record that precedes the writes in the sampled memtable.
    pub(super) after: Lsn,
    /// The number of memtable entries visited so far.
    visited: usize,
    keyspaces: BTreeMap<Vec<u8>, RecentSample>,
    len: usize,
}

#[derive(Debug, Default)]
struct RecentSample {
    level: u8,
    /// The sampled key names, each with a flag that is false if the key was removed.
    names: Vec<(KeyName, bool)>,
}

/// For each keyspace, an estimate of how the writes in the memtable change its key counts. The `u8` is the estimate's
/// sampling level: level L samples one key in 2^L.
pub(super) type RecentChanges = BTreeMap<Vec<u8>, (Tally, u8)>;

impl KeyName {
    /// Builds the catalogue's record (key name and object metadata) for a memtable entry. Returns `None` if the entry
    /// removes its key.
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

    /// Adds the next batch of memtable entries to the sample, and returns true once all have been visited. `after` is
    /// the LSN of the last record before this memtable. A new value of `after` means a new memtable, so sampling starts
    /// over.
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
        if rank_of(entry.token) < sample.level {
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

    /// Compares the sample with the names in the catalogue, to estimate how the memtable changes the counts of each
    /// keyspace.
    pub(super) fn changes(self, table: &NameTable, samples: &Samples) -> io::Result<RecentChanges> {
        let mut changes = RecentChanges::new();
        for (keyspace, recent) in self.keyspaces {
            let level = samples.keyspaces.get(&keyspace).map_or(0, |sample| sample.counted_level).max(recent.level);
            let mut change = Tally::default();
            for (name, exists) in recent.names.iter().filter(|(name, _)| level <= rank_of(name.token)) {
                table.get(name.token, &name.routed)?.inspect(|stored| change.count(stored, -1));
                change.count(name, (*exists).into());
            }
            changes.insert(keyspace, (change, level));
        }
        Ok(changes)
    }
}

impl RecentSample {
    /// Raises the sampling level by one, which halves the sample. Returns the number of dropped names.
    fn halve(&mut self) -> usize {
        let before = self.names.len();
        self.level = (self.level + 1).min(LEVEL_MAX);
        self.names.retain(|(name, _)| self.level <= rank_of(name.token));
        before - self.names.len()
    }
}
