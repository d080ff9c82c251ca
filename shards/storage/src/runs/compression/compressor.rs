//! Compresses the objects of one run while it is written, and builds the run's dictionary table.
//!
//! If a training is due, the next objects of a keyspace are its samples. They are compressed with the former
//! dictionary, or without one. A quarter of the samples is kept out of the training, and decides whether the new
//! dictionary is better.
//!
//! A keyspace with a tiny part of the run uses no dictionary in it. The run would have to be rewritten to delete that
//! dictionary, and a small keyspace has keys in most runs.

use super::dictionary::Dictionary;
use super::foreign::ForeignDictionary;
use super::library::{CurrentDictionary, Library, Training};
use super::table::{DictionaryTable, TableDictionary, TableKeyspace};
use super::{CompressedBytes, CompressionSettings};
use crate::keys::keyspace_of_stored;
use crate::limits::{
    COMPRESSED_OBJECT_BYTES_MIN, COMPRESSION_LEVEL, DICTIONARY_RUN_PART, DictionaryLimits, RUN_DICTIONARIES_MAX,
    SAMPLE_BYTES_MAX, SAMPLED_KEYSPACES_MAX, STORE_DICTIONARIES_MAX,
};
use crate::runs::file::record::{Codec, Entry, Kind, Record};
use rondo_protocol::probe::{self, Probe};
use std::collections::BTreeMap;
use std::sync::Arc;
use zstd_safe::{CCtx, CDict};

/// The number of bytes of an object that [`looks_random`] examines.
const EXAMINED_BYTES: usize = 128;
/// So many of the examined bytes differ in random data: 101 on average, rarely fewer than 88. Base64 has at most 64.
const RANDOM_DISTINCT_BYTES_MIN: u32 = 88;

/// The epoch that a run lists for a keyspace whose compression is off. No setting has it, so the run stays due for a
/// rewrite, and its dictionaries never serve new objects.
pub(super) const SINCE_OFF: u64 = 0;

pub(crate) struct Compressor {
    library: Library,
    settings: Arc<CompressionSettings>,
    limits: DictionaryLimits,
    table: DictionaryTable,
    /// The state of each keyspace of `table`, in the same order.
    states: Vec<KeyspaceState>,
    indexes: BTreeMap<Vec<u8>, usize>,
    /// Like `indexes`, for the keyspaces whose compression is off. `None` if their records are decompressed.
    off_indexes: Option<BTreeMap<Vec<u8>, usize>>,
    /// The plain size of the objects of all keyspaces so far.
    plain_bytes: u64,
    context: CCtx<'static>,
    frame: Vec<u8>,
}

#[derive(Default)]
struct KeyspaceState {
    current: CurrentDictionary,
    /// The tables of the current dictionary, built at its first use.
    encoder: Option<CDict<'static>>,
    /// `None` unless a training is due.
    samples: Option<Samples>,
    /// True once the keyspace has had a large enough part of the run to use and train dictionaries.
    is_significant: bool,
    /// The compressed objects that the library has not counted yet.
    unreported: CompressedBytes,
}

#[derive(Default)]
struct Samples {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

impl Compressor {
    /// Returns `None` if no keyspace is compressed.
    pub(crate) fn new(library: &Library, limits: DictionaryLimits) -> Option<Compressor> {
        let settings = library.settings().filter(|settings| !settings.is_empty())?;
        Some(Compressor::with(library, settings, limits))
    }

    /// Returns a compressor that also keeps the compressed records of keyspaces whose compression is off.
    pub(crate) fn never_expanding(library: &Library, limits: DictionaryLimits) -> Compressor {
        let settings = library.settings().unwrap_or_default();
        Compressor { off_indexes: Some(BTreeMap::new()), ..Compressor::with(library, settings, limits) }
    }

    fn with(library: &Library, settings: Arc<CompressionSettings>, limits: DictionaryLimits) -> Compressor {
        let (table, states, indexes, off_indexes, context, frame) = Default::default();
        let library = library.clone();
        Compressor { library, settings, limits, table, states, indexes, off_indexes, plain_bytes: 0, context, frame }
    }

    /// Returns the compressed form of `object`. `None` if its keyspace is not compressed, or if it does not shrink by
    /// an eighth.
    pub(crate) fn compress(&mut self, key: &[u8], object: &[u8]) -> Option<(Codec, &[u8])> {
        self.plain_bytes += object.len() as u64;
        let keyspace = self.keyspace(key)?;
        self.weigh(keyspace, object.len() as u64);
        let is_promising = COMPRESSED_OBJECT_BYTES_MIN <= object.len() && !looks_random(object);
        let codec = is_promising.then(|| self.shrink(keyspace, object)).flatten();
        let stored = if codec.is_some() { self.frame.len() } else { object.len() };
        self.count(keyspace, codec, CompressedBytes { plain: object.len() as u64, stored: stored as u64 });
        Some((codec?, &self.frame))
    }

    /// Decides whether the payload of `record` is copied unchanged from a run with the table `source`. If so, returns
    /// its codec in this run. Otherwise the caller must pass the plain object to [`Compressor::compress`].
    pub(crate) fn keep(&mut self, record: &Record, entry: &Entry, source: &DictionaryTable) -> Option<Codec> {
        let plain_bytes = u64::from(entry.plain_bytes).max(record.payload().len() as u64);
        self.plain_bytes += plain_bytes;
        let codec = match (record.kind() == Kind::Object).then(|| self.keyspace(record.key())).flatten() {
            Some(keyspace) => self.keep_while_on(keyspace, record, entry, source),
            None => self.keep_while_off(record, entry, source),
        };
        if codec.is_none() {
            // `compress` counts the object.
            self.plain_bytes -= plain_bytes;
        }
        codec
    }

    /// Like [`Compressor::keep`], for an object that another replica has compressed with `dictionary`, or without one.
    pub(crate) fn keep_foreign(
        &mut self,
        key: &[u8],
        bytes: CompressedBytes,
        dictionary: Option<&ForeignDictionary>,
    ) -> Option<Codec> {
        let keyspace = self.keyspace(key)?;
        self.weigh(keyspace, bytes.plain);
        let codec = match dictionary {
            None => Codec::Zstd,
            Some(foreign) if foreign.since != self.table.keyspaces[keyspace].since => return None,
            Some(_) if !self.states[keyspace].is_significant => return None,
            Some(ForeignDictionary { generation, dictionary, .. }) => {
                let dictionary = Arc::clone(dictionary);
                let listed = TableDictionary { keyspace, generation: *generation, served_bytes: 0, dictionary };
                self.list(listed, RUN_DICTIONARIES_MAX - STORE_DICTIONARIES_MAX)?
            }
        };
        probe::reach(Probe::CompressedRecordImported);
        self.plain_bytes += bytes.plain;
        self.count(keyspace, Some(codec), bytes);
        Some(codec)
    }

    pub(crate) fn finish(self) -> DictionaryTable {
        for (keyspace, state) in self.table.keyspaces.iter().zip(&self.states) {
            self.library.note_compressed(&keyspace.name, keyspace.since, state.unreported, self.limits);
        }
        self.table
    }

    /// Like [`Compressor::keep`], for an object of a compressed keyspace.
    fn keep_while_on(
        &mut self,
        keyspace: usize,
        record: &Record,
        entry: &Entry,
        source: &DictionaryTable,
    ) -> Option<Codec> {
        let bytes = CompressedBytes { plain: entry.plain_bytes.into(), stored: record.payload().len() as u64 };
        self.weigh(keyspace, bytes.plain);
        let state = &self.states[keyspace];
        let has_dictionary = state.is_significant && state.current.dictionary.is_some();
        let codec = match record.codec() {
            Codec::Plain => None,
            Codec::Zstd => (!has_dictionary && !self.takes_samples(keyspace)).then_some(Codec::Zstd),
            Codec::Dictionary(index) => self.keep_dictionary(keyspace, source, usize::from(index)),
        }?;
        self.count(keyspace, Some(codec), bytes);
        Some(codec)
    }

    /// Like [`Compressor::keep`], for a record that the settings do not compress.
    fn keep_while_off(&mut self, record: &Record, entry: &Entry, source: &DictionaryTable) -> Option<Codec> {
        let dictionary = match record.codec() {
            Codec::Plain => return Some(Codec::Plain),
            Codec::Zstd => None,
            Codec::Dictionary(index) => Some(source.dictionaries.get(usize::from(index))?),
        };
        let name = keyspace_of_stored(record.key())?;
        let keyspace = *self.off_indexes.as_mut()?.entry(name.to_vec()).or_insert_with_key(|name| {
            let bytes = CompressedBytes::default();
            self.table.keyspaces.push(TableKeyspace { name: name.clone(), since: SINCE_OFF, bytes });
            self.states.push(KeyspaceState::default());
            self.states.len() - 1
        });
        let codec = match dictionary {
            None => Codec::Zstd,
            Some(known) => {
                let listed = TableDictionary { keyspace, served_bytes: 0, ..known.clone() };
                self.list(listed, RUN_DICTIONARIES_MAX - STORE_DICTIONARIES_MAX)?
            }
        };
        let bytes = CompressedBytes { plain: entry.plain_bytes.into(), stored: record.payload().len() as u64 };
        self.count(keyspace, Some(codec), bytes);
        Some(codec)
    }

    /// The index of the key's keyspace in the table. `None` if that keyspace is not compressed.
    fn keyspace(&mut self, key: &[u8]) -> Option<usize> {
        let name = keyspace_of_stored(key)?;
        if let Some(index) = self.indexes.get(name) {
            return Some(*index);
        }
        let since = *self.settings.get(name)?;
        self.table.keyspaces.push(TableKeyspace { name: name.to_vec(), since, bytes: CompressedBytes::default() });
        self.states.push(KeyspaceState::default());
        let index = self.states.len() - 1;
        self.indexes.insert(name.to_vec(), index);
        self.refresh(index);
        Some(index)
    }

    /// Reports to the library, and takes the current dictionary from it. Another thread may have trained one.
    fn refresh(&mut self, keyspace: usize) {
        let (TableKeyspace { name, since, .. }, state) = (&self.table.keyspaces[keyspace], &mut self.states[keyspace]);
        self.library.note_compressed(name, *since, core::mem::take(&mut state.unreported), self.limits);
        let (current, is_training_due) = self.library.current(name, *since);
        if current.dictionary.as_ref().map(Arc::as_ptr) != state.current.dictionary.as_ref().map(Arc::as_ptr) {
            state.encoder = None;
        }
        state.current = current;
        state.samples = is_training_due.then(|| state.samples.take().unwrap_or_default());
    }

    /// Updates whether the keyspace is significant, given its next object of `plain_bytes` bytes.
    fn weigh(&mut self, keyspace: usize, plain_bytes: u64) {
        let own_bytes = self.table.keyspaces[keyspace].bytes.plain + plain_bytes;
        self.states[keyspace].is_significant |= self.plain_bytes <= own_bytes * DICTIONARY_RUN_PART;
    }

    fn count(&mut self, keyspace: usize, codec: Option<Codec>, bytes: CompressedBytes) {
        let total = &mut self.table.keyspaces[keyspace].bytes;
        *total = total.and(bytes);
        if let Some(Codec::Dictionary(index)) = codec {
            self.table.dictionaries[usize::from(index)].served_bytes += bytes.plain;
        }
    }

    /// Compresses `object` into `frame`. Returns `None` if that saves too little.
    fn shrink(&mut self, keyspace: usize, object: &[u8]) -> Option<Codec> {
        if self.limits.sample_bytes as u64 <= self.states[keyspace].unreported.plain {
            self.refresh(keyspace);
        }
        self.sample(keyspace, object);
        let (state, listed) = (&mut self.states[keyspace], &self.table.dictionaries);
        let has_slot = |dictionary: &Arc<Dictionary>| {
            listed.len() < RUN_DICTIONARIES_MAX || listed.iter().any(|known| known.is(keyspace, dictionary))
        };
        let dictionary = state.current.dictionary.clone().filter(|it| state.is_significant && has_slot(it));
        if state.encoder.is_none() {
            state.encoder = dictionary.as_ref().and_then(|dictionary| dictionary.encoder());
        }
        let encoder = if dictionary.is_some() { state.encoder.as_ref() } else { None };
        let length = compress(&mut self.context, encoder, object, &mut self.frame)?;
        if state.is_significant {
            let bytes = CompressedBytes { plain: object.len() as u64, stored: length as u64 };
            state.unreported = state.unreported.and(bytes);
        }
        if object.len() - object.len() / 8 < length {
            return None;
        }
        match encoder.and(dictionary) {
            Some(dictionary) => {
                let generation = state.current.generation;
                self.list(TableDictionary { keyspace, generation, served_bytes: 0, dictionary }, RUN_DICTIONARIES_MAX)
            }
            None => Some(Codec::Zstd),
        }
    }

    /// Takes a dictionary over from another run. A former dictionary is retired if it serves few objects there.
    fn keep_dictionary(&mut self, keyspace: usize, source: &DictionaryTable, index: usize) -> Option<Codec> {
        let (entry, current) = (source.dictionaries.get(index)?, &self.states[keyspace].current);
        let is_current = current.dictionary.as_ref().is_some_and(|current| Arc::ptr_eq(current, &entry.dictionary));
        let is_common = 2 * self.limits.sample_bytes as u64 <= entry.served_bytes;
        let is_outdated = source.keyspaces[entry.keyspace].since != self.table.keyspaces[keyspace].since;
        if is_outdated || !self.states[keyspace].is_significant || !is_current && !is_common {
            probe::reach(Probe::DictionaryRetired);
            return None;
        }
        // A keyspace may have too few objects for a training in each checkpoint, so merges supply samples too.
        if is_current && self.takes_samples(keyspace) {
            return None;
        }
        let count_max = RUN_DICTIONARIES_MAX - if is_current { 0 } else { STORE_DICTIONARIES_MAX };
        self.list(TableDictionary { keyspace, served_bytes: 0, ..entry.clone() }, count_max)
    }

    /// Returns the codec for a dictionary, and adds it to the table unless that has `count_max` dictionaries.
    fn list(&mut self, entry: TableDictionary, count_max: usize) -> Option<Codec> {
        let listed = &mut self.table.dictionaries;
        let index = listed.iter().position(|known| known.is(entry.keyspace, &entry.dictionary)).or_else(|| {
            let index = Some(listed.len()).filter(|count| *count < count_max)?;
            listed.push(entry);
            Some(index)
        })?;
        Some(Codec::Dictionary(index as u8))
    }

    /// True if a training is due, and there is memory for its samples. For that it may discard the samples of a much
    /// smaller keyspace, which might never have enough.
    fn takes_samples(&mut self, keyspace: usize) -> bool {
        let has_samples = |state: &KeyspaceState| state.samples.as_ref().is_some_and(|them| !them.lengths.is_empty());
        let state = &self.states[keyspace];
        if state.samples.is_none() || !state.is_significant {
            return false;
        }
        let sampled = || (0..self.states.len()).filter(|other| has_samples(&self.states[*other]));
        if has_samples(state) || sampled().count() < SAMPLED_KEYSPACES_MAX {
            return true;
        }
        let size = |index: &usize| self.table.keyspaces[*index].bytes.plain;
        let smaller = sampled().min_by_key(size).filter(|smallest| 2 * size(smallest) < size(&keyspace));
        let Some(smaller) = smaller else { return false };
        self.states[smaller].samples = Some(Samples::default());
        true
    }

    /// Adds `object` to the samples if a training is due, and trains once there are enough.
    fn sample(&mut self, keyspace: usize, object: &[u8]) {
        if !self.takes_samples(keyspace) {
            return;
        }
        let samples = self.states[keyspace].samples.get_or_insert_default();
        let sample = &object[..object.len().min(SAMPLE_BYTES_MAX)];
        samples.bytes.extend_from_slice(sample);
        samples.lengths.push(sample.len());
        let is_enough = self.limits.sample_bytes <= samples.bytes.len() && 1 < samples.lengths.len();
        if let Some(samples) = self.states[keyspace].samples.take_if(|_| is_enough) {
            self.train(keyspace, &samples);
        }
    }

    fn train(&mut self, keyspace: usize, samples: &Samples) {
        let (trained, tested) = samples.lengths.split_at(samples.lengths.len() * 3 / 4);
        let (training_set, test_set) = samples.bytes.split_at(trained.iter().sum());
        let mut size_with = |dictionary: Option<&Arc<Dictionary>>| {
            let (encoder, mut rest) = (dictionary.and_then(|dictionary| dictionary.encoder()), test_set);
            let objects = tested.iter().filter_map(|length| rest.split_off(..*length));
            let size = |object: &[u8]| {
                compress(&mut self.context, encoder.as_ref(), object, &mut self.frame).unwrap_or(object.len())
            };
            objects.map(size).sum::<usize>()
        };
        let without = size_with(None);
        let former = self.states[keyspace].current.dictionary.as_ref().map_or(without, |it| size_with(Some(it)));
        let candidate = Dictionary::train(training_set, trained, self.limits.dictionary_bytes);
        // Each further dictionary takes memory, so it must save a twentieth.
        let better = candidate.map(|it| (size_with(Some(&it)), it)).filter(|(size, _)| 20 * size <= 19 * former);
        better.iter().for_each(|_| probe::reach(Probe::DictionaryTrained));
        let (best, tested_bytes) = (better.as_ref().map_or(former, |(size, _)| *size), test_set.len() as f64);
        let TableKeyspace { name, since, bytes } = &self.table.keyspaces[keyspace];
        let training = Training {
            better: better.map(|(size, dictionary)| (dictionary, tested_bytes / size as f64)),
            saving: without.saturating_sub(best) as f64 / tested_bytes,
            plain_bytes: bytes.plain,
        };
        self.library.note_training(name, *since, training, self.limits);
        self.states[keyspace].unreported = CompressedBytes::default();
        self.refresh(keyspace);
    }
}

/// Compresses `object` into `frame`, and returns the frame's length.
fn compress(context: &mut CCtx<'_>, encoder: Option<&CDict<'_>>, object: &[u8], frame: &mut Vec<u8>) -> Option<usize> {
    frame.clear();
    frame.reserve(zstd_safe::compress_bound(object.len()));
    match encoder {
        Some(encoder) => context.compress_using_cdict(frame, object, encoder).ok(),
        None => context.compress(frame, object, COMPRESSION_LEVEL).ok(),
    }
}

/// True if `object` is probably compressed or encrypted already. The test takes a fiftieth of the time of zstd.
fn looks_random(object: &[u8]) -> bool {
    // The versions at the start of an object have many zeros.
    let value = &object[object.len().min(64)..];
    let mut seen = [0_u64; 4];
    for byte in value.iter().step_by((value.len() / EXAMINED_BYTES).max(1)).take(EXAMINED_BYTES) {
        seen[usize::from(byte >> 6)] |= 1 << (byte & 63);
    }
    RANDOM_DISTINCT_BYTES_MIN <= seen.iter().map(|word| word.count_ones()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_look_random_and_text_does_not() {
        let random = |seed: u64| {
            (0..128).flat_map(move |word| xxhash_rust::xxh3::xxh3_64_with_seed(&[word], seed).to_le_bytes())
        };
        let recognised = (0..1000).filter(|seed| looks_random(&random(*seed).collect::<Vec<_>>())).count();
        assert!(995 <= recognised, "{recognised}");
        let base64: Vec<u8> = random(1).map(|byte| b'0' + byte % 64).collect();
        assert!(!looks_random(&base64) && !looks_random(&[]) && !looks_random(&[7; 5000]));
    }
}
