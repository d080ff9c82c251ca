//! The next ring, which replaces the current one while the cluster keeps serving requests.
//!
//! Until all keys have moved, a quorum must be reached in both rings (joint consensus, as in Ongaro's thesis on Raft,
//! 2014, chapter 4). So requests use one combined preference list for each vnode: the nodes from the current ring,
//! followed by the nodes that appear only in the next ring.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use crate::node::NodeId;
use crate::ring::{Copies, Ring, VNode};

/// The next ring, and the combined preference list of each vnode.
#[derive(Clone, Debug)]
pub struct NextRing {
    ring: Ring,
    nodes: Vec<NodeId>,
    /// For each vnode, the index in `nodes` at which its preference list ends.
    ends: Vec<u32>,
    replicas: Vec<u8>,
    /// See [`NextRing::factors`].
    factors: OnceLock<Vec<Copies>>,
}

impl NextRing {
    /// Combines the current `ring` with its successor `next`. Both have the same members and the same number of vnodes.
    /// `replicas` is the N of each keyspace in `next`.
    pub fn new(ring: &Ring, next: Ring, replicas: Vec<u8>) -> NextRing {
        let (mut nodes, mut ends) = (Vec::new(), Vec::with_capacity(ring.bits().count()));
        for vnode in (0..ring.bits().count()).map(|vnode| VNode(vnode as u16)) {
            let present = ring.preference_list(vnode);
            nodes.extend_from_slice(present);
            nodes.extend(next.preference_list(vnode).iter().filter(|node| !present.contains(node)));
            ends.push(nodes.len() as u32);
        }
        NextRing { ring: next, nodes, ends, replicas, factors: OnceLock::new() }
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The replication factor (N) of each keyspace in the next ring, in the order of the keyspaces.
    pub fn replicas(&self) -> &[u8] {
        &self.replicas
    }

    /// The distinct pairs of a keyspace's current and next N, in ascending order. `current` yields the N of each keyspace,
    /// and is read only by the first call.
    pub(crate) fn factors(&self, current: impl Iterator<Item = u8>) -> &[Copies] {
        self.factors.get_or_init(|| {
            let pairs = current.zip(&self.replicas).map(|(ring, next)| Copies { ring, next: *next });
            pairs.collect::<BTreeSet<Copies>>().into_iter().collect()
        })
    }

    /// Returns the combined preference list of `vnode`: its nodes in the current ring, followed by those that it has
    /// only in the next ring.
    pub fn nodes(&self, vnode: VNode) -> &[NodeId] {
        let vnode = usize::from(vnode.0);
        let begin = vnode.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.nodes[begin as usize..self.ends[vnode] as usize]
    }
}
