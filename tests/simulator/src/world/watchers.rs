//! Runs the real followers of watches and feeds against the cores, with one of a kind for each keyspace.
//!
//! Replies pass through the wire format. While faults are on, messages are lost or late, the topology arrives late, and
//! a watcher loses sight of single nodes or whole racks for seconds. In half of the runs the shards buffer so few
//! writes that it then falls out of their buffers.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::BytesMut;
use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::deadline::Deadline;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Origin;
use rondo_protocol::watch::feed::FeedRoute;
use rondo_protocol::watch::{
    ChangesOutcome, ChangesRequest, Follower, FollowerEvent, FollowerFailure, FollowerQuery, FollowerRequest,
    FollowerRequestId, Following,
};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::wire::{ClientReply, decode_reply, encode_data_reply, next_frame};

use super::feeds::Consumer;
use super::watch_script::WatchScript;
use super::{Occurrence, ShardLife, World};
use crate::checkers::Violation;
use crate::checkers::watch::{Excuses, KeyView, Watched};
use crate::fault::Seat;
use crate::history::Key;
use crate::random::{Permille, Random};
use crate::registers;
use crate::shard_event::ShardEvent;

/// A fake shard index that marks replies to watchers, which have no connection.
const HOME: ShardIndex = ShardIndex(u16::MAX - 3);
/// The number of keys that a watcher follows, at most.
const KEYS_MAX: usize = 3;
/// The timeout of a request, without the wait of `CHANGES`.
pub(super) const TIMEOUT: Duration = Duration::from_millis(600);
/// The wait of `CHANGES` after the faults. It is long, because idle watchers would only cost time.
const WAIT_CALM: Duration = Duration::from_secs(4);
/// After the faults, each watcher has the replicas' state within this many steps of `SETTLE_STEP`.
const SETTLE_STEPS_MAX: usize = 200;
const SETTLE_STEP: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Watchers {
    pub(super) random: Random,
    pub(super) all: Vec<Watcher>,
    /// Set in a scenario.
    pub(super) script: Option<WatchScript>,
    /// The number of recent writes that a shard buffers, if it is not the usual one.
    pub(super) buffered_writes: Option<usize>,
    /// When a scenario has restored all data directories. Earlier writes may be undone.
    pub(super) restored_at: Instant,
}

#[derive(Debug)]
pub(super) enum AnyFollower {
    Keys(Box<Follower>),
    Feed(Box<Consumer>),
}

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) follower: AnyFollower,
    /// Added to the ids of the follower's requests, so that a restarted follower gets no earlier replies.
    first_id: u64,
    is_absent: bool,
    pub(super) keys: BTreeMap<ObjectKey, KeyView>,
    /// The epoch of the follower's topology.
    epoch: u64,
    is_refreshing: bool,
    /// The requests in progress, with their timeouts.
    open: BTreeMap<FollowerRequestId, (Instant, Option<ObjectKey>)>,
    /// A node that the watcher cannot reach, whether that holds for its whole rack, and until when.
    blind: Option<(Seat, bool, Instant)>,
    /// The time of the earliest scheduled turn.
    turn_at: Option<Instant>,
    pub(super) current: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(crate) enum WatchOccurrence {
    Turn,
    /// A consumer starts again.
    Return,
    /// The latest topology arrives.
    Topology,
    Changes(FollowerRequestId, ChangesOutcome),
    Read(FollowerRequestId, Box<DataReply>),
}

impl Watchers {
    pub(super) fn new(mut random: Random) -> Watchers {
        let buffered_writes = *random.pick(&[None, None, Some(1), Some(8)]);
        Watchers { random, all: Vec::new(), script: None, buffered_writes, restored_at: Instant(0) }
    }
}

impl Watcher {
    /// Ends the requests in progress, and sends none until [`WatchOccurrence::Return`].
    pub(super) fn forget_requests(&mut self) {
        (self.first_id, self.is_absent, self.current) = (self.first_id + (1 << 32), true, None);
        self.open.clear();
    }

    fn following(&mut self) -> &mut dyn Following {
        match &mut self.follower {
            AnyFollower::Keys(follower) => &mut **follower,
            AnyFollower::Feed(consumer) => &mut consumer.follower,
        }
    }

    /// Ends the request with this id on the wire. Returns the follower's id, and the key of a read.
    fn end_request(&mut self, id: FollowerRequestId) -> Option<(FollowerRequestId, Option<ObjectKey>)> {
        self.open.remove(&id).map(|(_, key)| (FollowerRequestId(id.0 - self.first_id), key))
    }
}

impl World {
    /// Starts the watchers and the consumers that the profile has.
    pub fn begin_watchers(&mut self) {
        let kinds = [(false, self.profile.has_watchers), (true, self.profile.has_feeds)];
        for (is_feed, _) in kinds.into_iter().filter(|(_, is_wanted)| *is_wanted) {
            let count = |keys: usize| 0..if is_feed { keys } else { keys.min(KEYS_MAX) };
            let versions = |lww| {
                let keys = count(self.profile.workload.keys).map(|number| Key { lww, number });
                keys.map(|key| (key.object_key(), KeyView::new(Watched::Versions(key), is_feed))).collect()
            };
            let registers = count(self.profile.registers.keys)
                .map(|key| (registers::object_key(key), KeyView::new(Watched::Register(key), is_feed)));
            let all: [BTreeMap<ObjectKey, KeyView>; 3] = [versions(true), versions(false), registers.collect()];
            all.into_iter().for_each(|keys| self.begin_watcher(keys, is_feed));
        }
    }

    fn begin_watcher(&mut self, keys: BTreeMap<ObjectKey, KeyView>, is_feed: bool) {
        let (Some(first), random) = (keys.keys().next(), &mut self.watchers.random) else { return };
        let follower = if is_feed {
            AnyFollower::Feed(Box::new(Consumer::new(first, random)))
        } else {
            let mut follower =
                Follower::new(random.time(Duration::from_millis(50), Duration::from_millis(500)), TIMEOUT);
            keys.keys().for_each(|key| follower.add(key.clone()));
            AnyFollower::Keys(Box::new(follower))
        };
        let (first_id, is_absent, epoch, is_refreshing, open, blind, turn_at, current) = Default::default();
        let watcher =
            Watcher { follower, first_id, is_absent, keys, epoch, is_refreshing, open, blind, turn_at, current };
        self.watchers.all.push(watcher);
        self.refresh_watcher(self.watchers.all.len() - 1);
    }

    pub(super) fn happen_to_watcher(&mut self, index: usize, occurrence: WatchOccurrence) {
        let now = self.now();
        let Some(watcher) = self.watchers.all.get_mut(index) else { return };
        match occurrence {
            WatchOccurrence::Turn if watcher.turn_at != Some(now) => return,
            WatchOccurrence::Turn => {
                watcher.turn_at = None;
                let overdue = watcher.open.iter().filter(|(_, (until, _))| *until <= now).map(|(id, _)| *id);
                overdue.collect::<Vec<_>>().into_iter().for_each(|id| self.fail_watch_request(index, id));
            }
            WatchOccurrence::Return => {
                watcher.is_absent = false;
                self.route_watcher(index);
            }
            WatchOccurrence::Topology if self.watchers.script.as_ref().is_some_and(|script| script.keeps_topology) => {}
            WatchOccurrence::Topology => self.route_watcher(index),
            WatchOccurrence::Changes(id, ChangesOutcome::Reply(reply)) => {
                let Some((id, _)) = watcher.end_request(id) else { return };
                watcher.following().on_changes(id, &reply);
                if watcher.epoch < reply.epoch {
                    self.refresh_watcher(index);
                }
            }
            WatchOccurrence::Changes(id, _) => self.fail_watch_request(index, id),
            WatchOccurrence::Read(id, reply) => self.on_watch_read(index, id, &reply),
        }
        if self.watchers.all[index].is_absent {
            return;
        }
        if let Err(violation) = self.take_watch_events(index).and_then(|()| self.take_feed_events(index)) {
            self.broken(violation.checker, violation.what);
        }
        if !self.watchers.all[index].is_absent {
            self.send_watch_requests(index);
        }
    }

    /// True while watchers meet random faults.
    pub(super) fn has_watch_faults(&self) -> bool {
        self.faults_on && self.watchers.script.is_none()
    }

    fn refresh_watcher(&mut self, index: usize) {
        if core::mem::replace(&mut self.watchers.all[index].is_refreshing, true) {
            return;
        }
        let is_late = self.has_watch_faults()
            && self.watchers.all[index].epoch != 0
            && self.watchers.random.happens(Permille(300));
        let time = self
            .watchers
            .random
            .time(Duration::from_millis(1), Duration::from_millis(if is_late { 4000 } else { 100 }));
        self.schedule.after(time, Occurrence::Watch(index, WatchOccurrence::Topology));
    }

    fn route_watcher(&mut self, index: usize) {
        let (watcher, cluster) = (&mut self.watchers.all[index], &self.cluster);
        let view = cluster.latest_view();
        let keyspace = watcher.keys.keys().next().and_then(|key| view.keyspace(key.keyspace()));
        let copies = keyspace.expect("these keyspaces are never dropped").replicas;
        let shards = |node| cluster.shards(cluster.seat(node));
        let route = FeedRoute { cluster_id: view.cluster_id, epoch: view.epoch, ring: &view.ring, copies };
        match &mut watcher.follower {
            AnyFollower::Keys(follower) => follower.route(view.epoch, &view.ring, copies, shards),
            AnyFollower::Feed(consumer) => consumer.follower.route(route, shards).expect("the topology is the latest"),
        }
        (watcher.epoch, watcher.is_refreshing) = (view.epoch, false);
    }

    fn fail_watch_request(&mut self, index: usize, id: FollowerRequestId) {
        let (now, watcher) = (self.now(), &mut self.watchers.all[index]);
        if let Some((id, _)) = watcher.end_request(id) {
            watcher.following().on_failure(id, FollowerFailure::Transient, now);
            self.refresh_watcher(index);
        }
    }

    fn on_watch_read(&mut self, index: usize, id: FollowerRequestId, reply: &DataReply) {
        let DataReply::Watched { reply: state, .. } = reply else { return self.fail_watch_request(index, id) };
        let (now, excuses, watcher) = (self.now(), self.watch_excuses(index), &mut self.watchers.all[index]);
        let Some((id, Some(key))) = watcher.end_request(id) else { return };
        let mut bytes = Vec::new();
        encode_data_reply(1, reply, &mut bytes);
        let frame = next_frame(&mut BytesMut::from(&bytes[..]), FRAME_BODY_BYTES_MAX).ok().flatten();
        let Some(Ok(ClientReply::Watched(answer))) = frame.map(|frame| decode_reply(frame.header, frame.body)) else {
            return self.broken("wire", format!("{reply:?} cannot be decoded"));
        };
        let object = match &**state {
            DataReply::Found { object, .. } => Some(object.clone()),
            DataReply::NotFound { object, .. } => object.clone(),
            _ => None,
        };
        let is_accepted = watcher.following().on_read(id, *answer, now);
        let view = watcher.keys.get_mut(&key).filter(|_| is_accepted);
        if let Some(Err(violation)) = view.map(|view| view.accept(object, excuses)) {
            self.broken(violation.checker, violation.what);
        }
    }

    fn take_watch_events(&mut self, index: usize) -> Result<(), Violation> {
        let restored_at = self.watchers.restored_at;
        let (now, excuses, watcher) = (self.now(), self.watch_excuses(index), &mut self.watchers.all[index]);
        let AnyFollower::Keys(follower) = &mut watcher.follower else { return Ok(()) };
        while let Some(event) = follower.next_event() {
            self.trace.note(now, "watch", &[index as u64], || format!("watcher {index}: {event:?}"));
            match event {
                FollowerEvent::Key { key, answer, .. } => {
                    watcher.keys.get_mut(&key).expect("a watched key").deliver(&answer);
                    self.coverage.watch_events += 1;
                }
                FollowerEvent::Current(time) => {
                    let histories = (&self.history, &self.registers.history[..]);
                    for view in watcher.keys.values() {
                        view.check_events()?;
                        view.check_current(restored_at..time, histories, excuses)?;
                    }
                    watcher.current = Some(time);
                    self.coverage.watch_currents += u64::from(self.faults_on && !excuses.has_lost_majority);
                }
                FollowerEvent::Stalled { .. } => {}
            }
        }
        Ok(())
    }

    pub(super) fn watch_excuses(&self, index: usize) -> Excuses {
        let is_register =
            self.watchers.all[index].keys.values().any(|view| matches!(view.watched, Watched::Register(_)));
        let majority = if self.cluster.has_new_copies() { 1 } else { usize::from(self.cluster.copies()) / 2 + 1 };
        let has_lost_majority =
            if is_register { self.has_lost_majority } else { majority <= self.losses.nodes_at_once() };
        Excuses { horizon: self.cluster.latest().sweeps.horizon.time, has_lost_majority }
    }

    fn send_watch_requests(&mut self, index: usize) {
        let now = self.now();
        if !self.faults_on {
            self.watchers.all[index].following().set_wait(WAIT_CALM);
        }
        for request in self.watchers.all[index].following().take_requests(now) {
            self.send_watch_request(index, request);
        }
        let watcher = &mut self.watchers.all[index];
        let timer = watcher.following().next_wake(now);
        let Some(wake) = watcher.open.values().map(|(until, _)| *until).chain(timer).min() else { return };
        if watcher.turn_at.is_none_or(|planned| wake < planned) {
            watcher.turn_at = Some(wake);
            self.schedule.at(wake, Occurrence::Watch(index, WatchOccurrence::Turn));
        }
    }

    fn send_watch_request(&mut self, index: usize, FollowerRequest { id, to, query }: FollowerRequest) {
        let (now, seat) = (self.now(), self.cluster.seat(to.node));
        let id = FollowerRequestId(self.watchers.all[index].first_id + id.0);
        let (origin, principal) = (Origin(id.0, (index as u64) << 16 | u64::from(HOME.0)), Principal::Anonymous);
        let arrived = self.nodes[seat.0].now(now).instant;
        // A shard buffers writes only after a request, so this is early enough, also after a restart.
        if let Some(writes) = self.watchers.buffered_writes {
            self.nodes[seat.0].shards_mut().iter_mut().for_each(|shard| shard.driver.limit_tails(writes));
        }
        let (wait, key, event) = match query {
            FollowerQuery::Changes(query) => {
                (query.wait, None, ShardEvent::Changes(Box::new(ChangesRequest { origin, principal, query })))
            }
            FollowerQuery::Read(key) => {
                let options = RequestOptions { deadline: Deadline::at(arrived + TIMEOUT), ..RequestOptions::default() };
                let request = DataRequest::WatchGet { key: key.clone(), options };
                (Duration::ZERO, Some(key), ShardEvent::Request(ClientRequest { origin, principal, arrived, request }))
            }
        };
        self.watchers.all[index].open.insert(id, (now + wait + TIMEOUT, key));
        if let Some(time) = self.watch_latency(index, seat) {
            let to = ShardLife { seat, life: self.nodes[seat.0].life, shard: to.shard };
            self.schedule.after(time, Occurrence::Shard(to, event));
        }
    }

    /// The latency of a message between a watcher and a node. `None` if the message is lost.
    fn watch_latency(&mut self, index: usize, seat: Seat) -> Option<Duration> {
        let (now, Watchers { random, all, script, .. }) = (self.schedule.now(), &mut self.watchers);
        if let Some(script) = script {
            return (!script.lost.contains(&seat)).then_some(Duration::from_millis(1));
        }
        let blind = &mut all.get_mut(index)?.blind;
        blind.take_if(|(.., until)| *until <= now || !self.faults_on);
        if self.faults_on && blind.is_none() && random.happens(Permille(20)) {
            let is_rack = 1 < self.profile.racks && random.happens(Permille(500));
            *blind = Some((seat, is_rack, now + random.time(Duration::from_millis(100), Duration::from_secs(3))));
        }
        let rack_of = |seat: Seat| seat.0 % self.profile.racks;
        if blind.is_some_and(|(hidden, is_rack, _)| hidden == seat || is_rack && rack_of(hidden) == rack_of(seat)) {
            return None;
        }
        let is_late = self.faults_on && random.happens(Permille(20));
        Some(random.time(Duration::from_micros(50), Duration::from_millis(if is_late { 700 } else { 2 })))
    }

    /// Takes the answer to a `CHANGES` request that leaves a node.
    pub(super) fn answer_changes(&mut self, seat: Seat, origin: Origin, outcome: ChangesOutcome) {
        self.send_to_watcher(seat, origin, WatchOccurrence::Changes(FollowerRequestId(origin.0), outcome));
    }

    /// Takes a reply that leaves a node. Returns false if it is not for a watcher.
    pub(super) fn answer_watcher(&mut self, seat: Seat, origin: Origin, reply: &DataReply) -> bool {
        let is_ours = origin.1 as u16 == HOME.0;
        if is_ours {
            self.send_to_watcher(
                seat,
                origin,
                WatchOccurrence::Read(FollowerRequestId(origin.0), Box::new(reply.clone())),
            );
        }
        is_ours
    }

    fn send_to_watcher(&mut self, seat: Seat, origin: Origin, occurrence: WatchOccurrence) {
        let index = (origin.1 >> 16) as usize;
        if let Some(time) = self.watch_latency(index, seat) {
            self.schedule.after(time, Occurrence::Watch(index, occurrence));
        }
    }

    /// Checks that each watcher becomes current and has the state of all replicas that serve. Then ends the watchers.
    pub fn check_watchers(&mut self) -> Result<(), Violation> {
        let since = self.now();
        for _ in 0..SETTLE_STEPS_MAX {
            if self.watcher_behind(since).is_none() {
                self.watchers.all.clear();
                return Ok(());
            }
            self.run(SETTLE_STEP, |_| false)?;
        }
        let (checker, what) = self.watcher_behind(since).unwrap_or_default();
        Err(Violation::new(checker, format!("long after all faults, {what}")))
    }

    /// Describes a watcher that is not current as of `since`, or differs from a replica, and names its checker.
    fn watcher_behind(&mut self, since: Instant) -> Option<(&'static str, String)> {
        let now = self.now();
        for (index, watcher) in self.watchers.all.iter().enumerate() {
            let is_feed = matches!(watcher.follower, AnyFollower::Feed(_));
            let checker = if is_feed { "feed" } else { "watch" };
            if watcher.current < Some(since) {
                let what = format!("watcher {index} is current as of {:?}: {:?}", watcher.current, watcher.follower);
                return Some((checker, what));
            }
            // A feed has no event for data that all replicas have lost.
            let is_excused = is_feed && self.watch_excuses(index).has_lost_majority;
            for (key, view) in watcher.keys.iter().filter(|_| !is_excused) {
                for seat in self.cluster.replicas_of(key) {
                    if self.nodes[seat.0].serving().is_none() {
                        continue;
                    }
                    let (shard, wall) = (self.cluster.owning_shard(seat, key), self.nodes[seat.0].now(now).wall);
                    let copy = self.nodes[seat.0]
                        .shards_mut()
                        .get_mut(usize::from(shard.0))
                        .and_then(|shard| shard.copy_of(key));
                    if !view.equals(copy.as_ref(), wall) {
                        return Some((checker, format!("{view:?} differs from the copy at {seat}: {copy:?}")));
                    }
                }
            }
        }
        None
    }
}
