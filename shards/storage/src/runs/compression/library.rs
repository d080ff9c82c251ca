//! The compression settings of a store, and the current dictionary of each compressed keyspace.
//!
//! A store has a limited number of dictionaries. They belong to the keyspaces in which they save the most bytes.

use super::dictionary::Dictionary;
use super::schedule::TrainingSchedule;
use super::table::TableDictionary;
use super::{CompressedBytes, CompressionSettings, DictionaryTable};
use crate::limits::{DictionaryLimits, STORE_DICTIONARIES_MAX};
use crate::panics::lock;
use core::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The saving of a dictionary that was found at a start, until a training measures it. It is typical of JSON.
const ASSUMED_SAVING: f64 = 0.25;
/// A keyspace takes the dictionary slot of another one if it gains this many times as much. Keyspaces with similar
/// gains would otherwise take turns.
const DISPLACING_GAIN_FACTOR: f64 = 2.0;

/// Shared by the threads that write the runs of one store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Library(Arc<Mutex<Shelves>>);

#[derive(Debug, Default)]
struct Shelves {
    /// `None` until the shard has sent them.
    settings: Option<Arc<CompressionSettings>>,
    keyspaces: BTreeMap<Vec<u8>, Shelf>,
}

#[derive(Debug, Default)]
struct Shelf {
    since: u64,
    current: CurrentDictionary,
    schedule: TrainingSchedule,
    /// The estimated plain size of the keyspace's objects in the store.
    plain_bytes: u64,
    /// See [`Training::saving`].
    saving: f64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct CurrentDictionary {
    pub(super) generation: u32,
    /// `None` before the first training, if no dictionary has helped, and if other keyspaces gain more from theirs.
    pub(super) dictionary: Option<Arc<Dictionary>>,
}

/// The outcome of a training.
pub(super) struct Training {
    /// The new dictionary and its compression ratio, if it is better than the current one.
    pub(super) better: Option<(Arc<Dictionary>, f64)>,
    /// The part of the plain bytes that the best dictionary saves, compared with compression without one.
    pub(super) saving: f64,
    /// The plain size of the keyspace's objects in the run that is being written.
    pub(super) plain_bytes: u64,
}

impl Library {
    /// Sets the compressed keyspaces. Each continues with its latest dictionary in `tables`, if it has none yet. The
    /// largest keyspaces come first.
    pub(crate) fn set<'a>(&self, settings: CompressionSettings, tables: impl Iterator<Item = &'a DictionaryTable>) {
        let (mut shelves, tables) = (lock(&self.0), tables.collect::<Vec<_>>());
        shelves.keyspaces.retain(|name, shelf| settings.get(name).is_some_and(|since| shelf.is_for(*since)));
        for (name, since) in &settings {
            shelves.keyspaces.entry(name.clone()).or_insert(Shelf { since: *since, ..Shelf::default() });
        }
        shelves.settings = Some(Arc::new(settings));
        shelves.measure(tables.iter().copied());
        let mut found: Vec<(u64, &[u8], &TableDictionary)> = Vec::new();
        for (table, entry) in tables.iter().flat_map(|table| table.dictionaries.iter().map(move |entry| (table, entry)))
        {
            let keyspace = &table.keyspaces[entry.keyspace];
            if let Some(shelf) = shelves.get(&keyspace.name, keyspace.since) {
                found.push((shelf.plain_bytes, &keyspace.name, entry));
            }
        }
        found.sort_by_key(|(plain_bytes, _, entry)| Reverse((*plain_bytes, entry.generation)));
        for (_, name, entry) in found {
            if shelves.keyspaces[name].current.generation < entry.generation {
                let dictionary = shelves.has_space_for(name).then(|| Arc::clone(&entry.dictionary));
                let shelf = shelves.keyspaces.get_mut(name).expect("it was found above");
                shelf.current = CurrentDictionary { generation: entry.generation, dictionary };
                shelf.saving = ASSUMED_SAVING;
            }
        }
    }

    pub(crate) fn settings(&self) -> Option<Arc<CompressionSettings>> {
        lock(&self.0).settings.clone()
    }

    /// Updates the sizes of the keyspaces from the `tables` of all runs, if the keyspaces compete for dictionaries.
    pub(super) fn measure<'a>(&self, tables: impl Iterator<Item = &'a DictionaryTable>) {
        let mut shelves = lock(&self.0);
        if STORE_DICTIONARIES_MAX < shelves.keyspaces.len() {
            shelves.measure(tables);
        }
    }

    /// The dictionary with which new objects of a keyspace are compressed, and whether a training is due. There is
    /// neither if the keyspace's setting has changed.
    pub(super) fn current(&self, name: &[u8], since: u64) -> (CurrentDictionary, bool) {
        lock(&self.0).get(name, since).map(|shelf| (shelf.current.clone(), shelf.schedule.is_due())).unwrap_or_default()
    }

    /// Counts compressed objects towards the next training.
    pub(super) fn note_compressed(&self, name: &[u8], since: u64, bytes: CompressedBytes, limits: DictionaryLimits) {
        if let Some(shelf) = lock(&self.0).get(name, since) {
            shelf.schedule.note_compressed(bytes, limits);
        }
    }

    /// Records a training. A better dictionary becomes the current one if the keyspace has a slot or wins one.
    pub(super) fn note_training(&self, name: &[u8], since: u64, training: Training, limits: DictionaryLimits) {
        let mut shelves = lock(&self.0);
        let Some(shelf) = shelves.get(name, since) else { return };
        shelf.saving = training.saving;
        shelf.plain_bytes = shelf.plain_bytes.max(training.plain_bytes);
        let gain = shelf.gain();
        let is_kept = training.better.is_some() && (shelves.has_space_for(name) || shelves.displace(gain));
        let (better, ratio) = if is_kept { training.better.unzip() } else { (None, None) };
        let shelf = shelves.get(name, since).expect("it was found above");
        shelf.schedule.note_training(ratio, limits);
        if better.is_some() {
            shelf.current =
                CurrentDictionary { generation: shelf.current.generation.saturating_add(1), dictionary: better };
        }
    }
}

impl Shelves {
    fn get(&mut self, name: &[u8], since: u64) -> Option<&mut Shelf> {
        self.keyspaces.get_mut(name).filter(|shelf| shelf.is_for(since))
    }

    fn measure<'a>(&mut self, tables: impl Iterator<Item = &'a DictionaryTable>) {
        self.keyspaces.values_mut().for_each(|shelf| shelf.plain_bytes = 0);
        for keyspace in tables.flat_map(|table| &table.keyspaces) {
            if let Some(shelf) = self.get(&keyspace.name, keyspace.since) {
                shelf.plain_bytes = shelf.plain_bytes.saturating_add(keyspace.bytes.plain);
            }
        }
    }

    fn has_space_for(&self, name: &[u8]) -> bool {
        let others =
            self.keyspaces.iter().filter(|(other, shelf)| *other != name && shelf.current.dictionary.is_some());
        others.count() < STORE_DICTIONARIES_MAX
    }

    /// Frees the slot of the dictionary that gains least, if that is much less than `gain`. Returns true if it has.
    fn displace(&mut self, gain: f64) -> bool {
        let holders = self.keyspaces.values_mut().filter(|shelf| shelf.current.dictionary.is_some());
        let least = holders.min_by(|one, other| one.gain().total_cmp(&other.gain()));
        let displaced = least.filter(|least| DISPLACING_GAIN_FACTOR * least.gain() < gain);
        displaced.and_then(|shelf| shelf.current.dictionary.take()).is_some()
    }
}

impl Shelf {
    fn is_for(&self, since: u64) -> bool {
        self.since == since
    }

    /// The bytes that a dictionary saves in the store.
    fn gain(&self) -> f64 {
        self.saving * self.plain_bytes as f64
    }
}
