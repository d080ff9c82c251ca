//! Describes the state in which an abort leaves the cluster.

use rondo_common::text::counted;
use rondo_protocol::topology::Topology;

use super::moves::shares;
use crate::admin::refusals::Refusal;

/// Returns a sentence for each difference between the topology `after` an abort and the goal of the one `before`.
pub(super) fn left_behind(before: &Topology, after: &Topology) -> Result<Vec<String>, Refusal> {
    let (goal, mut lines) = (before.goal(), Vec::new());
    let wanted = shares(before, &goal)?;
    for (member, share) in after.members.iter().zip(shares(after, &after.standing())?) {
        let Some(index) = before.members.iter().position(|known| known.name == member.name) else { continue };
        let (name, held, wanted) = (&member.name, share.held, wanted[index].held);
        if held != wanted {
            lines.push(format!("{name} keeps {} instead of {wanted}.", counted(held, "virtual node")));
        }
        if member.weight != goal.weights[index] {
            lines.push(format!("{name} has the weight {} instead of {}.", member.weight, goal.weights[index]));
        }
        if member.rack != goal.racks[index] {
            lines.push(format!("{name} is in rack {:?} instead of {:?}.", member.rack, goal.racks[index]));
        }
    }
    for kept in &after.keyspaces {
        if let Some(wanted) = before.keyspace(&kept.name).filter(|wanted| wanted.replicas != kept.replicas) {
            lines.push(format!("Keyspace {} has N = {} instead of {}.", kept.name, kept.replicas, wanted.replicas));
        }
    }
    Ok(lines)
}
