//! The client side of a watch, as a state machine without I/O or clock.
//!
//! The client keeps one `CHANGES` request (a long poll) open at each shard that replicates a watched key. The
//! successive requests to one shard form a *stream*. When a replica reports a digest that the client has not seen, the
//! client reads the key at that replica and emits an event. The `key` module holds the state of one key.

mod key;
#[cfg(test)]
mod tests;

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::following::{Failures, retry_at};
use super::{
    ChangesFilter, ChangesQuery, ChangesReply, FollowerFailure, FollowerQuery, FollowerRequest, FollowerRequestId,
    Following, WatchedAnswer,
};
use crate::limits::WATCH_READS_PER_SHARD_MAX;
use crate::message::DataAnswer;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::{ObjectKey, Ring};
use key::WatchedKey;

/// The client-side state machine of a watch. It follows the changes of individual keys in one keyspace.
#[derive(Debug)]
pub struct Follower {
    /// How long a shard may hold each `CHANGES` request open while it waits for a change.
    wait: Duration,
    /// How long a key may go without a reachable majority of its replicas before the watch emits
    /// [`FollowerEvent::Stalled`].
    patience: Duration,
    /// The topology epoch passed to the last call of [`Follower::route`].
    epoch: u64,
    keys: BTreeMap<ObjectKey, WatchedKey>,
    streams: Streams,
    /// The key reads that still await a reply, including those that a later read has superseded.
    reads: BTreeMap<FollowerRequestId, (ObjectKey, PeerShard)>,
    last_id: FollowerRequestId,
    events: VecDeque<FollowerEvent>,
    /// The time that the last [`FollowerEvent::Current`] reported: the watch was up to date as of then.
    current: Option<Instant>,
    /// When the watch last reported that it is stalled, with [`FollowerEvent::Stalled`].
    stalled_at: Option<Instant>,
}

type Streams = BTreeMap<PeerShard, Stream>;

/// A watch's long-polling state for one shard, which receives one `CHANGES` request after another.
#[derive(Debug, Default)]
struct Stream {
    /// The watched keys that this shard replicates. The list is sorted and never empty.
    keys: Vec<ObjectKey>,
    position: Bytes,
    /// The request in progress, and when it was sent.
    asked: Option<(FollowerRequestId, Instant)>,
    /// The topology epoch in the shard's last reply, and the time at which the client sent that request. `None` while a
    /// ring change is moving the watched keys.
    answered: Option<(u64, Instant)>,
    failures: Option<Failures>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerEvent {
    /// The initial or a changed state of a watched key. `asked_at` is the start time of the read that returned it.
    Key { key: ObjectKey, answer: DataAnswer, asked_at: Instant },
    /// The watch is up to date as of this time. The events so far include every write that a majority of its replicas,
    /// excluding fallback nodes, acknowledged before then.
    Current(Instant),
    /// The watch cannot advance, because no majority of some key's replicas is answering. `node` is one of the failing
    /// replicas. The client keeps retrying.
    Stalled { node: NodeId },
}

impl Follower {
    /// Creates the client side of a watch, with no keys yet. `wait` is the long-poll timeout, after which a shard sends
    /// an empty reply if no key has changed.
    pub fn new(wait: Duration, patience: Duration) -> Follower {
        Follower {
            wait,
            patience,
            epoch: 0,
            keys: BTreeMap::new(),
            streams: Streams::new(),
            reads: BTreeMap::new(),
            last_id: FollowerRequestId::default(),
            events: VecDeque::new(),
            current: None,
            stalled_at: None,
        }
    }

    /// Adds a key to the watch. Call [`Follower::route`] afterwards. The caller must keep the set of keys within the
    /// limits of one request.
    pub fn add(&mut self, key: ObjectKey) {
        self.keys.entry(key).or_default();
    }

    /// Removes a key from the watch. Call [`Follower::route`] afterwards.
    pub fn remove(&mut self, key: &ObjectKey) {
        self.keys.remove(key);
    }

    /// Reads `key` once more, and reports its state even if it is unchanged.
    pub fn repeat(&mut self, key: &ObjectKey) {
        self.keys.get_mut(key).into_iter().for_each(|watched| watched.repeat(self.last_id));
    }

    /// Forgets all states and requests, so that each key is reported again. Call [`Follower::route`] afterwards.
    pub fn start_over(&mut self) {
        let keys = self.keys.keys().map(|key| (key.clone(), WatchedKey::default())).collect();
        *self = Follower { keys, last_id: self.last_id, ..Follower::new(self.wait, self.patience) };
    }

    /// Assigns the watched keys to the shards that replicate them in `ring`, whose topology version is `epoch`.
    /// `copies` is the keyspace's replication factor, and `shards` returns a node's number of shards. A shard whose
    /// watched keys are unchanged keeps its resume position.
    pub fn route(&mut self, epoch: u64, ring: &Ring, copies: u8, shards: impl Fn(NodeId) -> NonZeroU16) {
        let mut streams = Streams::new();
        for (key, watched) in &mut self.keys {
            let vnode = ring.vnode(key.token());
            let nodes = ring.preference_list(vnode).iter().take(copies.into());
            let replicas =
                nodes.map(|node| PeerShard { node: *node, shard: ring.bits().shard_of(vnode, shards(*node)) });
            watched.set_replicas(replicas);
            watched.replicas().for_each(|replica| streams.entry(replica).or_default().keys.push(key.clone()));
        }
        for (replica, stream) in &mut streams {
            match self.streams.remove(replica) {
                Some(old) if old.keys == stream.keys && old.keys.iter().all(|key| self.keys[key].is_routed()) => {
                    *stream = old;
                }
                Some(old) => stream.failures = old.failures,
                None => {}
            }
        }
        self.keys.values_mut().for_each(WatchedKey::set_routed);
        (self.epoch, self.streams) = (epoch, streams);
    }

    /// Starts the key reads that are due, beginning with the least recently read keys.
    fn take_reads(&mut self, now: Instant) -> Vec<FollowerRequest> {
        let mut busy: BTreeMap<PeerShard, usize> = BTreeMap::new();
        self.reads.values().for_each(|(_, replica)| *busy.entry(*replica).or_default() += 1);
        let is_due = |watched: &WatchedKey| watched.read_times().any(|at| at <= now);
        let mut due: Vec<_> = self.keys.iter_mut().filter(|(_, watched)| is_due(watched)).collect();
        due.sort_by_key(|(_, watched)| watched.last_read());
        let mut requests = Vec::new();
        for (key, watched) in due {
            let has_capacity = |replica| busy.get(&replica).is_none_or(|reads| *reads < WATCH_READS_PER_SHARD_MAX);
            let id = FollowerRequestId(self.last_id.0 + 1);
            let Some(to) = watched.begin_read(id, has_capacity, &self.streams, now) else { continue };
            self.last_id = id;
            *busy.entry(to).or_default() += 1;
            self.reads.insert(id, (key.clone(), to));
            requests.push(FollowerRequest { id, to, query: FollowerQuery::Read(key.clone()) });
        }
        requests
    }

    /// Returns the next event.
    pub fn next_event(&mut self) -> Option<FollowerEvent> {
        self.events.pop_front().or_else(|| {
            let times = self.keys.values_mut().map(|watched| watched.advance_current(&self.streams, self.epoch));
            let current = times.min()?.filter(|time| self.current < Some(*time))?;
            self.current = Some(current);
            Some(FollowerEvent::Current(current))
        })
    }
}

impl Following for Follower {
    fn set_wait(&mut self, wait: Duration) {
        self.wait = wait;
    }

    fn take_requests(&mut self, now: Instant) -> Vec<FollowerRequest> {
        let mut requests = self.take_reads(now);
        for (to, stream) in &mut self.streams {
            if stream.asked.is_some() || now < retry_at(stream.failures) {
                continue;
            }
            self.last_id.0 += 1;
            stream.asked = Some((self.last_id, now));
            let (position, filter) = (stream.position.clone(), ChangesFilter::Keys(stream.keys.clone()));
            let query = ChangesQuery { epoch: self.epoch, wait: self.wait, position, filter };
            requests.push(FollowerRequest { id: self.last_id, to: *to, query: FollowerQuery::Changes(query) });
        }
        requests
    }

    fn next_wake(&self, now: Instant) -> Option<Instant> {
        let idle = self.streams.values().filter(|stream| stream.asked.is_none());
        let reads = self.keys.values().flat_map(WatchedKey::read_times);
        idle.map(|stream| retry_at(stream.failures)).chain(reads).filter(|at| now < *at).min()
    }

    fn on_changes(&mut self, id: FollowerRequestId, reply: &ChangesReply) {
        let Some((replica, stream, asked_at)) = end_request(&mut self.streams, id) else { return };
        stream.answered = (!reply.is_moving).then_some((reply.epoch, asked_at));
        (stream.position, stream.failures) = (Bytes::copy_from_slice(&reply.position), None);
        let keyspace = stream.keys[0].keyspace();
        for notification in &reply.notifications {
            let watched = ObjectKey::new(keyspace, &notification.key).and_then(|key| self.keys.get_mut(&key));
            watched.into_iter().for_each(|watched| watched.notify(replica, notification.digest, self.last_id));
        }
    }

    fn on_read(&mut self, id: FollowerRequestId, read: WatchedAnswer, now: Instant) -> bool {
        let Some((key, _)) = self.reads.remove(&id) else { return false };
        let Some(accepted) = self.keys.get_mut(&key).and_then(|watched| watched.end_read(id, &read, now)) else {
            return false;
        };
        if accepted.is_event {
            self.events.push_back(FollowerEvent::Key { key, answer: read.answer, asked_at: accepted.asked_at });
        }
        true
    }

    fn on_failure(&mut self, id: FollowerRequestId, failure: FollowerFailure, now: Instant) {
        if let Some((key, replica)) = self.reads.remove(&id) {
            self.keys.get_mut(&key).into_iter().for_each(|watched| watched.fail_read(id, replica, failure, now));
        } else if let Some((_, stream, _)) = end_request(&mut self.streams, id) {
            stream.failures = Some(Failures::add(stream.failures, failure, now));
        }
        if self.stalled_at.is_some_and(|at| now < at + self.patience) {
            return;
        }
        let is_down = |failures: &Failures| failures.is_down(self.patience, now);
        if let Some(node) = self.keys.values().find_map(|watched| watched.stalled_by(&self.streams, is_down)) {
            self.stalled_at = Some(now);
            self.events.push_back(FollowerEvent::Stalled { node });
        }
    }
}

/// Marks the `CHANGES` request `id` as finished. Returns the shard that it was sent to, the polling state for that
/// shard, and the send time. Returns `None` if the request is obsolete, because that polling state has been replaced.
fn end_request(streams: &mut Streams, id: FollowerRequestId) -> Option<(PeerShard, &mut Stream, Instant)> {
    streams.iter_mut().find_map(|(replica, stream)| {
        let (_, asked_at) = stream.asked.take_if(|(asked, _)| *asked == id)?;
        Some((*replica, stream, asked_at))
    })
}
