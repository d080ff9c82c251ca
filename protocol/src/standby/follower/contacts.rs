//! The primary as a member of a standby knows it: its topology, its addresses, and its failing members.
//!
//! A pass waits for each member that it asks. So a member that has failed is left out, until it answers a *probe*, a
//! pull that selects nothing:
//!
//! ```text
//! working ──fails in a pass──► left out ──its pause is over──► probed ──answers──► on trial
//!    ▲                          ▲    ▲                           │                  │   │
//!    │                          │    ╰──────does not answer──────╯                  │   │
//!    │                          ╰──────────fails in a pass: twice the pause─────────╯   │
//!    ╰────────────────────────────────completes a pass──────────────────────────────────╯
//! ```
//! In a new epoch of the primary, all members count as working.

use core::num::NonZeroU16;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::actions::{Actions, StandbyAction};
use super::problem::LinkProblem;
use crate::causality::Hlc;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::ring::TokenRange;
use crate::standby::limits::{
    DESCRIBE_INTERVAL, HURRIED_INTERVAL, LINK_ADDRESSES_MAX, PASS_INTERVAL, PROBE_PAUSE_MAX, SILENT_AFTER,
};
use crate::standby::rights::LinkRight;
use crate::standby::{
    DescribeQuery, PullOutcome, PullQuery, PullSelection, SiteDescription, StandbyReply, StandbyRequest,
};
use crate::topology::Topology;
use crate::topology::site::{LinkLogin, LinkRequest, PrimaryLink};
use crate::view::ClusterView;

#[derive(Debug)]
pub(super) struct Contacts {
    cluster_id: u64,
    login: LinkLogin,
    contacts: Vec<Contact>,
    primary: Option<Primary>,
    link_request: Option<LinkRequest>,
    objection: String,
}

/// An address at which the primary is asked for its description.
#[derive(Debug)]
struct Contact {
    address: Arc<str>,
    /// True if the operator has given the address. The others are asked only while none of those answers.
    is_given: bool,
    request: Option<u64>,
    asked_at: Option<Instant>,
    /// When the last description arrived, and its epoch.
    heard: Option<(Instant, u64)>,
    failure: Option<LinkProblem>,
}

#[derive(Debug)]
pub(super) struct Primary {
    pub(super) topology: Topology,
    pub(super) view: ClusterView,
    routes: BTreeMap<NodeId, Route>,
    failing: BTreeMap<NodeId, Failing>,
    /// True if a shard has refused the epoch since the last description.
    pub(super) seems_outdated: bool,
}

/// How to reach a member. An address that the operator has given comes before the one that the member advertises.
#[derive(Debug, Default)]
struct Route {
    given: Option<Arc<str>>,
    advertised: Option<Arc<str>>,
    shards: Option<NonZeroU16>,
}

/// A member whose last pass has failed.
#[derive(Debug)]
struct Failing {
    shard: ShardIndex,
    failures: u32,
    /// When the member is probed; `None` once it has answered a probe, so that passes ask it again.
    probe_at: Option<Instant>,
    probe: Option<u64>,
    reason: String,
}

impl Contacts {
    pub(super) fn new(link: &PrimaryLink) -> Contacts {
        let mut contacts = Contacts {
            cluster_id: link.cluster_id,
            login: link.login.clone(),
            contacts: Vec::new(),
            primary: None,
            link_request: None,
            objection: String::new(),
        };
        contacts.set_addresses(link);
        contacts
    }

    /// Takes the addresses of `link`. An address that stays keeps its request in progress.
    pub(super) fn set_addresses(&mut self, link: &PrimaryLink) {
        // Another user may get another description of the same epoch.
        if self.login != link.login {
            return *self = Contacts::new(link);
        }
        let mut before = core::mem::take(&mut self.contacts);
        let learnt = link.learnt.iter().filter(|address| !link.addresses.contains(address));
        for address in link.addresses.iter().chain(learnt) {
            let known =
                before.iter().position(|known| *known.address == *address).map(|index| before.swap_remove(index));
            let is_given = link.addresses.contains(address);
            let new = || Contact {
                address: address[..].into(),
                is_given,
                request: None,
                asked_at: None,
                heard: None,
                failure: None,
            };
            self.contacts.push(Contact { is_given, ..known.unwrap_or_else(new) });
        }
        for route in self.primary.iter_mut().flat_map(|primary| primary.routes.values_mut()) {
            route.given.take_if(|given| !link.addresses.iter().any(|address| **given == *address));
        }
    }

    pub(super) fn primary(&self) -> Option<&Primary> {
        self.primary.as_ref()
    }

    pub(super) fn primary_mut(&mut self) -> Option<&mut Primary> {
        self.primary.as_mut()
    }

    pub(super) fn set_link_request(&mut self, link_request: Option<LinkRequest>) {
        if link_request.is_none() {
            self.objection.clear();
        }
        self.link_request = link_request;
    }

    /// Sends the requests for descriptions and the probes that are due.
    pub(super) fn step(&mut self, is_hurried: bool, actions: &mut Actions, now: Instant) {
        let is_outdated = self.primary.as_ref().is_some_and(|primary| primary.seems_outdated);
        let interval = if is_hurried || is_outdated { HURRIED_INTERVAL } else { DESCRIBE_INTERVAL };
        let known_epoch = self.primary.as_ref().map_or(0, |primary| primary.topology.epoch);
        let is_current =
            |contact: &Contact| contact.answers(now) && contact.heard.is_some_and(|(_, epoch)| known_epoch <= epoch);
        // A given node that is cut off from its cluster answers, but with an epoch that the other shards refuse.
        let asks_all = is_outdated || !self.contacts.iter().any(|contact| contact.is_given && is_current(contact));
        // Only one node proposes a link request, because concurrent proposals delay each other. They take turns.
        let current: Vec<usize> = (0..self.contacts.len()).filter(|index| is_current(&self.contacts[*index])).collect();
        let turn = (now - Instant(0)).as_millis() / SILENT_AFTER.as_millis();
        let proposer = current.get(turn as usize % current.len().max(1)).copied();
        for (index, contact) in self.contacts.iter_mut().enumerate() {
            let is_due = contact.request.is_none() && contact.asked_at.is_none_or(|at| at + interval <= now);
            if is_due && (contact.is_given || asks_all) {
                let link_request = self.link_request.clone().filter(|_| proposer == Some(index));
                contact.ask(DescribeQuery { cluster_id: self.cluster_id, known_epoch, link_request }, actions, now);
            }
        }
        if let Some(primary) = &mut self.primary {
            primary.probe(actions, now);
        }
    }

    /// Handles the reply to a request for a description, or to a probe.
    pub(super) fn on_reply(&mut self, id: u64, reply: Result<StandbyReply, String>, now: Instant) {
        let Some(contact) = self.contacts.iter_mut().find(|contact| contact.request == Some(id)) else {
            if let Some(primary) = &mut self.primary {
                primary.on_probed(id, &reply, now);
            }
            return;
        };
        contact.request = None;
        contact.failure = match reply {
            Ok(StandbyReply::Described(description)) if description.is_of_former_member() => {
                Some(LinkProblem::Unreachable(format!("{} has left its cluster", contact.address)))
            }
            Ok(StandbyReply::Described(description)) if description.cluster_id == self.cluster_id => {
                contact.heard = Some((now, description.epoch));
                if !description.objection.is_empty() {
                    self.objection.clone_from(&description.objection);
                }
                Primary::update(&mut self.primary, *description, contact.is_given.then_some(&contact.address));
                None
            }
            Ok(_) => Some(LinkProblem::OtherCluster(contact.address.to_string())),
            Err(error) => Some(LinkProblem::Unreachable(error)),
        };
    }

    /// Why this member cannot use the primary, if it cannot.
    pub(super) fn problem(&self, now: Instant) -> Option<LinkProblem> {
        let heard = self.contacts.iter().filter(|contact| contact.answers(now)).filter_map(|contact| contact.heard);
        match heard.map(|(_, epoch)| epoch).max().zip(self.primary.as_ref()) {
            // Epochs only grow, unless the cluster was restored from a backup.
            Some((epoch, primary)) => (epoch < primary.topology.epoch).then_some(LinkProblem::Restored),
            None => {
                let failures = || self.contacts.iter().filter_map(|contact| contact.failure.as_ref());
                let other = failures().find(|failure| matches!(failure, LinkProblem::OtherCluster(_)));
                Some(other.or(failures().next()).cloned().unwrap_or(LinkProblem::Unheard))
            }
        }
    }

    pub(super) fn objection(&self) -> Option<LinkProblem> {
        (!self.objection.is_empty()).then(|| LinkProblem::Objection(self.objection.clone()))
    }
}

impl Contact {
    fn ask(&mut self, query: DescribeQuery, actions: &mut Actions, now: Instant) {
        let request = StandbyRequest::Describe(Box::new(query));
        let address = Arc::clone(&self.address);
        self.request = Some(actions.begin(|id| StandbyAction::Ask { id, address, shard: ShardIndex(0), request }));
        self.asked_at = Some(now);
    }

    fn answers(&self, now: Instant) -> bool {
        self.failure.is_none() && self.heard.is_some_and(|(at, _)| now - at < SILENT_AFTER)
    }
}

impl Primary {
    /// Takes a description that has come from the address `given`, or from an advertised one.
    fn update(known: &mut Option<Primary>, description: SiteDescription, given: Option<&Arc<str>>) {
        let is_later = |topology: &Topology| known.as_ref().is_none_or(|known| known.topology.epoch < topology.epoch);
        if let Some(topology) = description.topology.filter(|topology| is_later(topology))
            && let Ok(view) = topology.view(description.node)
        {
            let mut routes = known.take().map(|known| known.routes).unwrap_or_default();
            routes.retain(|node, _| view.ring.node(*node).is_some());
            *known =
                Some(Primary { topology: *topology, view, routes, failing: BTreeMap::new(), seems_outdated: false });
        }
        let Some(primary) = known else { return };
        primary.seems_outdated = false;
        for node in description.nodes.into_iter().filter(|node| primary.view.ring.node(node.id).is_some()) {
            let route = primary.routes.entry(node.id).or_default();
            if node.up || route.shards.is_none() {
                route.advertised = node.client_addr.or(route.advertised.take());
                route.shards = node.shards.or(route.shards);
            }
            if node.id == description.node && given.is_some() {
                route.given = given.cloned();
            }
        }
    }

    /// False if the user of `link` may only copy, and no admin has allowed a switch.
    pub(super) fn lets_switch(&self, link: &PrimaryLink) -> bool {
        let right = LinkRight::of_login(&self.topology.access, &link.login);
        !matches!(right, LinkRight::Copy(_)) || right.check_switch().is_ok()
    }

    /// The number of shards of `node`, if passes ask it.
    pub(super) fn shards_to_ask(&self, node: NodeId) -> Option<NonZeroU16> {
        let is_failing = self.failing.get(&node).is_some_and(|failing| failing.probe_at.is_some());
        self.route(node).filter(|_| !is_failing).map(|(_, shards)| shards)
    }

    pub(super) fn has_failing(&self) -> bool {
        self.topology.present().any(|member| self.shards_to_ask(member.id()).is_none())
    }

    /// A member that passes do not ask, and why.
    pub(super) fn failure(&self) -> String {
        let mut left_out = self.topology.present().filter(|member| self.shards_to_ask(member.id()).is_none());
        let Some(member) = left_out.next() else { return "a member has failed".to_owned() };
        let reason = self.failing.get(&member.id()).map_or("its address is unknown", |failing| &failing.reason);
        format!("{}: {reason}", member.name)
    }

    pub(super) fn advertised(&self) -> Vec<String> {
        let all = self.routes.values().filter_map(|route| route.advertised.as_deref());
        all.take(LINK_ADDRESSES_MAX).map(str::to_owned).collect()
    }

    /// Sends a pull to the shard `to` of a node with `shards` shards, and returns its ID. `complete` sets the
    /// selection, which is empty otherwise.
    pub(super) fn pull(
        &self,
        (to, shards): (PeerShard, NonZeroU16),
        actions: &mut Actions,
        complete: impl FnOnce(PullQuery) -> PullQuery,
    ) -> Option<u64> {
        let (address, _) = self.route(to.node)?;
        let request = StandbyRequest::Pull(Box::new(complete(PullQuery {
            cluster_id: self.topology.cluster_id,
            epoch: self.topology.epoch,
            node: to.node,
            shard: to.shard,
            shards,
            tokens: TokenRange::ALL,
            keyspaces: Vec::new(),
            selection: PullSelection::Prefixes(Vec::new()),
            bytes_max: 0,
            progress: (0, Hlc(0)),
        })));
        Some(actions.begin(|id| StandbyAction::Ask { id, address, shard: to.shard, request }))
    }

    /// Leaves a member out of the next passes, so that they do not wait for it. The pause grows with each failure.
    pub(super) fn on_failure(&mut self, to: PeerShard, reason: &str, now: Instant) {
        let known = self.failing.get(&to.node);
        // Other shards and passes report the same failure. It counts once.
        if known.is_none_or(|known| known.probe_at.is_none()) {
            let failures = known.map_or(0, |known| known.failures + 1);
            let probe_at = Some(now + PROBE_PAUSE_MAX.min(PASS_INTERVAL * (1 << failures.min(8))));
            self.failing.insert(
                to.node,
                Failing { shard: to.shard, failures, probe_at, probe: None, reason: reason.to_owned() },
            );
        }
    }

    /// Ends the trial of `node`. If another pass has left it out meanwhile, it stays so.
    pub(super) fn on_success(&mut self, node: NodeId) {
        self.failing.retain(|known, failing| *known != node || failing.probe_at.is_some());
    }

    fn probe(&mut self, actions: &mut Actions, now: Instant) {
        let is_due = |failing: &Failing| failing.probe.is_none() && failing.probe_at.is_some_and(|at| at <= now);
        let due = self.failing.iter().filter(|(_, failing)| is_due(failing));
        for (node, shard) in due.map(|(node, failing)| (*node, failing.shard)).collect::<Vec<_>>() {
            let Some((_, shards)) = self.route(node) else { continue };
            // The node may have restarted with fewer shards.
            let to = PeerShard { node, shard: ShardIndex(shard.0 % shards.get()) };
            let probe = self.pull((to, shards), actions, |query| query);
            self.failing.entry(node).and_modify(|failing| failing.probe = probe);
        }
    }

    fn on_probed(&mut self, id: u64, reply: &Result<StandbyReply, String>, now: Instant) {
        let Some(failing) = self.failing.values_mut().find(|failing| failing.probe == Some(id)) else { return };
        let has_answered = matches!(reply, Ok(StandbyReply::Pulled(PullOutcome::Page(_))));
        failing.probe = None;
        failing.probe_at = (!has_answered).then_some(now + PASS_INTERVAL);
        // A node that replies with a refusal may be in a later epoch.
        self.seems_outdated |= reply.is_ok() && !has_answered;
    }

    fn route(&self, node: NodeId) -> Option<(Arc<str>, NonZeroU16)> {
        let route = self.routes.get(&node)?;
        route.given.clone().or(route.advertised.clone()).zip(route.shards)
    }
}
