//! The node's control plane: gossip and the topology consensus. The first shard runs it on behalf of all shards.
//!
//! Each shard periodically reports its state to the first shard, including which peers it finds unresponsive. The first
//! shard combines these reports and gossips them. Gossip is only advisory: it is displayed, and it decides which peer
//! is asked first. It never decides what a shard may do.
//!
//! Each topology that the consensus decides is passed to all shards.

use core::time::Duration;
use std::collections::VecDeque;

use rondo_protocol::ShardCore;
use rondo_protocol::access::PeerCredentials;
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::Gossip;
use rondo_protocol::cluster::gossip::{Letters, MemberView};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::site::{LinkRequest, SiteChange, SiteError};
use rondo_protocol::topology::{
    Agreement, AgreementAction, AgreementMessage, ChangeError, DurableState, NOBODY, Topology, TopologyChange,
};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::gossip::{GossipMessage, GossipVersion, NodeState};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::{PeerAdmitted, PeerHello, PeerJoin, PeerReject, PeerVersion, RejectReason};

use super::admission::JoinCheck;
use super::introduction::Introduction;
use super::peer_links::{CONTROL, PeerLinks};
use super::proposals::{DiskPressure, Proposals};
use super::readmission::Readmission;
use super::sweep_blockers::{SweepWait, sweep_waits};
use crate::output::{Output, Outputs};

/// How long the first shard trusts another shard's state report. Without expiry, the last report of a stalled shard
/// would keep marking peers as unresponsive.
const PART_COUNTS_FOR: Duration = Duration::from_secs(2);
/// Averaging interval of the request rate.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Control {
    gossip: Gossip,
    /// The latest state report of each other shard of this node, with its arrival time.
    parts: Vec<Option<(Instant, NodeState)>>,
    agreement: Agreement,
    /// When this node adopted its current view.
    adopted: Instant,
    proposals: Proposals,
    readmission: Readmission,
    anonymous_clients: u32,
}

/// The parts of the first shard that the control plane reads, and the links and outputs to which it sends.
pub(crate) struct ControlContext<'a> {
    pub(crate) now: Now,
    pub(crate) core: &'a ShardCore,
    pub(crate) introduction: &'a Introduction,
    pub(crate) peers: &'a mut PeerLinks,
    pub(crate) out: &'a mut Outputs,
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
            proposals: Proposals::new(sweep_interval, now),
            readmission: Readmission::default(),
            anonymous_clients: 0,
        })
    }

    pub(crate) fn adopt(&mut self, view: &ClusterView, now: Instant) {
        self.gossip.adopt(view);
        self.adopted = now;
    }

    /// Runs one periodic step of gossip and of the topology consensus. `state` is the first shard's own report.
    pub(crate) fn step(&mut self, cx: &mut ControlContext<'_>, state: NodeState, disk_pressure: DiskPressure) {
        let letters = self.look(state, cx.now.instant);
        post(cx, letters);
        self.agree(cx, Agreement::look);
        let (now, core, introduction) = (cx.now, cx.core, cx.introduction);
        let (agreement, gossip, links) = (&mut self.agreement, &self.gossip, cx.peers.links());
        if let Some(change) =
            self.readmission.next_change(now.instant, core.view().me, introduction, agreement, gossip, links)
        {
            self.request(cx, NOBODY, change);
        }
        let (agreement, gossip) = (&self.agreement, &self.gossip);
        if let Some(change) = self.proposals.next_change(now, core, introduction, disk_pressure, agreement, gossip) {
            self.request(cx, NOBODY, change);
        }
    }
}

/// Gossip.
impl Control {
    pub(crate) fn on_shard_state(&mut self, now: Instant, from: ShardIndex, part: NodeState) {
        if let Some(slot) = self.parts.get_mut(usize::from(from.0)) {
            *slot = Some((now, part));
        }
    }

    pub(crate) fn on_gossip(&mut self, cx: &mut ControlContext<'_>, from: NodeId, epoch: u64, gossip: GossipMessage) {
        let mut letters = Letters::new();
        self.gossip.on_message(from, epoch, gossip, cx.now.instant, &mut letters);
        post(cx, letters);
    }

    pub(crate) fn members(&self, now: Instant) -> impl Iterator<Item = MemberView> {
        self.gossip.members(now)
    }

    pub(crate) fn anonymous_clients(&self) -> u32 {
        self.anonymous_clients
    }

    pub(crate) fn set_anonymous_clients(&mut self, count: u32) {
        self.anonymous_clients = count;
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

/// The topology consensus.
impl Control {
    /// Proposes `change`, unless it has options that a member lacks.
    pub(crate) fn request(&mut self, cx: &mut ControlContext<'_>, id: u64, change: TopologyChange) {
        let offered_by = |node| cx.peers.links().last_features(node);
        let checked = self.topology().with_members_checked(change, cx.core.view().me, offered_by);
        self.agree(cx, |agreement, now, actions| match checked {
            Ok(change) => agreement.request(id, change, now, actions),
            Err(error) => actions.push(AgreementAction::Tell(id, Err(error.into()))),
        });
    }

    pub(crate) fn hold_move(&mut self, until: Instant) {
        self.proposals.hold_move(until);
    }

    /// Proposes the link request of a standby, unless this node is busy with another change.
    ///
    /// # Errors
    /// The text says why the request is refused.
    pub(crate) fn propose_link_request(
        &mut self,
        cx: &mut ControlContext<'_>,
        link_request: LinkRequest,
    ) -> Result<(), String> {
        let (topology, change) = (self.topology(), TopologyChange::Site(SiteChange::LinkRequest(link_request)));
        match topology.amended(&change) {
            Ok(_) => {}
            Err(ChangeError::Site(SiteError::Obsolete)) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        }
        if !self.agreement.is_busy() {
            self.request(cx, NOBODY, change);
        }
        Ok(())
    }

    /// Receives the result of [`Output::Keep`].
    pub(crate) fn on_saved(&mut self, cx: &mut ControlContext<'_>, is_durable: bool) {
        self.agree(cx, |agreement, _, actions| agreement.kept(is_durable, actions));
    }

    /// Handles a topology consensus message from a cluster member.
    pub(crate) fn on_agreement_message(&mut self, cx: &mut ControlContext<'_>, from: NodeId, word: AgreementMessage) {
        self.agree(cx, |agreement, now, actions| agreement.on_message(from, word, now, actions));
    }

    /// Requests the current topology from the node `from`, which knows the newer version `epoch`.
    pub(crate) fn on_newer_epoch(&mut self, cx: &mut ControlContext<'_>, from: NodeId, epoch: u64) {
        self.agree(cx, |agreement, now, actions| agreement.notice(from, epoch, now, actions));
    }

    /// See [`Shard::admit`](crate::Shard::admit).
    pub(crate) fn admit(
        &mut self,
        cx: &mut ControlContext<'_>,
        join: &PeerJoin,
        credentials: &PeerCredentials,
    ) -> Result<PeerAdmitted, PeerReject> {
        let check = JoinCheck {
            me: cx.core.view().me,
            has_cluster_key: cx.introduction.has_cluster_key,
            agreement: &self.agreement,
            gossip: &self.gossip,
            links: cx.peers.links(),
            view_age: cx.now.instant - self.adopted,
        };
        if let Some(admitted) = check.judge(join, credentials)? {
            return Ok(admitted);
        }
        if !self.agreement.is_busy() {
            self.request(cx, NOBODY, TopologyChange::Join(join.member.clone()));
        }
        let message = "the members have not agreed yet to admit the new node; try again".to_owned();
        Err(PeerReject { reason: RejectReason::NotYet, message })
    }

    /// See [`Shard::farewell`](crate::Shard::farewell).
    pub(crate) fn farewell(&self, hello: &PeerHello) -> Option<PeerAdmitted> {
        let topology = self.topology();
        let is_gone = topology.member(hello.greeting.from.node).is_none();
        let is_behind = hello.cluster_id == topology.cluster_id && hello.greeting.stamp.epoch < topology.epoch;
        (is_gone && is_behind).then(|| PeerAdmitted { topology: topology.without_secrets() })
    }

    /// The latest decided topology that this node knows.
    pub(crate) fn topology(&self) -> &Topology {
        self.agreement.topology()
    }

    pub(crate) fn sweep_blockers(&self, now: Instant, view: &ClusterView) -> Vec<SweepWait> {
        let waits = |since| sweep_waits((since, now), view, self.topology(), &self.gossip);
        self.proposals.sweep_due_since().map(waits).unwrap_or_default()
    }

    fn agree(
        &mut self,
        cx: &mut ControlContext<'_>,
        act: impl FnOnce(&mut Agreement, Instant, &mut Vec<AgreementAction>),
    ) {
        let (now, me, epoch) = (cx.now.instant, cx.core.view().me, cx.core.epoch());
        let mut actions = Vec::new();
        self.agreement.set_rolled_back(cx.core.is_rolled_back());
        act(&mut self.agreement, now, &mut actions);
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            match action {
                AgreementAction::Send(to, word) if to == me => {
                    let mut more = Vec::new();
                    self.agreement.on_message(me, word, now, &mut more);
                    actions.extend(more);
                }
                AgreementAction::Send(node, word) => {
                    cx.peers.send_to_control(node, epoch, PeerMessage::Agree { word: Box::new(word) }, now);
                }
                AgreementAction::Keep(durable_state) => cx.out.push(Output::Keep(durable_state)),
                AgreementAction::Adopt(topology) => cx.out.push(Output::Adopt(Box::new(topology))),
                AgreementAction::Tell(NOBODY, _) => {}
                AgreementAction::Tell(id, outcome) => cx.out.push(Output::Decided { id, outcome }),
            }
        }
    }
}

fn post(cx: &mut ControlContext<'_>, letters: Letters) {
    let epoch = cx.core.epoch();
    for (node, mut gossip) in letters {
        if let Some(version) = cx.peers.links().last_version(node) {
            for details in gossip.news.iter_mut().filter_map(|news| news.state.details.as_mut()) {
                details.troubles = troubles_for(version, details.troubles);
            }
        }
        cx.peers.send_to_control(node, epoch, PeerMessage::Gossip { gossip }, cx.now.instant);
    }
}

/// Removes the troubles that a peer of this `version` would take for faults of the node, because it does not know them.
fn troubles_for(version: PeerVersion, troubles: Troubles) -> Troubles {
    if version < PeerVersion::Nine {
        troubles.without(Trouble::RedisRefused).without(Trouble::Overloaded).without(Trouble::HeldBack)
    } else {
        troubles
    }
}

/// The rate of a shard's requests, for its state report.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    counted: Instant,
    count: u64,
    per_second: u32,
}

impl Rate {
    pub(crate) fn count(&mut self, count: u64, now: Instant) {
        let time = now - self.counted;
        if RATE_INTERVAL <= time {
            let rate = (count - self.count) as f64 / time.as_secs_f64();
            (self.counted, self.count, self.per_second) = (now, count, rate as u32);
        }
    }

    pub(crate) fn per_second(&self) -> u32 {
        self.per_second
    }
}
