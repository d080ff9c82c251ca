//! Reads all keys in all ways after each operation, beside the queues of the store thread.
//!
//! What the runs have answered is kept until they or the catalogue change. Memory is asked each time.

use core::sync::atomic::Ordering;

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::RangeExport;
use rondo_storage::testing::{self, BackupChain, read_export, read_page};
use rondo_storage::{ColdRead, ColdStep, Lsn, Scan, Scanned, SortedStore, Wounds};

use super::judge::{Copied, Seen};
use super::{Site, World};
use crate::disk::ModelDisk;
use crate::history::{ScanKind, VNODES};
use crate::model::{Key, LARGE, SMALL, Value};

/// The last answers of the sorted store.
#[derive(Default)]
pub(super) struct Sight {
    /// The version of the device, and the horizon and the changes of the catalogue, when the answers were read.
    runs_at: Option<u64>,
    catalogue_at: Option<(u64, usize)>,
    scan: Vec<Scanned>,
    export: Copied,
    backup: Copied,
    /// The pages of a listing and of a scan of the small keyspace, and its export.
    small_pages: Vec<Scanned>,
    small_export: Copied,
}

pub(super) fn scan_of(kind: ScanKind, range: TokenRange, committed: Lsn) -> Scan {
    let small = || Bytes::from_static(SMALL.as_bytes());
    let (ranges, bytes_max, entries_max) = (vec![range], usize::MAX, 500);
    let scan = Scan { tag: 0, ranges, whole: true, since: None, keyspace: None, among: None, bytes_max, entries_max };
    match kind {
        ScanKind::Whole => scan,
        ScanKind::Since(age) => Scan { since: Some(Lsn(committed.0.saturating_sub(age.into()))), ..scan },
        ScanKind::SmallKeyspace => Scan { among: Some([small()].into()), ..scan },
        ScanKind::Listing => Scan { keyspace: Some(small()), whole: false, ..scan },
    }
}

pub(super) fn export_of(range: TokenRange, is_small: bool) -> RangeExport {
    let keyspaces = &[LARGE, SMALL][usize::from(is_small)..];
    let prefixes = keyspaces.iter().map(|name| [b"\x01\0", name.as_bytes()].concat()).collect();
    RangeExport { prefixes, ..testing::export_of(range, usize::MAX) }
}

fn read_pages(store: &dyn SortedStore, mut scan: Scan) -> Vec<Scanned> {
    let mut pages = Vec::new();
    loop {
        let page = read_page(store, &scan).expect("a scan fails as a whole");
        let upto = page.upto.unwrap_or(Token::MAX);
        pages.push(page);
        scan.ranges.retain(|range| upto < range.last);
        let Some(next) = scan.ranges.first_mut() else { return pages };
        next.first = next.first.max(Token(upto.0 + 1));
    }
}

fn read_exports(store: &dyn SortedStore, range: TokenRange, is_small: bool) -> Copied {
    let (mut copied, mut next) = (Copied::default(), Some(range.first));
    while let Some(first) = next {
        let page = read_export(store, export_of(TokenRange { first, ..range }, is_small));
        copied.add_page(&page);
        next = page.next;
    }
    copied
}

impl World {
    pub(super) fn observe(&mut self) {
        let (meets_rot, wounds) = (self.site.setup.checks_meet_damage, self.life.store.wounds());
        assert!(wounds.is_empty() || self.site.harm.has_any, "a wound without harm: {wounds:?}");
        for key in 0..self.model.keys.len() {
            let seen = self.look_up(key, meets_rot);
            self.check("get", key, seen);
        }
        Site::as_checker(&self.site.home.clone(), meets_rot, || self.read_store());
        let (sight, store) = (&self.life.sight, &self.life.store);
        sight.scan.iter().chain(&sight.small_pages).for_each(|page| self.check_page(&store.scanned(page.clone())));
        self.check_copy("export", &sight.export, store.checkpointed_lsn(), |_| true);
        self.check_copy("export of a keyspace", &sight.small_export, store.checkpointed_lsn(), |key| key.is_small);
        self.check_copy("backup", &sight.backup, store.checkpointed_lsn(), |_| true);
    }

    fn read_store(&mut self) {
        let (life, all) = (&mut *self.life, self.model.vnodes(0, VNODES - 1));
        let (sight, version) = (&mut life.sight, self.site.home.device().version);
        let scan = |kind| Scan { ranges: self.model.used_ranges(), ..scan_of(kind, all, Lsn(0)) };
        if sight.runs_at.replace(version) != Some(version) {
            sight.scan = read_pages(&life.runs, scan(ScanKind::Whole));
            sight.export = read_exports(&life.runs, all, false);
            let (mut chain, target) = (BackupChain::default(), ModelDisk::new(&self.site.setup));
            sight.backup = match chain.copy(&life.runs, Wounds::default(), &target) {
                Ok(lost) => Copied::of_backup(chain.objects().expect("a backup is unreadable"), &lost),
                Err(_) => Copied { omitted: vec![TokenRange::ALL], ..Copied::default() },
            };
            sight.catalogue_at = None;
        }
        let state = (life.applied_horizon.load(Ordering::Relaxed), self.site.catalogue.changes());
        if sight.catalogue_at.replace(state) != Some(state) {
            let pages = |kind| read_pages(life.worker.store(), scan(kind));
            sight.small_pages = [ScanKind::Listing, ScanKind::SmallKeyspace].into_iter().flat_map(pages).collect();
            sight.small_export = read_exports(life.worker.store(), all, true);
            self.check_listed_tombstones(state.0);
        }
    }

    /// A tombstone that the horizon has not reached must be listed, even if an earlier horizon had.
    fn check_listed_tombstones(&self, horizon: u64) {
        let (sight, store) = (&self.life.sight, &self.life.store);
        let is_kept =
            |entry: &&rondo_storage::ScanEntry| horizon < entry.purge_at && entry.purge_at <= self.model.purged_upto;
        for entry in sight.scan.iter().flat_map(|page| &page.entries).filter(is_kept) {
            let key =
                self.model.keys.iter().position(|key| key.routed == entry.routed).expect("a key was never written");
            let has_damage = sight
                .scan
                .iter()
                .chain(&sight.small_pages)
                .any(|page| !page.wounds.is_empty() || !page.unreadable.is_empty());
            if store.checkpointed_lsn() < self.model.last_write(key) || has_damage || !store.wounds().is_empty() {
                continue;
            }
            for page in sight.small_pages.iter().filter(|page| self.keys_in(page).any(|other| other == key)) {
                assert_eq!(
                    self.seen_in(page, key).value,
                    Some(Value::Tombstone(entry.purge_at)),
                    "a listing lacks a tombstone: key {key}"
                );
            }
        }
    }

    /// A get that takes no time, and leaves the cache as it is.
    pub(super) fn look_up(&mut self, key: usize, meets_rot: bool) -> Seen {
        let (Key { token, routed, .. }, life) = (&self.model.keys[key], &mut *self.life);
        if let Some(result) = life.store.in_memory(*token, routed) {
            return self.seen(key, &result);
        }
        let found = Site::as_checker(&self.site.home, meets_rot, || {
            let (mut get, mut step) = life.store.begin_get(ColdRead { tag: 0, token: *token, routed: routed.clone() });
            loop {
                step = match step {
                    ColdStep::Read(pages) => match pages.perform() {
                        Ok(mut pages) => life.store.continue_get(&mut get, Ok(&mut pages)),
                        Err(error) => life.store.continue_get(&mut get, Err(error)),
                    },
                    ColdStep::Done(found) => break Ok(found),
                    ColdStep::Slow => break life.runs.get(*token, routed),
                }
            }
        });
        let Ok(found) = found else { return Seen { value: None, is_doubtful: true } };
        let is_doubtful = life.store.wounds().doubt(*token, found.as_ref().map_or(Lsn(0), |found| found.lsn));
        let value = Some(self.model.value_of(found.as_ref().map(|found| &found.object)));
        Seen { value, is_doubtful: is_doubtful && life.repair.covers(*token) }
    }

    /// Each record must be found by a pull whose cursor is just before it.
    pub(super) fn check_cursors(&mut self) {
        let home = self.site.home.clone();
        let read = |world: &World, scan: Scan| {
            let pages = Site::as_checker(&home, false, || read_pages(&world.life.runs, scan));
            pages.into_iter().map(|page| world.life.store.scanned(page)).collect::<Vec<_>>()
        };
        let pages = read(self, scan_of(ScanKind::Whole, self.model.vnodes(0, VNODES - 1), Lsn(0)));
        for (page, entry) in pages.iter().flat_map(|page| page.entries.iter().map(move |entry| (page, entry))) {
            let key =
                self.model.keys.iter().position(|key| key.routed == entry.routed).expect("a key was never written");
            let (value, Some(since)) = (self.seen_in(page, key).value, entry.lsn.0.checked_sub(1)) else {
                continue;
            };
            if !page.wounds.is_empty()
                || value.map(|value| self.model.plain(value)) == Some(Value::Absent)
                || self.model.keys[key].coming.is_some()
            {
                continue;
            }
            let pulled = &read(self, scan_of(ScanKind::Since(0), TokenRange::single(entry.token), Lsn(since)))[0];
            let is_found = !pulled.wounds.is_empty() || self.seen_in(pulled, key).value == value;
            assert!(is_found, "a cursor misses a record: key {key} at {}", entry.lsn);
            let store = &mut self.life.store;
            let is_denied =
                store.held(entry.token, &entry.routed).is_none() && store.has_nothing_after(entry.token, Lsn(since));
            assert!(!is_denied, "the filters deny a recent record: key {key} at {}", entry.lsn);
        }
    }

    /// Adds an increment to the chain. It meets the errors of the disk, and may fail.
    pub(super) fn back_up(&mut self) {
        let target = ModelDisk::new(&self.site.setup);
        let Ok(mut lost) = self.site.backups.back_up(&self.life.runs, &target) else { return };
        lost.extend(self.life.store.wounds().iter().cloned());
        let mut objects = self.site.backups.objects().expect("a backup is unreadable");
        // In these ranges the chain has only what its earlier backups had.
        objects.retain(|(token, _), _| lost.covers(*token).is_none());
        let copied = Copied::of_backup(objects, &lost);
        self.check_copy("chain of backups", &copied, self.life.store.checkpointed_lsn(), |_| true);
    }
}
