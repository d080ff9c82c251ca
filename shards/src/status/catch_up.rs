//! Tracks how far a shard has caught up with the other replicas of its keys, and estimates the remaining time. The
//! estimate uses the average speed since the remaining work last increased.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::stats::Stats;
use rondo_protocol::wire::SyncState;

/// A grace period after startup, in which links to peers may still be opening. During it, a shard that has not synced
/// with an unreachable replica counts as behind; afterwards such replicas are ignored. Without the grace period, the
/// node could report too early that it is in sync.
const REACH_KNOWN_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CatchUp {
    /// The time at which the backlog of anti-entropy comparisons last grew. `whole` is the size of the backlog at that
    /// time.
    since: Instant,
    whole: u64,
    left: u64,
}

impl CatchUp {
    /// Computes the shard's progress in syncing with the other replicas, from the anti-entropy counters in `stats`.
    /// `now` is the time since the node started.
    pub(crate) fn look(&mut self, stats: &Stats, now: Instant) -> SyncState {
        let is_reach_known = REACH_KNOWN_AFTER <= now - Instant::default();
        let left = stats.pairs_behind - if is_reach_known { stats.pairs_put_off } else { 0 };
        if self.left < left {
            (self.since, self.whole) = (now, left);
        }
        self.left = left;
        let number = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        SyncState {
            wounded_vnodes: number(stats.vnodes_wounded),
            comparisons_left: number(left),
            comparisons: number(stats.pairs),
            time_left: self.time_left(now),
        }
    }

    fn time_left(&self, now: Instant) -> Duration {
        let done = self.whole - self.left;
        if done == 0 || self.left == 0 {
            return Duration::ZERO;
        }
        (now - self.since).mul_f64(self.left as f64 / done as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Instant {
        Instant::from_millis(1000 * second)
    }

    fn stats(pairs_behind: u64, pairs_put_off: u64) -> Stats {
        Stats { pairs: 100, pairs_behind, pairs_put_off, ..Stats::default() }
    }

    #[test]
    fn it_goes_on_as_it_went_since_there_was_last_more_to_do() {
        let mut catch_up = CatchUp::default();
        let mut left = |behind, at| catch_up.look(&stats(behind, 0), second(at)).time_left.as_secs();
        assert_eq!(left(100, 10), 0, "the speed is unknown");
        assert_eq!(left(80, 20), 40);
        assert_eq!(left(90, 30), 0, "more work came");
        assert_eq!(left(30, 40), 5);
        assert_eq!(left(0, 50), 0);
    }

    #[test]
    fn a_replica_is_out_of_reach_only_when_there_was_time_to_reach_it() {
        let mut catch_up = CatchUp::default();
        assert_eq!(catch_up.look(&stats(7, 7), second(1)).comparisons_left, 7);
        assert!(catch_up.look(&stats(7, 7), second(5)).is_in_sync());
    }
}
