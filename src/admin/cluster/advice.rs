//! Advises whether the cluster needs another node, based on the load of the node that receives the request. Also
//! estimates the effect of adding a node.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use rondo_protocol::access::NodeKey;
use rondo_protocol::topology::{Goal, Member, Topology, TopologyChange};
use rondo_shards::NodeStatus;

use super::moves::{balanced, move_plan};
use crate::admin::{Refusal, conflict};
use crate::admin_api::cluster::{Advice, AdviceReport, NewNodeEstimate};
use crate::limits::ADVICE_LOOK_TIME;
use crate::metrics::shard_threads;

/// Placeholder name of the hypothetical new node.
const NEWCOMER: &str = "another-node";
/// The placeholder name of a new rack for the hypothetical additional node.
const NEW_RACK: &str = "another-rack";
/// The CPU or disk utilisation at or above which adding a node is advised. The remaining capacity is headroom for
/// taking over the load of a failed node.
const FULL: f64 = 0.7;
/// Removing a node is advised if the CPU and disk utilisation would stay below this fraction without it.
const IDLE: f64 = 0.2;

/// Decides whether to advise adding or removing a node. `core` and `disk` are the CPU and disk utilisation, from 0 to
/// 1. `nodes` is the number of nodes, and `copies` the number of replicas per key.
fn judge(core: f64, disk: f64, nodes: usize, copies: usize) -> Advice {
    let fuller = core.max(disk);
    match () {
        () if FULL <= fuller => Advice::Add,
        () if copies < nodes && fuller * (nodes as f64) / (nodes as f64 - 1.0) < IDLE => Advice::Remove,
        () => Advice::Stay,
    }
}

/// Samples CPU and disk utilisation, and plans the ring with one more node.
pub(super) fn advise(topology: &Topology, status: &NodeStatus) -> Result<AdviceReport, Refusal> {
    let (core, disk) = (core_share(), disk_share(status));
    let copies = topology.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    let owners = topology.owners.iter().collect::<BTreeSet<_>>().len();
    let advice = judge(core, disk, owners, copies.into());
    let mut racks: BTreeSet<&str> = topology.members.iter().map(|member| member.rack.as_str()).collect();
    // Use a new rack if there are fewer racks than replicas, or if every node has its own rack.
    if racks.len() < copies.into() || racks.len() == topology.members.len() {
        racks = [NEW_RACK].into();
    }
    let join = |rack: &str| {
        let (name, peer_addr) = (NEWCOMER.to_owned(), "nowhere:0".to_owned());
        let key = topology.has_keys().then_some(NodeKey([0; 32]));
        let member = Member { name, disk: 1, rack: rack.to_owned(), peer_addr, weight: 1, since: 0, key };
        let joined = topology.amended(&TopologyChange::Join(member)).map_err(conflict)?;
        let goal = balanced(&joined, joined.goal());
        Ok((rack.to_owned(), joined, goal))
    };
    // Try the new node in each rack. Choose the rack that minimises the largest number of virtual nodes on any one
    // node.
    let fullest = |(_, joined, goal): &(String, Topology, Goal)| {
        joined.plan(goal).shares.iter().map(|share| share.held_after).max()
    };
    let joined = racks.into_iter().map(join).collect::<Result<Vec<_>, Refusal>>()?;
    let best = joined.into_iter().min_by_key(fullest);
    let (rack, joined, goal) = best.ok_or_else(|| conflict("the cluster has no members"))?;
    let moves = move_plan(&joined, &goal, status)?;
    let own = moves.members.iter().find(|member| member.name == status.name && member.kept_vnodes != 0);
    let left = own.map_or(1.0, |own| own.kept_vnodes_then as f64 / own.kept_vnodes as f64);
    let newcomer = NewNodeEstimate {
        rack: Some(rack).filter(|rack| rack != NEW_RACK),
        core_share: core * left,
        disk_share: disk * left,
        bytes: moves.bytes,
        seconds: moves.seconds,
        members: moves.members,
    };
    Ok(AdviceReport { node: status.name.clone(), advice, core_share: core, disk_share: disk, newcomer })
}

/// The CPU utilisation of the busiest executor, from 0 to 1.
fn core_share() -> f64 {
    let look = || shard_threads().into_iter().filter(|thread| thread.work == "executor");
    let (before, started): (Vec<_>, Instant) = (look().collect(), Instant::now());
    thread::sleep(ADVICE_LOOK_TIME);
    let elapsed = started.elapsed().as_secs_f64();
    let worked = look().filter_map(|now| {
        let before = before.iter().find(|before| before.shard == now.shard)?;
        Some(now.cpu_time.saturating_sub(before.cpu_time))
    });
    (worked.max().unwrap_or(Duration::ZERO).as_secs_f64() / elapsed).min(1.0)
}

/// The fraction of the usable disk space that the node's files occupy.
fn disk_share(status: &NodeStatus) -> f64 {
    let used: u64 = status.shards.iter().map(|shard| shard.store.log_disk_bytes + shard.store.store_disk_bytes).sum();
    let free = status.shards.iter().map(|shard| shard.report.disk.free_bytes).min().unwrap_or(0);
    used as f64 / (used + free).max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_is_fuller_decides_and_nobody_leaves_who_is_needed_for_copies() {
        for (core, disk, nodes, expected) in [
            (0.8, 0.1, 3, Advice::Add),
            (0.1, 0.75, 3, Advice::Add),
            (0.5, 0.5, 5, Advice::Stay),
            (0.05, 0.1, 5, Advice::Remove),
            (0.05, 0.18, 5, Advice::Stay),
            (0.01, 0.01, 3, Advice::Stay),
        ] {
            assert_eq!(judge(core, disk, nodes, 3), expected, "{core} {disk} {nodes}");
        }
    }
}
