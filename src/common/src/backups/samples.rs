//! Manifests for tests.

use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_storage::backup::BackupManifest;

use super::coverage::cover_of;

/// Builds a backup manifest of `node` for tests. `members` lists the cluster's node names, separated by spaces.
/// Virtual nodes are assigned to them round-robin.
pub fn backup(node: &str, epoch: u64, members: &str, copies: u8) -> BackupManifest {
    let nodes: Vec<RingNode> = members.split(' ').map(|name| RingNode::new(name, name)).collect();
    let ring = Ring::lay_out(VNodeBits::new(4).expect("a number of bits"), nodes).expect("a ring");
    let keyspace = Keyspace::new("default", copies, ConflictPolicy::Lww);
    let view = ClusterView::new(epoch, 7, NodeId::of_name(node), ring, vec![keyspace]);
    BackupManifest {
        id: format!("{node}-{epoch}"),
        parent: None,
        created_unix: epoch,
        cluster: "7".to_owned(),
        node: node.to_owned(),
        incarnation: 1,
        vnode_bits: 4,
        keyspace: None,
        keyspaces: Vec::new(),
        shards: Vec::new(),
        cover: Some(cover_of(&view, None)),
    }
}
