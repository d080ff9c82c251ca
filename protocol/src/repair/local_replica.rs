//! The facts about this shard's data that requests, registers, watches and standbys need from repair.

use super::messages::RepairCursor;
use super::state::RepairState;
use crate::node::NodeId;
use crate::ring::{ObjectKey, ReplicaGroup, Token, VNode};
use crate::ticket::Lsn;
use crate::view::ClusterView;
use crate::wire::reply::Refusal;

/// A read-only view of the state of repair: which keys this replica may serve, and how current they are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalReplica<'a> {
    repair: &'a RepairState,
}

impl<'a> LocalReplica<'a> {
    #[inline]
    pub(crate) fn new(repair: &'a RepairState) -> LocalReplica<'a> {
        LocalReplica { repair }
    }

    /// True if this replica must not serve the key at `token`, because it may have lost data in that range and other
    /// nodes have copies.
    #[inline]
    pub(crate) fn is_recovering(self, group: ReplicaGroup, token: Token) -> bool {
        1 < group.copies.most() && self.repair.wounds.covers(group.vnode, token)
    }

    /// True if this replica must not serve some keys of the group, because it has lost data there that repair has not
    /// restored yet.
    pub(crate) fn is_recovering_in(self, group: ReplicaGroup) -> bool {
        1 < group.copies.most() && self.repair.wounds.touch(group.vnode)
    }

    /// True if this replica must not serve some keys of a group that it has in the current ring, and that `is_wanted`.
    pub(crate) fn is_recovering_any(self, view: &ClusterView, is_wanted: impl Fn(ReplicaGroup) -> bool) -> bool {
        let groups_of = |vnode| view.copies().map(move |copies| ReplicaGroup { vnode, copies });
        let mut wounded = self.repair.wounds.vnodes().flat_map(groups_of);
        wounded.any(|group| is_wanted(group) && self.is_recovering_in(group) && view.is_present(group))
    }

    /// True if a read has found the stored object of `key` damaged, and no write has replaced it.
    pub(crate) fn is_damaged(self, key: &ObjectKey) -> bool {
        self.repair.wounds.is_damaged(key)
    }

    /// True if this replica may vote in Paxos rounds for the key at `token`.
    pub(crate) fn votes(self, group: ReplicaGroup, token: Token) -> bool {
        !self.is_recovering(group, token) && self.repair.scheduler.votes(group.vnode)
    }

    /// True if the replica `source` may have writes of `group` that this one has missed.
    pub(crate) fn is_behind(self, group: ReplicaGroup, source: NodeId) -> bool {
        self.repair.scheduler.lacks_writes_of(group, source)
    }

    /// True if `vnode` may have been written after log record `lsn`.
    #[inline]
    pub(crate) fn has_changed(self, vnode: VNode, lsn: Lsn) -> bool {
        self.repair.history.has_changed(vnode, lsn)
    }

    /// The record of `source` up to which this replica has merged everything of `group`.
    #[inline]
    pub(crate) fn cursor(self, group: ReplicaGroup, source: NodeId) -> Option<RepairCursor> {
        self.repair.scheduler.proof(group, source).map(|proof| proof.cursor)
    }

    /// See [`RepairState::merged_upto`].
    pub(crate) fn merged_upto(self, view: &ClusterView, group: ReplicaGroup, cursor: RepairCursor) -> Option<Lsn> {
        self.repair.merged_upto(view, group, cursor)
    }

    /// Checks that there is space for another hint of `bytes` bytes.
    pub(crate) fn check_hint_space(self, group: ReplicaGroup, bytes: usize) -> Result<(), Refusal> {
        self.repair.hints.check_room(group, bytes)
    }
}
