//! Recovers a cluster from the permanent loss of members, when too few keepers remain to agree on a change.

use rondo_common::admin_api::cluster::{RecoveryParams, RecoveryPlan};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::VNode;
use rondo_protocol::topology::{Availability, Topology, TopologyChange, Voters};
use rondo_shards::{NodeStatus, PeerStatus};

use super::{has_other_disk, place_of};
use crate::admin::refusals::{Refusal, conflict};

/// Plans a recovery from lost members. Returns the topology change to propose, and its consequences.
pub(super) fn plan(
    topology: &Topology,
    params: &RecoveryParams,
    status: &NodeStatus,
) -> Result<(TopologyChange, RecoveryPlan), Refusal> {
    for name in &params.lost {
        place_of(topology, name)?;
        // Refuse to treat a reachable node as lost, unless it has come back with a new, empty data directory.
        let is_as_ever = |peer: &PeerStatus| peer.name == *name && peer.is_up && !has_other_disk(topology, peer);
        if *name == status.name || status.peers.iter().any(is_as_ever) {
            return Err(conflict(format!("{name} is reachable, so it is not lost: use `rondo cluster leave` instead")));
        }
    }
    let is_lost = |node: NodeId| params.lost.iter().any(|name| NodeId::of_name(name) == node);
    let (keepers, members) = (topology.keepers(), topology.present().count());
    let left = topology.present().filter(|member| !is_lost(member.id())).count();
    let keepers_left = keepers.iter().filter(|keeper| !is_lost(**keeper)).count();
    let by = match () {
        () if keepers.len() / 2 < keepers_left && params.write_off => Voters::Keepers,
        () if keepers.len() / 2 < keepers_left => {
            return Err(conflict(format!(
                "no recovery is needed: {keepers_left} of {} voting nodes (keepers) are left, which is still a \
                 majority: use `rondo cluster replace` or `leave` for dead members. If some keys have lost most of \
                 their copies, pass --write-off to continue with the copies that are left",
                keepers.len()
            )));
        }
        () if members / 2 < left && !params.force => Voters::Members,
        () if params.force => Voters::WhoeverIsLeft,
        () => {
            return Err(conflict(format!(
                "only {left} of {members} members would be left, so the cluster could split in two. Pass --force only \
                 if all of these nodes are permanently shut down: {}",
                params.lost.join(", ")
            )));
        }
    };
    let lost = topology.members.iter().filter(|member| is_lost(member.id()));
    let change =
        TopologyChange::GiveUp { disks: lost.map(|member| member.disk).collect(), writes_off: params.write_off, by };
    topology.amended(&change).map_err(conflict)?;

    let view = topology.view(status.view.me).map_err(conflict)?;
    let below_quorum = Availability::of(&view.ring, &view.keyspaces, |_, node| !is_lost(node)).vnodes_below_quorum;
    let copies = view.keyspaces.iter().map(|keyspace| keyspace.replicas).min().unwrap_or(1);
    let without_copy = (0..view.ring.bits().count()).filter(|vnode| {
        let list = view.ring.preference_list(VNode(*vnode as u16));
        list.iter().take(copies.into()).all(|node| is_lost(*node))
    });
    let decided_by = match by {
        Voters::Keepers => "keepers",
        Voters::Members => "members",
        Voters::WhoeverIsLeft => "members that are left",
    };
    let plan = RecoveryPlan {
        lost: params.lost.clone(),
        epoch: None,
        decided_by: decided_by.to_owned(),
        vnodes: view.ring.bits().count(),
        vnodes_below_quorum: below_quorum,
        vnodes_without_copy: without_copy.count(),
        is_written_off: params.write_off,
    };
    Ok((change, plan))
}
