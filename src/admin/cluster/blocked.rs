//! Names the unreachable members for which a move waits, and refuses a move that cannot end.
//!
//! [`Topology::blockers`] decides; this module words the result.

use std::collections::BTreeSet;

use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{Goal, MoveBlockers, Topology};
use rondo_shards::NodeStatus;

use crate::admin::refusals::{Refusal, conflict};

/// The most keyspaces that a message lists.
const LISTED_MAX: usize = 4;

/// Describes the members that must return before the move to `goal` can end.
pub(super) fn waits_for(topology: &Topology, goal: &Goal, status: &NodeStatus) -> Result<Option<String>, Refusal> {
    let blockers = topology.blockers(goal, &unreachable(status)).map_err(conflict)?;
    Ok(blockers.map(|blockers| format!("The move {}", describe(topology, &blockers))))
}

/// Fails if the move to `goal` needs a member that is not expected back.
pub(super) fn check_can_end(topology: &Topology, goal: &Goal, status: &NodeStatus) -> Result<(), Refusal> {
    let Some(blockers) = topology.blockers(goal, &gone(topology, goal, status)).map_err(conflict)? else {
        return Ok(());
    };
    Err(conflict(format!(
        "nothing was changed, because this move {} Then repeat the command.",
        describe(topology, &blockers)
    )))
}

/// The unreachable members that `goal` takes out of the ring, or that were declared lost.
pub(super) fn gone(topology: &Topology, goal: &Goal, status: &NodeStatus) -> BTreeSet<NodeId> {
    let members = topology.members.iter().zip(&goal.weights);
    let given_up = members.filter(|(member, weight)| **weight == 0 || topology.lost(member).is_some());
    &given_up.map(|(member, _)| member.id()).collect::<BTreeSet<_>>() & &unreachable(status)
}

fn unreachable(status: &NodeStatus) -> BTreeSet<NodeId> {
    status.peers.iter().filter(|peer| !peer.is_up).map(|peer| peer.node).collect()
}

fn describe(topology: &Topology, MoveBlockers { members, keyspaces }: &MoveBlockers) -> String {
    let members = topology.members.iter().filter(|member| members.contains(&member.id()));
    let names: Vec<&str> = members.map(|member| member.name.as_str()).collect();
    let listed = keyspaces.iter().take(LISTED_MAX).map(String::as_str);
    let listed: Vec<&str> = listed.chain((LISTED_MAX < keyspaces.len()).then_some("and others")).collect();
    let (flag, names, listed) = (names.join(","), names.join(", "), listed.join(", "));
    format!(
        "cannot end without {names}, which cannot be reached; the keyspaces concerned: {listed}. Start {names} again. If \
         that is impossible, `rondo cluster recover --lost {flag} --write-off` continues with the other copies, and gives \
         up the writes that none of them has."
    )
}
