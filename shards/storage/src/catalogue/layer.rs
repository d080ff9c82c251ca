//! Forwards calls to the sorted store, and notifies the catalogue of each change.

use super::CataloguedStore;
use crate::cache_probe::{CachedKey, StoredDigest};
use crate::runs::Findings;

use crate::bulk::{ExportedPage, Import, RangeExport};
use crate::filter::KeyFilter;
use crate::memory::frozen::FrozenMemtable;
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use crate::runs::{CompressedBytes, CompressionSettings};
use crate::sorted_store::{FlushTask, PageLimits, ScanPage, SortedStore, SortedStoreError, StoreSizes, Stored};
use crate::wounds::Wound;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;

impl CataloguedStore {
    /// Starts a bulk change of the keys in `ranges`, such as an import or a range deletion. First marks those ranges as
    /// out of date in the catalogue. Checkpoints do not use this function.
    fn change(&mut self, ranges: &[TokenRange], begin: impl FnOnce(&mut dyn SortedStore) -> FlushTask) -> FlushTask {
        if is_planted(StorageBug::FillBypassesCatalogue) {
            return begin(&mut *self.store);
        }
        match self.before_change(ranges) {
            Ok(()) => {
                let (catalogue, task) = (Arc::clone(&self.catalogue), begin(&mut *self.store));
                // The clone keeps the catalogue's steps from running (invariant 4).
                Box::new(move || (task(), catalogue).0)
            }
            Err(error) => Box::new(move || Err(error)),
        }
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the store")]
impl SortedStore for CataloguedStore {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        self.store.get(token, routed)
    }

    fn digests(&self, keys: &[CachedKey]) -> Vec<StoredDigest> {
        self.store.digests(keys)
    }

    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        let page = self.store.scan(tokens, limits, whole)?;
        if !page.gaps.is_empty() {
            // Mark the damaged ranges as out of date in the catalogue. Losing a key's newest record exposes an older
            // one, so the catalogue may disagree with the store.
            self.doubt(&page.gaps.iter().map(Wound::tokens).collect::<Vec<_>>());
        }
        Ok(page)
    }

    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        // A start may write records again. That does not advance the store's LSN (invariant 3).
        let is_repeated = !table.is_empty() && self.store.durable_upto().is_ok_and(|upto| table.last_lsn() <= upto);
        if is_repeated && let Err(error) = self.before_change(&[]) {
            return Box::new(move || Err(error));
        }
        let catalogue = Arc::clone(&self.catalogue);
        let (task, table) = (self.store.checkpoint(table), Arc::clone(table));
        Box::new(move || task().inspect(|()| catalogue.write(|writer| writer.enter(&table))))
    }

    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.store.scan_since(tokens, limits, whole, since)
    }

    fn export(&self, export: &RangeExport) -> Result<ExportedPage, SortedStoreError> {
        self.store.export(export)
    }

    fn import(&mut self, import: Import) -> FlushTask {
        match import.placed_at {
            Some(tokens) => self.change(&[tokens], |store| store.import(import)),
            None => self.store.import(import),
        }
    }

    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        self.change(ranges, |store| store.drop_ranges(ranges))
    }

    fn withdraw_failed_change(&mut self) -> Result<(), SortedStoreError> {
        self.store.withdraw_failed_change()
    }

    fn filter(&self) -> KeyFilter {
        self.store.filter()
    }

    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        self.store.durable_upto()
    }

    fn set_horizon(&mut self, horizon: u64) {
        self.store.set_horizon(horizon);
        self.catalogue.write(|writer| writer.set_horizon(horizon));
    }

    fn set_full(&mut self, is_full: bool) {
        self.store.set_full(is_full);
        self.catalogue.write(|writer| writer.set_full(is_full));
    }

    fn set_free_min(&mut self, bytes: u64) {
        self.store.set_free_min(bytes);
    }

    fn set_compression(&mut self, settings: CompressionSettings) {
        self.store.set_compression(settings);
    }

    fn compressed_bytes(&self) -> BTreeMap<Vec<u8>, CompressedBytes> {
        self.store.compressed_bytes()
    }

    fn mark_dropped(&mut self, keyspaces: &[String]) -> Result<(), SortedStoreError> {
        self.store.mark_dropped(keyspaces)
    }

    fn check_dictionaries(&mut self) {
        self.store.check_dictionaries();
    }

    fn losses(&self) -> Vec<Wound> {
        self.store.losses()
    }

    fn forget_losses(&mut self) -> Result<(), SortedStoreError> {
        // A damaged record is not among these losses: its name stays in the store, so the catalogue stays right.
        if !self.store.losses().is_empty() {
            self.before_change(&[TokenRange::ALL])?;
        }
        self.store.forget_losses()
    }

    fn take_findings(&self) -> Option<Findings> {
        let findings = self.store.take_findings()?;
        if findings.has_blocks {
            // Scans show older versions there, of keys that the catalogue may know as removed.
            self.doubt(&findings.wounds.iter().map(Wound::tokens).collect::<Vec<_>>());
        }
        Some(findings)
    }

    fn remove_unreadable(&mut self) -> Result<(), SortedStoreError> {
        // Their ranges are stale, because they cannot be read again.
        self.before_change(&[])?;
        self.store.remove_unreadable()
    }

    fn sizes(&self) -> StoreSizes {
        self.store.sizes()
    }

    fn catalogue(&self) -> Option<&CataloguedStore> {
        Some(self)
    }
}
