//! The compression settings of a store, and the current dictionary of each compressed keyspace.

use super::dictionary::Dictionary;
use super::{CompressionSettings, DictionaryTable};
use crate::limits::STORE_DICTIONARIES_MAX;
use crate::panics::lock;
use crate::planted::{StorageBug, is_planted};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Shared by the threads that write the runs of one store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Library(Arc<Mutex<Shelves>>);

#[derive(Debug, Default)]
struct Shelves {
    /// `None` until the shard has sent them.
    settings: Option<Arc<CompressionSettings>>,
    keyspaces: BTreeMap<Vec<u8>, CurrentDictionary>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct CurrentDictionary {
    since: u64,
    pub(super) generation: u32,
    /// `None` before the first training, and if no dictionary has helped.
    pub(super) dictionary: Option<Arc<Dictionary>>,
    /// The bytes that must be compressed before the next training.
    pub(super) bytes_until_training: u64,
}

impl Library {
    /// Sets the compressed keyspaces. Each continues with its latest dictionary in `tables`, if it has none yet.
    pub(crate) fn set<'a>(
        &self,
        settings: CompressionSettings,
        tables: impl Iterator<Item = &'a DictionaryTable>,
        training_interval_bytes: u64,
    ) {
        let mut shelves = lock(&self.0);
        let is_current = |name: &[u8], since: u64| {
            settings
                .get(name)
                .is_some_and(|wanted| *wanted == since || is_planted(StorageBug::DictionaryOutlivesKeyspace))
        };
        shelves.keyspaces.retain(|name, current| is_current(name, current.since));
        for (table, entry) in tables.flat_map(|table| table.dictionaries.iter().map(move |entry| (table, entry))) {
            let (keyspace, generation) = (&table.keyspaces[entry.keyspace], entry.generation);
            let is_later = shelves.keyspaces.get(&keyspace.name).is_none_or(|known| known.generation < generation);
            if is_later && is_current(&keyspace.name, keyspace.since) && shelves.has_space_for(&keyspace.name) {
                let (since, dictionary) = (keyspace.since, Some(Arc::clone(&entry.dictionary)));
                let current =
                    CurrentDictionary { since, generation, dictionary, bytes_until_training: training_interval_bytes };
                shelves.keyspaces.insert(keyspace.name.clone(), current);
            }
        }
        for (name, since) in &settings {
            let first = CurrentDictionary { since: *since, ..CurrentDictionary::default() };
            shelves.keyspaces.entry(name.clone()).or_insert(first);
        }
        shelves.settings = Some(Arc::new(settings));
    }

    pub(crate) fn settings(&self) -> Option<Arc<CompressionSettings>> {
        lock(&self.0).settings.clone()
    }

    /// The dictionary with which new objects of a keyspace are compressed. No training is due if the store has as many
    /// dictionaries as it may have, or if the keyspace's setting has changed.
    pub(super) fn current(&self, name: &[u8], since: u64) -> CurrentDictionary {
        let shelves = lock(&self.0);
        let is_same =
            |current: &&CurrentDictionary| current.since == since || is_planted(StorageBug::DictionaryOutlivesKeyspace);
        let current = shelves.keyspaces.get(name).filter(is_same).filter(|_| shelves.has_space_for(name));
        current.cloned().unwrap_or(CurrentDictionary { bytes_until_training: u64::MAX, ..CurrentDictionary::default() })
    }

    /// Records a training, and its dictionary if that is better than the former one.
    pub(super) fn note_training(&self, name: &[u8], since: u64, better: Option<Arc<Dictionary>>, interval_bytes: u64) {
        let mut shelves = lock(&self.0);
        let better = better.filter(|_| shelves.has_space_for(name));
        let Some(current) = shelves.keyspaces.get_mut(name).filter(|current| current.since == since) else { return };
        current.bytes_until_training = interval_bytes;
        if better.is_some() {
            (current.generation, current.dictionary) = (current.generation.saturating_add(1), better);
        }
    }

    /// Counts compressed bytes towards the next training.
    pub(super) fn note_compressed(&self, name: &[u8], bytes: u64) {
        if let Some(current) = lock(&self.0).keyspaces.get_mut(name) {
            current.bytes_until_training = current.bytes_until_training.saturating_sub(bytes);
        }
    }
}

impl Shelves {
    fn has_space_for(&self, name: &[u8]) -> bool {
        let others = self.keyspaces.iter().filter(|(other, current)| *other != name && current.dictionary.is_some());
        others.count() < STORE_DICTIONARIES_MAX
    }
}
