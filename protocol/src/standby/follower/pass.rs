//! One pass over a range of tokens: a merge of the pages of all shards of the primary, in the order of tokens.
//!
//! ```text
//! first token ────── committed ────── frontier ────── last token
//!             cursors are set   marks are resolved,    sources read on, as far as
//!                               objects are stored     the window allows (`asking`)
//! ```
//! A *source* is one shard of the primary. The *frontier* is the token that all sources have reached. A mark before it
//! whose object no source has sent is fetched from its own source. So a member may fail at any time: the others then
//! deliver its objects.
//!
//! For example, A, B and C are the replicas of the keys x and y. A is the first, and has missed the write of y:
//!
//! | Event | The pass |
//! |---|---|
//! | B sends the marks of x and y | keeps them, because A may still send their objects |
//! | A sends the object x | copies x |
//! | C sends the marks of x and y | moves the frontier past both keys, and drops the marks of x |
//! | | fetches y from B. The equal mark of C waits for the result. |
//! | B sends the object y | copies y, and drops the mark of C |
//! | most replicas of the standby hold x and y | sets the cursor of their tokens |

mod asking;
mod copies;
mod source;
mod spans;

use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet};

use super::actions::Actions;
use super::clock::{ClockReading, PrimaryClock};
use super::contacts::Primary;
use super::problem::LinkProblem;
use super::window::CopyWindow;
use crate::causality::Hlc;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::{Instant, Now};
use crate::probe;
use crate::ring::{Token, TokenRange, VNode};
use crate::standby::limits::{
    CLOCK_WAIT_MAX, KNOWN_MARKS_MAX, PIECE_BYTES_WANTED, PULL_ITEMS_MAX, UNDATED_COPY_MILLIS,
};
use crate::standby::{ObjectMark, PullPosition, RingCoverage, StandbyCursor, StandbyReply};
use crate::topology::site::{PrimaryLink, SiteRole};
use crate::topology::{Member, Topology};
use crate::watch::feed::Watermark;
use copies::{Deferred, PendingCopies};
use source::{PassSource, ReadStage, SourceFailure, SourceRead};
use spans::{PageDensity, SourceLayout};

pub(super) struct PassContext<'a> {
    pub(super) own: &'a Topology,
    pub(super) link: &'a PrimaryLink,
    /// The number of shards of this node.
    pub(super) shards: NonZeroU16,
    pub(super) primary: &'a mut Primary,
    pub(super) clock: &'a mut PrimaryClock,
    pub(super) coverage: &'a mut RingCoverage,
    pub(super) actions: &'a mut Actions,
    pub(super) window: &'a mut CopyWindow,
    /// The time up to which objects may be copied.
    pub(super) lease: Hlc,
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
    /// Set if the positions are beyond objects that were not copied. No cursor is set until they are read again.
    pub(super) deferred: Option<Deferred>,
}

#[derive(Debug)]
pub(super) struct Pass {
    range: TokenRange,
    /// A pass is aborted when either cluster leaves its epoch.
    own_epoch: u64,
    primary_epoch: u64,
    /// The time before the first request.
    asked_at: Now,
    /// The cursor that was valid for the whole range at the start.
    base: StandbyCursor,
    /// The shards of the members that have not failed.
    sources: Vec<PassSource>,
    /// The shard of each pull in progress.
    requests: BTreeMap<u64, PeerShard>,
    density: PageDensity,
    /// The members that are not asked or have failed. It includes those in `undone`.
    passed_over: Vec<NodeId>,
    /// The members that were restored to a state before their watermark in `base`.
    undone: Vec<NodeId>,
    /// The marks of the objects that this pass has received.
    known: BTreeSet<ObjectMark>,
    pub(super) copies: PendingCopies,
    /// The first token whose cursor is not set yet; `None` at the end.
    committed: Option<Token>,
    /// True if all members have answered the previous pass, during the same pause of the primary.
    follows_full_read: bool,
}

impl Pass {
    pub(super) fn new(range: TokenRange, memory: &PassMemory, cx: &PassContext<'_>) -> Pass {
        Pass::assert_may_begin(cx);
        let primary = &cx.primary.topology;
        let bits = primary.vnode_bits;
        let mut sources = Vec::new();
        let mut passed_over = Vec::new();
        // All members are asked, not only the replicas: any other one may hold a hint.
        for member in &primary.members {
            let node = member.id();
            let Some(shards) = cx.primary.shards_to_ask(node).filter(|_| primary.lost(member).is_none()) else {
                passed_over.push(node);
                continue;
            };
            let mut owned: BTreeMap<ShardIndex, Vec<VNode>> = BTreeMap::new();
            for vnode in (bits.vnode(range.first).0..=bits.vnode(range.last).0).map(VNode) {
                owned.entry(bits.shard_of(vnode, shards)).or_default().push(vnode);
            }
            let source = |(shard, vnodes)| PassSource::new(PeerShard { node, shard }, shards, vnodes, range.first);
            sources.extend(owned.into_iter().map(source));
        }
        Pass {
            range,
            own_epoch: cx.own.epoch,
            primary_epoch: primary.epoch,
            asked_at: cx.now,
            base: cx.coverage.least(range),
            sources,
            requests: BTreeMap::new(),
            density: PageDensity::default(),
            passed_over,
            undone: Vec::new(),
            known: BTreeSet::new(),
            copies: PendingCopies::default(),
            committed: Some(range.first),
            follows_full_read: memory.has_read_all == Some(primary.epoch),
        }
    }

    /// Asserts what `problem::judge` has checked, whose verdict the follower keeps for as long as both epochs last.
    fn assert_may_begin(cx: &PassContext<'_>) {
        let primary = &cx.primary.topology;
        debug_assert!(
            cx.link.coverage.pieces(TokenRange::ALL).all(|(_, saved)| primary.sweeps.swept.epoch <= saved.epoch),
            "invariant 4: a standby that has missed two sweeps begins a pass"
        );
        let followed = || primary.keyspaces.iter().filter(|keyspace| cx.link.follows(&keyspace.name));
        debug_assert!(
            followed().all(|keyspace| cx.own.keyspace(&keyspace.name).is_some()),
            "invariant 6: a pass begins before the standby has the primary's keyspaces"
        );
        debug_assert!(
            primary.site.ballot_epoch(primary.epoch) <= cx.own.site.ballot_base,
            "invariant 6: a pass begins while the primary's ballots are above the standby's base"
        );
    }

    pub(super) fn range(&self) -> TokenRange {
        self.range
    }

    pub(super) fn is_outdated(&self, cx: &PassContext<'_>) -> bool {
        self.own_epoch != cx.own.epoch || self.primary_epoch != cx.primary.topology.epoch
    }

    pub(super) fn is_complete(&self) -> bool {
        self.committed.is_none()
    }

    pub(super) fn has_request(&self, id: u64) -> bool {
        self.requests.contains_key(&id) || self.copies.has_request(id)
    }

    pub(super) fn on_reply(&mut self, id: u64, reply: Result<StandbyReply, String>, now: Instant) {
        let to = self.requests.remove(&id);
        if let Some(source) = self.sources.iter_mut().find(|source| Some(source.to) == to) {
            source.on_reply(id, reply, now);
        }
    }

    /// Handles the replies that have arrived, and sends the next requests.
    pub(super) fn step(&mut self, memory: &PassMemory, cx: &mut PassContext<'_>) {
        self.drop_failed(cx);
        self.take_pages(cx);
        let (share, _) = cx.window.share();
        // A pass whose share is full can gather no more.
        let bytes_min = if share <= self.copies.bytes() - self.copies.released_bytes() {
            0
        } else {
            probe::small(PIECE_BYTES_WANTED).min(share / 3)
        };
        self.copies.release(self.frontier(), bytes_min, (cx.own.vnode_bits, cx.shards), cx.now.instant);
        self.copies.defer(cx.lease.max(cx.now.wall).plus(CLOCK_WAIT_MAX));
        self.copies.send(self.own_epoch, cx.lease, cx.actions, cx.now.instant);
        self.resolve_marks(memory);
        self.ask(memory, cx);
        self.commit(memory, cx);
    }

    /// Leaves the results of a complete pass in `memory`. Returns an error if the pass has not advanced the standby.
    pub(super) fn end(self, memory: &mut PassMemory, cx: &mut PassContext<'_>) -> Result<(), LinkProblem> {
        let has_majority = self.has_majority(cx);
        memory.has_read_all = self.has_read_all(cx).then_some(self.primary_epoch);
        memory.positions.retain(|to, _| cx.primary.view.ring.node(to.node).is_some());
        for source in &self.sources {
            // Only the position of the first page is valid for the whole range. Later pages miss the writes to earlier
            // tokens.
            if let Some(first) = &source.first {
                memory.positions.insert(source.to, (first.position, source.shards));
            }
            cx.primary.on_success(source.to.node);
        }
        memory.known = self.known;
        memory.deferred = memory.deferred.take().into_iter().chain(self.copies.deferred).min();
        match has_majority {
            true => Ok(()),
            false if self.undone.is_empty() => Err(LinkProblem::NoMajority(cx.primary.failure())),
            false => Err(LinkProblem::Restored),
        }
    }

    /// Drops all sources of each member of which one shard has failed. A watermark is valid only for a whole member.
    fn drop_failed(&mut self, cx: &mut PassContext<'_>) {
        for source in &mut self.sources {
            cx.primary.seems_outdated |= core::mem::take(&mut source.has_other_epoch);
            match &source.failure {
                Some(SourceFailure::Failed(reason)) => cx.primary.on_failure(source.to, reason, cx.now.instant),
                Some(SourceFailure::Undone) => self.undone.push(source.to.node),
                None => continue,
            }
            self.passed_over.push(source.to.node);
        }
        self.sources.retain(|source| !self.passed_over.contains(&source.to.node));
    }

    /// Takes the pages of the members whose shards have all replied. Only one of them can tell that it was restored.
    fn take_pages(&mut self, cx: &mut PassContext<'_>) {
        let unheard = self.sources.iter().filter(|source| !source.has_replied());
        let unheard: BTreeSet<NodeId> = unheard.map(|source| source.to.node).collect();
        for source in self.sources.iter_mut().filter(|source| !unheard.contains(&source.to.node)) {
            let (node, mut is_first) = (source.to.node, source.first.is_none());
            while let Some((mut page, span)) = source.take_page() {
                if core::mem::take(&mut is_first) {
                    let (asked_at, heard_at) = (self.asked_at.instant, cx.now.instant);
                    cx.clock.add(node, ClockReading { wall: page.wall, asked_at, heard_at });
                }
                let (view, passed_over) = (&cx.primary.view, &self.passed_over[..]);
                if let Some(span) = span {
                    self.density.add(&page, span, SourceLayout { view, passed_over, node, vnodes: &source.vnodes });
                    source.marks.extend(page.marks.iter().filter(|mark| !self.known.contains(mark)));
                }
                page.objects.retain(|keyed| self.known.insert(ObjectMark::of(keyed)));
                match span.is_some() && !self.base.is_copied() {
                    true => self.copies.gather(page.objects),
                    false => self.copies.add((page.objects, false), (cx.own.vnode_bits, cx.shards), cx.now.instant),
                }
            }
        }
    }

    /// The first token that some source has not read. `None` once all have reached the end of the range.
    fn frontier(&self) -> Option<Token> {
        self.sources.iter().filter_map(PassSource::first_unread).min()
    }

    /// Drops the marks whose objects have arrived, and prepares a fetch of the others that are before the frontier.
    fn resolve_marks(&mut self, memory: &PassMemory) {
        let frontier = self.frontier();
        for index in 0..self.sources.len() {
            let source = &mut self.sources[index];
            if source.fetch().is_some() || !source.has_marks_before(frontier) {
                continue;
            }
            let later = frontier.map(|frontier| source.marks.split_off(&ObjectMark::new(frontier, 0)));
            let due = core::mem::replace(&mut source.marks, later.unwrap_or_default());
            let is_unknown = |mark: &ObjectMark| !self.known.contains(mark) && !memory.known.contains(mark);
            let unknown = due.into_iter().filter(|mark| is_unknown(mark));
            let fetches: Vec<&SourceRead> = self.sources.iter().filter_map(PassSource::fetch).collect();
            // A mark that another source is fetching waits for the result.
            let (mut waiting, mut fetched): (Vec<_>, Vec<_>) =
                unknown.partition(|mark| fetches.iter().any(|fetch| fetch.fetched.binary_search(mark).is_ok()));
            // So do the marks that do not fit into one request.
            waiting.extend(fetched.drain(fetched.len().min(PULL_ITEMS_MAX)..));
            let (source, bytes_max) = (&mut self.sources[index], self.density.fetch_bytes(fetched.len()));
            source.marks.extend(waiting);
            if !fetched.is_empty() {
                source.reads.push(SourceRead { tokens: self.range, fetched, bytes_max, stage: ReadStage::Due });
            }
        }
        // Bounds the memory of a long pass. No source can still name a mark before its first open token.
        if probe::small(KNOWN_MARKS_MAX) < self.known.len()
            && let Some(open) = self.sources.iter().filter_map(PassSource::first_open).min()
        {
            self.known = self.known.split_off(&ObjectMark::new(open, 0));
        }
    }

    /// Sets the cursor of the tokens that are completely copied.
    fn commit(&mut self, memory: &PassMemory, cx: &mut PassContext<'_>) {
        let Some(first) = self.committed else { return };
        // The first token of which an object is not received yet, or not held by a majority of the standby.
        let copying = self.copies.first();
        let open = self.sources.iter().filter_map(PassSource::first_open).chain(copying).min();
        if open.is_some_and(|open| open <= first) {
            return;
        }
        self.committed = open;
        let has_deferred = self.copies.deferred.is_some() || memory.deferred.is_some();
        if has_deferred {
            return;
        }
        let has_majority = self.has_majority(cx);
        // The whole primary may have been restored. The cursors keep the watermarks by which its members notice that.
        if !has_majority && !self.undone.is_empty() {
            return;
        }
        let range = TokenRange { first, last: open.map_or(self.range.last, |open| Token(open.0 - 1)) };
        debug_assert!(
            self.copies.first().is_none_or(|pending| range.last < pending),
            "invariant 2: a cursor advances over an object that no majority of the standby holds"
        );
        let cursor = self.cursor(has_majority, cx);
        self.assert_claim(&cursor, cx);
        cx.coverage.improve(range, &cursor);
    }

    /// The cursor of the tokens that this pass has copied. Without a majority, only the watermarks advance.
    fn cursor(&self, has_majority: bool, cx: &PassContext<'_>) -> StandbyCursor {
        let epoch = self.primary_epoch;
        let mut cursor = self.base.clone();
        cursor.members.retain(|(node, _)| cx.primary.view.ring.node(*node).is_some());
        self.undone.iter().for_each(|node| cursor.forget(*node));
        // A member's watermark is the earliest of its shards. It is 0 if the member knows that its clock is wrong.
        for shards in self.sources.chunk_by(|one, other| one.to.node == other.to.node) {
            let times = shards.iter().map(|source| source.first.as_ref().map_or(Hlc(0), |first| first.watermark));
            if let Some(time) = times.min().filter(|time| *time != Hlc(0)) {
                cursor.set_watermark(shards[0].to.node, Watermark { epoch, time });
            }
        }
        if has_majority {
            let firsts = || self.sources.iter().filter_map(|source| source.first.as_ref());
            cursor.latest = firsts().map(|first| first.latest).max().unwrap_or_default();
            // If this node's clock is ahead, that of the primary limits the claim. If no member trusts its clock, the
            // latest write does. The claim is never 0, which stands for the first copy.
            let wall = firsts().map(|first| first.wall).max().filter(|wall| *wall != Hlc(0));
            let limit = wall.unwrap_or(cursor.latest).max(Hlc::from_millis(UNDATED_COPY_MILLIS));
            cursor.as_of = cursor.as_of.max(limit.min(self.asked_at.wall));
            cursor.epoch = epoch;
            cursor.horizon = cursor.horizon.max(cx.primary.topology.sweeps.horizon.time);
            // One pass is not enough: a hint may move from a member that is not read yet to one that is.
            cursor.drained = if self.follows_full_read && self.has_read_all(cx) { epoch } else { 0 };
        }
        cursor
    }

    /// Asserts that the answers of this pass support what `cursor` claims beyond `base`.
    fn assert_claim(&self, cursor: &StandbyCursor, cx: &PassContext<'_>) {
        let primary = &cx.primary.topology;
        let has_answered = |node: NodeId| {
            let shards = || self.sources.iter().filter(|source| source.to.node == node);
            shards().next().is_some() && shards().all(|source| source.first.is_some())
        };
        // `has_majority` counts each member that is not passed over.
        debug_assert!(
            !self.is_outdated(cx)
                && primary
                    .members
                    .iter()
                    .map(Member::id)
                    .all(|node| self.passed_over.contains(&node) || has_answered(node)),
            "invariant 3: a member counts that has not answered in this epoch"
        );
        debug_assert!(
            cursor.as_of <= self.base.as_of || cursor.as_of <= self.asked_at.wall && self.has_majority(cx),
            "invariant 3: a cursor claims a time after the first request, or without a majority"
        );
        debug_assert!(
            cursor.drained <= self.base.drained
                || self.follows_full_read && primary.present().map(Member::id).all(has_answered),
            "invariant 7: a range counts as drained before two passes over all members"
        );
    }

    /// True if the members that are not passed over are a majority of the replicas of each key in the range.
    fn has_majority(&self, cx: &PassContext<'_>) -> bool {
        if self.passed_over.is_empty() {
            return true;
        }
        let view = &cx.primary.view;
        let is_outside = |vnode: VNode| view.ring.bits().tokens(vnode).intersection(self.range).is_none();
        let counts = |vnode, node| is_outside(vnode) || !self.passed_over.contains(&node);
        view.vnodes_without_quorum(counts).next().is_none()
    }

    /// True if the primary is paused, and this pass has left out none of its members.
    fn has_read_all(&self, cx: &PassContext<'_>) -> bool {
        let primary = &cx.primary.topology;
        matches!(primary.site.role, SiteRole::Paused(_))
            && primary.present().map(Member::id).all(|node| !self.passed_over.contains(&node))
    }
}
