//! Writes the records of a fill into pieces, and places each piece below the store's other runs.
//!
//! A *piece* is a run that covers one token range. A shard writes up to four at once, and [`Import::slot`] says to
//! which of them a step belongs.
//!
//! ```text
//! no file ──first step──► open ──a step with `placed_at`──► finished ──hidden keys are listed──► placed
//!    ▲                   │ ▲  │
//!    │                   │ ╰──╯ further steps append their pages
//!    ╰──an error, or a first step without pages
//! ```
//! A piece stays open across checkpoints and merges, so it depends on no other run until it ends. Its records have LSN
//! 0.
//!
//! Runs are ordered by age, which is counted in *positions*: position 1 is the oldest ([`super::layout`]). A piece
//! takes that position, because a record that this shard has stored itself must win over the imported one:
//!
//! ```text
//! position   before                                after
//!    3     │ checkpoint                  │       │ checkpoint                  │
//!    2     │ checkpoint                  │       │ checkpoint                  │
//!    1     │ run without these tokens    │       │ run     │ piece │ same run  │
//!          0 ────────── tokens ──────► max       0 ────────── tokens ──────► max
//! ```
//! The content of the oldest runs in the piece's token range decides how it is placed:
//!
//! | The oldest runs have | The piece |
//! |---|---|
//! | no record there, which is usual | replaces them in that range, and is written only once |
//! | fewer bytes than the piece | is merged with them |
//! | more, or an unreadable block | is copied into a new newest run, without the keys that are stored |
//!
//! In each case a stored record hides the imported one of its key. The store cannot tell which of the two objects is
//! the newer one, so the caller learns these keys, and merges them.

use super::RunDisk;
use super::compaction::copy::copy_record;
use super::compaction::merge::records_of;
use super::compression::Compressor;
use super::file::record::Entry;
use super::file::record::Kind;
use super::file::run::Run;
use super::file::writer::{RunWriter, WrittenRun};
use super::fill_page::{CompressedRecord, PageReader, PageRecord};
use super::lookup::Lookup;
use super::merged::{Merged, Source};
use super::name::{Area, NEW, RunName};
use super::run_set::RunSet;
use super::side_file::remove_file;
use super::state::{Placement, StoreState};
use super::transfer::{NEW_RANGE, REWRITE_ATTEMPTS_MAX, has_records, stored_bytes, too_many_attempts};
use crate::bulk::{Import, ImportOutcome, ImportedPage, Offered};
use crate::keys::token_at;
use crate::limits::{FILL_SUMMARY_BYTES_MAX, HIDDEN_KEYS_MAX, MERGE_AHEAD_BYTES, PIECE_BYTES_BEHIND};
use crate::panics::lock;
use crate::planted::{StorageBug, is_planted};
use crate::purge::purge_at;
use crate::record::Lsn;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::repair::SelfCheck;
use rondo_protocol::ring::{Token, TokenRange};
use std::io;
use std::sync::Arc;

/// A piece should end when it has this part of the largest size. The rest is for the pages that are on their way.
const FULL_AT: f64 = 0.875;

fn file_of(slot: u8) -> String {
    format!("{NEW}fill-{slot}")
}

/// Wraps an error, so that a peer's bad records are not mistaken for damage to this store's files.
fn bad_page(error: impl core::fmt::Display) -> io::Error {
    io::Error::other(format!("a peer sent damaged records: {error}"))
}

impl<D: RunDisk> StoreState<D> {
    /// Executes one step of a fill. After an error the slot has no piece.
    pub(super) fn import(&self, import: Import) -> io::Result<()> {
        let slot = import.slot;
        let outcome = self.import_step(import);
        // Unless the piece stays open, its temporary file is renamed, copied or useless by now.
        if !lock(&self.pieces).contains_key(&slot)
            && let Err(error) = remove_file(&self.disk, &file_of(slot))
        {
            tracing::debug!(%error, "cannot delete a partially written data file; it stays until the next start");
        }
        outcome
    }

    fn import_step(&self, Import { slot, is_first, pages, placed_at, mut accept, outcome }: Import) -> io::Result<()> {
        // Only `keep_open` puts the writer back, so each early return discards the piece.
        let unfinished = lock(&self.pieces).remove(&slot);
        let open = if is_first {
            drop(unfinished);
            None
        } else {
            unfinished
        };
        if is_first && pages.is_empty() {
            return Ok(());
        }
        let bytes: u64 = pages.iter().map(|page| page.records.records.len() as u64).sum();
        if !self.has_room(2 * bytes) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough disk space for a new data file"));
        }
        let mut writer = match open {
            Some(writer) => writer,
            None if is_first => self.begin_piece(slot)?,
            None => return Err(io::Error::other("cannot continue a data file whose last write has failed")),
        };
        let (mut owed, mut accepted) = (writer.tally(), None::<TokenRange>);
        let mut accept = |offered: Offered<'_>| {
            let is_accepted = accept(offered);
            if is_accepted {
                owed.add(offered.token, Lsn(0));
                accepted.get_or_insert(TokenRange::single(offered.token)).last = offered.token;
            }
            is_accepted
        };
        for (index, page) in pages.iter().enumerate() {
            append_page(&mut writer, index, page, &mut accept)?;
        }
        accepted.map_or(Ok(()), |tokens| self.require(SelfCheck::Fill, tokens, owed, writer.tally()))?;
        match placed_at {
            Some(tokens) => outcome.set(self.place_piece(&file_of(slot), writer, tokens)?),
            None => outcome.set(self.keep_open(slot, writer)),
        }
        Ok(())
    }

    fn begin_piece(&self, slot: u8) -> io::Result<RunWriter<D>> {
        if self.run_set().last_position() == 0 {
            // Every token needs a run at position 1, or the gap would look like a lost file. If that run is empty, later
            // checkpoints stay above the pieces.
            self.write_run(NEW_RANGE, |writer| self.add(NEW_RANGE, writer, Lsn(0)))?;
        }
        let compressor = Compressor::new(&self.library, self.limits.dictionaries);
        let mut writer = RunWriter::create(&self.disk, &file_of(slot), &self.limits)?.with_compressor(compressor);
        writer.set_oldest();
        writer.set_write_bytes(PIECE_BYTES_BEHIND);
        Ok(writer)
    }

    /// Keeps `writer` for the next step, and tells the caller whether to end its piece.
    fn keep_open(&self, slot: u8, writer: RunWriter<D>) -> ImportOutcome {
        let mut pieces = lock(&self.pieces);
        let others = || pieces.values().map(RunWriter::summary_bytes);
        let own = writer.summary_bytes();
        // An open piece keeps the entries of its keys in memory. If all pieces have too many, the largest one ends.
        let lacks_memory =
            FILL_SUMMARY_BYTES_MAX <= own + others().sum::<usize>() && others().all(|other| other <= own);
        let is_full = lacks_memory || FULL_AT <= writer.fullness(0, self.limits.piece_bytes);
        pieces.insert(slot, writer);
        ImportOutcome { is_full, ..ImportOutcome::default() }
    }

    /// Ends the piece in the temporary file `name`, and makes its records live.
    fn place_piece(&self, name: &str, writer: RunWriter<D>, tokens: TokenRange) -> io::Result<ImportOutcome> {
        if writer.last_token().is_none() {
            return Ok(ImportOutcome::default());
        }
        // The records ascend, so the first and the last one tell whether all are in the range.
        let first = writer.entries().next().map(|(key, _)| token_at(key));
        if !first.into_iter().chain(writer.last_token()).all(|token| tokens.contains(token)) {
            return Err(bad_page("a record is outside the requested range"));
        }
        let run_set = self.whole_run_set()?;
        let outcome = hidden_keys(&run_set, &writer, tokens)?;
        let area = oldest_area(&run_set, tokens);
        // The piece stands in for the runs of the area, so it states their range of log records.
        let (since, upto) = records_of(&run_set, area);
        let written = writer.finish(since, upto)?;
        let is_vacant = !has_records(run_set.within(area), tokens);
        let is_placed = if is_vacant { self.replace(name, written, area, &run_set)? } else { false };
        drop(run_set);
        if is_placed { Ok(outcome) } else { self.copy_piece(name, tokens, outcome) }
    }

    /// Makes `written` the live run of `area`. Returns false if compaction has changed the runs there since `base`.
    fn replace(&self, name: &str, written: WrittenRun<D>, area: Area, base: &RunSet<D>) -> io::Result<bool> {
        Ok(self.place(name, written, Placement::Rewritten(area, vec![area.tokens]), base)?.is_some())
    }

    /// Adds the records of the finished piece `name` to a store whose oldest runs have records in `tokens`. `below`
    /// is the outcome if the piece goes below the other runs.
    fn copy_piece(&self, name: &str, tokens: TokenRange, below: ImportOutcome) -> io::Result<ImportOutcome> {
        let run_name = RunName { area: Area { first: 1, last: 1, tokens }, number: 0, shared: None };
        let piece = Source { run: Arc::new(Run::open(&self.disk, name, run_name)?), tokens: vec![tokens] };
        // Compaction runs meanwhile. If it changes the oldest runs first, the merge is discarded and repeated.
        for _ in 0..REWRITE_ATTEMPTS_MAX {
            let run_set = self.whole_run_set()?;
            let area = oldest_area(&run_set, tokens);
            let stored = stored_bytes(run_set.within(area), tokens);
            // A merge also rewrites the stored records. That may at most double the bytes to write.
            // It cannot copy an unreadable block, and that block stays until the repair of which this fill is a part.
            let has_marks = run_set.has_marks_in(area, &[tokens]);
            let is_merged = stored <= piece.run.record_bytes() && !has_marks;
            if !self.has_room(piece.run.file_bytes() + u64::from(is_merged) * stored) {
                return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough disk space for a new data file"));
            }
            if !is_merged {
                return self.copy_to_newest(piece, &run_set);
            }
            if self.merge_with_oldest(piece.clone(), area, &run_set)? {
                return Ok(below);
            }
        }
        Err(too_many_attempts())
    }

    /// Replaces the runs in `area` by their merge with `piece`. Returns false like [`StoreState::replace`].
    fn merge_with_oldest(&self, piece: Source<D>, area: Area, run_set: &RunSet<D>) -> io::Result<bool> {
        probe::reach(Probe::PieceMerged);
        let stored = run_set.within(area).map(|part| part.source(&[area.tokens]));
        // The piece is the first source, that is, the oldest.
        let mut merged = Merged::new([piece].into_iter().chain(stored), MERGE_AHEAD_BYTES);
        self.write_run(NEW_RANGE, |mut writer| {
            self.copy_live(SelfCheck::Fill, area.tokens, &mut merged, &mut writer)?;
            let (since, upto) = records_of(run_set, area);
            self.replace(NEW_RANGE, writer.finish(since, upto)?, area, run_set)
        })
    }

    /// Writes `piece` as the newest run. There it would hide stored records, so their keys are left out. The lookup that
    /// leaves out a key also reports it, because a second one could have another result.
    fn copy_to_newest(&self, piece: Source<D>, run_set: &RunSet<D>) -> io::Result<ImportOutcome> {
        probe::reach(Probe::PieceCopied);
        let tokens = piece.run.name.area.tokens;
        let mut merged = Merged::new([piece], MERGE_AHEAD_BYTES);
        let (mut lookup, mut outcome) = (Lookup::new(run_set), ImportOutcome::default());
        self.write_run(NEW_RANGE, |mut writer| {
            while let Some(newest) = merged.next()? {
                if note_stored(&mut outcome, &mut lookup, &newest.key, &newest.entry)? {
                    merged.leave_out(&newest);
                } else {
                    copy_record(&mut merged, &newest, &mut writer)?;
                }
            }
            merged.none_missing()?;
            self.balance(SelfCheck::Fill, tokens, &merged, &writer)?;
            self.add(NEW_RANGE, writer, Lsn(0))
        })?;
        Ok(outcome)
    }
}

/// Appends the records of `page` that `accept` takes. `index` is the page's index in its step.
fn append_page<D: RunDisk>(
    writer: &mut RunWriter<D>,
    index: usize,
    page: &ImportedPage,
    accept: &mut impl FnMut(Offered<'_>) -> bool,
) -> io::Result<()> {
    let reader = PageReader::new(&page.records).map_err(bad_page)?;
    let mut skips_record = is_planted(StorageBug::FillSkipsRecord);
    for record in reader.records() {
        let record = record.map_err(bad_page)?;
        let PageRecord { key, payload, .. } = record;
        // A compressed record is decompressed only if `accept` must see its object. Otherwise its entry has the facts.
        let unexamined = if page.is_examined { None } else { record.compressed.as_ref() };
        let object = unexamined.is_none().then(|| reader.object(&record)).transpose().map_err(bad_page)?;
        let purge_at = match (unexamined, &object) {
            (Some(compressed), _) => compressed.entry.purge_at,
            (None, object) => object.as_deref().map_or(0, purge_at),
        };
        let routed = &key[size_of::<Token>()..];
        if !accept(Offered { page: index, token: token_at(key), routed, object: object.as_ref(), purge_at })
            || core::mem::take(&mut skips_record)
        {
            continue;
        }
        if !writer.is_before(key) {
            return Err(bad_page("the records are out of order"));
        }
        if let Some(CompressedRecord { dictionary, entry }) = unexamined
            && writer.append_compressed(key, payload, entry, *dictionary)?
        {
            continue;
        }
        // The record is plain or examined, or the writer cannot take it with its dictionary.
        let object = object.map_or_else(|| reader.object(&record), Ok).map_err(bad_page)?;
        writer.append(key, Lsn(0), Kind::Object, &object)?;
    }
    Ok(())
}

/// Lists the keys of the unfinished piece for which the store has another record.
fn hidden_keys<D: RunDisk>(run_set: &RunSet<D>, piece: &RunWriter<D>, tokens: TokenRange) -> io::Result<ImportOutcome> {
    let (mut lookup, mut outcome) = (Lookup::new(run_set), ImportOutcome::default());
    if has_records(run_set.parts.iter(), tokens) {
        for (key, imported) in piece.entries() {
            note_stored(&mut outcome, &mut lookup, key, &imported)?;
            if outcome.hides_more {
                break;
            }
        }
    }
    Ok(outcome)
}

/// Returns true if the store may have a record of `key`. Adds the key to `outcome` if that record hides `imported`.
fn note_stored<D: RunDisk>(
    outcome: &mut ImportOutcome,
    lookup: &mut Lookup<'_, D>,
    key: &[u8],
    imported: &Entry,
) -> io::Result<bool> {
    match lookup.find(key, |_| true) {
        Ok(None) => return Ok(false),
        Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
        _ if outcome.hides_more => {}
        // An equal object hides nothing.
        Ok(Some((_, stored))) if (stored.spot.kind, stored.digest) == (Kind::Object, imported.digest) => {}
        Ok(Some(_)) if outcome.hidden.len() < probe::small(HIDDEN_KEYS_MAX) => outcome.hidden.push(token_at(key)),
        // The list is full, or a block is unreadable, and may have a newer record. The caller compares the whole range.
        Ok(Some(_)) | Err(_) => *outcome = ImportOutcome { hides_more: true, ..ImportOutcome::default() },
    }
    Ok(true)
}

/// The positions in `tokens` that a piece replaces: position 1, and as many more as are needed to split no run by age.
///
/// For example, one run has the positions 1 to 3 in the lower half of `tokens`. In the upper half, one has 1 to 2 and
/// another 3 to 4. The first run extends the area to 3, and the last one then extends it to 4.
fn oldest_area<D: RunDisk>(run_set: &RunSet<D>, tokens: TokenRange) -> Area {
    let mut area = Area { first: 1, last: 1, tokens };
    loop {
        match run_set.within(area).map(|part| part.run.name.area.last).max() {
            Some(last) if area.last < last => area.last = last,
            Some(_) | None => return area,
        }
    }
}
