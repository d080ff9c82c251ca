//! Measures how long a restart has waited without progress.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::admin_api::restart::RestartState;

#[derive(Default)]
pub(super) struct StallTimer {
    waited: Duration,
    /// The repair backlogs of the members that the restart has waited for, since it last advanced.
    backlogs: BTreeMap<String, Backlog>,
}

/// Only a backlog that falls below `fewest` is progress, so one that swings or grows is not.
///
/// A member finds much of its backlog after its first report. The count therefore begins again when the backlog has
/// doubled, which can happen only a few times.
struct Backlog {
    first: u64,
    fewest: u64,
}

impl StallTimer {
    pub(super) fn wait(&mut self, time: Duration) {
        self.waited += time;
    }

    pub(super) fn waited(&self) -> Duration {
        self.waited
    }

    /// A member has returned, or a step or a watch has ended.
    pub(super) fn note_progress(&mut self) {
        *self = StallTimer::default();
    }

    pub(super) fn note_backlogs(&mut self, state: &RestartState) {
        for member in state.members.iter().filter(|member| member.obstacle.is_some()) {
            let left = member.repairs_left;
            let backlog = self.backlogs.entry(member.name.clone()).or_insert(Backlog { first: left, fewest: left });
            if left < backlog.fewest {
                (backlog.fewest, self.waited) = (left, Duration::ZERO);
            } else if backlog.first.saturating_mul(2) < left {
                *backlog = Backlog { first: left, fewest: left };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin_api::restart::RestartReadiness;

    fn is_progress<const N: usize>(obstacle: Option<&str>, backlogs: [u64; N]) -> [bool; N] {
        let mut timer = StallTimer::default();
        backlogs.map(|repairs_left| {
            let member = RestartReadiness { repairs_left, obstacle: obstacle.map(str::to_owned), ..Default::default() };
            timer.wait(Duration::from_secs(1));
            timer.note_backlogs(&RestartState { members: vec![member], unanswered: Vec::new() });
            timer.waited().is_zero()
        })
    }

    #[test]
    fn only_a_falling_backlog_that_blocks_the_restart_is_progress() {
        let blocks = Some("is not in sync");
        assert_eq!(is_progress(blocks, [9, 9, 5, 9, 5, 4]), [false, false, true, false, false, true]);
        assert_eq!(is_progress(blocks, [10, 12, 11, 14, 13, 16]), [false; 6]);
        assert_eq!(is_progress(blocks, [0, 900, 800]), [false, false, true]);
        assert_eq!(is_progress(None, [9, 8, 7]), [false; 3]);
    }
}
