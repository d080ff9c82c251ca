//! The client side of a change feed, as a state machine without I/O or clock.
//!
//! ```text
//! without a cursor ──Reset──► starting ──each shard has a watermark, or fails──► listing ──Loaded──► following
//!                                ▲                                                  │                    │  ▲
//!                                ╰──────────────Reset: a shard reports `Expired`────┴────────────────────╯  ╰──with a cursor
//! ```
//! A feed without a cursor first asks each shard for a start time (its watermark). It then lists the existing keys, and
//! from then on follows the changes. A feed with a cursor follows the changes right away. If a shard reports that the
//! cursor has expired, the feed starts over. `Reset` and `Loaded` are the events that the consumer receives.
//!
//! The follower keeps one `stream` of changes open at each shard of each member, and a second one while it lists the
//! existing keys. `reads` fetches the state of each key that the streams report. [`Following`] describes the contract
//! with the code that sends the requests.

mod reads;
mod stream;
#[cfg(test)]
mod tests;

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{CursorError, FeedCursor, FeedFilter, FeedResume, FeedSelection, FeedStart, FeedStatus, Watermark};
use crate::limits::{FEED_PROGRESS_INTERVAL, FEED_REPLY_BYTES_MAX, FEED_REPLY_BYTES_MIN, WATCH_RETRY_AFTER};
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{ObjectKey, Ring};
use crate::watch::following::{Failures, retry_at};
use crate::watch::{
    ChangesFilter, ChangesQuery, ChangesReply, FollowerFailure, FollowerQuery, FollowerRequest, FollowerRequestId,
    Following, Notification, WatchedAnswer,
};
use crate::wire::DataAnswer;
use reads::Reads;
use stream::{FeedStream, StreamId};

/// The client-side state machine of a change feed. It follows the changes of all keys in a [`FeedSelection`].
#[derive(Debug)]
pub struct FeedFollower {
    selection: FeedSelection,
    /// How long a shard may hold each request open while it waits for a change.
    wait: Duration,
    /// How long the feed tolerates failing requests. If so many members fail for this long that the feed cannot
    /// advance, it emits [`FeedFollowerEvent::Stalled`].
    patience: Duration,
    memory_bytes: usize,
    stage: FeedStage,
    /// The cursor at which the feed resumes, if any. The first call of [`FeedFollower::route`] uses it.
    resume: Option<FeedCursor>,
    routed: Routed,
    floor: Watermark,
    streams: BTreeMap<StreamId, FeedStream>,
    reads: Reads,
    last_id: FollowerRequestId,
    events: VecDeque<FeedFollowerEvent>,
    /// True if the feed has advanced at some shard since the last [`FeedFollowerEvent::Progress`].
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
    /// Start without a listing, and deliver only the changes made after the first [`FeedFollowerEvent::Progress`].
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

/// The parts of the most recently adopted topology ([`FeedRoute`]) that the feed's client still needs.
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
    /// The topology is older than the feed's cursor. Retry with a newer topology.
    Outdated,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedFollowerEvent {
    /// The state of a key. It is never older than the state in the previous event for that key.
    Key { key: ObjectKey, answer: DataAnswer },
    /// A listing of all existing keys begins.
    Reset,
    /// The listing of all keys is complete. Any key without an event since the last `Reset` does not exist.
    Loaded(FeedCursor),
    /// A checkpoint: a feed that resumes from `cursor` misses no change. The events so far cover all writes that a
    /// strict majority acknowledged before the time `current`.
    Progress { cursor: FeedCursor, current: Option<Instant> },
    /// Requests are failing at so many members that the feed cannot advance. `node` is one of these members. The
    /// follower keeps retrying.
    Stalled { node: NodeId },
    /// The feed has ended, because its keyspace was dropped and created again.
    Recreated,
}

impl FeedFollower {
    /// Creates a feed follower that uses about `memory_bytes` of memory, or 40 KiB for each shard of the cluster if
    /// that is more. Call [`FeedFollower::route`] next.
    pub fn new(
        selection: FeedSelection,
        beginning: FeedBeginning,
        (wait, patience): (Duration, Duration),
        memory_bytes: usize,
    ) -> FeedFollower {
        let (stage, resume) = match beginning {
            FeedBeginning::Listing => (FeedStage::Starting { lists: true }, None),
            FeedBeginning::Now => (FeedStage::Starting { lists: false }, None),
            FeedBeginning::Cursor(cursor) => (FeedStage::Following, Some(cursor)),
        };
        FeedFollower {
            selection,
            wait,
            patience,
            memory_bytes,
            stage,
            floor: resume.as_ref().map(|cursor| cursor.floor).unwrap_or_default(),
            resume,
            routed: Routed::default(),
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

    /// Adopts a topology and opens a stream of changes at each shard of each member. `shards` returns a node's number
    /// of shards.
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
        // Cancel the pending reads, because a node may no longer be a replica of the keys that it has reported as
        // changed.
        self.reads.cancel();
        if before.epoch == 0 && self.stage == (FeedStage::Starting { lists: true }) {
            self.events.push_back(FeedFollowerEvent::Reset);
        }
        Ok(())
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
        let mut times: Vec<Option<Instant>> = self.per_node(false, |stream| stream.caught_up).into_values().collect();
        times.sort_unstable();
        self.current = self.current.max(times.get(self.tolerated()).copied().flatten());
        Some(FeedFollowerEvent::Progress { cursor: self.cursor(), current: self.current })
    }

    /// The number of members whose failure the feed tolerates. With that many failing, any majority of a key's replicas
    /// still includes a member that reports its changes to the feed.
    fn tolerated(&self) -> usize {
        usize::from(self.routed.copies / 2)
    }

    /// Returns, for each node, the minimum of `value` over the feed's request streams to that node's shards.
    /// `is_listing` selects the streams that list existing keys, instead of those that report changes.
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

    /// True if enough of the feed's request streams (one per shard) satisfy `is_done`. All remaining streams must be
    /// failing, and must belong to no more members than the feed tolerates (`tolerated`).
    fn have_enough(&self, is_listing: bool, is_done: impl Fn(&FeedStream) -> bool) -> bool {
        let mut open = self.streams.iter().filter(|(id, stream)| id.is_listing == is_listing && !is_done(stream));
        open.all(|(id, stream)| stream.failures.or(self.reads.failures_of(*id)).is_some())
            && self.per_node(is_listing, &is_done).into_values().filter(|is_done| !is_done).count() <= self.tolerated()
    }

    fn is_listed(&self) -> bool {
        self.have_enough(true, |stream| stream.done.is_end)
    }

    fn progress_time(&self) -> Option<Instant> {
        (self.has_advanced && self.stage == FeedStage::Following).then_some(self.next_progress_at)
    }

    fn cursor(&self) -> FeedCursor {
        let times = self.per_node(false, |stream| stream.done.watermark.unwrap_or(self.floor).time);
        FeedCursor::new((self.routed.cluster_id, &self.selection), self.floor, times.into_iter().collect())
    }

    /// The maximum size in bytes of a shard's reply to this feed. It is chosen so that two replies for each request
    /// stream fit into half of the feed's memory budget.
    fn reply_bytes(&self) -> usize {
        (self.memory_bytes / 4 / self.streams.len().max(1)).clamp(FEED_REPLY_BYTES_MIN, FEED_REPLY_BYTES_MAX)
    }

    /// Ends the feed's starting stage, if enough shards have reported a start time (watermark) from which they deliver
    /// changes. Shards that have not answered get the earliest of the reported times.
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
        self.reads.cancel();
        self.reads.forget_states();
        (self.stage, self.current) = (FeedStage::Starting { lists: true }, None);
        self.events.push_back(FeedFollowerEvent::Reset);
    }

    /// Advances one shard's stream of changes past the replies whose changed keys have all been read. Also advances the
    /// feed's floor: the time up to which all streams have delivered their changes.
    fn advance(&mut self, id: StreamId) {
        if !self.streams.get_mut(&id).is_some_and(FeedStream::advance) || id.is_listing {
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
        let (mut requests, bytes_max) = (self.reads.take_due(&mut self.last_id, now), self.reply_bytes());
        let is_starting = matches!(self.stage, FeedStage::Starting { .. });
        for (id, stream) in &mut self.streams {
            let is_ready = stream.is_ready(bytes_max) && retry_at(stream.failures) <= now;
            let (start, wait) = match stream.ahead.watermark {
                _ if !is_ready => continue,
                _ if id.is_listing => (FeedStart::Listing, Duration::ZERO),
                None => (FeedStart::Now, WATCH_RETRY_AFTER),
                Some(_) if is_starting => continue,
                // Ask for the first reply in an epoch without waiting, because `current` and the floor (the watermark
                // of all members) cannot advance without it.
                Some(watermark) => {
                    let wait = if stream.is_answered { self.wait } else { Duration::ZERO };
                    (FeedStart::After(FeedResume { watermark, floor: self.floor.time }), wait)
                }
            };
            self.last_id.0 += 1;
            stream.asked = Some((self.last_id, now));
            let (selection, node, shard, shards) = (self.selection.clone(), id.to.node, id.to.shard.0, stream.shards);
            let filter = FeedFilter { selection, node, shard, shards, bytes_max: bytes_max as u32, start };
            let (epoch, position) = (self.routed.epoch, stream.ahead.position.clone());
            let query = ChangesQuery { epoch, wait, position, filter: ChangesFilter::Feed(Box::new(filter)) };
            requests.push(FollowerRequest { id: self.last_id, to: id.to, query: FollowerQuery::Changes(query) });
        }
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
        let counts = !reply.is_moving && !matches!(self.stage, FeedStage::Starting { .. });
        let batch = stream.add_reply(reply, progress, id.is_listing, counts.then_some(asked_at));
        for Notification { key, digest } in &reply.notifications {
            let Some(key) = ObjectKey::new(&self.selection.keyspace, key) else { continue };
            let (cost, digest) = (Notification::cost(key.key()), (!id.is_listing).then_some(*digest));
            if self.reads.add(id, batch, key, digest) && !is_planted(Planted::CursorBeforeEvents) {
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
        if let Some(node) = down.into_iter().nth(self.tolerated()) {
            self.stalled_at = Some(now);
            self.events.push_back(FeedFollowerEvent::Stalled { node });
        }
    }
}
