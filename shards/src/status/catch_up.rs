//! Tracks how far a shard has caught up with the other replicas of its keys, and estimates the remaining time.
//!
//! The estimate divides the comparisons left by the recent speed. The speed counts finished comparisons only, so new
//! work does not reset it. It forgets the older past, because repair is much slower during a load than after it.

use core::time::Duration;
use std::collections::VecDeque;

use rondo_protocol::now::Instant;
use rondo_protocol::stats::Stats;
use rondo_protocol::wire::SyncState;

/// A grace period after startup, in which links to peers may still be opening. During it, a shard that has not synced
/// with an unreachable replica counts as behind; afterwards such replicas are ignored. Without the grace period, the
/// node could report too early that it is in sync.
const REACH_KNOWN_AFTER: Duration = Duration::from_secs(5);

/// The speed is measured over this time, or over as long as [`SPEED_COMPARISONS_MIN`] comparisons have taken.
const SPEED_WINDOW: Duration = Duration::from_secs(8);
/// Several comparisons run at a time and may end together, so fewer than this many give no reliable speed.
const SPEED_COMPARISONS_MIN: u64 = 8;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the samples of a repair that hardly progresses to ten minutes.
const SAMPLES_MAX: usize = 600;
/// A shard logs that it is behind only after this time, because most such periods end at once.
const LOGGED_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(crate) struct CatchUp {
    left: u64,
    /// The number of comparisons that have finished.
    done: u64,
    /// When `done` last grew.
    done_at: Instant,
    /// The value of `done` at recent times, oldest first. Empty while nothing is left.
    samples: VecDeque<(Instant, u64)>,
    behind_since: Option<Instant>,
    is_logged: bool,
}

/// A change that is worth a line in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SyncChange {
    FellBehind,
    CaughtUp { after: Duration },
}

impl CatchUp {
    /// Computes the shard's progress in syncing with the other replicas, from the anti-entropy counters in `stats`.
    /// `now` is the time since the node started.
    pub(crate) fn look(&mut self, stats: &Stats, now: Instant) -> SyncState {
        let is_reach_known = REACH_KNOWN_AFTER <= now - Instant::default();
        let left = stats.pairs_behind - if is_reach_known { stats.pairs_put_off } else { 0 };
        self.sample(left, now);
        let number = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        SyncState {
            wounded_vnodes: number(stats.vnodes_wounded),
            comparisons_left: number(left),
            comparisons: number(stats.pairs),
            time_left: self.time_left(now),
        }
    }

    fn sample(&mut self, left: u64, now: Instant) {
        if left < self.left {
            self.done_at = now;
        }
        self.done += core::mem::replace(&mut self.left, left).saturating_sub(left);
        if left == 0 {
            return self.samples.clear();
        }
        if self.samples.back().is_none_or(|(at, _)| SAMPLE_INTERVAL <= now - *at) {
            self.samples.push_back((now, self.done));
        }
        let suffices =
            |(at, done): &(Instant, u64)| SPEED_WINDOW <= now - *at && SPEED_COMPARISONS_MIN <= self.done - done;
        while SAMPLES_MAX < self.samples.len() || self.samples.get(1).is_some_and(suffices) {
            self.samples.pop_front();
        }
    }

    /// Zero if the speed is unknown.
    fn time_left(&self, now: Instant) -> Duration {
        let Some((since, before)) = self.samples.front().filter(|(_, before)| *before < self.done) else {
            return Duration::ZERO;
        };
        // The time since the last result has gone into unfinished comparisons, or else repair is stuck. Count half of it.
        let spent = (self.done_at - *since) + (now - self.done_at) / 2;
        spent.mul_f64(self.left as f64 / (self.done - before) as f64)
    }

    /// Returns what to log about the state of the last [`CatchUp::look`], if anything.
    pub(crate) fn take_change(&mut self, now: Instant) -> Option<SyncChange> {
        if self.left == 0 {
            let after = now - self.behind_since.take()?;
            return core::mem::take(&mut self.is_logged).then_some(SyncChange::CaughtUp { after });
        }
        let is_lasting = LOGGED_AFTER <= now - *self.behind_since.get_or_insert(now);
        (is_lasting && !core::mem::replace(&mut self.is_logged, true)).then_some(SyncChange::FellBehind)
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

    /// Looks ten times a second while `behind` gives the comparisons left at each time in seconds. Asserts that all
    /// estimates from the time `from` on are right within a factor of two.
    fn assert_estimates(from: f64, behind: impl Fn(f64) -> f64) {
        let left = |tenth: u64| behind(tenth as f64 / 10.0).max(0.0).ceil() as u64;
        let end = (0..).find(|tenth| left(*tenth) == 0).expect("it ends");
        let mut catch_up = CatchUp::default();
        for tenth in 0..end {
            let estimate = catch_up.look(&stats(left(tenth), 0), Instant::from_millis(100 * tenth)).time_left;
            let ratio = estimate.as_secs_f64() * 10.0 / (end - tenth) as f64;
            // An estimate for the last few comparisons cannot know how far they have got.
            let counts = from <= tenth as f64 / 10.0 && 8 < left(tenth);
            assert!(!counts || (0.5..=2.0).contains(&ratio), "at {tenth} tenths of {end}: {estimate:?}");
        }
        assert_eq!(catch_up.look(&stats(0, 0), Instant::from_millis(100 * end)).time_left, Duration::ZERO);
    }

    #[test]
    fn a_steady_repair_is_estimated_after_ten_seconds_at_any_speed() {
        for speed in [0.5, 4.0, 100.0] {
            assert_estimates(10.0, |time| 2048.0 - speed * time);
        }
    }

    #[test]
    fn minutes_of_a_load_with_little_progress_are_forgotten_ten_seconds_after_it() {
        assert_estimates(190.0, |time| if time < 180.0 { 2048.0 - time / 9.0 } else { 2028.0 - 30.0 * (time - 180.0) });
    }

    #[test]
    fn new_work_does_not_reset_the_speed() {
        assert_estimates(10.0, |time| 2000.0 - 40.0 * time + 6.0 * (time / 1.5).floor());
    }

    #[test]
    fn comparisons_that_end_in_groups_are_averaged() {
        assert_estimates(10.0, |time| 200.0 - 4.0 * (time / 6.0).floor());
    }

    #[test]
    fn a_repair_without_progress_has_no_estimate_and_bounded_memory() {
        let mut catch_up = CatchUp::default();
        assert!((0..2000).all(|at| catch_up.look(&stats(7, 0), second(at)).time_left.is_zero()));
        assert_eq!(catch_up.samples.len(), SAMPLES_MAX);
    }

    #[test]
    fn only_a_lasting_period_behind_is_logged_and_only_once() {
        let mut catch_up = CatchUp::default();
        let changes = [3, 0, 5, 5, 4, 9, 0, 0].into_iter().zip(10..).filter_map(|(behind, at)| {
            catch_up.look(&stats(behind, 0), second(at));
            Some((at, catch_up.take_change(second(at))?))
        });
        let caught_up = SyncChange::CaughtUp { after: Duration::from_secs(4) };
        assert_eq!(changes.collect::<Vec<_>>(), [(14, SyncChange::FellBehind), (16, caught_up)]);
    }

    #[test]
    fn a_replica_is_out_of_reach_only_when_there_was_time_to_reach_it() {
        let mut catch_up = CatchUp::default();
        assert_eq!(catch_up.look(&stats(7, 7), second(1)).comparisons_left, 7);
        assert!(catch_up.look(&stats(7, 7), second(5)).is_in_sync());
    }
}
