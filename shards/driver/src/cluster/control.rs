//! The node's control plane: gossip and the topology consensus. The first shard runs it on behalf of all shards.
//!
//! Each shard periodically reports its state to the first shard, including which peers it finds unresponsive. The first
//! shard combines these reports and gossips them. Gossip is only advisory: it is displayed, and it decides which peer
//! is asked first. It never decides what a shard may do.
//!
//! Each topology that the consensus decides is passed to all shards.

use core::time::Duration;
use std::collections::VecDeque;

use rondo_protocol::access::PeerCredentials;
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::gossip::{Letters, MemberView};
use rondo_protocol::cluster::{Gossip, handshake};
use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::{
    Agreement, AgreementAction, AgreementMessage, DurableState, Member, NOBODY, Topology, TopologyChange,
};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::gossip::{GossipMessage, GossipVersion, NodeDetails, NodeState};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::{PeerAdmitted, PeerHello, PeerJoin, PeerReject, RejectReason};
use rondo_storage::DiskCondition;

use crate::cluster::introduction::Introduction;
use crate::cluster::readmission::Readmission;
use crate::limits::{CONCLUDE_AFTER, CONCLUDE_LOOK_INTERVAL, HEARD_WITHIN, SWEEP_INTERVAL_FULL};
use crate::output::{Output, Outputs};
use crate::shard::Shard;

/// The shard that runs the control plane on every node.
pub(crate) const CONTROL: ShardIndex = ShardIndex(0);
/// How long the first shard trusts another shard's state report. Without expiry, the last report of a stalled shard
/// would keep marking peers as unresponsive.
const PART_COUNTS_FOR: Duration = Duration::from_secs(2);
/// Averaging interval of the request rate.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Control {
    pub(crate) gossip: Gossip,
    /// The latest state report of each other shard of this node, with its arrival time.
    parts: Vec<Option<(Instant, NodeState)>>,
    pub(crate) agreement: Agreement,
    /// When this node adopted its current view.
    adopted: Instant,
    /// When the pending ring change was last checked for completion.
    looked: Instant,
    ready_since: Option<Instant>,
    pub(crate) readmission: Readmission,
    sweep_interval: Duration,
    /// The time since which a tombstone sweep (a cluster-wide purge of deleted objects) has been due. The sweep starts
    /// once all members report that they are ready for it.
    pub(crate) sweep_due_since: Option<Instant>,
    anonymous_clients: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Rate {
    counted: Instant,
    count: u64,
    per_second: u32,
}

impl Rate {
    fn count(&mut self, count: u64, now: Instant) {
        let time = now - self.counted;
        if RATE_INTERVAL <= time {
            let rate = (count - self.count) as f64 / time.as_secs_f64();
            (self.counted, self.count, self.per_second) = (now, count, rate as u32);
        }
    }
}

impl Control {
    /// Creates the control plane state if `index` is the node's first shard; otherwise returns `None`.
    pub(crate) fn of(
        index: ShardIndex,
        introduction: &Introduction,
        view: &ClusterView,
        durable_state: Option<DurableState>,
        sweep_interval: Duration,
        now: Instant,
    ) -> Option<Control> {
        let Introduction { shards, life, .. } = introduction;
        // The first gossip version is the process start time (`life`) in seconds. Versions grow by at most about one
        // per second, so a restarted node starts above its earlier versions.
        let first = GossipVersion((Hlc(*life).millis() / 1000) as u32);
        let seed = life ^ u64::from(view.me.0);
        let parts = vec![None; shards.get().into()];
        durable_state.filter(|_| index == CONTROL).map(|durable_state| Control {
            gossip: Gossip::new(view, seed, first, now),
            parts,
            agreement: Agreement::new(view.me, *life, durable_state),
            adopted: now,
            looked: now,
            ready_since: None,
            readmission: Readmission::default(),
            sweep_interval,
            sweep_due_since: None,
            anonymous_clients: 0,
        })
    }

    pub(crate) fn adopt(&mut self, view: &ClusterView, now: Instant) {
        self.gossip.adopt(view);
        self.adopted = now;
    }

    fn look(&mut self, mut state: NodeState, now: Instant) -> Letters {
        let counts = |(said, _): &&(Instant, NodeState)| now - *said <= PART_COUNTS_FOR;
        let mut said = 1;
        for (_, part) in self.parts.iter().flatten().filter(counts) {
            state.add(part);
            said += 1;
        }
        if said < self.parts.len() {
            (state.complete, state.settled) = (0, 0);
        }
        state.disk = self.agreement.disk();
        let mut letters = Letters::new();
        self.gossip.look(state, now, &mut letters);
        letters
    }
}

impl Shard {
    /// Returns this shard's state report, to be passed to [`Shard::on_shard_state`] on the node's first shard.
    pub fn part(&self, now: Now) -> NodeState {
        let (stats, Introduction { shards, life, .. }) = (self.core.stats(), &self.introduction);
        let count = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        NodeState {
            clock_ahead_millis: self.core.clock_ahead_millis(now),
            requests_per_second: self.rate.per_second,
            in_flight: count(stats.in_flight),
            wounded_vnodes: count(stats.vnodes_wounded),
            pairs_behind: count(stats.pairs_behind),
            hint_bytes: stats.hint_bytes,
            complete: if self.core.incomplete() == 0 { self.core.epoch() } else { 0 },
            settled: if self.core.is_settled() { self.core.epoch() } else { 0 },
            // While a change feed exists, report at least one deleted object, so that the cluster keeps running
            // tombstone sweeps. Sweeps limit how many changes a feed repeats after a bulk import from another replica.
            dead_objects: self.dead_objects().max(stats.feeds.min(1)),
            silent: self.links.silent().collect(),
            details: Some(NodeDetails {
                admin_addr: self.introduction.admin_addr(),
                redis_addr: self.introduction.redis_addr.clone(),
                troubles: self.troubles(now),
                anonymous_clients: self.control.as_ref().map_or(0, |control| control.anonymous_clients),
            }),
            ..NodeState::new(*life, self.core.epoch(), *shards)
        }
    }

    /// Sets the number of clients that have connected to this node without a login. Only has an effect on the first
    /// shard.
    pub fn set_anonymous_clients(&mut self, count: u32) {
        if let Some(control) = &mut self.control {
            control.anonymous_clients = count;
        }
    }

    /// Stores the state that another shard of this node has reported.
    pub fn on_shard_state(&mut self, now: Now, from: ShardIndex, part: NodeState) {
        if let Some(place) = self.control.as_mut().and_then(|control| control.parts.get_mut(usize::from(from.0))) {
            *place = Some((now.instant, part));
        }
    }

    /// The known state of the members, on the first shard of a node; empty on others.
    pub fn members(&self, now: Now) -> impl Iterator<Item = MemberView> {
        self.control.iter().flat_map(move |control| control.gossip.members(now.instant))
    }

    /// Runs one periodic step of gossip and of the topology consensus. Called whenever the peer links are checked.
    pub(crate) fn look_at_members(&mut self, now: Now, out: &mut Outputs) {
        let stats = self.core.stats();
        self.rate.count(stats.gets + stats.puts + stats.deletes, now.instant);
        if self.control.is_some() {
            self.end_late_calls(now, out);
            let state = self.part(now);
            let letters = self.control.as_mut().map(|control| control.look(state, now.instant));
            self.post(now, letters.unwrap_or_default());
            self.agree(now, out, Agreement::look);
            self.readmit_copies(now, out);
            self.conclude_change(now, out);
        }
    }

    /// Proposes a change of the topology. [`Output::Decided`] returns the result under `id`, which must not be 0.
    pub fn request(&mut self, now: Now, id: u64, change: TopologyChange, out: &mut Outputs) {
        self.agree(now, out, |agreement, now, actions| agreement.request(id, change, now, actions));
    }

    /// Reports whether the consensus state from [`Output::Keep`] was saved durably.
    pub fn kept(&mut self, now: Now, is_durable: bool, out: &mut Outputs) {
        self.agree(now, out, |agreement, _, actions| agreement.kept(is_durable, actions));
    }

    /// Returns the latest decided topology that this node knows. Returns `None` on all shards but the first.
    pub fn decided(&self) -> Option<&Topology> {
        self.control.as_ref().map(|control| control.agreement.topology())
    }

    /// Handles a topology consensus message from a cluster member.
    pub(crate) fn on_agreement_message(&mut self, now: Now, from: NodeId, word: AgreementMessage, out: &mut Outputs) {
        self.agree(now, out, |agreement, now, actions| agreement.on_message(from, word, now, actions));
    }

    /// Requests the current topology from the node `from`, if its message carried a newer topology version (`epoch`)
    /// than this shard knows.
    #[inline]
    pub(crate) fn notice_epoch(&mut self, now: Now, from: NodeId, epoch: u64, out: &mut Outputs) {
        if self.core.epoch() < epoch {
            self.agree(now, out, |agreement, now, actions| agreement.notice(from, epoch, now, actions));
        }
    }

    fn agree(
        &mut self,
        now: Now,
        out: &mut Outputs,
        act: impl FnOnce(&mut Agreement, Instant, &mut Vec<AgreementAction>),
    ) {
        let Some(control) = &mut self.control else { return };
        let (me, epoch) = (self.core.view().me, self.core.epoch());
        let mut actions = Vec::new();
        act(&mut control.agreement, now.instant, &mut actions);
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            match action {
                AgreementAction::Send(to, word) if to == me => {
                    let mut more = Vec::new();
                    control.agreement.on_message(me, word, now.instant, &mut more);
                    actions.extend(more);
                }
                AgreementAction::Send(node, word) => {
                    let (to, message) =
                        (PeerShard { node, shard: CONTROL }, PeerMessage::Agree { word: Box::new(word) });
                    self.links.send(to, epoch, message, now.instant, &mut self.link_actions);
                }
                AgreementAction::Keep(durable_state) => out.push(Output::Keep(durable_state)),
                AgreementAction::Adopt(topology) => out.push(Output::Adopt(Box::new(topology))),
                AgreementAction::Tell(NOBODY, _) => {}
                AgreementAction::Tell(id, outcome) => out.push(Output::Decided { id, outcome }),
            }
        }
    }

    /// Handles a join request from a new node, or from a member that returns with a new data directory. Returns the
    /// topology that contains the node.
    ///
    /// # Errors
    /// Returns the reason why the node is refused or must ask again later.
    pub fn admit(
        &mut self,
        now: Now,
        join: &PeerJoin,
        credentials: &PeerCredentials,
        out: &mut Outputs,
    ) -> Result<PeerAdmitted, PeerReject> {
        let reject = |reason, message: String| Err(PeerReject { reason, message });
        let Some(control) = &self.control else { return reject(RejectReason::WrongTarget, String::new()) };
        let (topology, member) = (control.agreement.topology(), &join.member);
        let known = topology.named(&member.name);
        // Use the peer links to tell whether a member is running, because gossip lags a few seconds behind.
        let is_at_work = |node| node == self.core.view().me || self.links.is_up(node);
        if join.cluster != topology.cluster || ![0, topology.cluster_id].contains(&join.cluster_id) {
            let own = handshake::name_cluster(&topology.cluster, topology.cluster_id);
            let other = match join.cluster_id {
                0 => join.cluster.clone(),
                id => handshake::name_cluster(&join.cluster, id),
            };
            let message =
                format!("this is cluster {own}, not {other}: check `join`, `cluster` and `data` in the settings");
            return reject(RejectReason::OtherCluster, message);
        }
        if topology.has_keys() && member.key.is_none() {
            let message = format!(
                "this cluster uses TLS between nodes, and {} does not support it: upgrade that node",
                member.name
            );
            return reject(RejectReason::Version, message);
        }
        let is_known =
            known.is_some_and(|known| known.disk == member.disk && known.key.is_some() && known.key == member.key);
        if !is_known && !credentials.may_enter(self.introduction.has_cluster_key, &topology.access) {
            let me = topology.member(self.core.view().me).map_or("?", |me| &me.name);
            return reject(RejectReason::NoClusterKey, handshake::lacks_cluster_key(me, &member.name));
        }
        if control.agreement.lacks_secrets() {
            return reject(RejectReason::NotYet, "this node has left the cluster; try another node".to_owned());
        }
        let is_other = |known: &Member| known.disk != member.disk || topology.has_keys() && known.key != member.key;
        if known.is_some_and(|known| is_other(known) && is_at_work(known.id())) {
            let remedy = "choose another name with --name, or stop that node first";
            return reject(
                RejectReason::NameTaken,
                format!("a member called {} is already running: {remedy}", member.name),
            );
        }
        let is_expected = |node| control.gossip.said_by(node).is_none() && now.instant - control.adopted < HEARD_WITHIN;
        if known.is_some_and(|known| is_other(known) && is_expected(known.id())) {
            return reject(
                RejectReason::NotYet,
                format!(
                    "a member called {} has only just joined the cluster and may still be running; try again",
                    member.name
                ),
            );
        }
        if known.is_some() || join.former != 0 {
            // Admit an existing member immediately, so that restoring its data need not wait for a majority. It
            // announces its new data directory once it has started. A removed node also gets the topology, from which
            // it learns of its removal.
            let topology = if known.is_some() { topology.clone() } else { topology.without_secrets() };
            return Ok(PeerAdmitted { topology });
        }
        if let Err(senseless) = topology.amended(&TopologyChange::Join(member.clone())) {
            return reject(RejectReason::Malformed, senseless.to_string());
        }
        if !control.agreement.is_busy() {
            self.request(now, NOBODY, TopologyChange::Join(member.clone()), out);
        }
        reject(RejectReason::NotYet, "the members have not agreed yet to admit the new node; try again".to_owned())
    }

    /// If the peer that sent `hello` has been removed from the cluster, returns the topology to send to it. The peer
    /// learns of its removal from that topology.
    pub fn farewell(&self, hello: &PeerHello) -> Option<PeerAdmitted> {
        let topology = self.decided()?;
        let is_gone = topology.member(hello.greeting.from.node).is_none();
        let is_behind = hello.cluster_id == topology.cluster_id && hello.greeting.stamp.epoch < topology.epoch;
        (is_gone && is_behind).then(|| PeerAdmitted { topology: topology.without_secrets() })
    }

    /// Handles a topology that the peer `from` has sent in reply to a connection attempt. A peer sends one instead of
    /// accepting the connection if this node has been removed from the cluster.
    pub fn on_topology(&mut self, now: Now, from: NodeId, told: PeerAdmitted, out: &mut Outputs) {
        self.on_agreement_message(now, from, AgreementMessage::Decided { topology: told.topology }, out);
    }

    /// Proposes the next topology change that is due, which is one of these:
    /// - announce this node's new data directory, TLS key or address;
    /// - switch to the new ring once all data has moved to it;
    /// - free the names of dropped keyspaces;
    /// - remove a member that has left the ring and handed over its data;
    /// - purge tombstones.
    ///
    /// Any member may propose the first kind; only voting members propose the others. To avoid collisions, each voter
    /// waits [`CONCLUDE_AFTER`] longer than the one ranked before it.
    fn conclude_change(&mut self, now: Now, out: &mut Outputs) {
        let is_full = self.disk.condition() == DiskCondition::Full;
        let Some(control) = &mut self.control else { return };
        if now.instant - control.looked < CONCLUDE_LOOK_INTERVAL || control.agreement.is_busy() {
            return;
        }
        control.looked = now.instant;
        let (topology, view) = (control.agreement.topology(), self.core.view());
        let (own, disk) = (topology.member(view.me), control.agreement.disk());
        let peer_addr = self.introduction.addresses.own.as_deref();
        let key = self.introduction.key.filter(|_| topology.has_keys());
        let is_news = |own: &&Member| {
            own.disk != disk || own.key != key || peer_addr.is_some_and(|address| own.peer_addr != address)
        };
        if let Some(own) = own.filter(is_news).filter(|_| topology.epoch == view.epoch) {
            let peer_addr = peer_addr.unwrap_or(&own.peer_addr).to_owned();
            let change = TopologyChange::Join(Member { disk, peer_addr, key, ..own.clone() });
            return self.request(now, NOBODY, change, out);
        }
        let said = |node| control.gossip.said_by(node);
        let is_settled = |member: &Member| said(member.id()).is_some_and(|said| said.settled == view.epoch);
        let has_dead =
            topology.members.iter().any(|member| said(member.id()).is_some_and(|said| 0 < said.dead_objects));
        let interval = control.sweep_interval.min(if is_full { SWEEP_INTERVAL_FULL } else { Duration::MAX });
        let is_time = match view.sweeps.latest.time {
            // No tombstone sweep has run yet: the first is due one interval after this node's start.
            Hlc(0) => Instant(0) + interval <= now.instant,
            latest => latest <= now.wall.minus(interval),
        };
        let is_sweep_due = has_dead && is_time && topology.next.is_none();
        control.sweep_due_since = is_sweep_due.then(|| control.sweep_due_since.unwrap_or(now.instant));
        let Some(rank) = topology.keepers().iter().position(|keeper| *keeper == view.me) else { return };
        let has_left = |place: usize| {
            let member = &topology.members[place];
            member.weight == 0
                && topology.next.is_none()
                && is_settled(member)
                && !topology.owners.iter().any(|owner| usize::from(*owner) == place)
        };
        let change = if topology.epoch != view.epoch {
            None
        } else if view.may_replace_ring(|node| said(node).is_some_and(|said| said.complete == view.epoch)) {
            Some(TopologyChange::Finish { epoch: view.epoch })
        } else if !topology.dropped.is_empty() && topology.members.iter().all(is_settled) {
            Some(TopologyChange::FreeNames { epoch: view.epoch })
        } else {
            let left = (0..topology.members.len()).find(|place| has_left(*place));
            let remove = left.map(|place| TopologyChange::Remove { name: topology.members[place].name.clone() });
            // A node with a skewed clock must not propose a tombstone sweep, because the sweep's timestamp could lie in
            // another member's future.
            let is_clock_right =
                Duration::from_millis(self.core.clock_ahead_millis(now).unsigned_abs().into()) < CLOCK_SKEW_MAX;
            let may_sweep = is_sweep_due && is_clock_right && topology.members.iter().all(is_settled);
            let time = now.wall.minus(CLOCK_SKEW_MAX);
            remove.or_else(|| may_sweep.then_some(TopologyChange::Sweep { epoch: view.epoch, time }))
        };
        let Some(change) = change else {
            control.ready_since = None;
            return;
        };
        let since = *control.ready_since.get_or_insert(now.instant);
        if since + CONCLUDE_AFTER * rank as u32 <= now.instant {
            control.ready_since = None;
            self.request(now, NOBODY, change, out);
        }
    }

    pub(crate) fn on_gossip(&mut self, now: Now, from: NodeId, epoch: u64, gossip: GossipMessage) {
        // Only the shard that runs the control plane handles gossip.
        let Some(control) = &mut self.control else { return };
        let mut letters = Letters::new();
        control.gossip.on_message(from, epoch, gossip, now.instant, &mut letters);
        self.post(now, letters);
    }

    fn post(&mut self, now: Now, letters: Letters) {
        let epoch = self.core.epoch();
        for (node, gossip) in letters {
            let (to, message) = (PeerShard { node, shard: CONTROL }, PeerMessage::Gossip { gossip });
            self.links.send(to, epoch, message, now.instant, &mut self.link_actions);
        }
    }
}
