//! Finds the runs that compaction must rewrite for the sake of compression, and sums what compression saves.
//!
//! A run is rewritten in four cases:
//! - A noticeable part of it is plain, although the keyspaces of that part have compression on.
//! - A noticeable part of it is compressed, although its keyspaces have compression off or were dropped. This rewrite
//!   grows the data, and waits for disk space.
//! - It has a dictionary of a keyspace whose compression has been turned off since, or that was dropped.
//! - A copy of its dictionary table is damaged. The dictionaries are in memory, so no other replica is needed.
//!
//! Each part is the sum over its keyspaces. A smaller part waits for the next merge, because a rewrite would change too
//! little.

use super::compressor::SINCE_OFF;
use super::table::TableKeyspace;
use super::{CompressedBytes, CompressionSettings};
use crate::keys::keyspace_of_stored;
use crate::panics::lock;
use crate::runs::RunDisk;
use crate::runs::file::format::entries;
use crate::runs::file::read_ahead::ReadAhead;
use crate::runs::file::record::Kind;
use crate::runs::run_set::{Part, RunSet};
use crate::runs::state::StoreState;
use std::collections::BTreeMap;
use std::io;

/// The number of blocks of a run's key index from which its keyspaces are estimated. Each has about 100 keys.
const SAMPLED_STRETCHES: usize = 8;
/// The smallest part of a run that is worth a rewrite.
const NOTICEABLE_SHARE: f64 = 1.0 / 32.0;

impl<D: RunDisk> Part<D> {
    /// True if the run must be rewritten, for another reason than [`Part::awaits_expansion`]. It must have been
    /// examined by [`StoreState::survey`].
    pub(crate) fn awaits_compression(&self, settings: &CompressionSettings) -> bool {
        let is_outdated = |known: &TableKeyspace| settings.get(&known.name).is_some_and(|since| *since != known.since);
        self.may_shrink(settings)
            || self.dictionary_owners().any(is_outdated)
            || *lock(&self.run.survey.is_table_intact) == Some(false)
    }

    /// True if a noticeable part of the run was written without the compression that `settings` ask for.
    pub(crate) fn may_shrink(&self, settings: &CompressionSettings) -> bool {
        let plain_share = |(name, share): (&Vec<u8>, &f64)| match self.run.table().keyspace(name) {
            None => *share,
            Some(known) if known.since == SINCE_OFF => {
                (share - known.bytes.stored as f64 / self.run.record_bytes() as f64).max(0.0)
            }
            Some(_) => 0.0,
        };
        let shares = self.run.survey.shares.get().into_iter().flatten();
        NOTICEABLE_SHARE <= shares.filter(|(name, _)| settings.contains_key(*name)).map(plain_share).sum()
    }

    /// True if the run must be rewritten because of keyspaces whose compression is off.
    pub(crate) fn awaits_expansion(&self, settings: &CompressionSettings) -> bool {
        let is_off = |known: &TableKeyspace| !settings.contains_key(&known.name);
        let keyspaces = self.run.table().keyspaces.iter();
        let compressed = keyspaces.filter(|known| is_off(known) && known.bytes.stored < known.bytes.plain);
        let plain_bytes: f64 = compressed.map(|known| known.bytes.plain as f64).sum();
        let expanded_bytes = self.expansion(settings) * self.run.record_bytes() as f64;
        NOTICEABLE_SHARE * expanded_bytes < plain_bytes || self.dictionary_owners().any(is_off)
    }

    /// The factor by which the run's records grow if they are rewritten with `settings`; at least 1.
    pub(crate) fn expansion(&self, settings: &CompressionSettings) -> f64 {
        let off = self.run.table().keyspaces.iter().filter(|known| !settings.contains_key(&known.name));
        let more: f64 = off.map(|known| known.bytes.plain.saturating_sub(known.bytes.stored) as f64).sum();
        1.0 + more / self.run.record_bytes() as f64
    }

    fn dictionary_owners(&self) -> impl Iterator<Item = &TableKeyspace> {
        let table = self.run.table();
        table.dictionaries.iter().map(|entry| &table.keyspaces[entry.keyspace])
    }

    fn sample_keyspaces(&self) -> io::Result<BTreeMap<Vec<u8>, f64>> {
        let run = &*self.run;
        let live: Vec<usize> = self.live.iter().flat_map(|tokens| run.stretches_in(*tokens)).collect();
        let (mut objects, mut records) = (BTreeMap::<Vec<u8>, u64>::new(), 0);
        for stretch in live.iter().step_by(live.len().div_ceil(SAMPLED_STRETCHES).max(1)) {
            let summary = match run.summary(*stretch, &mut ReadAhead::default()) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => continue,
                summary => summary?,
            };
            for (key, entry) in entries(&summary) {
                records += u64::from(entry.spot.bytes);
                if entry.spot.kind == Kind::Object
                    && let Some(name) = keyspace_of_stored(key)
                {
                    *objects.entry(name.to_vec()).or_default() += u64::from(entry.spot.payload_bytes(key));
                }
            }
        }
        Ok(objects.into_iter().map(|(name, bytes)| (name, bytes as f64 / records as f64)).collect())
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Examines the runs that are new, or whose tables are to be checked again.
    pub(crate) fn survey(&self, run_set: &RunSet<D>, settings: &CompressionSettings) -> io::Result<()> {
        self.library.measure(run_set.parts.iter().map(|part| part.run.table()));
        for part in &run_set.parts {
            let survey = &part.run.survey;
            if !settings.is_empty() && survey.shares.get().is_none() {
                let shares = part.sample_keyspaces()?;
                survey.shares.get_or_init(|| shares);
            }
            if lock(&survey.is_table_intact).is_none() {
                let is_intact = part.run.damaged_tables()? == 0;
                if !is_intact {
                    tracing::warn!(run = %part.run.name, "the dictionaries in a data file are damaged; rewriting it");
                }
                *lock(&survey.is_table_intact) = Some(is_intact);
            }
        }
        Ok(())
    }

    /// Makes compaction read the dictionary tables again.
    pub(crate) fn recheck_tables(&self) {
        self.run_set().parts.iter().for_each(|part| *lock(&part.run.survey.is_table_intact) = None);
        self.signal.wake();
    }

    /// The sizes of the objects of each keyspace that is compressed, or still has compressed objects.
    pub(crate) fn compressed_bytes(&self) -> BTreeMap<Vec<u8>, CompressedBytes> {
        let (run_set, settings) = (self.run_set(), self.library.settings().unwrap_or_default());
        let mut sums = BTreeMap::<Vec<u8>, CompressedBytes>::new();
        for Part { run, .. } in &run_set.parts {
            let live = run.usage().bytes() as f64;
            let of_live = |bytes: u64| (bytes as f64 * live / run.record_bytes() as f64) as u64;
            let listed = run.table().keyspaces.iter();
            let listed = listed.map(|known| (&known.name, of_live(known.bytes.plain), of_live(known.bytes.stored)));
            let plain = run.survey.shares.get().into_iter().flatten();
            let plain = plain.filter(|(name, _)| settings.contains_key(*name) && run.table().keyspace(name).is_none());
            let plain = plain.map(|(name, share)| (name, (share * live) as u64, (share * live) as u64));
            for (name, plain, stored) in listed.chain(plain) {
                let sum = sums.entry(name.clone()).or_default();
                *sum = sum.and(CompressedBytes { plain, stored });
            }
        }
        sums
    }
}
