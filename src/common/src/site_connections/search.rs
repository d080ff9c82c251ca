//! Chooses the addresses at which a node of another cluster is sought, and how often each one is dialled.
//!
//! An *entrance* is an address at which the cluster was asked for its description. It may be one node, a proxy for one
//! node, a load balancer, or a name with several addresses. Only the greetings tell these apart:
//!
//! | The address has led to | It is dialled |
//! |---|---|
//! | one node | [`LINK_DIALS_OF_ONE_NODE`] times, to see whether it leads to others too |
//! | several nodes | [`LINK_DIALS_OF_ONE_NODE`] times for each member of the cluster |
//!
//! A node that is down would cause all these handshakes for each request. So a failed search is followed by a pause,
//! in which only the node's own addresses are dialled, once each.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use rondo_protocol::node::NodeId;
use rondo_protocol::wire::ServerHello;

use crate::limits::{LINK_DIALS_OF_ONE_NODE, LINK_SEARCH_PAUSE};

/// A node's ID comes from its name, which may be the same in both clusters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct SiteNode {
    pub(super) cluster_id: u64,
    pub(super) id: NodeId,
}

#[derive(Debug, Default)]
pub(super) struct AddressBook {
    nodes: HashMap<SiteNode, NodeAddresses>,
    /// The cluster behind each entrance.
    entrances: BTreeMap<Arc<str>, u64>,
    /// The node that has answered last at each address, and whether another one has answered there before.
    answers: HashMap<Arc<str>, (SiteNode, bool)>,
    /// The number of members in the last greeting.
    members: usize,
}

#[derive(Debug, Default)]
struct NodeAddresses {
    /// The address at which the node has answered last.
    proven: Option<Arc<str>>,
    advertised: Option<Arc<str>>,
    not_found_at: Option<Instant>,
}

/// The connections to one address that have not reached the wanted node.
#[derive(Debug, Default)]
pub(super) struct DialCount(usize);

impl AddressBook {
    pub(super) fn add_entrance(&mut self, address: &Arc<str>, cluster_id: u64) {
        self.entrances.insert(Arc::clone(address), cluster_id);
    }

    pub(super) fn on_greeting(&mut self, address: &Arc<str>, hello: &ServerHello) {
        let (cluster_id, members) = (hello.cluster_id, &hello.topology.nodes);
        self.members = members.len();
        self.nodes.retain(|node, _| node.cluster_id != cluster_id || members.iter().any(|member| member.id == node.id));
        for member in members.iter().filter(|member| member.client_addr.is_some()) {
            let known = self.nodes.entry(SiteNode { cluster_id, id: member.id }).or_default();
            known.advertised.clone_from(&member.client_addr);
        }
        self.on_answer(address, SiteNode { cluster_id, id: hello.node });
    }

    fn on_answer(&mut self, address: &Arc<str>, node: SiteNode) {
        let (last, is_shared) = self.answers.entry(Arc::clone(address)).or_insert((node, false));
        *is_shared |= std::mem::replace(last, node) != node;
        let known = self.nodes.entry(node).or_default();
        known.proven = Some(Arc::clone(address));
        known.not_found_at = None;
    }

    /// The addresses to try for `node` in their order, and whether each may be dialled several times. `named` is the
    /// one that the caller expects.
    pub(super) fn candidates(&self, node: SiteNode, named: &Arc<str>, now: Instant) -> (Vec<Arc<str>>, bool) {
        let known = self.nodes.get(&node);
        let is_thorough = known.and_then(|known| known.not_found_at).is_none_or(|at| at + LINK_SEARCH_PAUSE <= now);
        let advertised = known.and_then(|known| known.advertised.as_ref());
        // An address of this node alone, such as a tunnel, replaces the advertised one.
        let is_allowed = |address: &&Arc<str>| self.is_shared(named) || Some(*address) != advertised;
        let proven = known.and_then(|known| known.proven.as_ref()).filter(is_allowed);
        let advertised = advertised.filter(is_allowed);
        // The advertised address of another member leads to that member, unless a greeting has shown otherwise.
        let may_lead_there = |address: &Arc<str>| {
            self.is_shared(address) || self.nodes.values().all(|other| other.advertised.as_ref() != Some(address))
        };
        let entrances = self
            .entrances
            .iter()
            .filter(|(address, cluster_id)| is_thorough && **cluster_id == node.cluster_id && may_lead_there(address));
        let mut candidates = Vec::new();
        for address in
            [proven, Some(named), advertised].into_iter().flatten().chain(entrances.map(|(address, _)| address))
        {
            if !candidates.contains(address) {
                candidates.push(Arc::clone(address));
            }
        }
        (candidates, is_thorough)
    }

    pub(super) fn on_not_found(&mut self, node: SiteNode, now: Instant) {
        let known = self.nodes.entry(node).or_default();
        known.proven = None;
        known.not_found_at = Some(now);
    }

    fn is_shared(&self, address: &Arc<str>) -> bool {
        self.answers.get(address).is_some_and(|(_, is_shared)| *is_shared)
    }
}

impl DialCount {
    pub(super) fn count(&self) -> usize {
        self.0
    }

    /// Returns whether `address` is worth another connection.
    pub(super) fn count_miss(&mut self, book: &AddressBook, address: &Arc<str>) -> bool {
        self.0 += 1;
        self.0 < LINK_DIALS_OF_ONE_NODE * if book.is_shared(address) { book.members } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [SiteNode; 2] = [SiteNode { cluster_id: 7, id: NodeId(1) }, SiteNode { cluster_id: 7, id: NodeId(2) }];

    /// Both nodes advertise an address, and the first has answered at the entrance `balancer`.
    fn book() -> AddressBook {
        let mut book = AddressBook { members: 2, ..AddressBook::default() };
        for (node, address) in NODES.into_iter().zip(["one", "two"]) {
            book.nodes.entry(node).or_default().advertised = Some(address.into());
            book.add_entrance(&address.into(), 7);
        }
        book.add_entrance(&"balancer".into(), 7);
        book.add_entrance(&"other cluster".into(), 8);
        book.on_answer(&"balancer".into(), NODES[0]);
        book
    }

    #[test]
    fn a_node_is_sought_behind_the_entrances_of_its_cluster_but_not_right_after_a_failed_search() {
        let (mut book, now) = (book(), Instant::now());
        let tried = |book: &AddressBook, now| book.candidates(NODES[1], &"two".into(), now).0.join(" ");
        assert_eq!(tried(&book, now), "two balancer");
        book.on_not_found(NODES[1], now);
        assert_eq!([now, now + LINK_SEARCH_PAUSE].map(|now| tried(&book, now)), ["two", "two balancer"]);
        book.on_answer(&"balancer".into(), NODES[1]);
        assert_eq!(tried(&book, now), "balancer two");
    }

    #[test]
    fn the_advertised_address_is_tried_only_instead_of_one_that_leads_to_several_nodes() {
        let (mut book, balancer) = (book(), "balancer".into());
        book.on_answer(&"one".into(), NODES[0]);
        let tried = |book: &AddressBook| book.candidates(NODES[0], &balancer, Instant::now()).0.join(" ");
        assert_eq!(tried(&book), "balancer");
        book.on_answer(&balancer, NODES[1]);
        assert_eq!(tried(&book), "one balancer");
    }

    #[test]
    fn an_address_is_dialled_more_often_once_it_has_led_to_two_nodes() {
        let (mut book, balancer) = (book(), "balancer".into());
        let dials = |book: &AddressBook| {
            let mut dials = DialCount::default();
            while dials.count_miss(book, &balancer) {}
            dials.count()
        };
        assert_eq!(dials(&book), LINK_DIALS_OF_ONE_NODE);
        book.on_answer(&balancer, NODES[1]);
        assert_eq!(dials(&book), 2 * LINK_DIALS_OF_ONE_NODE);
    }
}
