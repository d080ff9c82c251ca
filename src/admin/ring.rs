//! Builds the answer of `/ring`.

use rondo_common::admin_api::ring::{RingKeyspace, RingMember, RingReport};
use rondo_common::config::keyspaces::{level_word, policy_word, quorum_word};
use rondo_common::text::ttl_word;
use rondo_protocol::ring::{RingNode, RingShare};
use rondo_protocol::view::Keyspace;
use rondo_shards::NodeStatus;

pub(super) fn ring_report(status: &NodeStatus) -> RingReport {
    let ring = &status.view.ring;
    let (vnodes, shares) = (ring.bits().count(), ring.shares(1));
    let most = shares.iter().map(|share| share.owned).max().unwrap_or(0);
    let mean = vnodes as f64 / shares.len().max(1) as f64;
    let member = |(node, share): (&RingNode, &RingShare)| {
        let peer = status.peers.iter().find(|peer| peer.node == node.id);
        let own = (node.id == status.node).then_some(&status.advertised);
        RingMember {
            name: node.name.clone(),
            id: node.id.to_string(),
            rack: node.rack.clone(),
            client_address: own.or_else(|| peer?.client_addr.as_ref()).cloned(),
            is_up: peer.is_none_or(|peer| peer.is_up),
            owned_vnodes: share.owned,
        }
    };
    RingReport {
        epoch: status.view.epoch,
        cluster_id: format!("{:016x}", status.view.cluster_id),
        fingerprint: format!("{:016x}", ring.fingerprint()),
        vnode_bits: ring.bits().get(),
        vnodes,
        imbalance: most as f64 / mean - 1.0,
        nodes: ring.nodes().iter().zip(&shares).map(member).collect(),
        keyspaces: status.view.keyspaces.iter().map(ring_keyspace).collect(),
        owners: ring.owners().to_vec(),
    }
}

fn ring_keyspace(keyspace: &Keyspace) -> RingKeyspace {
    RingKeyspace {
        name: keyspace.name.clone(),
        policy: policy_word(keyspace.policy).to_owned(),
        replicas: keyspace.replicas,
        read: level_word(keyspace.read),
        write: level_word(keyspace.write),
        quorum: quorum_word(keyspace.quorum).to_owned(),
        ttl: keyspace.ttl.map(|ttl| ttl_word(Some(ttl))),
        ttl_max: keyspace.ttl_max.map(|ttl| ttl_word(Some(ttl))),
    }
}
