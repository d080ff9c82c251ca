//! Proposes a [detour](Topology::detour) when members have blocked a move for some time.
//!
//! Planning one is too slow for an executor or the admin port, so it has a thread.

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rondo_protocol::node::NodeId;
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::trouble::Trouble;
use rondo_shards::{Node, NodeStatus};

/// How long a member must be unreachable or out of space. A detour discards what that member has received in the current
/// step, so a restart should not cause one. This is also the time between two attempts in one epoch.
const DETOUR_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Detours {
    hindered_since: BTreeMap<NodeId, Instant>,
    /// The epoch and the time of the last attempt.
    attempted: Option<(u64, Instant)>,
    planning: Option<JoinHandle<Option<TopologyChange>>>,
}

impl Detours {
    pub(super) fn look(&mut self, node: &Node, status: &NodeStatus) {
        if let Some(Ok(Some(change))) = self.planning.take_if(|thread| thread.is_finished()).map(JoinHandle::join) {
            tracing::info!("a step of the move is blocked; proposing to move other keys first");
            node.propose(change);
        }
        let (epoch, now) = (status.view.epoch, Instant::now());
        let obstacles = self.lasting(obstacles_of(status), now);
        let is_due = self.attempted.is_none_or(|(then, at)| then != epoch || DETOUR_AFTER <= now - at);
        if obstacles == MoveObstacles::default() || !is_due || self.planning.is_some() {
            return;
        }
        self.attempted = Some((epoch, now));
        let is_proposer = |topology: &Topology| {
            topology.keepers().into_iter().find(|keeper| !obstacles.absent.contains(keeper)) == Some(status.node)
        };
        let Some(topology) = node.topology().filter(is_proposer) else { return };
        let plan = move || Some(TopologyChange::Begin { epoch: topology.epoch, goal: topology.detour(&obstacles)? });
        let thread = std::thread::Builder::new().name("detour".to_owned()).spawn(plan);
        self.planning = thread.inspect_err(|error| tracing::warn!(%error, "cannot plan around a blocked step")).ok();
    }

    /// Returns those of the `current` obstacles that have lasted for [`DETOUR_AFTER`].
    fn lasting(&mut self, mut current: MoveObstacles, now: Instant) -> MoveObstacles {
        let since = |node: &NodeId| (*node, self.hindered_since.get(node).copied().unwrap_or(now));
        self.hindered_since = current.absent.union(&current.full).map(since).collect();
        for members in [&mut current.absent, &mut current.full] {
            members.retain(|node| DETOUR_AFTER <= now - self.hindered_since[node]);
        }
        current
    }
}

fn obstacles_of(status: &NodeStatus) -> MoveObstacles {
    if status.view.next.is_none() {
        return MoveObstacles::default();
    }
    let of_peers = status.peers.iter().filter_map(|peer| Some((peer.node, peer.said?.troubles?)));
    let paused = of_peers.chain([(status.node, status.troubles)]).filter(|(_, all)| all.contains(Trouble::MovePaused));
    MoveObstacles {
        absent: status.peers.iter().filter(|peer| !peer.is_up).map(|peer| peer.node).collect(),
        full: paused.map(|(node, _)| node).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_avoided_only_after_a_minute_without_a_break() {
        let (mut detours, began) = (Detours::default(), Instant::now());
        for (seconds, is_absent, avoided) in
            [(0, true, 0), (59, false, 0), (61, true, 0), (121, true, 1), (122, false, 0)]
        {
            let current =
                MoveObstacles { absent: is_absent.then_some(NodeId(1)).into_iter().collect(), full: [].into() };
            assert_eq!(detours.lasting(current, began + Duration::from_secs(seconds)).absent.len(), avoided);
        }
    }
}
