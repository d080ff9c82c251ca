//! Makes all readers agree on the blocks that cannot be read, and removes those blocks after their repair.
//!
//! A block is unreadable if both its index and its records fail, so that its keys are unknown. A disk may return it
//! again later. If readers simply tried again, repair could find nothing missing, and a merge then lose the keys.
//!
//! ```text
//! a read fails ──► marked ──report──► the wound is durable ──repair ends──► replaced by an empty run ──► the wound ends
//! ```
//! Invariants:
//!
//! 1. No reader gets the content of a marked block. Scans report a gap, and gets an error.
//! 2. Nothing is published that has copied from a marked block, even if it has read the block before.
//! 3. A block is removed only after a repair that began after its report, and the wound ends only after that.
//!
//! The marks need not be durable. After a restart the wound is still there, so repair begins again. Keys without another
//! replica are never repaired, so their blocks stay, and a start finds them intact if the error has passed.

use super::RunDisk;
use super::name::Area;
use super::run_set::{Part, RunSet};
use super::state::StoreState;
use rondo_protocol::ring::TokenRange;
use std::io;

impl<D: RunDisk> Part<D> {
    /// The live tokens of the blocks that are marked, and whose report has a number below `reports`.
    fn marked_tokens(&self, reports: u64) -> Vec<TokenRange> {
        let mut marked: Vec<TokenRange> = Vec::new();
        for stretch in self.run.marked_stretches(reports) {
            let tokens = self.run.tokens_of(stretch);
            match marked.last_mut().filter(|left| left.last.successor() == Some(tokens.first)) {
                Some(left) => left.last = tokens.last,
                None => marked.push(tokens),
            }
        }
        self.source(&marked).tokens
    }
}

impl<D: RunDisk> RunSet<D> {
    /// True if a run in `area` has a marked block that is live in one of `ranges`.
    pub(super) fn has_marks_in(&self, area: Area, ranges: &[TokenRange]) -> bool {
        let mut marked =
            self.within(area).filter(|part| part.run.has_marks()).flat_map(|part| part.marked_tokens(u64::MAX));
        marked.any(|tokens| ranges.iter().any(|range| range.intersection(tokens).is_some()))
    }

    /// The last position that a merge must stay above, so that it meets no marked block and splits no run by age. It is
    /// 0 if no block is marked.
    pub(super) fn last_marked_position(&self) -> u32 {
        let areas = || self.parts.iter().map(|part| part.run.name.area);
        let marked = self.parts.iter().filter(|part| part.run.has_marks() && !part.marked_tokens(u64::MAX).is_empty());
        let mut last = marked.map(|part| part.run.name.area.last).max().unwrap_or(0);
        while let Some(area) = areas().find(|area| area.first <= last && last < area.last) {
            last = area.last;
        }
        last
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Replaces each block that was reported by an empty run. Older versions of its keys then count, as they did for
    /// the scans of repair.
    pub(super) fn remove_unreadable(&self) -> io::Result<()> {
        let (run_set, reports) = (self.run_set(), self.findings.taken());
        for part in run_set.parts.iter().filter(|part| part.run.has_marks()) {
            for tokens in part.marked_tokens(reports) {
                self.replace_by_empty_run(Area { tokens, ..part.run.name.area })?;
            }
        }
        self.signal.wake();
        Ok(())
    }
}
