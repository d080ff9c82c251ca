//! The members of the cluster as cluster clients of the Redis protocol are told of them.

use std::net::SocketAddr;
use std::sync::Arc;

use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::now::Now;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_redis::{ClusterNode, ClusterNodes};

use crate::peers::is_loopback;
use crate::shard::Shard;

/// The addresses of a node, from which follows where other machines reach its port for Redis clients.
#[derive(Clone, Copy, Debug)]
pub struct RedisReach<'a> {
    /// Where the node listens for Redis clients, and for those of the binary protocol.
    pub redis: SocketAddr,
    pub listen: SocketAddr,
    /// The address that clients of the binary protocol are told, HOST:PORT.
    pub advertised: &'a str,
    /// The address that other nodes are told, HOST:PORT.
    pub peer: Option<&'a str>,
}

impl RedisReach<'_> {
    /// Returns HOST:PORT. If both ports for clients listen on the same host, it is the host that clients are told. `None`: the port listens
    /// on loopback only, and other nodes are elsewhere.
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

impl Shard {
    /// The members with a port for Redis clients, in the ring's order. Only the first shard of a node knows them.
    pub fn redis_nodes(&self, now: Now) -> ClusterNodes {
        let (me, epoch) = (self.view().me, self.view().epoch);
        let is_reachable = |member: &MemberView| {
            member.node == me || self.links.is_up(member.node) && member.standing != Standing::Suspected
        };
        let nodes = self.members(now).filter_map(|member| {
            let details = member.said.as_ref()?.1.details.as_ref()?;
            let address = details.redis_addr.as_deref().and_then(split);
            let node = ClusterNode { id: member.node.0, address, takes_requests: is_reachable(&member) };
            (member.node == me || node.address.is_some()).then_some((node, details.troubles))
        });
        ClusterNodes { me: me.0, epoch, nodes: without_troubled(nodes.collect()) }
    }
}

/// Nodes that refuse requests get none, as long as there are others.
fn without_troubled(mut nodes: Vec<(ClusterNode, Troubles)>) -> Vec<ClusterNode> {
    let is_well = |troubles: Troubles| !troubles.iter().any(refuses_requests);
    if nodes.iter().any(|(node, troubles)| node.takes_requests && is_well(*troubles)) {
        nodes.iter_mut().for_each(|(node, troubles)| node.takes_requests &= is_well(*troubles));
    }
    nodes.into_iter().map(|(node, _)| node).collect()
}

/// Does a node with this trouble refuse writes, or all requests?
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
        | Trouble::Unknown => false,
    }
}

fn split(address: &str) -> Option<(String, u16)> {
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
