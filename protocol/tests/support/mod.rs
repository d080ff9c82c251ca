//! Small clusters, the events that reach a core, and a core with a store of one key, for all tests that drive a
//! `ShardCore`.

#![allow(dead_code, reason = "each test binary uses a part of it")]

pub(crate) mod topologies;

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::access::Principal;
use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::event::{LoadResult, ScannedPage};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::shard_core::{Boot, ShardCore};
use rondo_protocol::ticket::{Lsn, Origin};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::{ClientRequest, Effect, Effects, Event, effect::Record};

/// A ring of these nodes, each in a rack of its own.
pub(crate) fn ring(bits: VNodeBits, names: &[impl AsRef<str>]) -> Ring {
    let nodes = names.iter().map(|name| RingNode::new(name.as_ref(), name.as_ref())).collect();
    Ring::lay_out(bits, nodes).expect("a good list")
}

/// One keyspace for each conflict policy of ordinary objects.
pub(crate) fn keyspaces(replicas: u8) -> Vec<Keyspace> {
    let policies = [("lww", ConflictPolicy::Lww), ("sib", ConflictPolicy::Siblings)];
    policies.map(|(name, policy)| Keyspace::new(name, replicas, policy)).into()
}

/// The cluster as `me` sees it.
pub(crate) fn view(epoch: u64, me: &str, ring: Ring, keyspaces: Vec<Keyspace>) -> Arc<ClusterView> {
    Arc::new(ClusterView::new(epoch, 1, NodeId::of_name(me), ring, keyspaces))
}

/// A cluster with one keyspace, as its first node sees it.
pub(crate) fn small_view(epoch: u64, names: &[&str], keyspace: Keyspace) -> Arc<ClusterView> {
    view(epoch, names[0], ring(VNodeBits::DEFAULT, names), vec![keyspace])
}

/// The first start of a node's only shard.
pub(crate) fn boot(view: Arc<ClusterView>) -> Boot {
    Boot {
        shard: ShardIndex(0),
        shards: NonZeroU16::MIN,
        actor: ActorId { node: view.me, incarnation: Incarnation(1) },
        hlc_bound: Hlc(0),
        has_lost_log: false,
        recovered: Lsn(0),
        salt: 0,
        wounded: Vec::new(),
        non_voting: Vec::new(),
        cursors: Default::default(),
        repair: Default::default(),
        view,
    }
}

/// The first shard of a node.
pub(crate) fn peer(node: NodeId) -> PeerShard {
    PeerShard { node, shard: ShardIndex(0) }
}

/// The link to a node with one shard goes up or down.
pub(crate) fn link(node: NodeId, is_up: bool) -> Event {
    Event::LinkChanged { peer: peer(node), shards: NonZeroU16::MIN, is_up }
}

/// A client's request; `number` returns with the reply.
pub(crate) fn client_request(number: u64, arrived: Instant, request: DataRequest) -> ClientRequest {
    ClientRequest { origin: Origin(number, 0), principal: Principal::Anonymous, arrived, request }
}

/// The same as an event.
pub(crate) fn request(number: u64, arrived: Instant, request: DataRequest) -> Event {
    Event::Request(client_request(number, arrived, request).into())
}

/// Moves both clocks forward.
pub(crate) fn pass(now: &mut Now, time: Duration) {
    now.instant = now.instant + time;
    now.wall.0 += Hlc::from_unix(time).0;
}

/// A core with a store of one key. The test plays its clients and peers.
pub(crate) struct SmallShard {
    pub(crate) core: ShardCore,
    pub(crate) now: Now,
    pub(crate) held: LoadResult,
    appended: Lsn,
    effects: Effects,
    events: Vec<Event>,
}

impl SmallShard {
    pub(crate) fn new(boot: Boot, now: Now) -> SmallShard {
        let (effects, events) = (Vec::with_capacity(64), Vec::with_capacity(64));
        SmallShard { core: ShardCore::new(boot), now, held: LoadResult::Nothing, appended: Lsn(0), effects, events }
    }

    /// Handles `event` and those that follow from it. `outside` gets the effects that concern clients and peers, and
    /// may answer each with an event.
    pub(crate) fn handle(&mut self, event: Event, outside: impl FnMut(Effect) -> Option<Event>) {
        self.core.handle(self.now, event, &mut self.effects);
        self.perform(outside);
    }

    /// The same for the request of a client.
    pub(crate) fn request(&mut self, request: ClientRequest, outside: impl FnMut(Effect) -> Option<Event>) {
        self.core.request(self.now, request, None, &mut self.effects);
        self.perform(outside);
    }

    /// Makes all appended records durable.
    pub(crate) fn sync(&mut self, outside: impl FnMut(Effect) -> Option<Event>) {
        self.handle(Event::Durable { upto: self.appended }, outside);
    }

    /// Advances the time, and fires the core's deadline.
    pub(crate) fn pass(&mut self, time: Duration, outside: impl FnMut(Effect) -> Option<Event>) {
        pass(&mut self.now, time);
        self.core.handle_deadline(self.now, &mut self.effects);
        self.perform(outside);
    }

    fn perform(&mut self, mut outside: impl FnMut(Effect) -> Option<Event>) {
        loop {
            for effect in self.effects.drain(..) {
                let event = match effect {
                    Effect::Load { ticket, .. } => Some(Event::Loaded { ticket, found: self.held.clone() }),
                    Effect::Append { lsn, record } => {
                        self.appended = lsn;
                        match record {
                            Record::Object { object, .. } => self.held = LoadResult::Object { object, lsn },
                            Record::Removed { .. } => self.held = LoadResult::Nothing,
                            // Writes wait for the clock bound, so make it durable immediately.
                            Record::HlcBound(_) => self.events.push(Event::Durable { upto: lsn }),
                        }
                        None
                    }
                    Effect::Scan { ticket, .. } | Effect::ScanSince { ticket, .. } => {
                        Some(Event::Scanned { ticket, page: ScannedPage::default() })
                    }
                    Effect::Import(_) => Some(Event::Ingested { is_whole: true, imported: Default::default() }),
                    effect => outside(effect),
                };
                self.events.extend(event);
            }
            let Some(event) = self.events.pop() else { return };
            self.core.handle(self.now, event, &mut self.effects);
        }
    }
}
