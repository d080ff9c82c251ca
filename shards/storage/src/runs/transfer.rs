//! Changes whole token ranges of the store, bypassing the log: imports records from another replica, and drops ranges
//! that have moved to other nodes.
//!
//! Both operations replace all runs within their token range, old and new. The result is one run that needs no further
//! compaction.

use super::RunDisk;
use super::compaction::merge::{copy_record, records_of};
use super::file::record::{Codec, Kind, Record, damaged, key_of, length_of, read_record};
use super::file::writer::RunWriter;
use super::merged::Merged;
use super::name::Area;
use super::run_set::RunSet;
use super::state::{Placement, StoreState};
use crate::keys::token_at;
use crate::limits::MERGE_AHEAD_BYTES;
use crate::record::Lsn;
use crate::sorted_store::Accept;
use bytes::Bytes;
use rondo_protocol::ring::TokenRange;
use std::io;

/// The temporary name of the file that is written when a token range is imported or dropped.
const NEW_RANGE: &str = "new-range";
/// The maximum number of attempts to rewrite a token range. An attempt is repeated if compaction has replaced the
/// range's runs in the meantime.
const ATTEMPTS_MAX: usize = 16;

/// Returns the lowest and the highest token in the output of [`crate::SortedStore::export`]. Validates only the record
/// lengths.
pub fn token_span(chunks: &[Bytes]) -> Option<TokenRange> {
    let tokens = chunks.iter().flat_map(|chunk| {
        let mut rest = &chunk[..];
        core::iter::from_fn(move || {
            let record = rest.split_off(..length_of(rest).ok()?)?;
            Some(token_at(key_of(record)))
        })
    });
    tokens.fold(None, |span, token| {
        let TokenRange { first, last } = span.unwrap_or(TokenRange::new(token, token));
        Some(TokenRange::new(first.0.min(token), last.0.max(token)))
    })
}

/// Decodes and verifies the records that another replica has exported. Returns the objects that `accept` allows, in
/// token order and without duplicate keys.
pub(crate) fn imported_records(chunks: &[Bytes], accept: &mut Accept) -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    for mut rest in chunks.iter().cloned() {
        while !rest.is_empty() {
            let record = read_record(rest.split_to(length_of(&rest)?.min(rest.len())))?;
            if record.codec() != Codec::Plain {
                return Err(damaged("a record is compressed".to_owned()));
            }
            let (token, routed) = (token_at(record.key()), &record.key()[size_of::<u128>()..]);
            if record.kind() == Kind::Object && accept(token, routed, &record.object()) {
                records.push(record);
            }
        }
    }
    records.sort_by(|one, other| one.key().cmp(other.key()));
    records.dedup_by(|one, other| one.key() == other.key());
    Ok(records)
}

impl<D: RunDisk> StoreState<D> {
    /// Adds `records` to the store with LSN 0, skipping the keys that already have a stored object. `records` must be
    /// sorted by key.
    pub(super) fn import(&self, records: &[Record]) -> io::Result<()> {
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(()) };
        let tokens = TokenRange::new(token_at(first.key()), token_at(last.key()));
        let bytes = records.iter().map(|record| record.bytes().len() as u64).sum::<u64>();
        if !self.has_room(2 * bytes) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough disk space for a new data file"));
        }
        // Rewrite the whole token range as one file only where that pays off. The import must be large, and at least as
        // large as the data already stored in the range.
        if self.limits.piece_bytes / 64 <= bytes && stored_bytes(&self.run_set(), tokens) <= bytes {
            if self.run_set().parts.is_empty() {
                // Every token must be covered by a run for checkpoint 1, or the gap would look like a lost file. In an
                // empty store, first add an empty run that covers all tokens.
                self.write_run(NEW_RANGE, |writer| self.add(NEW_RANGE, writer, Lsn(0)))?;
            }
            return self.rewrite(tokens, &[tokens], records);
        }
        self.write_run(NEW_RANGE, |mut writer| {
            for record in records {
                if self.lacks(record.key())? {
                    writer.append(record.key(), Lsn(0), Kind::Object, &record.object())?;
                }
            }
            self.add(NEW_RANGE, writer, Lsn(0))
        })
    }

    /// True if the store has no object for `key`. A damaged object counts as present.
    pub(super) fn lacks(&self, key: &[u8]) -> io::Result<bool> {
        match self.get(key) {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => Err(error),
            found => Ok(matches!(found, Ok(None))),
        }
    }

    /// Drops all records with tokens in `ranges`.
    pub(super) fn drop_ranges(&self, mut ranges: Vec<TokenRange>) -> io::Result<()> {
        ranges.sort_unstable();
        let (ranges, run_set) = (disjoint(ranges), self.run_set());
        let mut groups: Vec<(TokenRange, u64)> = Vec::new();
        for range in ranges.iter().filter(|range| has_records(&run_set, **range)) {
            // Rewrite nearby ranges together, because copying the few records between them is cheaper than creating
            // another file.
            let between = groups.last().and_then(|(group, _)| {
                TokenRange::new(group.last.0 + 1, range.first.0 - 1).intersection(TokenRange::ALL)
            });
            let more = between.map_or(0, |between| stored_bytes(&run_set, between));
            let may_join = |(_, kept): &&mut (TokenRange, u64)| {
                more == 0
                    || !self.is_full() && more <= self.limits.small_run_bytes() && *kept <= self.limits.piece_bytes / 2
            };
            match groups.last_mut().filter(may_join) {
                Some((group, kept)) => (group.last, *kept) = (range.last, *kept + more),
                None => groups.push((*range, 0)),
            }
        }
        drop(run_set);
        groups.into_iter().try_for_each(|(group, _)| self.rewrite(group, &group.without(&ranges), &[]))
    }

    /// Rewrites the token range `tokens` as a single run. Existing records survive only if they are within `kept`. The
    /// `imported` records are added, unless their key already has an object.
    fn rewrite(&self, tokens: TokenRange, kept: &[TokenRange], imported: &[Record]) -> io::Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let run_set = self.run_set();
            if !run_set.gaps().is_empty() {
                return Err(io::Error::other("cannot rewrite the key range, because a data file is missing"));
            }
            let area = Area { first: 1, last: run_set.last_position(), tokens };
            let merged = Merged::new(run_set.within(area).map(|part| part.source(kept)), MERGE_AHEAD_BYTES);
            let placed = self.write_run(NEW_RANGE, |mut writer| {
                writer.set_oldest();
                join(merged, imported, &mut writer)?;
                let (since, upto) = records_of(&run_set, area);
                self.place(NEW_RANGE, writer.finish(since, upto)?, Placement::Rewritten(area), &run_set)
            })?;
            if placed.is_some() {
                return Ok(());
            }
        }
        Err(io::Error::other(
            "cannot rewrite the key range after too many retries: compaction kept replacing its data files",
        ))
    }
}

/// Writes the stored and the imported records in ring order.
fn join<D: RunDisk>(mut stored: Merged<D>, imported: &[Record], writer: &mut RunWriter<D>) -> io::Result<()> {
    let mut imported = imported.iter().peekable();
    loop {
        let newest = stored.next()?;
        let is_before = |record: &&Record| newest.as_ref().is_none_or(|newest| record.key() < &newest.key[..]);
        while let Some(record) = imported.next_if(is_before) {
            writer.append(record.key(), Lsn(0), Kind::Object, &record.object())?;
        }
        let Some(newest) = newest else { return stored.none_missing() };
        if newest.entry.spot.kind != Kind::Removed {
            imported.next_if(|record| record.key() == newest.key);
            copy_record(&mut stored, &newest, writer)?;
        }
    }
}

/// Estimates the total size in bytes of the stored records in the token range `tokens`.
fn stored_bytes<D: RunDisk>(run_set: &RunSet<D>, tokens: TokenRange) -> u64 {
    run_set.parts.iter().filter(|part| part.counts_in(tokens)).map(|part| part.run.weight(tokens, 0).total()).sum()
}

/// True if the runs may have a record in the token range `tokens`. False means that they certainly have none.
fn has_records<D: RunDisk>(run_set: &RunSet<D>, tokens: TokenRange) -> bool {
    let sources = run_set.parts.iter().filter(|part| part.counts_in(tokens)).map(|part| part.source(&[tokens]));
    let mut merged = Merged::new(sources, 0);
    !matches!(merged.next(), Ok(None)) || !merged.gaps.is_empty()
}

/// Merges the overlapping ranges of a sorted list.
fn disjoint(mut ranges: Vec<TokenRange>) -> Vec<TokenRange> {
    ranges.dedup_by(|next, previous| {
        let overlaps = next.first <= previous.last;
        previous.last = if overlaps { previous.last.max(next.last) } else { previous.last };
        overlaps
    });
    ranges
}
