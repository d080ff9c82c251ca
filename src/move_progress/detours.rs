//! Plans and proposes the detours that [`super::detour_timing`] asks for.
//!
//! Planning one is too slow for an executor or the admin port, so it has a thread.

use std::thread::JoinHandle;

use rondo_protocol::topology::TopologyChange;
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::trouble::Trouble;
use rondo_shards::{Node, NodeStatus};

use super::detour_timing::{DetourTiming, plan_detour, proposes_detour};

#[derive(Debug, Default)]
pub(super) struct Detours {
    timing: DetourTiming,
    planning: Option<JoinHandle<Option<TopologyChange>>>,
}

impl Detours {
    pub(super) fn look(&mut self, node: &Node, status: &NodeStatus) {
        let due = self.timing.on_look(status.uptime, status.view.epoch, obstacles_of(status));
        if let Some(obstacles) = due {
            let topology = node.topology().filter(|topology| proposes_detour(topology, status.node, &obstacles));
            let spawn = |topology| {
                let thread = std::thread::Builder::new().name("detour".to_owned());
                let thread = thread.spawn(move || plan_detour(&topology, &obstacles));
                thread.inspect_err(|error| tracing::warn!(%error, "cannot plan around a blocked step")).ok()
            };
            self.planning = topology.and_then(spawn);
        }
        if self.planning.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        let planned = self.planning.take().and_then(|thread| thread.join().ok()).flatten();
        if let Some(change) = self.timing.on_planned(planned) {
            tracing::info!("a step of the move is blocked; proposing to move other keys first");
            node.propose(change);
        }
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
