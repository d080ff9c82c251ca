//! Decides when a blocked move takes a [detour](Topology::detour), and which member proposes it. It is a state machine
//! without I/O.
//!
//! ```text
//! look ──► a member has blocked the move for a minute ──► plan ──► it still does ──► propose
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use rondo_common::planted::{CommandBug, is_planted};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::topology::{Topology, TopologyChange};

/// How long a member must be unreachable or out of space. A detour discards what that member has received in the current
/// step, so a restart should not cause one. This is also the time between two attempts in one epoch.
pub(super) const DETOUR_AFTER: Duration = Duration::from_secs(60);

/// All times are uptimes.
#[derive(Debug, Default)]
pub(super) struct DetourTiming {
    hindered_since: BTreeMap<NodeId, Duration>,
    /// The epoch and the time of the last attempt.
    attempted: Option<(u64, Duration)>,
    /// The members that the running plan avoids, and whether they have been hindered ever since.
    planning: Option<(MoveObstacles, bool)>,
}

impl DetourTiming {
    /// Takes the `current` obstacles of the move. Returns those to plan around; [`DetourTiming::on_planned`] must follow.
    pub(super) fn on_look(&mut self, now: Duration, epoch: u64, current: MoveObstacles) -> Option<MoveObstacles> {
        let lasting = self.lasting(current, now);
        if let Some((avoided, is_needed)) = &mut self.planning {
            *is_needed &= avoided.absent.union(&avoided.full).all(|node| self.hindered_since.contains_key(node));
            return None;
        }
        let is_retry_due = |at| DETOUR_AFTER <= now - at;
        let is_due = self.attempted.is_none_or(|(then, at)| then != epoch || is_retry_due(at));
        if lasting == MoveObstacles::default() || !is_due {
            return None;
        }
        (self.attempted, self.planning) = (Some((epoch, now)), Some((lasting.clone(), true)));
        Some(lasting)
    }

    /// Ends the attempt. Returns the change to propose, unless an avoided member has returned meanwhile.
    pub(super) fn on_planned(&mut self, planned: Option<TopologyChange>) -> Option<TopologyChange> {
        self.planning.take().and_then(|(_, is_needed)| planned.filter(|_| is_needed))
    }

    /// Returns those of the `current` obstacles that have lasted for [`DETOUR_AFTER`].
    fn lasting(&mut self, mut current: MoveObstacles, now: Duration) -> MoveObstacles {
        let is_hindered = |node: &NodeId| current.absent.contains(node) || current.full.contains(node);
        if !is_planted(CommandBug::AbsencesAddUp) {
            self.hindered_since.retain(|node, _| is_hindered(node));
        }
        for members in [&mut current.absent, &mut current.full] {
            members.retain(|node| DETOUR_AFTER <= now - *self.hindered_since.entry(*node).or_insert(now));
        }
        current
    }
}

/// True if `me` is the first keeper that is not absent.
pub(super) fn proposes_detour(topology: &Topology, me: NodeId, obstacles: &MoveObstacles) -> bool {
    let is_present = |keeper: &NodeId| !obstacles.absent.contains(keeper);
    topology.keepers().into_iter().find(is_present) == Some(me)
}

/// May take seconds in a large ring.
pub(super) fn plan_detour(topology: &Topology, obstacles: &MoveObstacles) -> Option<TopologyChange> {
    Some(TopologyChange::Begin { epoch: topology.epoch, goal: topology.detour(obstacles)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn absent(is_absent: bool) -> MoveObstacles {
        MoveObstacles { absent: is_absent.then_some(NodeId(1)).into_iter().collect(), full: [].into() }
    }

    #[test]
    fn a_member_is_avoided_only_after_a_minute_without_a_break() {
        let mut timing = DetourTiming::default();
        for (seconds, is_absent, avoided) in
            [(0, true, 0), (59, false, 0), (61, true, 0), (121, true, 1), (122, false, 0)]
        {
            assert_eq!(timing.lasting(absent(is_absent), Duration::from_secs(seconds)).absent.len(), avoided);
        }
    }

    #[test]
    fn a_detour_is_dropped_if_the_member_returns_while_it_is_planned() {
        for is_absent in [true, false] {
            let mut timing = DetourTiming::default();
            let looks = [(0, true), (60, true), (61, is_absent)];
            let plans =
                looks.map(|(at, is_absent)| timing.on_look(Duration::from_secs(at), 1, absent(is_absent)).is_some());
            assert_eq!(plans, [false, true, false]);
            assert_eq!(timing.on_planned(Some(TopologyChange::Abort)).is_some(), is_absent);
        }
    }
}
