//! `/ring`: the owners of all virtual nodes as one JSON object.

use rondo_protocol::ring::{RingNode, RingShare};
use rondo_shards::NodeStatus;
use serde_json::{Value, json};

use crate::config::keys::KeyspaceKeys;

/// Builds the JSON body of `/ring`. Its `owners` array has one entry per virtual node, which is an index into `nodes`.
pub(super) fn ring_json(status: &NodeStatus) -> Value {
    let ring = &status.view.ring;
    let (vnodes, shares) = (ring.bits().count(), ring.shares(1));
    let most = shares.iter().map(|share| share.owned).max().unwrap_or(0);
    let mean = vnodes as f64 / shares.len().max(1) as f64;
    let node_json = |(node, share): (&RingNode, &RingShare)| {
        let peer = status.peers.iter().find(|peer| peer.node == node.id);
        let own = (node.id == status.node).then_some(&status.advertised);
        json!({
            "name": node.name,
            "id": node.id.to_string(),
            "rack": node.rack,
            "client_address": own.or_else(|| peer?.client_addr.as_ref()),
            "is_up": peer.is_none_or(|peer| peer.is_up),
            "owned_vnodes": share.owned,
        })
    };
    json!({
        "epoch": status.view.epoch,
        "cluster_id": format!("{:016x}", status.view.cluster_id),
        "fingerprint": format!("{:016x}", ring.fingerprint()),
        "vnode_bits": ring.bits().get(),
        "vnodes": vnodes,
        "imbalance": most as f64 / mean - 1.0,
        "nodes": ring.nodes().iter().zip(&shares).map(node_json).collect::<Vec<_>>(),
        "keyspaces": status.view.keyspaces.iter().map(KeyspaceKeys::from).collect::<Vec<_>>(),
        "owners": ring.owners(),
    })
}
