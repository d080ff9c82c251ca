//! Lets the round of incremental pulls rest while nothing is written.
//!
//! A shard has one log for all its replica groups, and each pull learns where that log ends. If the cursor of another
//! group already stands there, a pull of that group would bring nothing. The round leaves it out, for as long as the
//! news of the log's end is fresh.

use super::pair::Pair;
use super::{PullTask, RepairScheduler};
use crate::limits::LOG_END_FRESH_FOR;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::probe::{self, Probe};
use crate::repair::messages::RepairCursor;

/// Where the log of a source ended, by the latest pull from it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogEnd {
    cursor: RepairCursor,
    /// When that pull began. The source answered later, so the cursor covers all that it had written by then.
    as_of: Instant,
}

impl RepairScheduler {
    /// Records that the pull `task` has found the log of `source` to end at `cursor`.
    pub(crate) fn note_log_end(&mut self, task: PullTask, source: PeerShard, cursor: RepairCursor) {
        if let Some(place) = self.place(task.group, task.source) {
            self.pairs[place].source_shard = Some(source);
            self.log_ends.insert(source, LogEnd { cursor, as_of: task.begun });
        }
    }

    /// Moves the round past the pulls that would bring nothing, also those that are due soon, so that the shard need
    /// not wake up for them.
    pub(crate) fn skip_quiet_pairs(&mut self, now: Instant) {
        if self.next_cursor_round().is_none_or(|at| now < at) {
            return;
        }
        let mut due = now;
        while let Some(place) = self.next_place_with_cursor().filter(|place| self.is_quiet(&self.pairs[*place], due)) {
            probe::reach(Probe::QuietPairSkipped);
            due = due + self.cursor_round_gap();
            self.cursor_round_place = place;
            self.cursor_round_at = due;
        }
    }

    /// True if `pair` has all that its source had written [`LOG_END_FRESH_FOR`] before `due`.
    fn is_quiet(&self, pair: &Pair, due: Instant) -> bool {
        let end = pair.source_shard.and_then(|source| self.log_ends.get(&source));
        let (Some(end), Some(proof)) = (end, pair.proof) else { return false };
        let is_at_end = (proof.cursor.life, proof.cursor.upto) == (end.cursor.life, end.cursor.upto);
        is_at_end && due < end.as_of + LOG_END_FRESH_FOR && pair.is_pulled() && pair.queued().is_none()
    }
}
