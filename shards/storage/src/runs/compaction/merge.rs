//! Writes one output file (*piece*) of a compaction. It holds the live records of the input files in token order, up to
//! the token at which the output is split.

use super::choice::{Merge, Reason};
use super::copy::read_to_copy;
use crate::error::is_unreadable;
use crate::limits::{GROWTH_CHECK_BYTES, INDEX_ENTRY_BYTES, MERGE_AHEAD_BYTES};
use crate::set_aside::unix_seconds;
use rondo_protocol::repair::SelfCheck;

use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::file::record::Kind;

use crate::runs::journal::purge_list::PurgeList;
use crate::runs::lookup::Lookup;
use crate::runs::merged::{Merged, Newest};
use crate::runs::name::Area;
use crate::runs::run_set::RunSet;
use crate::runs::state::{Expansion, Placement, StoreState};
use crate::wounds::Wound;
use core::sync::atomic::Ordering;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::ring::{Token, TokenRange};
use std::io;

/// The temporary name of a compaction's output file while it is being written.
const NEW_MERGE: &str = "new-merge";

/// Chooses the token at which a compaction ends its current output file. It prefers boundaries aligned to a power of
/// two, such as those between virtual nodes. Later compactions then split at the same tokens.
struct Cut {
    tokens: TokenRange,
    /// True once the last token of the output file has been chosen. The choice is made when the file is half full, and
    /// is aligned to a power of two.
    is_planned: bool,
}

impl Cut {
    /// True if compaction must end its current output file before `token`. `last` is the last token written to the
    /// file. `fullness` is how full the file would be with the next record, where 1 means full.
    fn is_before(&mut self, token: Token, last: Option<Token>, fullness: f64) -> bool {
        let Some(last) = last.filter(|last| *last < token) else { return false };
        if 1.0 < fullness && token <= self.tokens.last {
            self.tokens.last = Token(last.0 | ((1 << (last.0 ^ token.0).ilog2()) - 1));
        } else if 0.5 < fullness && !core::mem::replace(&mut self.is_planned, true) {
            let width = 1 << (token.0 - self.tokens.first.0).ilog2();
            self.tokens.last = self.tokens.last.min(Token(token.0 | (width - 1)));
        }
        self.tokens.last < token
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Returns true if the merge before this one was discarded.
    fn note_merge_begins(&self) -> bool {
        let _changing = self.change();
        let is_repeated = self.was_merge_overtaken.swap(false, Ordering::Relaxed);
        self.is_repeating_merge.store(is_repeated, Ordering::SeqCst);
        self.has_mark_since_merge.store(false, Ordering::SeqCst);
        is_repeated
    }

    /// Writes the next piece of `merge`, limited to roughly `bytes_max` bytes.
    pub(in crate::runs) fn merge_piece(
        &self,
        run_set: &RunSet<D>,
        merge: &Merge,
        bytes_max: u64,
        horizon: u64,
        expansion: Expansion,
    ) -> io::Result<()> {
        let Merge { area, weight, reason } = *merge;
        let is_repeated = self.note_merge_begins();
        // Records overwritten in newer runs can only be found by an expensive lookup of each key. Drop them only if
        // enough of the data is garbage, the disk is full, or each record would be compressed or expanded.
        let drops_replaced =
            weight.total() <= 8 * weight.dead || matches!(reason, Reason::FullDisk | Reason::Compression);
        let ahead_bytes = self.signal.piece_bytes().map_or(MERGE_AHEAD_BYTES, |bytes| bytes.min(MERGE_AHEAD_BYTES));
        let mut merged = Merged::new(run_set.within(area).map(|part| part.source(&[area.tokens])), ahead_bytes);
        let mut lookup = Lookup::new(run_set);
        let mut cut = Cut { tokens: area.tokens, is_planned: weight.live <= bytes_max * 7 / 8 };
        let (mut check_at, mut is_short) = (GROWTH_CHECK_BYTES, false);
        let (_, upto) = records_of(run_set, area);
        let mut purges = Box::new(PurgeList::new(&self.disk, upto, self.is_full()));
        // A merge that purges nothing does not depend on older runs, so a long fill cannot discard one after the other.
        let keeps_removals = is_repeated && 1 < area.first;
        let mut skips_record = is_planted(StorageBug::MergeSkipsRecord);
        self.write_run_with(NEW_MERGE, expansion, |mut writer| {
            if area.first == 1 {
                writer.set_oldest();
            }
            if self.has_ample_room(bytes_max) {
                writer.preallocate(weight.live.min(bytes_max));
            }
            while let Some(newest) = merged.next()? {
                // The record and its index entry are read and written.
                if self.spend(2 * (u64::from(newest.entry.spot.bytes) + INDEX_ENTRY_BYTES))?
                    && let Some(bytes) = self.signal.piece_bytes()
                {
                    writer.set_write_bytes(bytes);
                }
                if expansion == Expansion::Now && !is_short && 1.0 < writer.fullness(0, check_at) {
                    check_at += GROWTH_CHECK_BYTES;
                    is_short = self.is_below_reserve();
                }
                let fullness =
                    if is_short { f64::INFINITY } else { writer.fullness(newest.entry.spot.bytes, bytes_max) };
                if cut.is_before(newest.token, writer.last_token(), fullness) {
                    merged.leave_out(&newest);
                    break;
                }
                let mut is_replaced =
                    || matches!(lookup.find(&newest.key, |other| area.last < other.first), Ok(Some(_)));
                if drops_replaced && is_replaced() {
                    merged.leave_out(&newest);
                    continue;
                }
                if core::mem::take(&mut skips_record) {
                    continue;
                }
                if newest.entry.spot.kind != Kind::Removed && !(1..=horizon).contains(&newest.entry.purge_at) {
                    match read_to_copy(&mut merged, &newest, &mut writer) {
                        Err(error) if is_unreadable(&error) && is_replaced() => merged.leave_out(&newest),
                        Err(error) => return Err(self.fail_at_record(&newest, error)),
                        Ok(copied) if merged.has_lost_checkpoint(&newest, upto) => {
                            copied.write_without_lsn(&mut merged, &newest, &mut writer)?;
                        }
                        Ok(copied) => copied.write(&newest, &mut writer)?,
                    }
                } else if keeps_removals || may_have_older(&mut lookup, &newest.key, area) {
                    probe::reach(Probe::MergeKeepsRemoval);
                    // Keep a tombstone while an older run still has the key, or the old value would reappear.
                    writer.append(&newest.key, newest.entry.lsn, Kind::Removed, &[])?;
                } else {
                    purges.add(&newest.key, newest.entry.lsn);
                    merged.leave_out(&newest);
                }
            }
            merged.gaps.retain(|gap| gap.from <= cut.tokens.last);
            merged.none_missing()?;
            self.balance(SelfCheck::Merge, cut.tokens, &merged, &writer)?;
            let area = Area { tokens: cut.tokens, ..area };
            let (since, upto) = records_of(run_set, area);
            let dead: u64 = run_set.within(area).map(|part| part.run.weight(area.tokens, 0).dead).sum();
            purges.finish(area.tokens);
            let piece = self.place(NEW_MERGE, writer.finish(since, upto)?, Placement::Merged(area, purges), run_set)?;
            if piece.is_none() {
                probe::reach(Probe::MergeOvertaken);
                self.was_merge_overtaken.store(true, Ordering::Relaxed);
            }
            if !drops_replaced && let Some(piece) = piece {
                piece.usage().dead_bytes = dead.saturating_sub(merged.replaced_bytes);
            }
            Ok(())
        })
    }
    /// Ends a merge that cannot read the record of `newest`. The record stays as it is, since the error may pass. If the
    /// disk is to blame, its key is reported. Repair then replaces it, and the next merge does not need the record.
    fn fail_at_record(&self, newest: &Newest, error: io::Error) -> io::Error {
        if is_unreadable(&error) {
            let what = format!("a stored object cannot be read: {error}");
            let tokens = TokenRange::single(newest.token);
            self.findings.add_record(Wound::of_store(tokens, newest.entry.lsn, Some(1), &what, unix_seconds()));
        }
        error
    }
}

/// Returns the LSN range (`since`, `upto`) of a new run that replaces the runs in `area`. The range is stored in the
/// new run's footer. `since` is the store's last LSN before the replaced runs were added, and `upto` is its last LSN
/// afterwards.
pub(in crate::runs) fn records_of<D: RunDisk>(run_set: &RunSet<D>, area: Area) -> (Lsn, Lsn) {
    let oldest = run_set.within(area).filter(|part| part.run.name.area.first == area.first);
    let since = oldest.map(|part| part.run.footer().since).max().unwrap_or_default();
    (since, run_set.within(area).map(|part| part.run.footer().upto).max().unwrap_or_default())
}

/// True if a run older than `area` has a record of `key`, or cannot be read.
fn may_have_older<D: RunDisk>(lookup: &mut Lookup<'_, D>, key: &[u8], area: Area) -> bool {
    if is_planted(StorageBug::PurgeUncoversOlder) {
        return false;
    }
    !matches!(lookup.find(key, |other| other.last < area.first), Ok(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end of a piece that begins at `from` and takes `capacity` of the records with these tokens.
    fn end_of(from: u128, tokens: impl Iterator<Item = u128>, capacity: f64) -> u128 {
        let (mut cut, mut last) = (Cut { tokens: TokenRange::new(from, u128::MAX), is_planned: false }, None);
        for (count, token) in (1..).zip(tokens.map(Token)) {
            if cut.is_before(token, last, f64::from(count) / capacity) {
                break;
            }
            last = Some(token);
        }
        cut.tokens.last.0
    }

    #[test]
    fn pieces_end_at_round_tokens_and_never_within_a_token() {
        let even = |from: u128| (0..10_000).map(move |n| from + n * 1000);
        assert_eq!(end_of(0, even(0), 700.0), (1 << 19) - 1);
        assert_eq!(end_of(1 << 19, even(1 << 19), 700.0), (1 << 20) - 1);
        assert_eq!(end_of(0, [5, 5, 5, 5, 5, 9].into_iter(), 2.0), 7);
    }
}
