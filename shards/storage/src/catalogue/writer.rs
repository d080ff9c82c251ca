//! The lifecycle of a catalogue's engine: opening it, sealing it (marking it as up to date), and replacing it after a
//! failure. The key names themselves are updated by [`super::refresh`].

use super::codec::Codec;
use super::engine::{CatalogueHome, damaged, guarded};
use super::listed::Listed;
use super::names::NameTable;

use super::recent::{RecentChanges, RecentKeys};
use super::refresh::OpenCatalogue;
use super::report::{CatalogueReport, count};
use super::values::{self, NamedValues};
use crate::cluster_keys::Keyring;
use crate::limits::{
    CATALOGUE_REST_STEPS_MAX, CATALOGUE_UNSEALED_STEPS_MAX, CATALOGUE_VALUE_BYTES_MAX, CATALOGUE_VALUES_MAX,
    CatalogueLimits,
};
use crate::memory::frozen::FrozenMemtable;
use crate::planted::{StorageBug, is_planted};
use crate::sorted_store::SortedStore;
use bytes::Bytes;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeMap;
use std::io;

pub(super) struct CatalogueWriter {
    home: Box<dyn CatalogueHome>,
    codec: Codec,
    limits: CatalogueLimits,
    /// The open catalogue. After a failure it is `None`, until background work creates a new database for it.
    open: Option<OpenCatalogue>,
    /// True if a seal file (the marker of an up-to-date catalogue) might exist on disk.
    is_sealed: bool,
    unsealed_steps: u32,
    /// The delay between a failure of the catalogue's database and the creation of a new one, counted in steps of
    /// background work.
    rest_steps: u32,
    failures: u64,
    values: NamedValues,
    has_unsaved_values: bool,
    recent: RecentChanges,
    /// The sample behind `recent`, and whether it must be compared with the names again.
    sample: Option<(RecentKeys, bool)>,
    horizon: u64,
    /// True if the disk is full. The catalogue then does not write to its database, because the write-ahead log needs
    /// the remaining space.
    is_full: bool,
}

impl CatalogueWriter {
    pub(super) fn open(
        home: Box<dyn CatalogueHome>,
        store: &dyn SortedStore,
        limits: CatalogueLimits,
        keyring: &Keyring,
    ) -> CatalogueWriter {
        let mut writer = CatalogueWriter {
            home,
            codec: Codec::new(keyring.first()),
            limits,
            open: None,
            is_sealed: true,
            unsealed_steps: CATALOGUE_UNSEALED_STEPS_MAX,
            rest_steps: 0,
            failures: 0,
            values: NamedValues::new(),
            has_unsaved_values: false,
            recent: RecentChanges::new(),
            sample: None,

            horizon: 0,
            is_full: false,
        };
        if let Err(error) = guarded(|| writer.resume(store, keyring)) {
            writer.lose(&error);
            writer.rest_steps = 0;
        }
        writer
    }

    /// Reopens the existing database of the catalogue, but only if an on-disk marker says that it is up to date. The
    /// marker is removed first. If damaged files then crash the process, the next startup finds no marker and does not
    /// open them again.
    fn resume(&mut self, store: &dyn SortedStore, keyring: &Keyring) -> io::Result<()> {
        let Some(seal) = self.unseal()? else { return Ok(()) };
        let stored = self.home.read_values()?;
        self.values = stored.as_ref().and_then(|stored| values::decode(stored, &self.codec)).unwrap_or_default();
        let table = NameTable { engine: self.home.open()?, codec: self.codec.clone() };
        if table.has_earlier_key(keyring) {
            tracing::info!("the cluster key has changed; rebuilding the key catalogue in the background");
            return Ok(());
        }
        if stored.is_none() {
            self.values = table.values()?;
        }
        let (mut open, is_whole) = OpenCatalogue::load(table, self.limits)?;
        let upto = store.durable_upto().map_err(io::Error::other)?;
        let is_current = (open.seal, open.upto) == (seal, upto);
        if !is_whole || !is_current || !store.losses().is_empty() {
            tracing::info!("the key catalogue is out of date; updating it in the background");
            open.make_stale(TokenRange::ALL);
        }
        open.seal = open.seal.max(seal);
        open.upto = upto;
        self.open = Some(open);
        Ok(())
    }

    /// Creates a new, empty database for the catalogue.
    fn create(&mut self, store: &dyn SortedStore) -> io::Result<()> {
        self.unseal()?;
        self.home.erase()?;
        let table = NameTable { engine: self.home.open()?, codec: self.codec.clone() };
        let upto = store.durable_upto().map_err(io::Error::other)?;
        self.open = Some(OpenCatalogue::new(table, self.limits, upto));
        self.has_unsaved_values = true;
        Ok(())
    }

    /// Discards the catalogue's database after a failure, and frees its disk space.
    pub(super) fn lose(&mut self, error: &io::Error) {
        tracing::warn!(%error, "the key catalogue failed and is being rebuilt; until then, listing keys scans all keyspaces");
        self.failures += 1;
        self.rest_steps = (1 << self.failures.min(16)).min(CATALOGUE_REST_STEPS_MAX);
        (self.recent, self.sample) = Default::default();
        let open = self.open.take();
        let erased = guarded(|| {
            self.unseal()?;
            drop(open);
            self.home.erase()
        });
        if let Err(error) = erased {
            tracing::debug!(
                %error,
                "cannot remove the files of a failed key catalogue; they stay until a new one is opened"
            );
        }
    }

    /// Applies `change` to the catalogue, if the catalogue is open. If `change` fails or panics, discards the
    /// catalogue's database.
    fn attempt(&mut self, change: impl FnOnce(&mut OpenCatalogue) -> io::Result<()>) {
        if let Some(Err(error)) = self.open.as_mut().map(|open| guarded(|| change(open))) {
            self.lose(&error);
        }
    }

    fn unseal(&mut self) -> io::Result<Option<u64>> {
        let seal = if self.is_sealed { self.home.take_seal()? } else { None };
        self.is_sealed = false;
        Ok(seal)
    }

    /// Makes the catalogue durable. Writes its header and any unsaved metadata values, and syncs its database. Then
    /// writes the on-disk marker that the catalogue is up to date.
    fn save(&mut self) {
        if self.is_full {
            return;
        }
        let Some(open) = self.open.as_mut() else { return };
        let saved = guarded(|| {
            if core::mem::take(&mut self.has_unsaved_values) {
                self.home.write_values(&values::encode(&self.values, &self.codec))?;
            }
            open.seal += u64::from(!self.is_sealed);
            open.put_header()?;
            open.table.engine.sync()?;
            self.unsealed_steps = 0;
            if core::mem::replace(&mut self.is_sealed, true) { Ok(()) } else { self.home.seal(open.seal) }
        });
        if let Err(error) = saved {
            self.lose(&error);
        }
    }

    pub(super) fn make_stale(&mut self, ranges: &[TokenRange]) -> io::Result<()> {
        if let Some(open) = &mut self.open {
            ranges.iter().for_each(|range| open.make_stale(*range));
        }
        self.unseal().map(drop)
    }

    /// Inserts the keys of a memtable into the catalogue, after a checkpoint has written that memtable to the store.
    pub(super) fn enter(&mut self, table: &FrozenMemtable) {
        (self.recent, self.sample) = Default::default();
        let (is_full, horizon) = (self.is_full, self.horizon);
        self.attempt(|open| {
            open.upto = open.upto.max(table.last_lsn());
            if is_full {
                open.skip(table)
            } else {
                open.enter(table, horizon)?
            }
            Ok(())
        });
        self.save();
    }

    pub(super) fn step(&mut self, store: &dyn SortedStore) {
        if self.is_full {
            return;
        }
        if self.open.is_none() {
            self.rest_steps = self.rest_steps.saturating_sub(1);
            if self.rest_steps == 0
                && let Err(error) = guarded(|| self.create(store))
            {
                return self.lose(&error);
            }
        }
        let (horizon, disk_bytes_max) = (self.horizon, self.limits.disk_bytes_max());
        let had_work = self.open.as_ref().is_some_and(OpenCatalogue::has_work);
        let was_stale = self.open.as_ref().is_some_and(|open| !open.stale.is_empty());

        self.attempt(|open| {
            if disk_bytes_max < open.table.engine.disk_bytes() {
                return Err(damaged("the key catalogue's storage engine does not free the space of deleted entries"));
            }
            open.step(store, horizon)
        });
        // A fill brings names that the sample of the memtable may have counted as new.
        if was_stale && self.open.as_ref().is_some_and(|open| open.stale.is_empty()) {
            self.sample.iter_mut().for_each(|(_, is_due)| *is_due = true);
        }
        // Wait several steps before restoring the up-to-date marker (*seal*). During a bulk import it would otherwise
        // be written and removed again and again.
        self.unsealed_steps = self.unsealed_steps.saturating_add((!self.is_sealed).into());
        let is_finished = had_work && !self.open.as_ref().is_some_and(OpenCatalogue::has_work);
        if is_finished && self.is_sealed
            || self.has_unsaved_values
            || CATALOGUE_UNSEALED_STEPS_MAX <= self.unsealed_steps
        {
            self.save();
        }
    }

    pub(super) fn set_horizon(&mut self, horizon: u64) {
        let before = core::mem::replace(&mut self.horizon, horizon);
        if before < horizon {
            self.open.iter_mut().for_each(OpenCatalogue::begin_purge);
        }
        // The store may still hold purgeable keys whose names were removed here. They count again.
        let mut is_set_back = horizon < before;
        if is_planted(StorageBug::SetBackKeepsCatalogue) {
            is_set_back = false;
        }
        if is_set_back && let Err(error) = self.make_stale(&[TokenRange::ALL]) {
            self.lose(&error);
        }
    }

    pub(super) fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
    }

    pub(super) fn values(&self) -> &NamedValues {
        &self.values
    }

    pub(super) fn keep_value(&mut self, name: &str, value: Bytes) {
        debug_assert!(!name.contains('\0'), "a zero ends the name");
        // Remove the old value first, even if the new one then exceeds the limits and is dropped. Callers must tolerate
        // the loss of any value.
        self.values.remove(name);
        let bytes: usize = self.values.values().map(Bytes::len).sum();
        if CATALOGUE_VALUE_BYTES_MAX < bytes + value.len() || CATALOGUE_VALUES_MAX <= self.values.len() {
            tracing::warn!(name, bytes = value.len(), "the key catalogue is full; a metadata value was not saved");
        } else if !value.is_empty() {
            self.values.insert(name.to_owned(), value);
        }
        self.has_unsaved_values = true;
        self.save();
    }

    pub(super) fn listed(&self) -> Option<Listed> {
        let open = self.open.as_ref()?;
        let sampled = open.samples.keyspaces.iter().filter(|(_, sample)| 0 < sample.counted_level);
        let sampled = sampled.map(|(keyspace, _)| keyspace.clone()).collect();
        let keys = open.samples.keyspaces.iter().map(|(keyspace, sample)| (keyspace.clone(), sample.estimate().names));
        let keys: BTreeMap<_, _> = keys.collect();
        let all_keys = keys.values().sum();
        Some(Listed { table: open.table.clone(), stale: open.stale.clone(), sampled, keys, all_keys })
    }

    pub(super) fn report(&mut self, now: u64, recent: Option<RecentKeys>) -> CatalogueReport {
        // Ignore a memtable sample that predates the last checkpoint. Its stale entries would cancel that checkpoint's
        // changes to the key counts.
        let recent = recent.filter(|recent| self.open.as_ref().is_some_and(|open| open.upto <= recent.after));
        self.sample = recent.map(|recent| (recent, true)).or(self.sample.take());
        if let (Some((sample, is_due)), Some(open)) = (&mut self.sample, &self.open)
            && *is_due
        {
            *is_due = false;
            match guarded(|| sample.changes(&open.table, &open.samples)) {
                Ok(changes) => self.recent = changes,
                Err(error) => self.lose(&error),
            }
        }
        let report = CatalogueReport { has_work: !self.is_full, failures: self.failures, ..CatalogueReport::default() };
        let Some(open) = &mut self.open else { return report };
        CatalogueReport {
            keyspaces: count(&mut open.samples, &mut self.recent, now),
            is_complete: open.stale.is_empty(),
            has_work: report.has_work && (open.has_work() || !self.is_sealed),
            names: open.names,
            disk_bytes: open.table.engine.disk_bytes(),
            ..report
        }
    }
}
