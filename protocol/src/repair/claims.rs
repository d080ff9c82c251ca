//! The claims of repair about a shard's data, for a checker that compares them with the stores.

use super::fingerprints::CachedLeaf;
use super::messages::RepairCursor;
use super::state::RepairState;
use crate::node::NodeId;
use crate::ring::ReplicaGroup;
use crate::ticket::Lsn;
use crate::view::ClusterView;

#[derive(Clone, Copy, Debug)]
pub struct RepairClaims<'a> {
    pub(crate) repair: &'a RepairState,
    pub(crate) view: &'a ClusterView,
}

impl RepairClaims<'_> {
    /// The cursor up to which this replica has all objects of `source`.
    pub fn cursor(self, group: ReplicaGroup, source: NodeId) -> Option<RepairCursor> {
        self.repair.scheduler.proof(group, source).map(|proof| proof.cursor)
    }

    /// The local record up to which this replica would send nothing to the holder of `cursor`. `None` if that is invalid.
    pub fn covered_by(self, group: ReplicaGroup, cursor: RepairCursor) -> Option<Lsn> {
        self.repair.merged_upto(self.view, group, cursor)
    }

    /// The Merkle tree leaves that a comparison would use without reading the store.
    pub fn cached_leaves(self, group: ReplicaGroup) -> Vec<CachedLeaf> {
        self.repair.fingerprints.known_leaves(group, self.view)
    }

    /// True during a step of a fill, and during a drop.
    pub fn is_changing_in_bulk(self) -> bool {
        self.repair.ingest.is_under_way()
    }
}
