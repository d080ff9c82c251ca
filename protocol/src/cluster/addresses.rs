//! Chooses the address at which to dial each other member.
//!
//! The members agree on an address for each member. If all of them move at the same time (new leases, another network),
//! they cannot agree on the new addresses until they have found each other. So if a member does not answer at its
//! agreed address, the seed addresses in the setting `join` are tried too, one after the other. A link opens only if
//! the right node answers.
//!
//! ```text
//! agreed ──failed──► first of `join` ──failed──► agreed ──► second ──► agreed ──► …
//!                            ╰──the member answers──► found: dialled there until that fails, or the members agree on another address
//! ```
//! The diagram shows the order of the dials. Once the member answers at an address, that address is used until it fails
//! or the members agree on another one.
//!
//! Every second dial goes to the agreed address, because a member that was briefly unreachable is still there, and each
//! dead address costs seconds.
//!
//! The dials to all shards of a member share one search, and may overlap. Only the first failure of each step advances
//! the search. Otherwise a second failure at the agreed address would restart the search, which would never reach the
//! later addresses.
//!
//! Each shard keeps its own state here, and uses it only to choose the address to dial.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::limits::{ADDRESS_REST_MAX, ADDRESS_REST_MIN};
use crate::node::NodeId;
use crate::now::Instant;
use crate::view::ClusterView;

/// The configured addresses: this node's own, and the seed addresses.
#[derive(Clone, Debug, Default)]
pub struct KnownAddresses {
    /// This node's own peer address, which the search for other members skips.
    pub own: Option<Arc<str>>,
    /// The seed addresses from the setting `join`. They are tried when a member does not answer at the address that the
    /// topology records for it.
    pub named: Arc<[Arc<str>]>,
}

/// The addresses of all other members, as far as one shard knows them.
#[derive(Debug)]
pub(super) struct Addresses {
    known: KnownAddresses,
    members: BTreeMap<NodeId, Search>,
}

/// The step number of the search for a member's address. It increases when a failed connection attempt advances the
/// search. Each attempt remembers the number from its start, so that concurrent failures advance the search only once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct SearchStep(u32);

/// The state of the search for one member's address.
#[derive(Debug)]
struct Search {
    agreed: Arc<str>,
    /// The address at which the member last answered. It is used until a connection attempt to it fails.
    found: Option<Arc<str>>,
    /// An address to retry. It takes priority over all others until a failure at it is recorded or the search ends.
    repeated: Option<Arc<str>>,
    /// The 1-based position of the next seed address to try. 0 means that the search has not started.
    next: usize,
    /// True if the next connection attempt goes to the member's address in the topology. The search alternates between
    /// that address and the seed addresses.
    is_agreed_due: bool,
    step: SearchStep,
    /// The seed addresses at which the wrong node answered, keyed by their position in the seed list. Each value holds
    /// the number of such answers, and the time until which the address is skipped.
    refusals: BTreeMap<usize, (u32, Instant)>,
}

impl Search {
    fn new(agreed: &str) -> Search {
        Search {
            agreed: agreed.into(),
            found: None,
            repeated: None,
            next: 0,
            is_agreed_due: false,
            step: SearchStep::default(),
            refusals: BTreeMap::new(),
        }
    }
}

impl Addresses {
    pub(super) fn new(known: KnownAddresses) -> Addresses {
        Addresses { known, members: BTreeMap::new() }
    }

    /// Copies each member's address from the topology in `view`. If a member's address has changed, the next dial goes
    /// to the new one.
    pub(super) fn adopt(&mut self, view: &ClusterView) {
        self.members.retain(|node, _| view.ring.node(*node).is_some());
        for node in view.ring.nodes().iter().filter(|node| node.id != view.me) {
            let search = self.members.entry(node.id).or_insert_with(|| Search::new(&node.peer_addr));
            if *search.agreed != node.peer_addr {
                *search = Search::new(&node.peer_addr);
            }
        }
    }

    /// Returns the next address to dial for `node`, and whether a search for the node's address is in progress. The
    /// search skips a seed address that belongs to another connected member. `is_linked` tells whether a member is
    /// connected.
    pub(super) fn choose(&self, node: NodeId, is_linked: impl Fn(NodeId) -> bool, now: Instant) -> (Arc<str>, bool) {
        let Some(search) = self.members.get(&node) else { return ("".into(), false) };
        if let Some(repeated) = &search.repeated {
            return (Arc::clone(repeated), true);
        }
        if let Some(found) = &search.found {
            return (Arc::clone(found), false);
        }
        if search.is_agreed_due {
            return (Arc::clone(&search.agreed), true);
        }
        let is_free = |address: &Arc<str>| {
            let is_of =
                |(other, search): (&NodeId, &Search)| search.found.as_ref() == Some(address) && is_linked(*other);
            *address != search.agreed && Some(address) != self.known.own.as_ref() && !self.members.iter().any(is_of)
        };
        let rests = |place: &usize| search.refusals.get(place).is_some_and(|(_, until)| now < *until);
        let named = self.known.named.iter().zip(1..).skip(search.next.saturating_sub(1));
        let mut named = named.filter(|(address, place)| 0 < search.next && !rests(place) && is_free(address));
        match named.next() {
            Some((address, _)) => (Arc::clone(address), true),
            None => (Arc::clone(&search.agreed), false),
        }
    }

    /// Returns the current step number of the search for `node`'s address. A connection attempt remembers this number
    /// when it starts. Its failure advances the search only if the number is still the same.
    pub(super) fn step(&self, node: NodeId) -> SearchStep {
        self.members.get(&node).map(|search| search.step).unwrap_or_default()
    }

    /// Records that `node` has answered at `address`.
    pub(super) fn found(&mut self, node: NodeId, address: Arc<str>) {
        if let Some(search) = self.members.get_mut(&node) {
            *search = Search { found: Some(address), ..Search::new(&search.agreed) };
        }
    }

    /// Pins `address` as the address to dial for `node`. It stays pinned until [`Addresses::failed`] reports a failure
    /// there, or the search for the node's address ends.
    pub(super) fn repeat(&mut self, node: NodeId, address: Arc<str>) {
        if let Some(search) = self.members.get_mut(&node) {
            search.repeated = Some(address);
        }
    }

    /// Stops searching for the address of `node`, because a link to it exists or none is needed. The next search starts
    /// again at the address recorded in the topology.
    pub(super) fn end_search(&mut self, node: NodeId) {
        if let Some(search) = self.members.get_mut(&node) {
            (search.next, search.is_agreed_due, search.repeated) = (0, false, None);
        }
    }

    /// Records a failed dial to `node` at `address`. `is_refused` means that some node answered there, but refused the
    /// link.
    ///
    /// Returns true if `node` has probably moved to the address recorded in the topology. A move is assumed if the node
    /// used to answer at `address`, and the topology has a different address.
    pub(super) fn failed(
        &mut self,
        node: NodeId,
        (address, step): (&Arc<str>, SearchStep),
        is_refused: bool,
        now: Instant,
    ) -> bool {
        let Some(search) = self.members.get_mut(&node) else { return false };
        search.repeated.take_if(|repeated| repeated == address);
        if step != search.step {
            return false;
        }
        search.step = SearchStep(step.0.wrapping_add(1));
        if search.found.take_if(|found| found == address).is_some() {
            (search.next, search.is_agreed_due) = (0, false);
            return *address != search.agreed;
        }
        if *address == search.agreed {
            let is_within_search = core::mem::take(&mut search.is_agreed_due);
            search.next = if is_within_search { search.next } else { 1 };
            return false;
        }
        let named = self.known.named.iter().position(|named| named == address);
        (search.next, search.is_agreed_due) = (named.map_or(1, |named| named + 2), true);
        if let Some(place) = named.map(|named| named + 1).filter(|_| is_refused) {
            let (times, until) = search.refusals.entry(place).or_insert((0, now));
            *until = now + rest(*times);
            *times += 1;
        }
        false
    }
}

/// Returns how long to skip an address at which the wrong node has answered. `times` counts the earlier such answers;
/// each one doubles the pause, up to a maximum.
fn rest(times: u32) -> Duration {
    (ADDRESS_REST_MIN * (1 << times.min(16))).min(ADDRESS_REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::super::links::tests::view_of;
    use super::*;

    #[test]
    fn between_the_named_addresses_a_member_is_looked_for_at_the_agreed_one() {
        let (view, now) = (view_of(2, 2), Instant(7));
        let member = view.ring.nodes().iter().find(|node| node.id != view.me).expect("there are two");
        let named = ["a:1", "b:1"].map(Into::into).into();
        let mut addresses = Addresses::new(KnownAddresses { own: None, named });
        addresses.adopt(&view);
        let agreed = member.peer_addr.as_str();
        let mut tried = Vec::new();
        for _ in 0..7 {
            let (address, _) = addresses.choose(member.id, |_| false, now);
            addresses.failed(member.id, (&address, addresses.step(member.id)), false, now);
            tried.push(address);
        }
        let tried: Vec<&str> = tried.iter().map(|address| &**address).collect();
        assert_eq!(tried, [agreed, "a:1", agreed, "b:1", agreed, agreed, "a:1"]);
    }
}
