//! Drops token ranges that have moved to other nodes, bypassing the log.
//!
//! A drop replaces all runs within its token range, old and new. The result is one run that needs no further compaction.

use super::RunDisk;
use super::compaction::copy::copy_record;
use super::compaction::merge::records_of;
use super::file::record::Kind;
use super::file::writer::RunWriter;
use super::merged::Merged;
use super::name::Area;
use super::run_set::{Part, RunSet};
use super::state::{Placement, StoreState};
use crate::limits::MERGE_AHEAD_BYTES;
use rondo_protocol::repair::SelfCheck;
use rondo_protocol::ring::TokenRange;
use std::io;
use std::sync::Arc;

/// The temporary name of the file that is written when a token range is rewritten.
pub(super) const NEW_RANGE: &str = "new-range";
/// The maximum number of attempts to rewrite a token range. An attempt is repeated if compaction has replaced the
/// range's runs in the meantime.
pub(super) const REWRITE_ATTEMPTS_MAX: usize = 16;

impl<D: RunDisk> StoreState<D> {
    /// Drops all records with tokens in `ranges`.
    pub(super) fn drop_ranges(&self, mut ranges: Vec<TokenRange>) -> io::Result<()> {
        ranges.sort_unstable();
        let (ranges, run_set) = (disjoint(ranges), self.run_set());
        let mut groups: Vec<(TokenRange, u64)> = Vec::new();
        for range in ranges.iter().filter(|range| has_records(run_set.parts.iter(), **range)) {
            // Rewrite nearby ranges together, because copying the few records between them is cheaper than creating
            // another file.
            let between = groups.last().and_then(|(group, _)| {
                TokenRange::new(group.last.0 + 1, range.first.0 - 1).intersection(TokenRange::ALL)
            });
            let more = between.map_or(0, |between| stored_bytes(run_set.parts.iter(), between));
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
        groups.into_iter().try_for_each(|(group, _)| self.rewrite(group, &group.without(&ranges)))
    }

    /// Rewrites the token range `tokens` as a single run, which has only the records within `kept`.
    fn rewrite(&self, tokens: TokenRange, kept: &[TokenRange]) -> io::Result<()> {
        for _ in 0..REWRITE_ATTEMPTS_MAX {
            let run_set = self.whole_run_set()?;
            let area = Area { first: 1, last: run_set.last_position(), tokens };
            let mut merged = Merged::new(run_set.within(area).map(|part| part.source(kept)), MERGE_AHEAD_BYTES);
            let placed = self.write_run(NEW_RANGE, |mut writer| {
                self.copy_live(SelfCheck::Merge, tokens, &mut merged, &mut writer)?;
                let (since, upto) = records_of(&run_set, area);
                self.place(NEW_RANGE, writer.finish(since, upto)?, Placement::Rewritten(area, kept.to_vec()), &run_set)
            })?;
            if placed.is_some() {
                return Ok(());
            }
        }
        Err(too_many_attempts())
    }

    /// Writes the records of `merged` as the oldest run of `tokens`. No run is below it, so removals are left out.
    pub(super) fn copy_live(
        &self,
        check: SelfCheck,
        tokens: TokenRange,
        merged: &mut Merged<D>,
        writer: &mut RunWriter<D>,
    ) -> io::Result<()> {
        writer.set_oldest();
        while let Some(newest) = merged.next()? {
            match newest.entry.spot.kind {
                Kind::Removed => merged.leave_out(&newest),
                Kind::Object | Kind::Lost => copy_record(merged, &newest, writer)?,
            }
        }
        merged.none_missing()?;
        self.balance(check, tokens, merged, writer)
    }

    /// Returns the current runs. Fails if one is missing, because a rewritten range would hide that loss.
    pub(super) fn whole_run_set(&self) -> io::Result<Arc<RunSet<D>>> {
        let run_set = Some(self.run_set()).filter(|run_set| run_set.gaps().is_empty());
        run_set.ok_or_else(|| io::Error::other("cannot rewrite the key range, because a data file is missing"))
    }
}

pub(super) fn too_many_attempts() -> io::Error {
    io::Error::other("cannot rewrite the key range after too many retries: compaction kept replacing its data files")
}

/// Estimates the size of the records of `parts` in the token range `tokens`, in bytes.
pub(super) fn stored_bytes<'a, D: RunDisk>(parts: impl Iterator<Item = &'a Part<D>>, tokens: TokenRange) -> u64 {
    parts.filter(|part| part.counts_in(tokens)).map(|part| part.run.weight(tokens, 0).total()).sum()
}

/// True if `parts` may have a record in the token range `tokens`. False means that they certainly have none.
pub(super) fn has_records<'a, D: RunDisk>(parts: impl Iterator<Item = &'a Part<D>>, tokens: TokenRange) -> bool {
    let sources = parts.filter(|part| part.counts_in(tokens)).map(|part| part.source(&[tokens]));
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
