//! The cluster as a shard's protocol state machine sees it. A view is immutable and is replaced as a whole.

use crate::access::Access;
use crate::causality::Hlc;
use crate::limits::STAND_INS_MAX;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{Copies, NextRing, ObjectKey, ReplicaGroup, Ring, VNode};
use crate::topology::{
    CompressedKeyspace, FreedName, Quotas, Site, Sweeps, TimeCorrections, TopologyOptions, UsedFeatures,
};
pub use rondo_wire::view::{ConflictPolicy, Keyspace, KeyspaceOptions, Keyspaces};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A node's immutable view of the cluster in one epoch. Nodes in the same epoch have the same ring and settings.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The version of the topology. It starts at 1 and grows with each change.
    pub epoch: u64,
    /// Identifies the cluster. Nodes of other clusters are refused.
    pub cluster_id: u64,
    pub me: NodeId,
    pub ring: Ring,
    /// The ring that will replace the current one. `None` unless data is moving between nodes.
    pub next: Option<NextRing>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Keyspaces,
    /// The members that quorums ignore, because an operator has declared them permanently lost.
    pub written_off: Vec<NodeId>,
    /// Dropped keyspaces of which some member may still store keys.
    pub dropped: Vec<String>,
    pub sweeps: Sweeps,
    pub access: Arc<Access>,
    pub compressed: Vec<CompressedKeyspace>,
    pub quotas: Arc<Quotas>,
    pub site: Arc<Site>,
    pub options: TopologyOptions,
    pub corrections: Option<Arc<TimeCorrections>>,
    pub features: UsedFeatures,
    /// [`Site::writable_from`] and [`Site::is_copying`], which each request checks.
    pub writable_from: Hlc,
    pub is_copying: bool,
}

/// The replicas and fallback nodes for one replica group. During a ring change, it covers both the current and the next
/// ring.
#[derive(Clone, Copy, Debug)]
pub struct Placement<'a> {
    /// The replicas and fallback nodes, in order of preference. The fields `ring` and `next` hold indices into this
    /// list.
    pub nodes: &'a [NodeId],
    /// The replicas in the current ring.
    pub ring: ReplicaSet,
    /// The replicas in the next ring; equal to `ring` while the ring does not change.
    pub next: ReplicaSet,
}

impl<'a> Placement<'a> {
    /// Returns the nodes that are replicas in the current ring or in the next one.
    pub fn replicas(self) -> impl Iterator<Item = NodeId> + Clone + use<'a> {
        let replicas = self.ring.or(self.next);
        self.nodes.iter().enumerate().filter(move |(place, _)| replicas.has(*place)).map(|(_, node)| *node)
    }

    /// The index of `node` in `nodes`.
    pub fn place(self, node: NodeId) -> Option<usize> {
        self.nodes.iter().position(|known| *known == node)
    }
}

impl ClusterView {
    /// Creates the view of the node `me`, with no ring change in progress, no lost members, no dropped keyspaces and no
    /// users.
    pub fn new(epoch: u64, cluster_id: u64, me: NodeId, ring: Ring, keyspaces: Vec<Keyspace>) -> ClusterView {
        let (written_off, dropped, sweeps, access, compressed, quotas) = Default::default();
        ClusterView {
            epoch,
            cluster_id,
            me,
            ring,
            next: None,
            keyspaces: keyspaces.into(),
            written_off,
            dropped,
            sweeps,
            access,
            compressed,
            quotas,
            site: Arc::default(),
            options: TopologyOptions::default(),
            corrections: None,
            features: UsedFeatures::default(),
            writable_from: Hlc(0),
            is_copying: false,
        }
    }

    /// True if the ring has `node` and this node in different racks.
    pub fn is_in_other_rack(&self, node: NodeId) -> bool {
        let rack_of = |node| self.ring.node(node).map(|node| &node.rack);
        rack_of(node).zip(rack_of(self.me)).is_some_and(|(other, own)| other != own)
    }

    /// The number of replicas that a keyspace has at present: N, or fewer if the ring has fewer nodes.
    pub fn copies_of(&self, keyspace: &Keyspace) -> u8 {
        keyspace.replicas.clamp(1, self.ring.copies_max())
    }

    /// True if the keyspace `name` exists and each of its keys has a single replica, so that no loss can be repaired.
    pub fn has_one_copy(&self, name: &[u8]) -> bool {
        self.keyspace(name).is_some_and(|keyspace| self.copies_of(keyspace) == 1)
    }

    /// Looks up a keyspace by name. Also returns its replication factor, both for the current ring and for the one
    /// after a ring change.
    pub fn place(&self, name: &[u8]) -> Option<(&Keyspace, Copies)> {
        let place = self.keyspaces.index_of(name)?;
        Some((&self.keyspaces[place], self.copies_at(place)))
    }

    fn copies_at(&self, place: usize) -> Copies {
        let ring = self.keyspaces[place].replicas;
        Copies { ring, next: self.next.as_ref().map_or(ring, |next| next.replicas()[place]) }
    }

    /// The distinct replication factors (N) of the keyspaces, in ascending order.
    pub fn copies(&self) -> impl Iterator<Item = Copies> + Clone {
        let current = self.keyspaces.iter().map(|keyspace| keyspace.replicas);
        self.next.as_ref().map_or(self.keyspaces.factors(), |next| next.factors(current)).iter().copied()
    }

    /// Returns the old and new replication factor of each keyspace that exists both in the view `before` and in this
    /// view.
    pub fn regrouped(&self, before: &ClusterView) -> BTreeSet<(Copies, Copies)> {
        let known = before.keyspaces.iter().zip(0..);
        let both = known.filter_map(|(was, place)| Some((before.copies_at(place), self.place(was.name.as_bytes())?.1)));
        both.collect()
    }

    /// True if any keyspace was dropped, or its replication factor has changed, since the view `before`. Its keys then
    /// belong to different replica groups, or to none.
    pub fn has_regrouped(&self, before: &ClusterView) -> bool {
        let is_gone = |keyspace: &Keyspace| self.keyspace(keyspace.name.as_bytes()).is_none();
        self.regrouped(before).iter().any(|(was, is)| was != is) || before.keyspaces.iter().any(is_gone)
    }

    /// True if the replica group `group` exists in this view, meaning that some keyspace has its replication factor. A
    /// peer with a different topology version may refer to groups that do not exist here.
    pub fn has(&self, group: ReplicaGroup) -> bool {
        self.copies().any(|copies| copies == group.copies)
    }

    /// The `nodes` of each placement in `vnode`.
    #[inline]
    pub(crate) fn nodes_of(&self, vnode: VNode) -> &[NodeId] {
        self.next.as_ref().map_or_else(|| self.ring.preference_list(vnode), |next| next.nodes(vnode))
    }

    #[inline]
    pub fn placement(&self, group: ReplicaGroup) -> Placement<'_> {
        let present = self.ring.preference_list(group.vnode);
        let ring = ReplicaSet::first(group.copies.ring.min(present.len() as u8));
        match self.next.is_none() && self.written_off.is_empty() {
            true => Placement { nodes: present, ring, next: ring },
            false => self.unusual_placement(group, present, ring),
        }
    }

    /// The placement during a ring change or with members that were written off. `ring` is the usual set in `present`.
    #[inline(never)]
    fn unusual_placement<'a>(&'a self, group: ReplicaGroup, present: &'a [NodeId], ring: ReplicaSet) -> Placement<'a> {
        let Some(next) = &self.next else {
            let ring = self.left_of(present, ring);
            return Placement { nodes: present, ring, next: ring };
        };
        let (nodes, coming) = (next.nodes(group.vnode), next.ring().preference_list(group.vnode));
        let mut placement = Placement { nodes, ring: self.left_of(nodes, ring), next: ReplicaSet::NONE };
        for node in coming.iter().take(group.copies.next.into()) {
            placement.place(*node).into_iter().for_each(|place| placement.next.set(place));
        }
        placement.next = self.left_of(nodes, placement.next);
        placement
    }

    /// The nodes that may stand in for the replicas of `group`, as indexes into the nodes of its placement.
    pub(crate) fn stand_ins(&self, group: ReplicaGroup) -> ReplicaSet {
        let Placement { nodes, ring, next } = self.placement(group);
        let is_free = |place: &usize| !ring.or(next).has(*place) && !self.written_off.contains(&nodes[*place]);
        (0..nodes.len()).filter(is_free).take(STAND_INS_MAX).collect()
    }

    /// True if the loss of any one rack leaves one of `nodes`. A ring of fewer than three racks cannot promise that, so
    /// there it is always true.
    pub(crate) fn outlasts_rack(&self, nodes: impl Iterator<Item = NodeId>) -> bool {
        let rack_of = |node: NodeId| self.ring.node(node).map(|node| &node.rack);
        // A preference list begins with one node of each rack.
        let [first, second, third, ..] = *self.ring.preference_list(VNode(0)) else { return true };
        if rack_of(third) == rack_of(first) || rack_of(third) == rack_of(second) {
            return true;
        }
        let mut racks = nodes.map(rack_of);
        let one = racks.next();
        racks.any(|other| Some(other) != one)
    }

    /// True if the nodes at `places` could acknowledge a write of `group` by themselves, at the level of a majority.
    pub(crate) fn could_hold_write(&self, group: ReplicaGroup, places: ReplicaSet) -> bool {
        let Placement { nodes, ring, .. } = self.placement(group);
        ring.count() / 2 < places.count() && self.outlasts_rack(places.places().map(|place| nodes[place]))
    }

    /// Returns the virtual nodes for which at least one keyspace has no quorum. `answers` tells whether a replica is
    /// responding.
    pub fn vnodes_without_quorum(&self, answers: impl Fn(VNode, NodeId) -> bool) -> impl Iterator<Item = VNode> {
        self.ring.bits().vnodes().filter(move |vnode| self.lacks_quorum(*vnode, |node| answers(*vnode, node)))
    }

    /// True if some keyspace has no quorum in `vnode`. During a ring change, a quorum needs a majority in both the current
    /// and the next ring.
    pub(crate) fn lacks_quorum(&self, vnode: VNode, answers: impl Fn(NodeId) -> bool) -> bool {
        self.copies().any(|copies| {
            let Placement { nodes, ring, next } = self.placement(ReplicaGroup { vnode, copies });
            let lacks_majority = |side: ReplicaSet| {
                side.places().filter(|place| answers(nodes[*place])).count() <= usize::from(side.count()) / 2
            };
            lacks_majority(ring) || next != ring && lacks_majority(next)
        })
    }

    /// Removes the members that were written off (declared permanently lost) from `replicas`. If that leaves none,
    /// returns the first surviving node in the preference list `nodes`, although that node does not have the data.
    #[inline]
    fn left_of(&self, nodes: &[NodeId], replicas: ReplicaSet) -> ReplicaSet {
        if self.written_off.is_empty() {
            return replicas;
        }
        let is_left = |place: &usize| !self.written_off.contains(&nodes[*place]);
        let mut left = ReplicaSet::NONE;
        replicas.places().filter(is_left).for_each(|place| left.set(place));
        if left.is_empty() {
            (0..nodes.len()).find(is_left).into_iter().for_each(|place| left.set(place));
        }
        if left.is_empty() { replicas } else { left }
    }

    /// True if switching from the view `before` to this view moves no data, and so affects only the requests in
    /// progress. That requires the same data placement in both views, and no ring change in progress in either.
    pub fn keeps_as(&self, before: &ClusterView) -> bool {
        let is_still = self.next.is_none() && before.next.is_none();
        let are_same = self.written_off == before.written_off && self.copies().eq(before.copies());
        is_still && are_same && self.ring.fingerprint() == before.ring.fingerprint()
    }

    /// True if the ring change in progress can finish, so that the next ring replaces the current one. `is_complete`
    /// tells whether a node has received all its data.
    ///
    /// Two conditions must hold for each set of keys whose replicas change. All newly added replicas have their data,
    /// and so does a majority of the replicas in the next ring. Every majority in the next ring then includes a replica
    /// with all acknowledged writes.
    pub fn may_replace_ring(&self, is_complete: impl Fn(NodeId) -> bool) -> bool {
        let vnodes = 0..self.ring.bits().count();
        let groups = vnodes
            .flat_map(|vnode| self.copies().map(move |copies| ReplicaGroup { vnode: VNode(vnode as u16), copies }));
        let is_ready = |group| {
            let Placement { nodes, ring, next } = self.placement(group);
            let complete = next.places().filter(|place| is_complete(nodes[*place])).count();
            let are_coming_ready = next.without(ring).places().all(|place| is_complete(nodes[place]));
            ring == next || are_coming_ready && usize::from(next.count()) / 2 < complete
        };
        if is_planted(Planted::RingReplacedEarly) {
            return self.next.is_some();
        }
        self.next.is_some() && groups.into_iter().all(is_ready)
    }

    /// Returns the nodes that are replicas of `group` in the current ring or in the next one.
    pub fn replicas(&self, group: ReplicaGroup) -> impl Iterator<Item = NodeId> + Clone {
        self.placement(group).replicas()
    }

    /// True if this node is a replica of the group in the current ring or in the next one.
    pub fn is_replica(&self, group: ReplicaGroup) -> bool {
        self.replicas(group).any(|node| node == self.me)
    }

    /// True if this node is a replica of the group in the current ring.
    pub fn is_present(&self, group: ReplicaGroup) -> bool {
        self.is_present_at(group, self.me)
    }

    /// True if `node` is a replica of the group in the current ring.
    pub fn is_present_at(&self, group: ReplicaGroup, node: NodeId) -> bool {
        let placement = self.placement(group);
        placement.place(node).is_some_and(|place| placement.ring.has(place))
    }

    /// True if a step of a move is in progress. Between two steps the next ring equals the current one.
    pub fn is_moving(&self) -> bool {
        let is_same = |next: &NextRing| {
            next.ring().fingerprint() == self.ring.fingerprint()
                && self.copies().all(|copies| copies.ring == copies.next)
        };
        !self.next.as_ref().is_none_or(is_same)
    }

    /// True if the current step of a move changes the replicas of `group`.
    #[inline]
    pub(crate) fn moves(&self, group: ReplicaGroup) -> bool {
        self.next.is_some() && matches!(self.placement(group), Placement { ring, next, .. } if ring != next)
    }

    /// True if the ring change in progress alters the replicas of `group`, and this node is one of them afterwards.
    pub(crate) fn is_to_change(&self, group: ReplicaGroup) -> bool {
        let placement @ Placement { ring, next, .. } = self.placement(group);
        ring != next && placement.place(self.me).is_some_and(|me| next.has(me))
    }

    /// True if a deleted or expired object counts as absent, because the cluster has agreed that tombstones of its age
    /// may be purged. `purge_at` is the object's earliest purge time, or 0 if it must be kept.
    #[inline]
    pub fn is_gone(&self, purge_at: Hlc) -> bool {
        let Sweeps { latest, horizon, .. } = self.sweeps;
        let until = if is_planted(Planted::GoneAtFirstSweep) { latest.time } else { horizon.time };
        purge_at <= until && purge_at != Hlc::default()
    }

    /// True if each intact replica has `object`, unless it was replaced, deleted or dropped with its keyspace.
    pub(crate) fn is_old(&self, key: &ObjectKey, object: &EncodedObject) -> bool {
        let is_of_former_keyspace =
            |freed: &FreedName| object.touched() <= freed.time && freed.name.as_bytes() == key.keyspace();
        object.touched() <= self.sweeps.swept.time || self.freed_names().iter().any(is_of_former_keyspace)
    }

    pub fn freed_names(&self) -> &[FreedName] {
        self.options.freed_names.as_deref().unwrap_or_default()
    }

    /// True if a shard that goes from this view to a `later` one has missed something in which each member takes part:
    /// two sweeps, or the drop of a keyspace. It then runs on an earlier state of its data.
    pub fn is_outdated_by(&self, later: &ClusterView) -> bool {
        let is_missed = |freed: &FreedName| !self.freed_names().contains(freed) && !self.dropped.contains(&freed.name);
        self.sweeps.are_outdated_by(later.sweeps) || later.freed_names().iter().any(is_missed)
    }

    /// The time that each new version must pass.
    pub(crate) fn time_floor(&self) -> Hlc {
        let mark = self.corrections.as_ref().map_or(Hlc(0), |corrections| corrections.mark());
        self.sweeps.latest.time.max(self.site.writes_from).max(mark)
    }

    /// Returns `object` as the corrections of the time leave it, or `None` if they leave it as it is.
    #[inline]
    pub fn retimed(&self, keyspace: &[u8], object: &EncodedObject) -> Option<EncodedObject> {
        self.corrections.as_ref()?.apply(object, self.keyspace(keyspace)?.policy)
    }

    /// True while stored objects may differ from their retimed form.
    #[inline]
    pub fn is_retiming(&self) -> bool {
        self.corrections.as_ref().is_some_and(|corrections| corrections.are_applied())
    }

    pub fn keyspace(&self, name: &[u8]) -> Option<&Keyspace> {
        self.keyspaces.named(name)
    }
}
