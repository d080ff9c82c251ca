//! An immutable snapshot of a store's set of runs. Each change creates a new snapshot, and readers keep using the one
//! that they hold.

use super::RunDisk;
use super::file::run::Run;
use super::indexes::fences::Fences;
use super::indexes::residency::Residency;
use super::layout::Layout;
use super::merged::Source;
use super::name::{Area, RunName};
use crate::filter::{KeyFilter, RunFilter, RunView};
use crate::record::Lsn;
use crate::runs::RunHandle;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The in-memory index of a run: its Bloom filter and its fences.
#[derive(Clone, Debug)]
pub(super) struct RunIndex {
    pub(super) filter: RunFilter,
    pub(super) fences: Option<Fences>,
    /// True if the filter was dropped for lack of memory.
    pub(super) is_filter_dropped: bool,
}

impl RunIndex {
    pub(super) const MISSING: RunIndex =
        RunIndex { filter: RunFilter::Missing, fences: None, is_filter_dropped: false };

    pub(super) fn residency(&self) -> Residency {
        Residency {
            has_filter: !self.filter.is_missing(),
            thinning: self.fences.as_ref().map(|fences| fences.thinning),
        }
    }
}

/// One run in a snapshot of the store. Also holds the run's in-memory index, and the token ranges in which compaction
/// has not replaced it.
pub(super) struct Part<D: RunDisk> {
    pub(super) run: Arc<Run<D>>,
    /// The token ranges in which compaction has not replaced this run. Sorted, and never empty.
    pub(super) live: Vec<TokenRange>,
    pub(super) index: RunIndex,
}

impl<D: RunDisk> Part<D> {
    /// True if this run is still live, that is, not replaced by compaction, for any token in `tokens`.
    pub(super) fn counts_in(&self, tokens: TokenRange) -> bool {
        let next = self.live.get(self.live.partition_point(|live| live.last < tokens.first));
        next.is_some_and(|live| live.first <= tokens.last)
    }

    /// Predicts the token ranges in which this run stays live once a new run is added. `area` is the age and token
    /// range of the new run.
    fn live_after(&self, area: Area) -> Vec<TokenRange> {
        let own = self.run.name.area;
        if own.first < area.first || area.last < own.last {
            return self.live.clone();
        }
        self.live.iter().flat_map(|live| live.without(&[area.tokens])).collect()
    }

    /// Returns this run as an input for a k-way merge. The input is limited to those parts of `ranges` in which the run
    /// is live. `ranges` must be sorted.
    pub(super) fn source(&self, ranges: &[TokenRange]) -> Source<D> {
        let within =
            |range: &TokenRange| self.live.iter().filter_map(|live| live.intersection(*range)).collect::<Vec<_>>();
        Source { run: self.run.clone(), tokens: ranges.iter().flat_map(within).collect() }
    }
}

pub(super) struct RunSet<D: RunDisk> {
    /// The live runs. Runs with overlapping token ranges are ordered oldest first.
    pub(super) parts: Vec<Part<D>>,
    /// The names of the runs whose files are missing. Each stays listed until an empty run fills the gap that it left.
    pub(super) lost: Vec<RunName>,
    /// Maps each token range to the runs that are live in it, as indexes into `parts`.
    pub(super) layout: Arc<Layout>,
    /// The Bloom filters and sparse indexes of all runs in this set. The shard's thread uses this view to serve gets.
    pub(super) view: KeyFilter,
}

impl<D: RunDisk> RunSet<D> {
    /// Builds a set from `runs`, leaving out those that compaction has fully replaced. `generation` is the version of
    /// the store's content, which is passed to the [`KeyFilter`].
    pub(super) fn new(mut runs: Vec<(Arc<Run<D>>, RunIndex)>, mut lost: Vec<RunName>, generation: u64) -> RunSet<D> {
        runs.sort_unstable_by_key(|(run, _)| (run.name.area.last, run.name.number));
        let mut names: Vec<RunName> = runs.iter().map(|(run, _)| run.name).collect();
        if !lost.is_empty() {
            let all = [&names[..], &lost].concat();
            let mut live = Layout::of(&all, &[]).live(all.len()).into_iter().skip(names.len());
            lost.retain(|_| live.next().is_some_and(|live| !live.is_empty()));
        }
        let mut layout = Layout::of(&names, &lost);
        let parts = runs.into_iter().zip(layout.live(names.len())).filter(|(_, live)| !live.is_empty());
        let parts: Vec<Part<D>> = parts.map(|((run, index), live)| Part { run, live, index }).collect();
        if parts.len() < names.len() {
            names = parts.iter().map(|part| part.run.name).collect();
            layout = Layout::of(&names, &lost);
        }
        RunSet::assemble(parts, lost, Arc::new(layout), generation)
    }

    fn assemble(parts: Vec<Part<D>>, lost: Vec<RunName>, layout: Arc<Layout>, generation: u64) -> RunSet<D> {
        let view_of = |Part { run, index, .. }: &Part<D>| RunView {
            upto: run.footer().upto,
            filter: index.filter.clone(),
            records: index.fences.clone().map(|fences| (fences, run.clone() as Arc<dyn RunHandle>)),
            share: run.name.shared.map(|shared| shared.share),
            directory_bytes: size_of_val(run.stretches()),
        };
        let view = KeyFilter::of_runs(
            layout.clone(),
            parts.iter().map(view_of).collect(),
            generation,
            dictionary_bytes(&parts),
        );
        RunSet { parts, lost, layout, view }
    }

    /// Returns a copy of the set with `run` added. `changes_keys` is true if the new run changes the store's content,
    /// rather than only compacting it.
    pub(super) fn with_run(&self, run: Arc<Run<D>>, index: RunIndex, changes_keys: bool) -> RunSet<D> {
        let name = run.name;
        let runs = self.parts.iter().map(|part| (part.run.clone(), part.index.clone())).chain([(run, index)]);
        let generation = self.view.generation() + u64::from(changes_keys);
        let next = RunSet::new(runs.collect(), self.lost.clone(), generation);
        debug_assert!(
            self.parts.iter().all(|part| {
                next.live_tokens(part.run.name).iter().all(|tokens| tokens.without(&part.live).is_empty())
            }),
            "invariant 4 of the layout: {name} makes a replaced range of a run live again"
        );
        debug_assert!(
            next.live_tokens(name) == [name.area.tokens].as_slice()
                && self
                    .parts
                    .iter()
                    .all(|part| next.live_tokens(part.run.name) == part.live_after(name.area).as_slice()),
            "invariant 1 of the layout: {name} does not replace exactly the runs whose positions it has"
        );
        // Check that the new run leaves no gap, unless a lost file had already left one.
        debug_assert!(
            next.gaps().is_empty() || !self.gaps().is_empty(),
            "invariant 3 of the layout: {name} leaves a position without a run"
        );
        next
    }

    /// Returns the token ranges in which compaction has not replaced the run `name`. Empty if that run is not in the
    /// set.
    fn live_tokens(&self, name: RunName) -> &[TokenRange] {
        let order = |name: RunName| (name.area.last, name.number);
        match self.parts.binary_search_by_key(&order(name), |part| order(part.run.name)) {
            Ok(index) => &self.parts[index].live,
            Err(_) => &[],
        }
    }

    /// Returns a copy of the set in which some runs have new in-memory indexes. `changed` pairs a run's sequence number
    /// with its new index.
    pub(super) fn with_indexes(&self, changed: Vec<(u32, RunIndex)>) -> RunSet<D> {
        let mut changed: BTreeMap<u32, RunIndex> = changed.into_iter().collect();
        let part = |Part { run, live, index }: &Part<D>| Part {
            run: run.clone(),
            live: live.clone(),
            index: changed.remove(&run.name.number).unwrap_or_else(|| index.clone()),
        };
        let (parts, view) = (self.parts.iter().map(part).collect(), &self.view);
        RunSet::assemble(parts, self.lost.clone(), self.layout.clone(), view.generation())
    }

    /// Returns the sequence number of the newest checkpoint that any run covers, or 0 if there are no runs.
    pub(super) fn last_position(&self) -> u32 {
        self.parts.iter().map(|part| &part.run.name).chain(&self.lost).map(|name| name.area.last).max().unwrap_or(0)
    }

    /// The highest LSN that has been flushed to the runs. All records up to it are durable there.
    pub(super) fn upto(&self) -> Lsn {
        self.parts.iter().map(|part| part.run.footer().upto).max().unwrap_or_default()
    }

    /// Returns the gaps left by lost run files. Each gap gives the age and token range of the missing data,
    /// and the highest LSN that may be missing.
    pub(super) fn gaps(&self) -> Vec<(Area, Lsn)> {
        let run = |index: u32| &self.parts[index as usize].run;
        let gaps = self.layout.gaps(|index| run(index).name.area, self.last_position());
        gaps.into_iter().map(|(area, next)| (area, next.map_or(self.upto(), |next| run(next).footer().since))).collect()
    }

    /// Returns the live runs that overlap `area`, a range of checkpoints and tokens.
    pub(super) fn within(&self, area: Area) -> impl Iterator<Item = &Part<D>> {
        self.parts.iter().filter(move |part| {
            let own = part.run.name.area;
            area.first <= own.last && own.first <= area.last && part.counts_in(area.tokens)
        })
    }

    /// Returns the runs that may hold a key with this token, newest first, each with its index in `parts`.
    pub(super) fn with(&self, token: Token) -> impl Iterator<Item = (usize, &Arc<Run<D>>)> {
        self.view.runs_with(token).map(|index| (index, &self.parts[index].run))
    }

    /// The memory of the block directories and dictionaries, which are never dropped, in bytes.
    pub(super) fn directory_bytes(&self) -> usize {
        self.parts.iter().map(|part| size_of_val(part.run.stretches())).sum::<usize>() + dictionary_bytes(&self.parts)
    }
}

fn dictionary_bytes<D: RunDisk>(parts: &[Part<D>]) -> usize {
    let distinct: BTreeMap<usize, usize> = parts.iter().flat_map(|part| part.run.table().memory()).collect();
    distinct.values().sum()
}
