//! Decides which pulls a pass sends next, within its share of the member's window.
//!
//! Each shard first gets one pull for the whole range, which is all that a standby needs while it keeps up. The tokens
//! that do not fit are read in [spans](super::spans), the lowest first, and no further ahead than the share holds. So
//! the cursor follows closely, and a new epoch loses little.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::source::{PassSource, ReadStage, SourceRead};
use super::spans::{PageDensity, SourceLayout};
use super::{Pass, PassContext, PassMemory};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::{Token, TokenRange};
use crate::standby::limits::{MARK_PAGES_MAX, PULL_BYTES_MAX, PULL_BYTES_MIN, PULL_ITEMS_MAX, SOURCE_PULLS_MAX};
use crate::standby::{PullQuery, PullSelection, PullSince};

/// How far ahead a pass may read in this step.
#[derive(Clone, Copy, Debug)]
struct ReadAhead {
    /// The last token at which a read may go on, or a span begin. `None` if only fetches may be sent.
    start_max: Option<Token>,
    /// The token at which spans end. It is well beyond `start_max`, or they would shrink to the step of the cursor.
    reach: Token,
}

impl Pass {
    pub(super) fn ask(&mut self, memory: &PassMemory, cx: &mut PassContext<'_>) {
        let (now, (share, pulls_max)) = (cx.now.instant, cx.window.share());
        let Some(ahead) = self.read_ahead(share) else { return };
        let asked = || self.sources.iter().flat_map(PassSource::asked);
        let mut pulls = asked().count();
        let mut bytes = asked().map(|read| read.bytes_max).sum::<usize>() + self.copies.bytes();
        let entry = |(index, source): (usize, &PassSource)| {
            source.is_ready(now).then(|| next_start(source, ahead))?.map(|start| Reverse((start, index)))
        };
        let mut due: BinaryHeap<_> = self.sources.iter().enumerate().filter_map(entry).collect();
        while let Some(Reverse((start, index))) = due.pop().filter(|_| pulls < pulls_max && cx.window.is_open(now)) {
            // The first pages are sized to fit together, and a member counts only when all its shards have sent one.
            let is_first = self.sources[index].first.is_none();
            // Gathered objects wait for the lowest read, so they must not keep it from being sent.
            let is_awaited = pulls == 0 && self.copies.released_bytes() == 0;
            if !is_first && !is_awaited && (share <= bytes || !cx.window.has_room()) {
                continue;
            }
            bytes += self.send_read(index, (start, ahead.reach), memory, cx);
            pulls += 1;
            due.extend(entry((index, &self.sources[index])).filter(|Reverse((next, _))| start < *next));
        }
    }

    /// `None` if all is read.
    fn read_ahead(&self, share: usize) -> Option<ReadAhead> {
        let open = self.sources.iter().filter_map(PassSource::first_open).min()?;
        let frontier = self.frontier();
        // The read at the frontier always goes on, unless the pass waits for fetches.
        let needed = frontier.filter(|_| !self.sources.iter().any(|source| source.has_marks_before(frontier)));
        // The marks beyond the frontier stay in memory.
        let marks: usize = self.sources.iter().map(|source| source.marks.len()).sum();
        let mut may_lead = marks <= MARK_PAGES_MAX * probe::small(PULL_ITEMS_MAX);
        if is_planted(Planted::CopyHasNoWindow) {
            may_lead = false;
        }
        let start_max = needed.max(may_lead.then(|| self.density.reach(open, share / 2)));
        Some(ReadAhead { start_max, reach: self.density.reach(start_max.unwrap_or(open), share / 2) })
    }

    /// Sends the read of a source that begins at `start`, and returns the size of its page.
    fn send_read(
        &mut self,
        index: usize,
        (start, reach): (Token, Token),
        memory: &PassMemory,
        cx: &mut PassContext<'_>,
    ) -> usize {
        let is_due = |read: &SourceRead| matches!(read.stage, ReadStage::Due) && read.first_open() == start;
        if !self.sources[index].reads.iter().any(is_due) {
            self.add_span(index, TokenRange { first: start, ..self.range }, reach, cx);
        }
        let source = &self.sources[index];
        let Some((place, read)) = source.reads.iter().enumerate().find(|(_, read)| is_due(read)) else { return 0 };
        if source.asked().next().is_some() {
            probe::reach(Probe::StandbyPullsOverlap);
        }
        let (tokens, bytes_max, selection) = (read.tokens, read.bytes_max, self.selection(source, read, memory));
        let (keyspaces, progress) = (cx.link.keyspaces.clone(), (cx.own.cluster_id, cx.as_of));
        let complete =
            |query| PullQuery { tokens, keyspaces, selection, bytes_max: bytes_max as u32, progress, ..query };
        if let Some(id) = cx.primary.pull((source.to, source.shards), cx.actions, complete) {
            cx.window.on_pull(id, bytes_max, cx.now.instant);
            self.requests.insert(id, source.to);
            self.sources[index].reads[place].stage = ReadStage::Asked(id);
        }
        bytes_max
    }

    /// Gives a source the next span of `rest`.
    fn add_span(&mut self, index: usize, rest: TokenRange, reach: Token, cx: &PassContext<'_>) {
        let (source, (share, _)) = (&self.sources[index], cx.window.share());
        let layout = SourceLayout {
            view: &cx.primary.view,
            passed_over: &self.passed_over,
            node: source.to.node,
            vnodes: &source.vnodes,
        };
        let page_bytes = (share / SOURCE_PULLS_MAX).clamp(PULL_BYTES_MIN, PULL_BYTES_MAX);
        let (tokens, density) = match source.first {
            None => (rest, PageDensity::assumed(self.range, share / 2)),
            Some(_) => (layout.span(rest, reach, page_bytes, self.density), self.density),
        };
        let bytes_max = layout.page_bytes(tokens, density);
        self.sources[index].add_span(tokens, bytes_max, self.range.last);
    }

    fn selection(&self, source: &PassSource, read: &SourceRead, memory: &PassMemory) -> PullSelection {
        // With another number of shards, this shard has other keys and another log.
        let known = memory.positions.get(&source.to).filter(|(_, shards)| *shards == source.shards);
        let position = known.map(|(position, _)| *position);
        let mut prefixes: Vec<u64> = read.fetched.iter().map(|mark| mark.prefix).collect();
        prefixes.dedup();
        match position {
            _ if read.is_span() => PullSelection::Changes(PullSince {
                position,
                watermark: self.base.watermark_of(source.to.node),
                horizon: self.base.horizon,
                passed_over: self.passed_over.clone(),
            }),
            Some(position) => PullSelection::ChangedPrefixes((position, prefixes)),
            None => PullSelection::Prefixes(prefixes),
        }
    }
}

/// The first token of the read that `source` would send next.
fn next_start(source: &PassSource, ahead: ReadAhead) -> Option<Token> {
    let is_near = |start: &Token| source.first.is_none() || Some(*start) <= ahead.start_max;
    let due = source.reads.iter().filter(|read| matches!(read.stage, ReadStage::Due));
    let due = due.filter(|read| !read.is_span() || is_near(&read.tokens.first));
    due.map(SourceRead::first_open).chain(source.rest.filter(is_near)).min()
}
