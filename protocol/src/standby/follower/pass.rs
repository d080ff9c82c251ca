//! One pass over a range of tokens: a merge of the pages of all shards of the primary, in the order of tokens.
//!
//! ```text
//! first token ────── committed ────── frontier ────── last token
//!             cursors are set   marks are resolved,    sources read on,
//!                               objects are merged     at most two pages ahead
//! ```
//! The *frontier* is the token that all sources have reached. A mark before it whose object no source has sent is
//! fetched from its own source. So a member may fail at any time: the others then deliver its objects.

mod copies;
mod source;

use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet};

use super::actions::Actions;
use super::contacts::Primary;
use super::problem::LinkProblem;
use crate::causality::Hlc;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::probe;
use crate::ring::{Token, TokenRange, VNode};
use crate::standby::limits::{
    KNOWN_MARKS_MAX, LANE_BYTES_MAX, LANE_REQUESTS_MAX, PULL_BYTES_MAX, PULL_BYTES_MIN, PULL_ITEMS_MAX,
};
use crate::standby::{
    ObjectMark, PullPosition, PullQuery, PullSelection, PullSince, RingCoverage, StandbyCursor, StandbyReply,
};
use crate::topology::site::{PrimaryLink, SiteRole};
use crate::topology::{Member, Topology};
use crate::watch::feed::Watermark;
use copies::PendingCopies;
use source::{PassSource, SourceReply};

pub(super) struct PassContext<'a> {
    pub(super) own: &'a Topology,
    pub(super) link: &'a PrimaryLink,
    /// The number of shards of this node.
    pub(super) shards: NonZeroU16,
    pub(super) primary: &'a mut Primary,
    pub(super) coverage: &'a mut RingCoverage,
    pub(super) actions: &'a mut Actions,
    pub(super) grant: Hlc,
    /// How far the whole standby is.
    pub(super) as_of: Hlc,
    pub(super) now: Now,
}

/// The state that a pass leaves to the next one over the same range.
#[derive(Debug, Default)]
pub(super) struct PassMemory {
    /// The position of each shard, with the number of shards that its node had.
    positions: BTreeMap<PeerShard, (PullPosition, NonZeroU16)>,
    /// The replicas of a write log it at slightly different times, so its marks may come one pass after its object.
    known: BTreeSet<ObjectMark>,
    /// The epoch of a paused primary in which all its members have answered.
    has_read_all: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Pass {
    range: TokenRange,
    /// The epochs of the standby and of the primary.
    epochs: (u64, u64),
    asked_at: Hlc,
    base: StandbyCursor,
    /// The shards of the members that have not failed.
    sources: Vec<PassSource>,
    /// The members that are not asked or have failed. It includes those in `undone`.
    passed_over: Vec<NodeId>,
    undone: Vec<NodeId>,
    /// The marks of the objects that this pass has received.
    known: BTreeSet<ObjectMark>,
    pub(super) copies: PendingCopies,
    /// The first token whose cursor is not set yet; `None` at the end.
    committed: Option<Token>,
    follows_full_read: bool,
}

impl Pass {
    pub(super) fn new(range: TokenRange, memory: &PassMemory, cx: &PassContext<'_>) -> Pass {
        let (primary, bits) = (&cx.primary.topology, cx.primary.topology.vnode_bits);
        let (mut sources, mut passed_over) = (Vec::new(), Vec::new());
        for member in &primary.members {
            let node = member.id();
            let Some(shards) = cx.primary.shards_to_ask(node).filter(|_| primary.lost(member).is_none()) else {
                passed_over.push(node);
                continue;
            };
            let vnodes = (bits.vnode(range.first).0..=bits.vnode(range.last).0).map(VNode);
            let owners: BTreeSet<ShardIndex> = vnodes.map(|vnode| bits.shard_of(vnode, shards)).collect();
            sources.extend(
                owners.into_iter().map(|shard| PassSource::new(PeerShard { node, shard }, shards, range.first)),
            );
        }
        Pass {
            range,
            epochs: (cx.own.epoch, primary.epoch),
            asked_at: cx.now.wall,
            base: cx.coverage.least(range),
            sources,
            passed_over,
            undone: Vec::new(),
            known: BTreeSet::new(),
            copies: PendingCopies::default(),
            committed: Some(range.first),
            follows_full_read: memory.has_read_all == Some(primary.epoch),
        }
    }

    pub(super) fn range(&self) -> TokenRange {
        self.range
    }

    pub(super) fn is_outdated(&self, cx: &PassContext<'_>) -> bool {
        self.epochs != (cx.own.epoch, cx.primary.topology.epoch)
    }

    pub(super) fn has_request(&self, id: u64) -> bool {
        self.sources.iter().any(|source| source.request == Some(id)) || self.copies.has_request(id)
    }

    pub(super) fn on_reply(&mut self, id: u64, reply: Result<StandbyReply, String>, now: Instant) {
        if let Some(source) = self.sources.iter_mut().find(|source| source.request == Some(id)) {
            source.on_reply(reply, now);
        }
    }

    /// Handles the replies that have arrived, and sends the next requests. Returns true if the pass is complete.
    pub(super) fn step(&mut self, memory: &PassMemory, cx: &mut PassContext<'_>) -> bool {
        self.drop_failed(cx);
        self.take_pages(cx);
        self.copies.send((self.epochs.0, cx.grant), cx.actions, cx.now.instant);
        let frontier = self.sources.iter().filter_map(|source| source.next).min();
        self.resolve_marks(frontier, memory, cx.now.instant);
        self.ask(frontier, memory, cx);
        self.commit(cx);
        self.committed.is_none()
    }

    /// Leaves the results of a complete pass in `memory`. Returns an error if the pass has not advanced the standby.
    pub(super) fn end(self, memory: &mut PassMemory, cx: &mut PassContext<'_>) -> Result<(), LinkProblem> {
        let has_majority = self.has_majority(cx);
        memory.has_read_all = self.has_read_all(cx).then_some(self.epochs.1);
        memory.positions.retain(|to, _| cx.primary.view.ring.node(to.node).is_some());
        for source in &self.sources {
            memory.positions.extend(source.first.as_ref().map(|first| (source.to, (first.position, source.shards))));
            cx.primary.on_success(source.to.node);
        }
        memory.known = self.known;
        match has_majority {
            true => Ok(()),
            false if self.undone.is_empty() => Err(LinkProblem::NoMajority(cx.primary.failure())),
            false => Err(LinkProblem::Restored),
        }
    }

    fn drop_failed(&mut self, cx: &mut PassContext<'_>) {
        for source in &mut self.sources {
            cx.primary.seems_outdated |= core::mem::take(&mut source.has_other_epoch);
            match &source.reply {
                Some(SourceReply::Failed(reason)) => cx.primary.on_failure(source.to, reason, cx.now.instant),
                Some(SourceReply::Undone) => self.undone.push(source.to.node),
                Some(SourceReply::Page(_)) | None => continue,
            }
            self.passed_over.push(source.to.node);
        }
        self.sources.retain(|source| !self.passed_over.contains(&source.to.node));
    }

    /// Takes the pages of the members whose shards have all replied. Only one of them can tell that it was restored.
    fn take_pages(&mut self, cx: &PassContext<'_>) {
        let is_unheard = |source: &&PassSource| source.first.is_none() && source.reply.is_none();
        let unheard: BTreeSet<NodeId> = self.sources.iter().filter(is_unheard).map(|source| source.to.node).collect();
        for source in self.sources.iter_mut().filter(|source| !unheard.contains(&source.to.node)) {
            let Some(SourceReply::Page(mut page)) = source.reply.take() else { continue };
            let mut objects = core::mem::take(&mut page.objects);
            objects.retain(|keyed| self.known.insert(ObjectMark::of(keyed)));
            self.copies.add(objects, (cx.own.vnode_bits, cx.shards), cx.now.instant);
            source.advance(page);
        }
    }

    /// Drops the marks whose objects have arrived, and prepares a fetch of the others that are before the frontier.
    fn resolve_marks(&mut self, frontier: Option<Token>, memory: &PassMemory, now: Instant) {
        let bound = frontier.map(|frontier| ObjectMark::new(frontier, 0));
        let is_due = |mark: &ObjectMark| bound.is_none_or(|bound| *mark < bound);
        for index in 0..self.sources.len() {
            let source = &mut self.sources[index];
            if source.fetch.is_some() || !source.is_idle(now) || !source.marks.front().is_some_and(is_due) {
                continue;
            }
            let due: Vec<ObjectMark> = source.marks.drain(..source.marks.partition_point(is_due)).collect();
            let is_unknown = |mark: &ObjectMark| !self.known.contains(mark) && !memory.known.contains(mark);
            let unknown = due.into_iter().filter(|mark| is_unknown(mark) && !is_planted(Planted::MarksIgnored));
            let fetches = || self.sources.iter().filter_map(|source| source.fetch.as_ref());
            // A mark that another source is fetching waits for the result.
            let (mut waiting, mut wanted): (Vec<_>, Vec<_>) =
                unknown.partition(|mark| fetches().any(|(marks, _)| marks.binary_search(mark).is_ok()));
            waiting.extend(wanted.drain(wanted.len().min(PULL_ITEMS_MAX)..));
            waiting.sort_unstable();
            let source = &mut self.sources[index];
            waiting.into_iter().rev().for_each(|mark| source.marks.push_front(mark));
            source.fetch = (!wanted.is_empty()).then_some((wanted, self.range.first));
        }
        if probe::small(KNOWN_MARKS_MAX) < self.known.len()
            && let Some(open) = self.sources.iter().filter_map(PassSource::first_open).min()
        {
            self.known = self.known.split_off(&ObjectMark::new(open, 0));
        }
    }

    fn ask(&mut self, frontier: Option<Token>, memory: &PassMemory, cx: &mut PassContext<'_>) {
        let bytes_max = (LANE_BYTES_MAX / self.sources.len().max(1)).clamp(PULL_BYTES_MIN, PULL_BYTES_MAX) as u32;
        let in_progress = self.sources.iter().filter(|source| source.request.is_some()).count();
        let mut free =
            if self.copies.bytes() < LANE_BYTES_MAX { LANE_REQUESTS_MAX.saturating_sub(in_progress) } else { 0 };
        for source in self.sources.iter_mut().filter(|source| source.is_idle(cx.now.instant)) {
            let is_near = Some(source.paged_from) <= frontier && source.marks.len() <= 2 * PULL_ITEMS_MAX;
            let known = memory.positions.get(&source.to).filter(|(_, shards)| *shards == source.shards);
            let position = known.map(|(position, _)| *position);
            let (first, selection) = match (&source.fetch, source.next) {
                _ if free == 0 => break,
                (Some((marks, first)), _) => {
                    let mut prefixes: Vec<u64> = marks.iter().map(|mark| mark.prefix).collect();
                    prefixes.dedup();
                    match position {
                        Some(position) => (*first, PullSelection::ChangedPrefixes((position, prefixes))),
                        None => (*first, PullSelection::Prefixes(prefixes)),
                    }
                }
                (None, Some(first)) if is_near => {
                    let since = PullSince {
                        position,
                        watermark: self.base.watermark_of(source.to.node),
                        horizon: self.base.horizon,
                        passed_over: self.passed_over.clone(),
                    };
                    (first, PullSelection::Changes(since))
                }
                (None, _) => continue,
            };
            let (tokens, keyspaces) = (TokenRange { first, ..self.range }, cx.link.keyspaces.clone());
            let progress = (cx.own.cluster_id, cx.as_of);
            let fill = |query| PullQuery { tokens, keyspaces, selection, bytes_max, progress, ..query };
            source.request = cx.primary.pull((source.to, source.shards), cx.actions, fill);
            free -= 1;
        }
    }

    /// Sets the cursor of the tokens that are completely copied.
    fn commit(&mut self, cx: &mut PassContext<'_>) {
        let copying = self.copies.first().filter(|_| !is_planted(Planted::CursorBeforeCopies));
        let open = self.sources.iter().filter_map(PassSource::first_open).chain(copying).min();
        let Some(first) = self.committed.filter(|first| open.is_none_or(|open| *first < open)) else { return };
        self.committed = open;
        let has_majority = self.has_majority(cx);
        if has_majority || self.undone.is_empty() {
            let range = TokenRange { first, last: open.map_or(self.range.last, |open| Token(open.0 - 1)) };
            cx.coverage.improve(range, &self.cursor(has_majority, cx));
        }
    }

    fn cursor(&self, has_majority: bool, cx: &PassContext<'_>) -> StandbyCursor {
        let (mut cursor, epoch) = (self.base.clone(), self.epochs.1);
        cursor.members.retain(|(node, _)| cx.primary.view.ring.node(*node).is_some());
        self.undone.iter().for_each(|node| cursor.forget(*node));
        for shards in self.sources.chunk_by(|one, other| one.to.node == other.to.node) {
            let times = shards.iter().map(|source| source.first.as_ref().map_or(Hlc(0), |first| first.watermark));
            if let Some(time) = times.min().filter(|time| *time != Hlc(0)) {
                cursor.set_watermark(shards[0].to.node, Watermark { epoch, time });
            }
        }
        if has_majority {
            let firsts = || self.sources.iter().filter_map(|source| source.first.as_ref());
            // If this node's clock is ahead, that of the primary limits the claim.
            let wall = firsts().map(|first| first.wall).max().filter(|wall| *wall != Hlc(0));
            cursor.as_of = cursor.as_of.max(wall.map_or(self.asked_at, |wall| wall.min(self.asked_at)));
            (cursor.epoch, cursor.horizon) = (epoch, cursor.horizon.max(cx.primary.topology.sweeps.horizon.time));
            cursor.latest = firsts().map(|first| first.latest).max().unwrap_or_default();
            cursor.drained = if self.follows_full_read && self.has_read_all(cx) { epoch } else { 0 };
        }
        cursor
    }

    fn has_majority(&self, cx: &PassContext<'_>) -> bool {
        let view = &cx.primary.view;
        let is_own = |vnode: VNode| view.ring.bits().tokens(vnode).intersection(self.range).is_some();
        self.passed_over.is_empty()
            || is_planted(Planted::ClaimNeedsNoMajority)
            || view
                .vnodes_without_quorum(|vnode, node| !is_own(vnode) || !self.passed_over.contains(&node))
                .next()
                .is_none()
    }

    fn has_read_all(&self, cx: &PassContext<'_>) -> bool {
        let primary = &cx.primary.topology;
        matches!(primary.site.role, SiteRole::Paused(_))
            && primary.present().map(Member::id).all(|node| !self.passed_over.contains(&node))
    }
}
