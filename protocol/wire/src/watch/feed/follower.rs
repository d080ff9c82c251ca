//! The client side of a change feed, as a state machine without I/O or clock.
//!
//! ```text
//! without a cursor ──Reset──► starting ──each shard has a watermark, or fails──► listing ──Loaded──► following
//!                                ▲                                                  │                    │  ▲
//!                                ╰──────────────Reset: a shard reports `Expired`────┴────────────────────╯  ╰──with a cursor
//! ```
//! A feed without a cursor first asks each shard for a start time (its watermark). It then lists the existing keys, and
//! from then on follows the changes. A feed with a cursor follows the changes right away, and continues the listing if
//! the cursor was taken within one. If a shard reports that the cursor has expired, the feed starts over. `Reset` and
//! `Loaded` are the events that the consumer receives.
//!
//! The client polls every shard of every member for changes; the `stream` module tracks one such sequence of requests.
//! A second stream per shard runs while the existing keys are listed. The `reads` module fetches the state of each
//! reported key. [`Following`] describes the contract with the code that sends the requests.

mod reads;
mod replica_sets;
mod reply_sizes;
mod requests;
mod stream;
#[cfg(test)]
mod tests;

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::signature::is_signed_by;
use super::{CursorError, FeedCursor, FeedSelection, FeedStatus, Watermark};
use crate::causality::Hlc;
use crate::limits::FEED_PROGRESS_INTERVAL;
use crate::message::DataAnswer;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::ring::{ObjectKey, Ring, Token};
use crate::watch::following::{Failures, retry_at};
use crate::watch::{
    ChangesReply, FollowerFailure, FollowerRequest, FollowerRequestId, Following, Notification, WatchedAnswer,
};
use reads::Reads;
use replica_sets::ReplicaSets;
use reply_sizes::is_failing;
use stream::{FeedStream, StreamId};

/// The client-side state machine of a change feed. It follows the changes of all keys in a [`FeedSelection`].
#[derive(Debug)]
pub struct FeedFollower {
    selection: FeedSelection,
    /// How long a shard may hold each request open while it waits for a change.
    wait: Duration,
    /// How long the feed tolerates failing requests. It emits [`FeedFollowerEvent::Stalled`] once failing members have
    /// blocked its progress for this long.
    patience: Duration,
    memory_bytes: usize,
    stage: FeedStage,
    /// The cursor at which the feed resumes, if any. The first call of [`FeedFollower::route`] uses it.
    resume: Option<FeedCursor>,
    routed: Routed,
    replica_sets: ReplicaSets,
    floor: Watermark,
    /// The latest watermark that any shard has sent.
    latest: Option<Hlc>,
    /// The latest watermark of the cursor, and the stream of its shard, until that shard has confirmed it.
    unconfirmed: Option<(StreamId, Hlc)>,
    /// The token before which the listing in progress is complete.
    listed: Token,
    streams: BTreeMap<StreamId, FeedStream>,
    reads: Reads,
    last_id: FollowerRequestId,
    events: VecDeque<FeedFollowerEvent>,
    /// True if the feed has made progress on any shard since it last emitted [`FeedFollowerEvent::Progress`].
    has_advanced: bool,
    next_progress_at: Instant,
    current: Option<Instant>,
    stalled_at: Option<Instant>,
}

/// Where a feed begins.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum FeedBeginning {
    /// Start with a listing of all existing keys.
    #[default]
    Listing,
    /// Skip the existing keys, and deliver only new changes. The feed covers the changes made after its first
    /// [`FeedFollowerEvent::Progress`] event.
    Now,
    Cursor(FeedCursor),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FeedStage {
    Starting { lists: bool },
    Listing,
    Following,
}

/// The cluster topology that a feed's client uses to route its requests.
#[derive(Clone, Copy, Debug)]
pub struct FeedRoute<'a> {
    pub cluster_id: u64,
    pub epoch: u64,
    pub ring: &'a Ring,
    /// The keyspace's replication factor (N).
    pub copies: u8,
}

/// A summary of the last topology ([`FeedRoute`]) that the change feed was given. It is kept to detect what the next
/// topology changes.
#[derive(Clone, Copy, Debug, Default)]
struct Routed {
    cluster_id: u64,
    epoch: u64,
    ring: u64,
    copies: u8,
}

/// Why the client of a change feed cannot use a topology to route its requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteError {
    /// The cursor to resume from belongs to another cluster or another selection of keys, so the feed cannot continue.
    Cursor(CursorError),
    /// The topology is older than the feed's cursor. Retry with a newer topology, or call
    /// [`FeedFollower::start_over`] if the cluster has none.
    Outdated,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedFollowerEvent {
    /// The state of a key. It is never older than the state in the previous event for that key.
    Key { key: ObjectKey, answer: DataAnswer },
    /// A listing of all existing keys begins.
    Reset,
    /// A resume point within a listing. A feed that restarts from the cursor continues the listing, without a `Reset`.
    Listing(FeedCursor),
    /// The listing of existing keys is complete. A key exists only if the feed has reported it since the last `Reset`
    /// event.
    Loaded(FeedCursor),
    /// A resume point: a feed that restarts from `cursor` misses no change. The events so far include every write that
    /// a majority of its replicas, excluding fallback nodes, acknowledged before the time `current`.
    Progress { cursor: FeedCursor, current: Option<Instant> },
    /// The feed cannot advance, because requests to too many members are failing. `node` is one of these members. The
    /// client keeps retrying.
    Stalled { node: NodeId },
    /// The feed has ended, because its keyspace was dropped and created again.
    Recreated,
}

impl FeedFollower {
    /// Creates a feed follower that uses about `memory_bytes` of memory, and 1 KiB for each shard of the cluster. Call
    /// [`FeedFollower::route`] next.
    pub fn new(
        selection: FeedSelection,
        beginning: FeedBeginning,
        (wait, patience): (Duration, Duration),
        memory_bytes: usize,
    ) -> FeedFollower {
        let (stage, resume) = match beginning {
            FeedBeginning::Listing => (FeedStage::Starting { lists: true }, None),
            FeedBeginning::Now => (FeedStage::Starting { lists: false }, None),
            FeedBeginning::Cursor(cursor) if cursor.listed.is_some() => (FeedStage::Listing, Some(cursor)),
            FeedBeginning::Cursor(cursor) => (FeedStage::Following, Some(cursor)),
        };
        FeedFollower {
            selection,
            wait,
            patience,
            memory_bytes,
            stage,
            floor: resume.as_ref().map(|cursor| cursor.floor).unwrap_or_default(),
            latest: resume.as_ref().and_then(FeedCursor::latest),
            unconfirmed: None,
            listed: resume.as_ref().and_then(|cursor| cursor.listed).unwrap_or_default(),
            resume,
            routed: Routed::default(),
            replica_sets: ReplicaSets::default(),
            streams: BTreeMap::new(),
            reads: Reads::new(memory_bytes / 2),
            last_id: FollowerRequestId::default(),
            events: VecDeque::new(),
            has_advanced: false,
            next_progress_at: Instant(0),
            current: None,
            stalled_at: None,
        }
    }

    /// Updates the feed for a new cluster topology, and starts requesting changes from every shard of every member.
    /// `shards` returns a node's number of shards.
    ///
    /// # Errors
    /// See [`RouteError`]. The follower is unchanged.
    pub fn route(&mut self, route: FeedRoute<'_>, shards: impl Fn(NodeId) -> NonZeroU16) -> Result<(), RouteError> {
        let FeedRoute { cluster_id, epoch, ring, copies } = route;
        if let Some(cursor) = &self.resume {
            cursor.check(cluster_id, &self.selection).map_err(RouteError::Cursor)?;
        }
        if epoch < self.floor.epoch.max(self.routed.epoch) {
            return Err(RouteError::Outdated);
        }
        let routed = Routed { cluster_id, epoch, ring: ring.fingerprint(), copies: copies.min(ring.copies_max()) };
        let before = core::mem::replace(&mut self.routed, routed);
        let has_shards = |(id, stream): (&StreamId, &FeedStream)| stream.shards == shards(id.to.node);
        if before.epoch == epoch && self.streams.iter().all(has_shards) {
            return Ok(());
        }
        let is_same_ring = (before.ring, before.copies) == (routed.ring, routed.copies);
        let keeps_positions = is_same_ring && self.streams.iter().all(has_shards);
        let (mut old, resume) = (core::mem::take(&mut self.streams), self.resume.take());
        for node in ring.nodes().iter().map(|node| node.id) {
            let first = match self.stage {
                FeedStage::Starting { .. } => None,
                _ => Some(resume.as_ref().map_or(self.floor, |cursor| cursor.watermark_of(node))),
            };
            for shard in (0..shards(node).get()).map(ShardIndex) {
                for is_listing in [false, true].into_iter().take(if self.stage == FeedStage::Listing { 2 } else { 1 }) {
                    let id = StreamId { to: PeerShard { node, shard }, is_listing };
                    let mut stream = old.remove(&id).filter(|stream| stream.shards == shards(node));
                    stream.iter_mut().for_each(|stream| stream.rewind(keeps_positions));
                    self.streams.insert(id, stream.unwrap_or_else(|| FeedStream::new(shards(node), first)));
                }
            }
        }
        if !is_same_ring {
            self.replica_sets = ReplicaSets::new(ring, routed.copies, self.selection.tokens);
        }
        let unconfirmed = resume.and_then(|cursor| cursor.latest()).or(self.unconfirmed.map(|(_, latest)| latest));
        self.unconfirmed = unconfirmed.and_then(|latest| {
            let issuer = self.streams.keys().find(|id| !id.is_listing && is_signed_by(latest, id.to))?;
            Some((*issuer, latest))
        });
        // Cancel the pending key reads. Each one goes to the node that reported the change, and that node may not be a
        // replica of the key in the new topology.
        self.reads.cancel();
        if before.epoch == 0 && self.stage == (FeedStage::Starting { lists: true }) {
            self.events.push_back(FeedFollowerEvent::Reset);
        }
        // The only shards without a start time may have left. No reply would then come to end the start.
        self.finish_start();
        Ok(())
    }

    /// Forgets the cursor and the topology, because the cluster was restored to an earlier epoch. The feed lists all
    /// keys again after the next [`FeedFollower::route`].
    pub fn start_over(&mut self) {
        self.forget_progress();
        self.streams.clear();
        (self.resume, self.routed, self.floor) = Default::default();
    }

    /// True if [`FeedFollower::next_event`] has an event without a further request.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// The cursor from which another follower could continue. `None` while that would miss an event or a listing.
    pub fn resume_point(&self) -> Option<FeedCursor> {
        if self.resume.is_some() || !self.events.is_empty() || matches!(self.stage, FeedStage::Starting { .. }) {
            return self.resume.clone();
        }
        let mut cursor = self.cursor();
        cursor.listed = (self.stage == FeedStage::Listing).then_some(self.listed);
        Some(cursor)
    }

    /// Returns the next event.
    pub fn next_event(&mut self, now: Instant) -> Option<FeedFollowerEvent> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        if self.stage == FeedStage::Listing && self.is_listed() {
            self.stage = FeedStage::Following;
            self.streams.retain(|id, _| !id.is_listing);
            self.reads.cancel_listings();
            return Some(FeedFollowerEvent::Loaded(self.cursor()));
        }
        if self.progress_time().is_none_or(|due| now < due) {
            return None;
        }
        (self.has_advanced, self.next_progress_at) = (false, now + FEED_PROGRESS_INTERVAL);
        let caught_up = self.per_node(false, |stream| stream.caught_up);
        self.current = self.current.max(self.replica_sets.reached(&caught_up).flatten());
        Some(FeedFollowerEvent::Progress { cursor: self.cursor(), current: self.current })
    }

    /// Evaluates `value` for the feed's request stream to each shard, and returns the minimum per node. If `is_listing`
    /// is true, it uses the streams that list existing keys. Otherwise it uses those that report changes.
    fn per_node<T: Ord + Copy>(&self, is_listing: bool, value: impl Fn(&FeedStream) -> T) -> BTreeMap<NodeId, T> {
        let mut least = BTreeMap::new();
        for (id, stream) in self.streams.iter().filter(|(id, _)| id.is_listing == is_listing) {
            least
                .entry(id.to.node)
                .and_modify(|least: &mut T| *least = value(stream).min(*least))
                .or_insert(value(stream));
        }
        least
    }

    /// True if the feed can proceed without waiting for more shards. The request stream to each shard must either
    /// satisfy `is_done` or be failing. The unfinished streams may belong to at most N/2 replicas of any key.
    fn have_enough(&self, is_listing: bool, is_done: impl Fn(&FeedStream) -> bool) -> bool {
        let mut open = self.streams.iter().filter(|(id, stream)| id.is_listing == is_listing && !is_done(stream));
        open.all(|(id, stream)| is_failing(*id, stream, &self.reads))
            && self.replica_sets.reached(&self.per_node(is_listing, &is_done)) == Some(true)
    }

    /// A listing that has resumed from a cursor must not end before the shards could refuse that cursor.
    fn is_listed(&self) -> bool {
        self.have_enough(true, |stream| stream.done.is_end)
            && self.have_enough(false, FeedStream::has_replied)
            && !self.awaits_confirmation()
    }

    fn awaits_confirmation(&self) -> bool {
        self.unconfirmed.and_then(|(id, _)| self.streams.get(&id)).is_some_and(|stream| stream.failures.is_none())
    }

    fn progress_time(&self) -> Option<Instant> {
        let is_due = self.has_advanced && self.stage == FeedStage::Following && !self.awaits_confirmation();
        is_due.then_some(self.next_progress_at)
    }

    fn cursor(&self) -> FeedCursor {
        let times = self.per_node(false, |stream| stream.done.watermark.unwrap_or(self.floor).time);
        let latest = self.unconfirmed.map(|(_, latest)| latest).or(self.latest);
        FeedCursor::new((self.routed.cluster_id, &self.selection), self.floor, times.into_iter().collect(), latest)
    }

    /// Ends the feed's startup stage once enough shards have replied with a start time. Each shard delivers the changes
    /// after its start time. Shards that have not replied are assigned the earliest of these times.
    fn finish_start(&mut self) {
        let FeedStage::Starting { lists } = self.stage else { return };
        let watermarks = || self.streams.values().filter_map(|stream| stream.done.watermark);
        let (epoch, time) = (watermarks().map(|mark| mark.epoch).min(), watermarks().map(|mark| mark.time).min());
        let has_enough = self.have_enough(false, |stream| stream.done.watermark.is_some());
        let Some((epoch, time)) = epoch.zip(time).filter(|_| has_enough) else { return };
        self.floor = Watermark { epoch, time };
        for stream in self.streams.values_mut().filter(|stream| stream.done.watermark.is_none()) {
            *stream = FeedStream::new(stream.shards, Some(self.floor));
        }
        (self.stage, self.has_advanced) = (if lists { FeedStage::Listing } else { FeedStage::Following }, true);
        let listing = |(id, stream): (&StreamId, &FeedStream)| {
            (StreamId { is_listing: true, ..*id }, FeedStream::new(stream.shards, None))
        };
        let listings: Vec<_> = self.streams.iter().filter(|_| lists).map(listing).collect();
        self.streams.extend(listings);
    }

    fn reset(&mut self) {
        self.streams.retain(|id, _| !id.is_listing);
        self.streams.values_mut().for_each(|stream| *stream = FeedStream::new(stream.shards, None));
        self.forget_progress();
        self.events.push_back(FeedFollowerEvent::Reset);
    }

    fn forget_progress(&mut self) {
        self.reads.cancel();
        self.reads.forget_states();
        self.stage = FeedStage::Starting { lists: true };
        (self.current, self.latest, self.unconfirmed, self.listed) = Default::default();
    }

    /// Advances the feed's position on one shard past the fully processed replies. A reply is fully processed once
    /// every key in it has been read. Also updates `floor`, the time up to which all shards have delivered their
    /// changes.
    fn advance(&mut self, id: StreamId) {
        let has_advanced = self.streams.get_mut(&id).is_some_and(FeedStream::advance);
        if id.is_listing && has_advanced {
            return self.advance_listing();
        }
        if !has_advanced {
            return;
        }
        self.has_advanced = true;
        let epoch = self.routed.epoch;
        let in_epoch =
            |stream: &FeedStream| stream.done.watermark.filter(|mark| mark.epoch == epoch).map(|mark| mark.time);
        let times = self.streams.iter().filter(|(id, _)| !id.is_listing).map(|(_, stream)| in_epoch(stream));
        if let Some(time) = times.min().flatten() {
            self.floor = Watermark { epoch, time };
        }
    }

    /// Emits a cursor if the listing is complete up to a later token. A listing of one page for each shard emits none.
    fn advance_listing(&mut self) {
        let listed = self.per_node(true, |stream| stream.done.listed);
        let is_within = |token: &Token| self.listed < *token && *token < self.selection.tokens.last;
        let Some(listed) = self.replica_sets.reached(&listed).filter(is_within) else { return };
        self.listed = listed;
        let mut cursor = self.cursor();
        cursor.listed = Some(listed);
        self.events.push_back(FeedFollowerEvent::Listing(cursor));
    }

    fn end_request(&mut self, id: FollowerRequestId) -> Option<(StreamId, Instant)> {
        self.streams.iter_mut().find_map(|(stream_id, stream)| {
            stream.asked.take_if(|(asked, _)| *asked == id).map(|(_, asked_at)| (*stream_id, asked_at))
        })
    }
}

impl Following for FeedFollower {
    fn set_wait(&mut self, wait: Duration) {
        self.wait = wait;
    }

    fn take_requests(&mut self, now: Instant) -> Vec<FollowerRequest> {
        let mut requests = self.reads.take_due(&mut self.last_id, now);
        self.add_polls(&mut requests, now);
        requests
    }

    fn next_wake(&self, now: Instant) -> Option<Instant> {
        let idle = self.streams.values().filter(|stream| stream.asked.is_none());
        let retries = idle.map(|stream| retry_at(stream.failures));
        retries.chain(self.reads.wake_times()).chain(self.progress_time()).filter(|at| now < *at).min()
    }

    fn on_changes(&mut self, id: FollowerRequestId, reply: &ChangesReply) {
        let (Some((id, asked_at)), Some(progress)) = (self.end_request(id), reply.feed) else { return };
        match progress.status {
            FeedStatus::Expired => return self.reset(),
            FeedStatus::Recreated => return self.events.push_back(FeedFollowerEvent::Recreated),
            FeedStatus::Partial | FeedStatus::Complete => {}
        }
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if self.unconfirmed.take_if(|(issuer, _)| *issuer == id).is_some() {
            stream.failures = None;
            return;
        }
        self.latest = self.latest.max(Some(progress.watermark).filter(|time| *time != Hlc(0)));
        let counts = !reply.is_moving && !matches!(self.stage, FeedStage::Starting { .. });
        let listed = id.is_listing.then(|| {
            let last = reply.notifications.last().and_then(|last| ObjectKey::new(&self.selection.keyspace, &last.key));
            last.map(|key| key.token()).unwrap_or_default()
        });
        let batch = stream.add_reply(reply, progress, listed, counts.then_some(asked_at));
        for Notification { key, digest } in &reply.notifications {
            let Some(key) = ObjectKey::new(&self.selection.keyspace, key) else { continue };
            let (cost, digest) = (Notification::cost(key.key()), (!id.is_listing).then_some(*digest));
            if self.reads.add(id, batch, key, digest) {
                stream.open(cost);
            }
        }
        self.advance(id);
        self.finish_start();
    }

    fn on_read(&mut self, id: FollowerRequestId, read: WatchedAnswer, _: Instant) -> bool {
        let Some(accepted) = self.reads.end(id, &read) else { return false };
        let cost = Notification::cost(accepted.key.key());
        if accepted.is_event {
            self.events.push_back(FeedFollowerEvent::Key { key: accepted.key, answer: read.answer });
        }
        for (id, batch) in accepted.covered {
            self.streams.get_mut(&id).into_iter().for_each(|stream| stream.close(batch, cost));
            self.advance(id);
        }
        true
    }

    fn on_failure(&mut self, id: FollowerRequestId, failure: FollowerFailure, now: Instant) {
        if let Some(stream) = self.end_request(id).and_then(|(id, _)| self.streams.get_mut(&id)) {
            stream.failures = Some(Failures::add(stream.failures, failure, now));
            self.finish_start();
        } else {
            self.reads.fail(id, failure, now);
        }
        if self.stalled_at.is_some_and(|at| now < at + self.patience) {
            return;
        }
        let is_down = |(id, stream): &(&StreamId, &FeedStream)| {
            let mut all = stream.failures.into_iter().chain(self.reads.failures_of(**id));
            all.any(|failures| failures.is_down(self.patience, now))
        };
        let down: BTreeSet<NodeId> = self.streams.iter().filter(is_down).map(|(id, _)| id.to.node).collect();
        if let Some(node) = self.replica_sets.blocking(|node| down.contains(&node)) {
            self.stalled_at = Some(now);
            self.events.push_back(FeedFollowerEvent::Stalled { node });
        }
    }
}
