//! The catalogue of a shard: an index of key names by keyspace, with key counts and a few named values, stored in an
//! embedded engine.
//!
//! The sorted store mixes all keyspaces in ring order, so a scan for one keyspace reads the names of all. The catalogue
//! keeps all names of each small keyspace and a sample of each large one (`sampling`). It can therefore list the small
//! keyspaces, and count the keys of all.
//!
//! A checkpoint writes the store first, and then inserts its key names into the catalogue. Any other change of the
//! store marks its token range as *stale*, and background work later reads that range from the store again:
//!
//! ```text
//! checkpoint ─────────► the store, then the names ──► header, sync
//! any other change ───► seal removed, range stale ──► the store ──► step: the range is read again ──► header, sync, seal
//! ```
//! The catalogue is derived from the store, and its engine can fail or revert to an earlier state at any time. It is
//! brought up to date in *steps*, short units of background work. The *seal* is a number that marks the catalogue as up
//! to date; it is stored outside the engine and repeated in the catalogue's header. Invariants:
//! 1. Outside the stale ranges, the catalogue has each sampled key of the store as of the last checkpoint, unless the
//!    key is eligible for purging. A listing of a stale range scans the store.
//! 2. The header holds the LSN of the store's last record, and the count and checksum of the names. If they do not
//!    match at startup, the whole ring is marked stale. This detects an engine that has lost all or part of a
//!    checkpoint.
//! 3. A change that bypasses the log does not advance that LSN, so (2) would miss it. Such a change first removes the
//!    seal. Each new seal has a higher number.
//! 4. No step runs during a change of the store, because the step could overwrite newer catalogue entries with what it
//!    has read before the change.
//!
//! After any error or panic of the engine, its files are erased and a new catalogue is built step by step.
//!
//! - `layer` wraps the calls to the sorted store, `writer` makes all changes, and `refresh` rereads stale ranges.
//! - `names`, `documents` and `codec` define what the `engine` stores. `tally` and `sizes` keep the counts in memory,
//!   and `recent` counts the keys of the memtable. `values` encodes the named values.

mod codec;
mod documents;
mod engine;
mod layer;
mod listed;
mod names;
mod ranges;
mod recent;
mod refresh;
mod report;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod samples;
mod sampling;
mod sizes;
mod tally;
#[cfg(test)]
mod tests;
mod values;
mod writer;

#[cfg(any(test, feature = "testing"))]
pub use engine::MemoryHome;
pub use engine::{CATALOGUE_DIR, CatalogueEngine, CatalogueHome, DirectoryHome, EnginePairs};
pub use recent::RecentKeys;
pub use report::{CatalogueReport, KeyspaceCount};
pub use values::NamedValues;

use crate::cluster_keys::Keyring;
use crate::limits::CatalogueLimits;
use crate::panics::lock;
use crate::sorted_store::{PageLimits, ScanPage, SortedStore, SortedStoreError};
use bytes::Bytes;
use engine::guarded;
use listed::Listed;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::{Arc, Mutex};
use writer::CatalogueWriter;

/// A sorted store together with its catalogue. Its methods block, and are called on the store thread.
pub struct CataloguedStore {
    store: Box<dyn SortedStore>,
    /// Each running change of the store holds a clone of this `Arc`. The catalogue's background work checks the
    /// reference count, and pauses while a clone exists.
    catalogue: Arc<Catalogue>,
}

struct Catalogue {
    writer: Mutex<CatalogueWriter>,
    /// A snapshot of the catalogue, used to list keys. It has its own lock, so that listing need not wait while a
    /// checkpoint inserts its keys. Meanwhile, listings find those keys in the frozen memtable.
    listed: Mutex<Option<Arc<Listed>>>,
}

impl CataloguedStore {
    /// Opens the catalogue of `store`, and verifies all its entries. This never fails: a catalogue that cannot be
    /// opened is rebuilt later.
    pub fn open(
        store: Box<dyn SortedStore>,
        home: Box<dyn CatalogueHome>,
        limits: CatalogueLimits,
        keyring: &Keyring,
    ) -> CataloguedStore {
        let writer = Mutex::new(CatalogueWriter::open(home, &*store, limits, keyring));
        let catalogue = Arc::new(Catalogue { writer, listed: Mutex::default() });
        // Run one step of the background work right away. For a new or small store, that is enough to index all key
        // names.
        catalogue.write(|writer| writer.step(&*store));
        CataloguedStore { store, catalogue }
    }

    /// Lists one page of a keyspace's keys from the catalogue. The result is like that of [`SortedStore::scan`], but
    /// has no digests or LSNs. Returns `None` if the catalogue cannot answer; the caller must then scan the store.
    pub fn list(&self, keyspace: &[u8], tokens: TokenRange, limits: PageLimits) -> Option<ScanPage> {
        let listed = lock(&self.catalogue.listed).clone().filter(|listed| !listed.sampled.contains(keyspace))?;
        // A name without a size is that of a damaged record, which may be a tombstone. A scan reports it.
        self.read_names(listed, [keyspace], tokens, limits)
            .filter(|page| page.entries.iter().all(|entry| entry.object_bytes != 0))
    }

    /// Lists about `count_max` ascending tokens of the keys of `keyspaces`, and the token at which the next page begins.
    /// Returns `None` if the catalogue cannot answer, or if scanning the store costs less than a search for each key.
    pub(crate) fn list_if_few(
        &self,
        keyspaces: &[Bytes],
        tokens: TokenRange,
        count_max: usize,
    ) -> Option<(Vec<Token>, Option<Token>)> {
        let listed = lock(&self.catalogue.listed).clone().filter(|listed| listed.has_few(keyspaces))?;
        let limits = PageLimits { entries_max: count_max, bytes_max: usize::MAX };
        let page = self.read_names(listed, keyspaces.iter().map(|name| &name[..]), tokens, limits)?;
        let mut tokens: Vec<Token> = page.entries.iter().map(|entry| entry.token).collect();
        tokens.dedup();
        probe::reach(Probe::KeyspacesSearched);
        Some((tokens, page.next))
    }

    fn read_names<'a>(
        &self,
        listed: Arc<Listed>,
        keyspaces: impl IntoIterator<Item = &'a [u8]>,
        TokenRange { first, last }: TokenRange,
        limits: PageLimits,
    ) -> Option<ScanPage> {
        let fresh_upto = listed.stale.free_upto(first)?.min(last);
        match guarded(|| listed.table.read(keyspaces, first, fresh_upto, limits)) {
            Ok(page) => Some(ScanPage {
                next: (page.last < last).then(|| Token(page.last.0 + 1)),
                entries: page.names.into_iter().map(Into::into).collect(),
                ..ScanPage::default()
            }),
            Err(error) => {
                drop(listed);
                self.catalogue.write(|writer| writer.lose(&error));
                None
            }
        }
    }

    /// Runs a few milliseconds of background work on the catalogue. Then returns the number of keys in each keyspace at
    /// the time `now`, which is on the same scale as [`crate::ScanEntry::purge_at`].
    pub fn step(&self, now: u64, recent: Option<RecentKeys>) -> CatalogueReport {
        let is_changing = 1 < Arc::strong_count(&self.catalogue);
        let report = self.catalogue.write(|writer| {
            if !is_changing {
                writer.step(&*self.store);
            }
            writer.report(now, recent)
        });
        CatalogueReport { compressed: self.store.compressed_bytes(), ..report }
    }

    /// Returns the small named values that the shard has saved with its catalogue. After a restart a value may
    /// be missing or outdated.
    pub fn values(&self) -> NamedValues {
        lock(&self.catalogue.writer).values().clone()
    }

    /// Saves a small value under `name`. An empty value removes the entry.
    pub fn keep_value(&self, name: &str, value: Bytes) {
        self.catalogue.write(|writer| writer.keep_value(name, value));
    }

    /// Marks `ranges` as out of date in the catalogue. Called after a data loss, when the catalogue might differ from
    /// the store in those ranges.
    pub(crate) fn doubt(&self, ranges: &[TokenRange]) {
        let listed = lock(&self.catalogue.listed).clone();
        let is_known = listed.is_none_or(|listed| ranges.iter().all(|range| listed.stale.covers(*range)));
        if !is_known && let Err(error) = self.before_change(ranges) {
            tracing::warn!(%error, "cannot mark the key catalogue as out of date after a data loss");
        }
    }

    /// Marks `ranges` as out of date in the catalogue. Also removes the on-disk marker that the catalogue is up to
    /// date. Call this before any change to the keys in these ranges, except a checkpoint.
    ///
    /// # Errors
    /// The marker cannot be removed. The caller must then not make the change.
    fn before_change(&self, ranges: &[TokenRange]) -> Result<(), SortedStoreError> {
        let unsealed = self.catalogue.write(|writer| writer.make_stale(ranges));
        unsealed
            .map_err(|error| SortedStoreError::Failed(format!("cannot mark the key catalogue as out of date: {error}")))
    }
}

impl Catalogue {
    fn write<T>(&self, change: impl FnOnce(&mut CatalogueWriter) -> T) -> T {
        let mut writer = lock(&self.writer);
        let outcome = change(&mut writer);
        let _outdated = core::mem::replace(&mut *lock(&self.listed), writer.listed().map(Arc::new));
        outcome
    }
}
