//! The cluster members as reported to Redis clients: which of them accept writes, and their addresses.

use std::net::SocketAddr;
use std::sync::Arc;

use rondo_protocol::cluster::Links;
use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::VNode;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::{Level, QuorumKind};
use rondo_redis::{ClusterNode, ClusterNodes, database_of};

use super::introduction::is_loopback;
use super::placement::vnodes;
use crate::clients::database_keyspace;

/// The addresses of a node, from which the external address of its Redis port is derived.
#[derive(Clone, Copy, Debug)]
pub struct RedisReach<'a> {
    /// The listen address of the Redis port. The binary protocol's listen address is in the field `listen`.
    pub redis: SocketAddr,
    pub listen: SocketAddr,
    /// The address advertised to clients of the binary protocol, HOST:PORT.
    pub advertised: &'a str,
    /// The address advertised to other nodes, HOST:PORT.
    pub peer: Option<&'a str>,
}

impl RedisReach<'_> {
    /// Returns the address at which other machines reach the Redis port, as HOST:PORT. If the Redis port listens on the
    /// same host as the binary protocol, uses that protocol's advertised host. Returns `None` if the Redis port is
    /// loopback-only in a cluster that spans several machines.
    pub fn address(self) -> Option<Arc<str>> {
        let RedisReach { redis, listen, advertised, peer } = self;
        let is_elsewhere = |address: &str| is_loopback(address) && !peer.is_some_and(is_loopback);
        let told = (redis.ip().is_unspecified() || redis.ip() == listen.ip()).then_some(advertised);
        let peer = peer.filter(|_| redis.ip().is_unspecified());
        let host = told.into_iter().chain(peer).find(|address| !is_elsewhere(address));
        match host.and_then(|address| address.rsplit_once(':')) {
            Some((host, _)) => Some(format!("{host}:{}", redis.port()).into()),
            None if redis.ip().is_unspecified() || is_elsewhere(&redis.to_string()) => None,
            None => Some(redis.to_string().into()),
        }
    }
}

/// Returns those of `members` that have a Redis port, and this node.
pub(crate) fn redis_nodes(
    members: impl Iterator<Item = MemberView>,
    view: &ClusterView,
    links: &Links,
) -> ClusterNodes {
    let (me, epoch) = (view.me, view.epoch);
    let is_reachable = |member: &MemberView| match member.node == me {
        true => reaches_replicas(view, links),
        false => links.is_up(member.node) && member.standing != Standing::Suspected,
    };
    let nodes = members.filter_map(|member| {
        let details = member.said.as_ref()?.1.details.as_ref()?;
        let address = details.redis_addr.as_deref().and_then(host_and_port);
        let node = ClusterNode { id: member.node.0, address, takes_requests: is_reachable(&member) };
        (member.node == me || node.address.is_some()).then_some((node, details.troubles))
    });
    ClusterNodes { me: me.0, epoch, nodes: without_troubled(nodes.collect()) }
}

/// True if this node refuses Redis writes, given the combined health problems (`troubles`) of its shards. A full
/// disk does not count: the node takes deletes, and the other replicas store its writes.
pub(crate) fn refuses_redis_writes(troubles: Troubles, view: &ClusterView, links: &Links) -> bool {
    troubles.iter().any(|trouble| trouble != Trouble::DiskFull && refuses_requests(trouble))
        || !reaches_replicas(view, links)
}

fn reaches_replicas(view: &ClusterView, links: &Links) -> bool {
    writes_most_keys(view, |node| node == view.me || links.is_up(node))
}

/// True if enough replicas are reachable to write at least half of the keys of some Redis database.
///
/// Requiring all keys to be writable would be too strict. Two failed nodes in a large cluster would then make every
/// node appear unavailable to clients.
fn writes_most_keys(view: &ClusterView, is_reachable: impl Fn(NodeId) -> bool) -> bool {
    let reachable = view.ring.nodes().iter().filter(|node| is_reachable(node.id)).count();
    if reachable == view.ring.nodes().len() {
        return true;
    }
    let is_written = |keyspace: &Keyspace| {
        let (copies, is_register) = (view.copies_of(keyspace), keyspace.policy == ConflictPolicy::Register);
        let level = if is_register { Level::Quorum } else { keyspace.write };
        let required = usize::from(level.required(copies).unwrap_or(copies));
        if !is_register && keyspace.quorum != QuorumKind::Strict {
            return required <= reachable;
        }
        let has_quorum = |vnode: &VNode| {
            let replicas = view.ring.preference_list(*vnode).iter().take(copies.into());
            let voters: Vec<&NodeId> = replicas.filter(|node| !view.written_off.contains(node)).collect();
            let required = level.required(voters.len() as u8).map_or(required, usize::from);
            required <= voters.into_iter().filter(|node| is_reachable(**node)).count()
        };
        vnodes(view).len() <= 2 * vnodes(view).filter(has_quorum).count()
    };
    let mut databases = view.keyspaces.iter().filter(|keyspace| database_of(&keyspace.name).is_some()).peekable();
    if databases.peek().is_none() { is_written(&database_keyspace("db0")) } else { databases.any(is_written) }
}

/// Marks each node as unavailable that refuses requests because of a health problem. Marks none if no available node
/// would remain.
fn without_troubled(mut nodes: Vec<(ClusterNode, Troubles)>) -> Vec<ClusterNode> {
    let is_well = |troubles: Troubles| !troubles.iter().any(refuses_requests);
    if nodes.iter().any(|(node, troubles)| node.takes_requests && is_well(*troubles)) {
        nodes.iter_mut().for_each(|(node, troubles)| node.takes_requests &= is_well(*troubles));
    }
    nodes.into_iter().map(|(node, _)| node).collect()
}

/// True if a node with this health problem refuses writes, or all requests.
fn refuses_requests(trouble: Trouble) -> bool {
    match trouble {
        Trouble::ShardSilent
        | Trouble::DiskFailing
        | Trouble::DiskStalled
        | Trouble::DiskFull
        | Trouble::ClockApart
        | Trouble::ClockAhead
        | Trouble::StoreDown
        | Trouble::OutOfReach
        | Trouble::Stopping => true,
        Trouble::LossWaits
        | Trouble::NonVoting
        | Trouble::Behind
        | Trouble::ScriptsStuck
        | Trouble::MergeBacklog
        | Trouble::RewritePaused
        | Trouble::MovePaused
        | Trouble::RepairUnanswered
        | Trouble::RepairNotStored
        | Trouble::ObjectsRefused
        | Trouble::HintsOverdue
        | Trouble::SelfCheckFailed
        | Trouble::KeyspaceFull
        | Trouble::RequestsFail
        | Trouble::Throttled
        | Trouble::RedisRefused
        | Trouble::Overloaded
        | Trouble::HeldBack
        | Trouble::FutureVersions
        | Trouble::NoQuorum
        | Trouble::DiskSlow
        | Trouble::DataLost
        | Trouble::CertificateExpired
        | Trouble::ClusterKeyApart
        | Trouble::Unknown => false,
    }
}

/// Splits a HOST:PORT address into host and port.
pub fn host_and_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_machines_are_told_an_address_that_they_can_reach() {
        let address = |redis: &str, listen: &str, advertised: Option<&str>, peer: &str| {
            let [redis, listen] = [redis, listen].map(|address| address.parse::<SocketAddr>().expect("an address"));
            let advertised = advertised.map_or_else(|| listen.to_string(), str::to_owned);
            RedisReach { redis, listen, advertised: &advertised, peer: Some(peer) }.address()
        };
        let (local, own, all) = ("127.0.0.1:6379", "10.0.0.1:6379", "0.0.0.0:6379");
        let (clients, peers) = ("10.0.0.1:7600", "10.9.0.1:7601");
        for (redis, listen, advertised, peer, expected) in [
            (local, "127.0.0.1:7600", None, "127.0.0.1:7601", Some("127.0.0.1:6379")),
            (local, "127.0.0.1:7600", None, peers, None),
            (local, clients, None, peers, None),
            (local, "127.0.0.1:7600", Some("n1.example:7600"), "127.0.0.1:7601", Some("n1.example:6379")),
            (own, clients, None, peers, Some("10.0.0.1:6379")),
            (own, clients, Some("n1.example:7600"), peers, Some("n1.example:6379")),
            (own, "10.0.0.2:7600", Some("n1.example:7600"), peers, Some("10.0.0.1:6379")),
            (own, "127.0.0.1:7600", None, peers, Some("10.0.0.1:6379")),
            (all, clients, None, peers, Some("10.0.0.1:6379")),
            (all, "127.0.0.1:7600", None, peers, Some("10.9.0.1:6379")),
            ("[::]:6379", "[::1]:7600", None, "[::1]:7601", Some("[::1]:6379")),
        ] {
            assert_eq!(
                address(redis, listen, advertised, peer).as_deref(),
                expected,
                "{redis} beside {listen}, {peer}"
            );
        }
    }

    #[test]
    fn a_node_takes_writes_if_it_reaches_enough_replicas_of_most_keys() {
        use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
        let writes = |nodes: usize, reachable: usize, keyspaces: &[Keyspace]| {
            let names = &["a", "b", "c", "d", "e"][..nodes];
            let members = names.iter().map(|name| RingNode::new(name, name)).collect();
            let ring = Ring::lay_out(VNodeBits::DEFAULT, members).expect("a ring");
            let view = ClusterView::new(1, 1, NodeId::of_name("a"), ring, keyspaces.to_vec());
            writes_most_keys(&view, |node| names[..reachable].iter().any(|name| NodeId::of_name(name) == node))
        };
        for (nodes, reachable, is_written) in [(1, 1, true), (3, 2, true), (3, 1, false), (5, 3, true), (5, 2, false)] {
            assert_eq!(writes(nodes, reachable, &[]), is_written, "{reachable} of {nodes}");
        }
        let cache = Keyspace::new("db1", 3, ConflictPolicy::Lww);
        assert!(
            !writes(3, 1, core::slice::from_ref(&cache)) && writes(3, 1, &[Keyspace { write: Level::One, ..cache }])
        );
    }

    #[test]
    fn troubled_nodes_get_requests_only_if_all_are_troubled() {
        let serving = |nodes: &[(bool, &[Trouble])]| {
            let node = |(takes_requests, troubles): &(bool, &[Trouble])| {
                let node = ClusterNode { id: 1, address: None, takes_requests: *takes_requests };
                (node, troubles.iter().copied().collect())
            };
            let nodes = without_troubled(nodes.iter().map(node).collect());
            nodes.iter().map(|node| node.takes_requests).collect::<Vec<_>>()
        };
        let full: &[Trouble] = &[Trouble::DiskFull];
        assert_eq!(serving(&[(true, full), (true, &[Trouble::Behind]), (false, &[])]), [false, true, false]);
        assert_eq!(serving(&[(true, full), (true, full), (false, &[])]), [true, true, false]);
    }
}
