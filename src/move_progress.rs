//! Follows a move of keys, and estimates how much of it is done and how long the rest takes.
//!
//! The topology only lists the steps that are left, so a node counts from the time when it first saw the move.

#[cfg(test)]
mod detour_tests;
mod detour_timing;
mod detours;

use std::time::{Duration, Instant};

use rondo_protocol::topology::{Goal, MoveProgress, Topology};
use rondo_shards::{Node, NodeStatus};

/// The share of a move that must have been observed for an estimate of the time left.
const OBSERVED_MIN: f64 = 0.02;

#[derive(Debug, Default)]
pub(crate) struct MoveWatch {
    watched: Option<WatchedMove>,
    detours: detours::Detours,
}

/// The copies of virtual nodes that a move has to make in one epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CopiesLeft {
    epoch: u64,
    in_all: usize,
    in_step: usize,
}

#[derive(Debug)]
struct WatchedMove {
    since: Instant,
    left: CopiesLeft,
    /// The copies of the steps that have ended since then.
    done: usize,
    /// The most pulls that the members had to make at once in this step, and the share of them that has ended.
    pulls_max: u64,
    step_share: f64,
}

impl MoveWatch {
    /// Updates the estimate, and hands it to `node` for its status and its clients. Reorders a move that is blocked.
    pub(crate) fn look(&mut self, node: &Node, status: &NodeStatus) {
        let known = self.watched.as_ref().map(|watched| watched.left).filter(|left| left.epoch == status.view.epoch);
        let left = status.view.next.as_ref().and_then(|_| known.or_else(|| CopiesLeft::of(&node.topology()?)));
        let of_peers = status.peers.iter().filter_map(|peer| Some(peer.said?.pairs_behind));
        let pulls = of_peers.chain([status.sync.comparisons_left]).map(u64::from).sum();
        node.set_move_progress(self.observe(left, pulls, Instant::now()));
        self.detours.look(node, status);
    }

    /// `pulls` is the number of pulls that all members have left.
    fn observe(&mut self, left: Option<CopiesLeft>, pulls: u64, now: Instant) -> MoveProgress {
        let Some(left) = left else {
            self.watched = None;
            return MoveProgress::default();
        };
        let watched =
            self.watched.get_or_insert(WatchedMove { since: now, left, done: 0, pulls_max: 0, step_share: 0.0 });
        if (watched.left.in_all, watched.left.in_step) != (left.in_all, left.in_step) {
            watched.done += watched.left.in_all.saturating_sub(left.in_all);
            (watched.pulls_max, watched.step_share) = (0, 0.0);
        }
        (watched.left, watched.pulls_max) = (left, watched.pulls_max.max(pulls));
        let ended = (watched.pulls_max - pulls) as f64 / watched.pulls_max.max(1) as f64;
        watched.step_share = watched.step_share.max(ended);
        let done = watched.done as f64 + watched.step_share * left.in_step as f64;
        let share = done / (watched.done + left.in_all).max(1) as f64;
        let time_left = match OBSERVED_MIN <= share {
            true => (now - watched.since).mul_f64((1.0 - share).max(0.0) / share).max(Duration::from_secs(1)),
            false => Duration::ZERO,
        };
        MoveProgress { done_permille: ((share * 1000.0) as u16).min(990), seconds_left: time_left.as_secs() as u32 }
    }
}

impl CopiesLeft {
    fn of(topology: &Topology) -> Option<CopiesLeft> {
        let goal = topology.next.as_ref()?;
        let step = Goal { steps: goal.steps[..1].to_vec(), ..goal.clone() };
        let (in_all, in_step) = (topology.moves(goal).ok()?.len(), topology.moves(&step).ok()?.len());
        Some(CopiesLeft { epoch: topology.epoch, in_all, in_step })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_counts_steps_and_pulls_and_never_goes_back() {
        let (mut watch, began) = (MoveWatch::default(), Instant::now());
        let mut at = |seconds, in_all, in_step, pulls| {
            let left = CopiesLeft { epoch: 1, in_all, in_step };
            let progress = watch.observe(Some(left), pulls, began + Duration::from_secs(seconds));
            (progress.done_permille, progress.seconds_left)
        };
        assert_eq!(at(0, 400, 100, 300), (0, 0));
        assert_eq!(at(10, 400, 100, 150), (125, 70));
        assert_eq!(at(12, 400, 100, 200).0, 125, "a member has restarted");
        assert_eq!(at(20, 300, 0, 0), (250, 60), "the move rests");
        assert_eq!(at(75, 100, 100, 300), (750, 25));
        assert_eq!(at(100, 100, 100, 0), (990, 1));
        assert_eq!(watch.observe(None, 0, began), MoveProgress::default());
    }
}
