//! Decides whether a node may connect as a peer.
//!
//! Nodes of other clusters and nodes that are not members are refused, with a reason that tells the operator what to
//! do. Members may be in different topology epochs: the member that is behind learns the later epoch.

use crate::access::PeerCredentials;
use crate::node::PeerShard;
use crate::view::ClusterView;
use crate::wire::{PeerGreeting, PeerHello, PeerReject, PeerVersion, RejectReason};

/// Builds the handshake message that this node sends to `target`. The message identifies this node and its `cluster`.
pub fn hello(greeting: PeerGreeting, target: PeerShard, view: &ClusterView, cluster: &str) -> PeerHello {
    let me = view.ring.node(view.me);
    PeerHello {
        version_min: PeerVersion::LOWEST as u8,
        version_max: PeerVersion::HIGHEST as u8,
        cluster_id: view.cluster_id,
        cluster: cluster.to_owned(),
        name: me.map(|me| me.name.clone()).unwrap_or_default(),
        rack: me.map(|me| me.rack.clone()).unwrap_or_default(),
        greeting,
        target,
    }
}

/// Validates a peer's handshake message `hello` against this node and its `cluster`, and returns the protocol version
/// for the link.
///
/// The peer's TLS key may differ from the one that the topology records for it. This happens when a member has lost its
/// data directory and returns with a new key, which the topology records only later. Such a peer must pass the same
/// checks as a new node.
///
/// # Errors
/// The reason why the connection is rejected.
pub fn judge(
    hello: &PeerHello,
    credentials: &PeerCredentials,
    needs_cluster_key: bool,
    view: &ClusterView,
    cluster: &str,
) -> Result<PeerVersion, PeerReject> {
    let me = view.ring.node(view.me).map_or("?", |node| &node.name);
    let (name, caller) = (&hello.name, hello.greeting.from.node);
    if hello.version_max < PeerVersion::LOWEST as u8 {
        return Err(PeerReject::too_old(name));
    }
    let Some(version) = PeerVersion::common(hello.version_min, hello.version_max) else {
        let (lowest, highest) = (PeerVersion::LOWEST as u8, PeerVersion::HIGHEST as u8);
        let message =
            format!("{me} supports protocol versions {lowest} to {highest}: upgrade the older of the two nodes");
        return Err(PeerReject { reason: RejectReason::Version, message });
    };
    let known_key = view.ring.node(caller).and_then(|known| known.key);
    let (reason, message) = if hello.cluster_id != view.cluster_id {
        let (own, other) = (name_cluster(cluster, view.cluster_id), name_cluster(&hello.cluster, hello.cluster_id));
        let remedy = "restart the node that is in the wrong cluster with an empty directory and `join` in its settings";
        (RejectReason::OtherCluster, format!("{me} belongs to cluster {own}, and {name} belongs to {other}: {remedy}"))
    } else if hello.target.node != view.me {
        (
            RejectReason::WrongTarget,
            format!(
                "the connection reached node {me}, but was meant for another member: check the addresses of the nodes"
            ),
        )
    } else if view.ring.node(caller).is_none() || caller == view.me {
        let remedy = "start it with an empty directory and `join` in its settings";
        (RejectReason::UnknownNode, format!("{name:?} is not a member of the cluster of {me}: {remedy}"))
    } else if known_key.is_some() && credentials.key.is_none() {
        (
            RejectReason::Version,
            format!("this cluster uses TLS between nodes, and {name} does not support it: upgrade that node"),
        )
    } else if known_key.is_some()
        && known_key != credentials.key
        && !credentials.may_enter(needs_cluster_key, &view.access)
    {
        (RejectReason::NoClusterKey, lacks_cluster_key(me, name))
    } else {
        return Ok(version);
    };
    Err(PeerReject { reason, message })
}

/// The rejection message for a node that is new and does not know the cluster key.
pub fn lacks_cluster_key(me: &str, name: &str) -> String {
    format!(
        "{me} accepts only nodes that know the cluster key; {name} has a new data directory, so it must prove that it \
         knows the key, and it has not: give it the `cluster-key-file` of the other nodes"
    )
}

/// The display name of a cluster, with its id, because two clusters may have the same name.
pub fn name_cluster(name: &str, id: u64) -> String {
    format!("{name} ({id:016x})")
}

#[cfg(test)]
mod tests {
    use super::super::links::tests::{shards, view_of};
    use super::*;
    use crate::access::{Access, Entrance, NodeKey};
    use crate::node::{NodeId, ShardIndex};
    use crate::ring::{Ring, RingNode, VNodeBits};
    use crate::wire::peer::Stamp;

    fn proved(key: Option<NodeKey>) -> PeerCredentials {
        let entrance = Entrance { is_local: true, is_encrypted: key.is_some(), is_open: false };
        PeerCredentials { key, knows_cluster_key: false, entrance }
    }

    /// The second of three nodes dials the first, with a modified `hello`.
    fn check(change: impl Fn(&mut PeerHello), expected: Result<PeerVersion, RejectReason>) {
        let mut view = view_of(3, 3);
        let peer = |place: usize| PeerShard { node: view.ring.nodes()[place].id, shard: ShardIndex(0) };
        let (from, target) = (peer(1), peer(0));
        let stamp = Stamp { epoch: view.epoch, ..Stamp::default() };
        view.me = from.node;
        let mut hello = hello(
            PeerGreeting { stamp, from, shards: shards(1), life: 1, client_addr: None, features: Default::default() },
            target,
            &view,
            "ours",
        );
        change(&mut hello);
        view.me = target.node;
        assert_eq!(judge(&hello, &proved(None), false, &view, "ours").map_err(|reject| reject.reason), expected);
    }

    #[test]
    fn a_link_speaks_the_highest_version_that_both_sides_know() {
        check(|_| {}, Ok(PeerVersion::HIGHEST));
        check(|hello| hello.version_max = 7, Err(RejectReason::Version));
        check(|hello| hello.version_max = 8, Ok(PeerVersion::Eight));
        check(|hello| hello.version_max = 99, Ok(PeerVersion::HIGHEST));
        check(
            |hello| (hello.version_min, hello.version_max) = (PeerVersion::HIGHEST as u8 + 1, 99),
            Err(RejectReason::Version),
        );
        check(|hello| (hello.version_min, hello.version_max) = (0, 0), Err(RejectReason::Version));
        check(|hello| (hello.version_min, hello.version_max) = (2, 1), Err(RejectReason::Version));
    }

    #[test]
    fn a_stranger_is_told_why_not() {
        check(|hello| hello.cluster_id += 1, Err(RejectReason::OtherCluster));
        check(|hello| hello.target = hello.greeting.from, Err(RejectReason::WrongTarget));
        check(|hello| hello.greeting.from.node = NodeId(1), Err(RejectReason::UnknownNode));
        check(|hello| hello.greeting.from = hello.target, Err(RejectReason::UnknownNode));
    }

    #[test]
    fn a_member_with_a_key_gets_no_link_without_tls() {
        let mut view = view_of(2, 2);
        let nodes = view.ring.nodes().iter().cloned().map(|node| RingNode { key: Some(NodeKey([1; 32])), ..node });
        view.ring = Ring::lay_out(VNodeBits::DEFAULT, nodes.collect()).expect("a ring");
        let [target, from] = [0, 1].map(|place| PeerShard { node: view.ring.nodes()[place].id, shard: ShardIndex(0) });
        let greeting = PeerGreeting {
            stamp: Stamp::default(),
            from,
            shards: shards(1),
            life: 1,
            client_addr: None,
            features: Default::default(),
        };
        let hello = hello(greeting, target, &view, "ours");
        view.me = target.node;
        let judge = |credentials: &PeerCredentials, needs_cluster_key, access: Access| {
            let view = ClusterView { access: access.into(), ..view.clone() };
            judge(&hello, credentials, needs_cluster_key, &view, "ours").map_err(|reject| reject.reason)
        };
        assert_eq!(judge(&proved(None), false, Access::default()), Err(RejectReason::Version));
        // It has lost its data directory, and comes back with another one.
        let (known, new) = (proved(Some(NodeKey([1; 32]))), proved(Some(NodeKey([2; 32]))));
        let with_proof = PeerCredentials { knows_cluster_key: true, ..new };
        assert_eq!(judge(&new, false, Access::default()), Ok(PeerVersion::HIGHEST));
        for (needs_cluster_key, access) in
            [(true, Access::default()), (true, Access::closed()), (false, Access::closed())]
        {
            assert_eq!(judge(&known, needs_cluster_key, access.clone()), Ok(PeerVersion::HIGHEST));
            assert_eq!(judge(&new, needs_cluster_key, access), Err(RejectReason::NoClusterKey));
        }
        assert_eq!(judge(&with_proof, true, Access::closed()), Ok(PeerVersion::HIGHEST));
    }
}
