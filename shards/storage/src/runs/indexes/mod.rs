//! Keeps the Bloom filters and fences of the runs in memory, as far as [`residency`] allows. It loads those that fit,
//! rebuilds missing ones from the runs' summaries, and drops the rest.

pub(super) mod expiry;
pub(super) mod fences;
pub(super) mod index_files;
pub(super) mod outline;
pub(super) mod residency;
pub(super) mod stretch_lsns;

use super::RunDisk;
use super::file::format::entries;
use super::file::read_ahead::ReadAhead;
use super::file::run::Run;
use super::run_set::{Part, RunIndex, RunSet};
use super::state::StoreState;
use crate::filter::{FilterBuilder, RunFilter};
use crate::keys::token_at;
use crate::limits::MERGE_AHEAD_BYTES;
use index_files::{read_filter, read_outline, write_filter, write_outline};
use outline::{Outline, OutlineBuilder};
use residency::{IndexNeed, Residency, fit};
use rondo_protocol::ring::{Token, TokenRange};
use std::io;

impl<D: RunDisk> RunSet<D> {
    /// Decides which Bloom filters and sparse indexes of the runs to keep in memory, within `bytes_max` bytes. Block
    /// directories always stay in memory, and count against that limit.
    fn residency(&self, bytes_max: usize) -> Vec<Residency> {
        let need = |part: &Part<D>| {
            let (filter, fences) = part.run.index_bytes();
            IndexNeed { filter, fences, is_oldest: part.run.name.area.first == 1 }
        };
        let needs: Vec<IndexNeed> = self.parts.iter().map(need).collect();
        fit(&needs, bytes_max.saturating_sub(self.directory_bytes()))
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Loads or drops the Bloom filter and sparse index of each run to fit the memory limit. Missing ones are rebuilt
    /// only if `may_build` is set.
    pub(super) fn fit_indexes(&self, may_build: bool) -> io::Result<()> {
        let run_set = self.run_set();
        let (mut changed, mut outcome) = (Vec::new(), Ok(()));
        for (part, wanted) in run_set.parts.iter().zip(run_set.residency(self.index_bytes_max)) {
            if part.index.residency() == wanted && part.run.expiry().is_some() {
                continue;
            }
            match self.load_index(part, wanted, may_build) {
                Ok((index, was_built)) => {
                    changed.push((part.run.name.number, index));
                    // Publish a rebuilt index immediately: rebuilding is slow, and gets should not have to wait for the
                    // indexes of the other runs.
                    if was_built {
                        self.set_indexes(core::mem::take(&mut changed));
                    }
                }
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
        }
        self.set_indexes(changed);
        outcome
    }

    fn set_indexes(&self, changed: Vec<(u32, RunIndex)>) {
        if !changed.is_empty() {
            let _changing = self.change();
            self.publish(self.run_set().with_indexes(changed));
        }
    }

    /// Loads the Bloom filter and the sparse index of a run, or only the parts that `wanted` selects. The returned flag
    /// is true if either had to be rebuilt from the run's keys.
    fn load_index(&self, part: &Part<D>, wanted: Residency, may_build: bool) -> io::Result<(RunIndex, bool)> {
        let (run, RunIndex { filter, fences, .. }) = (&*part.run, part.index.clone());
        let mut filter = match wanted.has_filter {
            true => Some(filter).filter(|filter| !filter.is_missing()).or_else(|| read_filter(&self.disk, run)),
            false => Some(RunFilter::Missing),
        };
        let fences = fences.filter(|fences| wanted.thinning.is_some_and(|wanted| fences.thinning <= wanted));
        let needs_outline = run.expiry().is_none() || wanted.thinning.is_some() && fences.is_none();
        let mut outline = needs_outline.then(|| read_outline(&self.disk, run)).flatten();
        let is_built = may_build && (filter.is_none() || needs_outline && outline.is_none());
        if is_built {
            let (new_filter, new_outline) = self.build_index(part)?;
            if filter.is_none() {
                self.write_index_file(|disk| write_filter(disk, run, &new_filter));
                filter = Some(new_filter);
            }
            if needs_outline && outline.is_none() {
                self.write_index_file(|disk| write_outline(disk, run, &new_outline));
                outline = Some(new_outline);
            }
        }
        let filter = filter.unwrap_or(RunFilter::Missing);
        run.note_index(&filter, outline.as_ref());
        let fences = outline.map(|outline| outline.fences).or(fences);
        let fences = fences.zip(wanted.thinning).map(|(fences, thinning)| fences.thinned(thinning));
        Ok((RunIndex { filter, fences, is_filter_dropped: !wanted.has_filter }, is_built))
    }

    /// Calls `write` to save an index file. Does nothing on a full disk, where compaction needs the remaining space.
    /// The next startup rebuilds a skipped file.
    pub(super) fn write_index_file(&self, write: impl FnOnce(&D)) {
        if !self.is_full() {
            write(&self.disk);
        }
    }

    /// Builds the Bloom filter and the outline of a run from its key index. Both also cover keys that belong to other
    /// shards. The reason is that shards share these files through hard links after the shard count changes.
    fn build_index(&self, part: &Part<D>) -> io::Result<(RunFilter, Outline)> {
        let run = &*part.run;
        let mut filter = FilterBuilder::default();
        let mut outline = OutlineBuilder::new(token_span(part));
        let mut buffer = ReadAhead::new(MERGE_AHEAD_BYTES);
        for at in 0..run.stretches().len() {
            self.spend(self.limits.stretch_bytes as u64)?;
            let tokens = run.tokens_of(at);
            if !part.counts_in(tokens) {
                outline.skip();
                continue;
            }
            match run.whole_summary(at, &mut buffer) {
                Ok(summary) => entries(&summary).for_each(|(key, entry)| {
                    filter.add(token_at(key));
                    outline.add(token_at(key), &entry);
                }),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    filter.open(tokens);
                    outline.skip();
                }
                Err(error) => return Err(error),
            }
        }
        Ok((filter.finish(run.identity), outline.finish(run.identity, run.footer().summary_at)))
    }
}

/// Returns the narrowest token range that is known to contain all records of this run.
fn token_span<D: RunDisk>(part: &Part<D>) -> TokenRange {
    let run: &Run<D> = &part.run;
    let (Some(first), Some(last)) = (run.stretches().first(), run.stretches().len().checked_sub(1)) else {
        return run.name.area.tokens;
    };
    let is_readable = part.counts_in(run.tokens_of(last));
    let summary = is_readable.then(|| run.whole_summary(last, &mut ReadAhead::default()).ok()).flatten();
    let to = summary.and_then(|summary| entries(&summary).last().map(|(key, _)| token_at(key)));
    TokenRange { first: first.token, last: to.unwrap_or(Token::MAX) }
}
