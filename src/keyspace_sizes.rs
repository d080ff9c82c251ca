//! Computes each keyspace's key count and size in bytes, for `rondo keyspace list`, the admin web page and the metrics.
//!
//! A node counts only what it stores. Keys are spread evenly over the ring, so the cluster-wide size is extrapolated
//! from the node's share of the virtual nodes.

use rondo_common::admin_api::keyspaces::KeyspaceSize;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::Keyspace;
use rondo_shards::NodeStatus;
use rondo_storage::CompressedBytes;
use rondo_storage::catalogue::KeyspaceCount;

/// Counts the keys and bytes of `keyspace` that this node stores, over all its shards.
pub(crate) fn stored_here(status: &NodeStatus, keyspace: &Keyspace) -> KeyspaceCount {
    let counts =
        status.shards.iter().filter_map(|shard| shard.report.catalogue.keyspaces.get(keyspace.name.as_bytes()));
    counts.copied().fold(KeyspaceCount::default(), KeyspaceCount::and)
}

/// Sums the objects of `keyspace` in this node's runs, before and after compression. Zero if it is not compressed.
pub(crate) fn compressed_here(status: &NodeStatus, keyspace: &Keyspace) -> CompressedBytes {
    let sizes =
        status.shards.iter().filter_map(|shard| shard.report.catalogue.compressed.get(keyspace.name.as_bytes()));
    sizes.copied().fold(CompressedBytes::default(), CompressedBytes::and)
}

/// Returns the cluster-wide key count and size of each keyspace, counting each key once regardless of replication.
pub(crate) fn keyspace_sizes(status: &NodeStatus) -> Vec<KeyspaceSize> {
    let view = &status.view;
    // A node that is still being repaired has too few keys to extrapolate from.
    let is_counted =
        status.sync.wounded_vnodes == 0 && status.shards.iter().all(|shard| shard.report.catalogue.is_complete);
    let troubles = status.peers.iter().filter_map(|peer| peer.said?.troubles).fold(status.troubles, Troubles::and);
    // Maps a replication factor to the number of virtual nodes that this node stores. It is a cache: there are few
    // distinct factors.
    let mut stored_vnodes = std::collections::BTreeMap::new();
    let keyspace_size = |keyspace: &Keyspace| {
        let stored = *stored_vnodes.entry(view.copies_of(keyspace)).or_insert_with_key(|copies| {
            let shares = view.ring.shares((*copies).into());
            shares.iter().find(|share| share.node == view.me).map_or(0, |share| share.held as u64)
        });
        let size = in_cluster(stored_here(status, keyspace), stored, view.ring.bits().count() as u64);
        let size = size.filter(|_| is_counted);
        KeyspaceSize {
            name: keyspace.name.clone(),
            keys: size.map(|size| size.keys),
            bytes: size.map(|size| size.bytes),
            is_estimate: size.is_none_or(|size| size.is_estimate || view.next.is_some()),
            lacks_keys: troubles.contains(Trouble::DataLost) && view.copies_of(keyspace) == 1,
            compression_ratio: compressed_here(status, keyspace).ratio().map(|ratio| (ratio * 100.0).round() / 100.0),
        }
    };
    view.keyspaces.iter().map(keyspace_size).collect()
}

/// Extrapolates one node's counts (`here`) to the whole cluster. The node stores `stored_vnodes` of the ring's `vnodes`
/// virtual nodes. Returns `None` if it stores none.
fn in_cluster(here: KeyspaceCount, stored_vnodes: u64, vnodes: u64) -> Option<KeyspaceCount> {
    let scale = |count: u64| count.saturating_mul(vnodes).checked_div(stored_vnodes);
    let is_estimate = here.is_estimate || stored_vnodes < vnodes;
    Some(KeyspaceCount {
        keys: scale(here.keys)?,
        expiring: scale(here.expiring)?,
        bytes: scale(here.bytes)?,
        live_bytes: scale(here.live_bytes)?,
        is_estimate,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_part_of_the_ring_estimates_the_whole() {
        let here = KeyspaceCount { keys: 30, expiring: 3, bytes: 900, live_bytes: 600, is_estimate: false };
        assert_eq!(in_cluster(here, 64, 64), Some(here));
        assert_eq!(
            in_cluster(here, 48, 64),
            Some(KeyspaceCount { keys: 40, expiring: 4, bytes: 1200, live_bytes: 800, is_estimate: true })
        );
        assert_eq!(in_cluster(here, 0, 64), None);
    }
}
