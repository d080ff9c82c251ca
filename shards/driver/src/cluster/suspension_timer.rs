//! Decides when a step of a move that waits for disk space is suspended, so that sweeps can free that space.
//!
//! ```text
//! working ──a receiver is down to its reserve──► paused ──sweeps are due──► suspended ──three sweeps──► working
//! ```
//! A suspension discards the copies that the step has made. So it begins only when the pause has cost as much time as
//! those copies: a move then takes at most twice as long as if the operator had known when the pause would end.

use rondo_protocol::now::Instant;
use rondo_protocol::topology::Topology;

use crate::limits::{MOVE_LONG_REST_MAX, MOVE_PAUSE_MIN, MOVE_SUSPENSIONS_APART};

#[derive(Debug, Default)]
pub(super) struct SuspensionTimer {
    stage: Stage,
    not_before: Instant,
}

/// What a move does, as far as its suspension is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MoveActivity {
    /// No step is in progress.
    None,
    Working {
        steps_left: usize,
    },
    Paused {
        steps_left: usize,
    },
    Suspended,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Step {
        steps_left: usize,
        began: Instant,
        paused_since: Option<Instant>,
    },
    Suspended {
        since: Instant,
    },
}

impl MoveActivity {
    pub(super) fn of(topology: &Topology, is_paused: bool) -> MoveActivity {
        match topology.steps_left() {
            _ if topology.is_suspended() => MoveActivity::Suspended,
            steps_left if steps_left == 0 || topology.is_resting() => MoveActivity::None,
            steps_left if is_paused => MoveActivity::Paused { steps_left },
            steps_left => MoveActivity::Working { steps_left },
        }
    }
}

impl SuspensionTimer {
    pub(super) fn observe(&mut self, activity: MoveActivity, now: Instant) {
        self.stage = match (activity, self.stage) {
            (MoveActivity::None, _) => Stage::Idle,
            (MoveActivity::Suspended, stage) => {
                self.defer(now);
                if let Stage::Suspended { .. } = stage { stage } else { Stage::Suspended { since: now } }
            }
            (MoveActivity::Working { steps_left } | MoveActivity::Paused { steps_left }, stage) => {
                let (began, paused_since) = match stage {
                    Stage::Step { steps_left: known, began, paused_since } if known == steps_left => {
                        (began, paused_since)
                    }
                    Stage::Idle | Stage::Step { .. } | Stage::Suspended { .. } => (now, None),
                };
                let is_paused = matches!(activity, MoveActivity::Paused { .. });
                Stage::Step { steps_left, began, paused_since: is_paused.then(|| paused_since.unwrap_or(now)) }
            }
        };
    }

    /// True if the step has paused for long enough to be suspended.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        let Stage::Step { began, paused_since: Some(since), .. } = self.stage else { return false };
        self.not_before <= now && MOVE_PAUSE_MIN.max(since - began) <= now - since
    }

    /// Delays the next suspension. Called for each proposal too, because an older member makes it fail.
    pub(super) fn defer(&mut self, now: Instant) {
        self.not_before = now + MOVE_SUSPENSIONS_APART;
    }

    /// True if a suspension has not reached its time limit.
    pub(super) fn may_last(&self, now: Instant) -> bool {
        matches!(self.stage, Stage::Suspended { since } if now - since < MOVE_LONG_REST_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_millis(1000 * seconds)
    }

    fn first_due(timer: &SuspensionTimer) -> Option<u64> {
        (0..10_000).find(|seconds| *seconds >= 1000 && timer.is_due(at(*seconds)))
    }

    #[test]
    fn a_pause_must_last_as_long_as_the_work_that_a_suspension_discards() {
        for (began, expected) in [(1000, 1005), (998, 1005), (100, 1900)] {
            let mut timer = SuspensionTimer::default();
            timer.observe(MoveActivity::Working { steps_left: 4 }, at(0));
            timer.observe(MoveActivity::Working { steps_left: 3 }, at(began));
            assert_eq!(first_due(&timer), None);
            timer.observe(MoveActivity::Paused { steps_left: 3 }, at(1000));
            assert_eq!(first_due(&timer), Some(expected));
        }
    }

    #[test]
    fn a_suspension_ends_at_its_limit_and_leaves_time_for_a_detour() {
        let mut timer = SuspensionTimer::default();
        [400, 999].into_iter().for_each(|seconds| timer.observe(MoveActivity::Suspended, at(seconds)));
        assert!(timer.may_last(at(999)) && !timer.may_last(at(1000)));
        timer.observe(MoveActivity::Paused { steps_left: 3 }, at(1000));
        assert_eq!(first_due(&timer), Some(1119));
    }
}
