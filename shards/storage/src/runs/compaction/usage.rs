//! Tracks how much of a run is live, and punches holes to free the rest.

use crate::disk::{DiskFile, run_ready};
use crate::keys::token_at;
use crate::limits::{FREE_STEP_BYTES, PAGE_BYTES};
use crate::runs::RunDisk;
use crate::runs::file::format::entries;
use crate::runs::file::read_ahead::ReadAhead;
use crate::runs::file::run::Run;
use core::ops::Range;
use rondo_protocol::ring::{Token, TokenRange};
use std::io;

const PAGE: u64 = PAGE_BYTES as u64;

#[derive(Clone, Debug)]
pub(in crate::runs) struct Usage {
    /// The token ranges in which compaction has not replaced this run. Each comes with the byte range of its records in
    /// the file.
    extents: Vec<(TokenRange, Range<u64>)>,
    /// The estimated bytes of this run's records that newer runs have superseded.
    pub(in crate::runs) dead_bytes: u64,
    /// True once this run is included in the garbage estimates. The records that it overwrites have then been added to
    /// the `dead_bytes` of older runs.
    pub(in crate::runs) is_counted: bool,
    /// The token ranges whose records are still on disk. The rest of the file's records have been freed by punching
    /// holes.
    unpunched: Vec<TokenRange>,
    pub(in crate::runs) punched_bytes: u64,
    /// Set before the store removes the run's name. A name that the file has afterwards is someone else's.
    pub(in crate::runs) is_removed: bool,
}

impl Usage {
    pub(in crate::runs) fn whole(tokens: TokenRange, records: Range<u64>) -> Usage {
        let (extents, unpunched) = (vec![(tokens, records)], vec![tokens]);
        Usage { extents, dead_bytes: 0, is_counted: false, unpunched, punched_bytes: 0, is_removed: false }
    }

    /// Returns the size in bytes of the file's records, excluding the token ranges that compaction has replaced.
    pub(in crate::runs) fn bytes(&self) -> u64 {
        self.extents.iter().map(|(_, records)| records.end.saturating_sub(records.start)).sum()
    }
}

/// The size of a set of records, split into live bytes and dead bytes that compaction would drop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::runs) struct Weight {
    pub(in crate::runs) live: u64,
    pub(in crate::runs) dead: u64,
}

impl Weight {
    pub(in crate::runs) fn total(self) -> u64 {
        self.live + self.dead
    }
}

impl core::iter::Sum for Weight {
    fn sum<I: Iterator<Item = Weight>>(weights: I) -> Weight {
        weights.fold(Weight::default(), |sum, more| Weight { live: sum.live + more.live, dead: sum.dead + more.dead })
    }
}

fn scaled(bytes: u64, part: u64, whole: u64) -> u64 {
    (u128::from(bytes) * u128::from(part) / u128::from(whole.max(1))) as u64
}

impl<D: RunDisk> Run<D> {
    /// Updates the space accounting of this run after compaction has replaced part of it. `live` lists the remaining
    /// token ranges, whose byte ranges are looked up. The garbage estimate shrinks in proportion, assuming that garbage
    /// is evenly distributed.
    pub(in crate::runs) fn measure(&self, live: &[TokenRange]) -> io::Result<()> {
        let extents = self.extents_of(live)?;
        let mut usage = self.usage();
        let before = usage.bytes();
        usage.extents = extents;
        usage.dead_bytes = scaled(usage.dead_bytes, usage.bytes(), before);
        Ok(())
    }

    fn extents_of(&self, live: &[TokenRange]) -> io::Result<Vec<(TokenRange, Range<u64>)>> {
        let known = self.usage().extents.clone();
        let extent = |tokens: &TokenRange| match known.binary_search_by_key(tokens, |(tokens, _)| *tokens) {
            Ok(at) => Ok(known[at].clone()),
            Err(_) => self.records_of(*tokens).map(|records| (*tokens, records)),
        };
        live.iter().map(extent).collect()
    }

    /// Returns the byte range in the file that holds the records within `tokens`. The range is slightly too wide if a
    /// block of the key index is damaged.
    fn records_of(&self, tokens: TokenRange) -> io::Result<Range<u64>> {
        let stretches = self.stretches_in(tokens);
        if stretches.is_empty() {
            return Ok(PAGE..PAGE);
        }
        let first_offset = |at: usize, is_wanted: &dyn Fn(Token) -> bool, if_damaged: usize| {
            let summary = match self.whole_summary(at, &mut ReadAhead::default()) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(self.records_at(if_damaged)),
                summary => summary?,
            };
            let found = entries(&summary).find(|(key, _)| is_wanted(token_at(key)));
            io::Result::Ok(found.map_or(self.records_at(at + 1), |(_, entry)| entry.spot.offset))
        };
        let start = first_offset(stretches.start, &|token| tokens.first <= token, stretches.start)?;
        Ok(start..first_offset(stretches.end - 1, &|token| tokens.last < token, stretches.end)?)
    }

    fn records_at(&self, stretch: usize) -> u64 {
        self.stretches().get(stretch).map_or(self.footer().summary_at, |stretch| stretch.records_at)
    }

    /// Estimates the file offset of the record with this token, by interpolating within its block of keys.
    fn estimate_offset(&self, token: Token) -> u64 {
        let Some(at) = self.stretch_of(token) else { return PAGE };
        let (TokenRange { first, last }, start) = (self.tokens_of(at), self.records_at(at));
        let part = ((token.0 - first.0) as f64 / (last.0.saturating_sub(first.0) as f64).max(1.0)).min(1.0);
        start + (part * self.records_at(at + 1).saturating_sub(start) as f64) as u64
    }

    /// Estimates the live bytes and the garbage bytes of this run within `tokens`. Ignores token ranges that compaction
    /// has already replaced.
    pub(in crate::runs) fn weight(&self, tokens: TokenRange, horizon: u64) -> Weight {
        let usage = self.usage();
        let extents = &usage.extents[usage.extents.partition_point(|(extent, _)| extent.last < tokens.first)..];
        let bytes_of = |(extent, records): &(TokenRange, Range<u64>)| {
            let start = if tokens.first <= extent.first { records.start } else { self.estimate_offset(tokens.first) };
            let end = if extent.last <= tokens.last { records.end } else { self.estimate_offset(tokens.last) };
            end.min(records.end).saturating_sub(start.max(records.start))
        };
        let bytes: u64 = extents.iter().take_while(|(extent, _)| extent.first <= tokens.last).map(bytes_of).sum();
        // Round the purgeable bytes up to whole pages. The next line compares them with the size of the file's records
        // section, which is padded to a page boundary.
        let purgeable = self.expiry().map_or(0, |expiry| expiry.due(horizon).bytes).next_multiple_of(PAGE);
        let purgeable = scaled(purgeable, bytes, self.footer().summary_at.saturating_sub(PAGE));
        let dead = bytes.min(scaled(usage.dead_bytes, bytes, usage.bytes()) + purgeable);
        Weight { live: bytes - dead, dead }
    }

    /// Estimates the number of deleted or expiring objects that cannot be purged yet at the time `horizon`.
    pub(in crate::runs) fn objects_awaiting_purge(&self, horizon: u64) -> u64 {
        let all = self.footer().purgeable.waiting(horizon);
        all.saturating_sub(self.expiry().map_or(0, |expiry| expiry.due(horizon).objects))
    }

    /// True if holes can be punched into the run's file. False if the file system lacks support, a backup is reading
    /// the file, or another shard or a snapshot has a hard link to it.
    pub(in crate::runs) fn may_punch(&self) -> bool {
        let has_one_name =
            run_ready(self.file().punch(self.file_bytes().next_multiple_of(PAGE) + 2 * PAGE, PAGE)).is_ok();
        // In this order, the one name was this run's, even if another thread removes it meanwhile.
        has_one_name && (!self.usage().is_removed)
    }

    /// Frees disk space by punching holes over the records and key index entries outside the token ranges `live`. The
    /// caller must ensure that no reader still needs that data. `after_step` may pause between two steps of a large hole.
    pub(in crate::runs) fn punch(&self, live: &[TokenRange], after_step: &dyn Fn() -> bool) -> io::Result<()> {
        if self.usage().unpunched == live || self.stretches().is_empty() || !self.may_punch() {
            return Ok(());
        }
        let summary_at = |at: usize| self.stretches().get(at).map_or(self.footer().directory_at, |row| row.summary_at);
        let summaries = live.iter().map(|tokens| self.stretches_in(*tokens));
        let summaries = summaries.map(|stretches| summary_at(stretches.start)..summary_at(stretches.end));
        let records = self.extents_of(live)?.into_iter().map(|(_, records)| records);
        let end = self.footer().directory_at;
        let (mut free_from, mut punched_bytes) = (PAGE, 0);
        for used in records.chain(summaries).filter(|used| !used.is_empty()).chain(core::iter::once(end..end)) {
            let mut hole = free_from.next_multiple_of(PAGE)..used.start / PAGE * PAGE;
            while hole.start + FREE_STEP_BYTES < hole.end {
                run_ready(self.file().punch(hole.start, FREE_STEP_BYTES))?;
                hole.start += FREE_STEP_BYTES;
                punched_bytes += FREE_STEP_BYTES;
                if !after_step() {
                    break;
                }
            }
            if !hole.is_empty() {
                run_ready(self.file().punch(hole.start, hole.end - hole.start))?;
                punched_bytes += hole.end - hole.start;
            }
            free_from = free_from.max(used.end);
        }
        let mut usage = self.usage();
        usage.unpunched = live.to_vec();
        usage.punched_bytes = punched_bytes;
        Ok(())
    }

    /// Frees the records of a removed run step by step, for as long as `after_step` returns true. Closing the file frees
    /// the rest at once. A file that other shards have inherited too is left alone, because they may still read it.
    pub(in crate::runs) fn discard(&self, after_step: &dyn Fn() -> bool) {
        let steps = if self.name.shared.is_none() { self.footer().summary_at / FREE_STEP_BYTES } else { 0 };
        for step in 0..steps {
            let hole = (step * FREE_STEP_BYTES).max(PAGE)..(step + 1) * FREE_STEP_BYTES;
            if run_ready(self.file().discard(hole.start, hole.end - hole.start)).is_err() || !after_step() {
                return;
            }
        }
    }
}
