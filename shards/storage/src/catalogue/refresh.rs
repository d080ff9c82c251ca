//! Keeps the catalogue in sync with the sorted store. It inserts the keys of each checkpoint, and rescans out-of-date
//! ranges in small steps.

use super::documents::{CatalogueHeader, VERSION};
use super::names::{KeyName, NameTable};
use super::ranges::{TokenRanges, ranges_of};
use super::sampling::{ComingKeys, KeyspaceSample, Samples};
use super::sizes::BYTE_LEVEL_MAX;
use crate::keys::keyspace_of;
use crate::limits::{CATALOGUE_REST_STEPS_MAX, CatalogueLimits, SCAN_BYTES_MAX, SCAN_ENTRIES_MAX};
use crate::memory::frozen::FrozenMemtable;
use crate::memory::memtable::Entry;
use crate::record::Lsn;
use crate::sorted_store::split_stored_key;
use crate::sorted_store::{PageLimits, ScanEntry, SortedStore};
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

pub(super) struct OpenCatalogue {
    pub(super) table: NameTable,
    pub(super) samples: Samples,
    limits: CatalogueLimits,
    /// The number in the catalogue's *seal*, the on-disk marker that this catalogue is up to date. This field and the
    /// next five mirror fields of the [`CatalogueHeader`].
    pub(super) seal: u64,
    pub(super) upto: Lsn,
    pub(super) names: u64,
    checksum: u64,
    pub(super) stale: TokenRanges,
    entering_from: Option<Token>,
    /// The token at which background work continues to reread out-of-date ranges from the store. Any such range before
    /// this token was unreadable, and is retried after a pause. `None` means that the pass has ended, and any remaining
    /// ranges wait for that retry.
    stale_from: Option<Token>,
    /// The pause before the next background scan of the store, counted in steps of the catalogue's background work.
    rest_steps: u32,
}

/// The phase of the background work. The first one that applies is current. An interrupted phase keeps its position in
/// [`OpenCatalogue`], and resumes there.
enum RefreshPhase {
    /// A pass over the stale ranges has reached this one.
    Rereading(TokenRange),
    /// A sample has been enlarged, and still lacks its new keys in this range.
    Widening(TokenRange),
    /// The pause after an unreadable range or an enlarged sample.
    Resting,
    /// The pause has ended, so the next pass may begin.
    Rested,
}

/// The result of one scan of the sorted store: the keys up to the token `last` that belong in the catalogue.
struct StoredNames {
    names: Vec<KeyName>,
    last: Token,
    /// False if some keys could not be read.
    is_whole: bool,
}

impl OpenCatalogue {
    /// Creates a catalogue in an empty database. All token ranges are marked as out of date, so that background work
    /// fills them from the store.
    pub(super) fn new(table: NameTable, limits: CatalogueLimits, upto: Lsn) -> OpenCatalogue {
        let mut stale = TokenRanges::default();
        stale.add(TokenRange::ALL);
        OpenCatalogue {
            table,
            samples: Samples::new(limits),
            limits,
            seal: 0,
            upto,
            names: 0,
            checksum: 0,
            stale,
            entering_from: None,
            stale_from: Some(Token::MIN),
            rest_steps: 0,
        }
    }

    /// Loads an existing catalogue, reading and counting all its key names. The returned flag is false if their count
    /// or checksum does not match the header.
    pub(super) fn load(table: NameTable, limits: CatalogueLimits) -> io::Result<(OpenCatalogue, bool)> {
        let CatalogueHeader { seal, upto, names, checksum, stale, entering_from, sampled, byte_levels, .. } =
            table.header()?;
        let entering_from = entering_from.map(Token);
        let mut open = OpenCatalogue { seal, stale, entering_from, ..OpenCatalogue::new(table.clone(), limits, upto) };
        for (index, (keyspace, level, counted_level)) in sampled.into_iter().enumerate() {
            let (byte_level, counted_byte_level) =
                byte_levels.get(index).copied().unwrap_or((BYTE_LEVEL_MAX, BYTE_LEVEL_MAX));
            let sample = KeyspaceSample {
                level,
                counted_level,
                byte_level,
                counted_byte_level,
                untidy_from: Some(Token::MIN),
                ..KeyspaceSample::default()
            };
            open.samples.keyspaces.insert(keyspace, sample);
        }
        for name in table.all() {
            open.count(&name?, 1);
        }
        // Shrink the samples if necessary, because the memory limit may be lower than at the last start.
        open.samples.thin(&BTreeMap::new());
        let is_whole = (open.names, open.checksum) == (names, checksum);
        Ok((open, is_whole))
    }

    pub(super) fn put_header(&self) -> io::Result<()> {
        let OpenCatalogue { seal, upto, names, checksum, entering_from, .. } = *self;
        let sampled = self.samples.keyspaces.iter().filter(|(_, sample)| 0 < sample.counted_level);
        let byte_levels = sampled.clone().map(|(_, sample)| (sample.byte_level, sample.counted_byte_level)).collect();
        let sampled =
            sampled.map(|(keyspace, sample)| (keyspace.clone(), sample.level, sample.counted_level)).collect();
        let (version, stale) = (VERSION, self.stale.clone());
        self.table.put_header(&CatalogueHeader {
            version,
            seal,
            upto,
            names,
            checksum,
            stale,
            entering_from: entering_from.map(|token| token.0),
            sampled,
            byte_levels,
        })
    }

    pub(super) fn make_stale(&mut self, range: TokenRange) {
        self.stale.add(range);
        self.stale_from = Some(self.stale_from.unwrap_or(Token::MAX).min(range.first));
    }

    /// Defers indexing the key names of a checkpointed memtable. It only marks their token ranges as out of date, so
    /// that background work later reads them from the store.
    pub(super) fn skip(&mut self, table: &FrozenMemtable) {
        ranges_of(table).into_iter().for_each(|range| self.make_stale(range));
    }

    /// Inserts the keys of a checkpointed memtable into the catalogue. If only a sample of a keyspace is indexed, keys
    /// outside the sample are skipped.
    pub(super) fn enter(&mut self, table: &FrozenMemtable, horizon: u64) -> io::Result<()> {
        let entries = || table.table.entries().iter().filter_map(|entry| Some((keyspace_of(&entry.routed)?, entry)));
        self.samples.thin(&keys_by_keyspace(entries()));
        let mut entered = 0;
        for (keyspace, entry) in entries() {
            let is_kept = entry.object.is_some() && self.samples.keep(keyspace, entry.token, bytes_of(entry));
            if !is_kept && !self.samples.has(keyspace, entry.token) {
                continue;
            }
            let stored = self.table.get(entry.token, &entry.routed)?;
            let name = if is_kept { KeyName::of(entry) } else { None };
            self.replace(stored.as_ref(), name.as_ref())?;
            entered += 1;
            if entered % self.limits.step_names == 0 {
                self.keep_within_space(horizon)?;
            }
        }
        self.keep_within_space(horizon)?;
        self.samples.forget_empty();
        Ok(())
    }

    /// Keeps the catalogue within its space limit, by indexing a smaller sample of some keyspaces. Background work
    /// normally deletes the names that drop out of a sample. If that work falls behind, this function deletes them
    /// itself.
    fn keep_within_space(&mut self, horizon: u64) -> io::Result<()> {
        self.samples.thin(&BTreeMap::new());
        while self.samples.is_overfull() {
            self.tidy(horizon)?;
        }
        Ok(())
    }

    fn replace(&mut self, old: Option<&KeyName>, new: Option<&KeyName>) -> io::Result<()> {
        match (old, new) {
            (Some(old), None) => self.table.remove(old)?,
            (_, Some(new)) if old != Some(new) => self.table.put(new)?,
            (_, Some(_)) | (None, None) => return Ok(()),
        }
        old.inspect(|old| self.count(old, -1));
        new.inspect(|new| self.count(new, 1));
        Ok(())
    }

    fn count(&mut self, name: &KeyName, times: i64) {
        self.samples.count(name, times);
        self.names = self.names.wrapping_add_signed(times);
        self.checksum = self.checksum.wrapping_add(name.checksum().wrapping_mul(times.cast_unsigned()));
    }

    /// Schedules a cleanup that removes purged keys from the catalogue. Call it whenever the cutoff time for purging
    /// tombstones advances. The store drops older tombstones without notifying the catalogue.
    pub(super) fn begin_purge(&mut self) {
        for sample in self.samples.keyspaces.values_mut() {
            let sums = sample.tally.sample(0);
            if sums.lasting < sums.names {
                sample.untidy_from = Some(Token::MIN);
            }
        }
    }

    pub(super) fn has_work(&self) -> bool {
        let is_untidy = self.samples.keyspaces.values().any(|sample| sample.untidy_from.is_some());
        !self.stale.is_empty() || self.entering_from.is_some() || is_untidy || 0 < self.rest_steps
    }

    /// Performs one bounded step of background work on the catalogue. The step scans part of the store, either to
    /// refresh an out-of-date range or to enlarge a sample. It also deletes some obsolete key names.
    pub(super) fn step(&mut self, store: &dyn SortedStore, horizon: u64) -> io::Result<()> {
        if self.stale.is_empty() && self.entering_from.is_none() && self.rest_steps == 0 && self.samples.widen() {
            self.entering_from = Some(Token::MIN);
        }
        if !self.has_work() {
            return Ok(());
        }
        match self.phase() {
            RefreshPhase::Rereading(tokens) => self.reread(store, tokens, horizon)?,
            RefreshPhase::Widening(tokens) => self.widen(store, tokens, horizon)?,
            RefreshPhase::Resting => self.rest_steps -= 1,
            RefreshPhase::Rested => self.stale_from = Some(Token::MIN),
        }
        self.tidy(horizon)?;
        self.samples.forget_empty();
        self.put_header()
    }

    fn phase(&self) -> RefreshPhase {
        if let Some(stale) = self.stale_from.and_then(|from| self.stale.next_from(from)) {
            RefreshPhase::Rereading(stale)
        } else if let Some(first) = self.entering_from {
            RefreshPhase::Widening(TokenRange { first, last: Token::MAX })
        } else if 0 < self.rest_steps {
            RefreshPhase::Resting
        } else {
            RefreshPhase::Rested
        }
    }

    /// Refreshes the start of a stale range. An unreadable part stays stale until the next pass.
    fn reread(&mut self, store: &dyn SortedStore, tokens: TokenRange, horizon: u64) -> io::Result<()> {
        let (reached, is_whole) = self.refresh(store, tokens, horizon)?;
        self.stale_from = reached.successor();
        if is_whole {
            self.stale.remove(TokenRange { first: tokens.first, last: reached });
        } else {
            self.rest_steps = CATALOGUE_REST_STEPS_MAX;
        }
        Ok(())
    }

    /// Inserts the newly sampled keys at the start of `tokens`. An unreadable part becomes stale.
    fn widen(&mut self, store: &dyn SortedStore, tokens: TokenRange, horizon: u64) -> io::Result<()> {
        let (reached, is_whole) = self.refresh(store, tokens, horizon)?;
        if !is_whole {
            self.make_stale(TokenRange { first: tokens.first, last: reached });
        }
        // Lengthen the pause that follows this scan. Otherwise keys that the sampling misjudges could trigger one scan
        // after another.
        self.rest_steps = (self.rest_steps + 2).min(CATALOGUE_REST_STEPS_MAX);
        self.entering_from = reached.successor();
        if self.entering_from.is_none() {
            self.samples.widened();
        }
        Ok(())
    }

    /// Rereads keys from the sorted store, and updates the catalogue to match. Covers `tokens` from the first on, but
    /// stops after a bounded amount of work. Returns the last token covered, and whether all keys were readable.
    fn refresh(&mut self, store: &dyn SortedStore, tokens: TokenRange, horizon: u64) -> io::Result<(Token, bool)> {
        let stored = self.scan(store, tokens, horizon);
        if !stored.is_whole {
            return Ok((stored.last, false));
        }
        let keyspaces = self.samples.keyspaces.keys().map(Vec::as_slice);
        let known = self.table.read(keyspaces, tokens.first, stored.last, self.page_limits())?;
        let mut old: BTreeMap<_, _> = known.names.iter().map(|name| ((name.token, &name.routed), name)).collect();
        for name in stored.names.iter().take_while(|name| name.token <= known.last) {
            self.replace(old.remove(&(name.token, &name.routed)), Some(name))?;
        }
        old.into_values().try_for_each(|name| self.replace(Some(name), None))?;
        self.samples.thin(&BTreeMap::new());
        Ok((known.last, true))
    }

    fn scan(&self, store: &dyn SortedStore, mut tokens: TokenRange, horizon: u64) -> StoredNames {
        let last = tokens.last;
        let entries_max = SCAN_ENTRIES_MAX.min(self.limits.step_names);
        let (mut names, mut scanned) = (Vec::new(), 0);
        loop {
            let page = store.scan(tokens, PageLimits { entries_max, bytes_max: SCAN_BYTES_MAX }, false);
            let Ok(page) = page else { return StoredNames { names, last, is_whole: false } };
            scanned += entries_max;
            let is_sampled = |entry: &&ScanEntry| {
                let bytes = entry.routed.len() as u64 + u64::from(entry.object_bytes);
                keyspace_of(&entry.routed).is_some_and(|keyspace| self.samples.keep(keyspace, entry.token, bytes))
            };
            let found = page.entries.iter().filter(|entry| entry.digest.is_some()).filter(is_sampled).map(|entry| {
                let ScanEntry { token, purge_at, object_bytes, .. } = *entry;
                KeyName { token, routed: Arc::from(&entry.routed[..]), purge_at, object_bytes }
            });
            names.extend(found.filter(|name| !name.may_be_purged(horizon)));
            // A key whose record is damaged still exists. Its name has no size, which sends readers to the store.
            let damaged = page.unreadable.iter().filter_map(|key| split_stored_key(key));
            let damaged =
                damaged.map(|(token, routed)| KeyName { token, routed: routed.into(), purge_at: 0, object_bytes: 0 });
            names.extend(damaged.filter(|name| self.samples.keep(name.keyspace(), name.token, name.bytes())));
            names.sort_by_key(|name| name.token);
            let is_whole = page.gaps.is_empty();
            match page.next {
                Some(next) if is_whole && names.len() < self.limits.step_names && scanned < self.limits.step_keys => {
                    tokens.first = next;
                }
                next => return StoredNames { names, last: next.map_or(last, |next| Token(next.0 - 1)), is_whole },
            }
        }
    }

    /// Deletes obsolete entries from one page of the catalogue. An entry is obsolete if its key can be purged, or is
    /// not in its keyspace's current sample.
    fn tidy(&mut self, horizon: u64) -> io::Result<()> {
        let limits = self.page_limits();
        let mut keyspaces = self.samples.keyspaces.iter_mut();
        let untidy = keyspaces.find_map(|(keyspace, sample)| Some((keyspace, sample.untidy_from?, sample)));
        let Some((keyspace, first, sample)) = untidy else { return Ok(()) };
        let page = self.table.read([&keyspace[..]], first, Token::MAX, limits)?;
        sample.untidy_from = page.last.successor();
        let levels = sample.levels();
        let mut needless =
            page.names.iter().filter(|name| !levels.keep(name.token, name.bytes()) || name.may_be_purged(horizon));
        needless.try_for_each(|name| self.replace(Some(name), None))
    }

    fn page_limits(&self) -> PageLimits {
        PageLimits { entries_max: 2 * self.limits.step_names, bytes_max: usize::MAX }
    }
}

/// The size of a memtable entry's key and object, in bytes.
pub(super) fn bytes_of(entry: &Entry) -> u64 {
    (entry.routed.len() + entry.object.as_ref().map_or(0, |object| object.len())) as u64
}

fn keys_by_keyspace<'a>(entries: impl Iterator<Item = (&'a [u8], &'a Entry)>) -> BTreeMap<&'a [u8], ComingKeys> {
    let mut coming = BTreeMap::<_, ComingKeys>::new();
    for (keyspace, entry) in entries.filter(|(_, entry)| entry.object.is_some()) {
        let coming = coming.entry(keyspace).or_default();
        coming.keys += 1;
        coming.bytes += bytes_of(entry).cast_signed();
    }
    coming
}
