//! Schedules the send times of requests for a run at a fixed rate (open loop).
//!
//! Send times are fixed in advance, regardless of the server's speed. Latency is measured from the scheduled time.
//! Overdue requests are sent in order, or counted as failed. This avoids coordinated omission, where a load generator
//! hides delays by waiting for slow replies before it sends more.
//!
//! This module is pure: callers pass in the time and the random number generator. Times are in nanoseconds since the
//! start of the run.

use rand::RngExt;
use rand::rngs::SmallRng;
use rand_distr::Exp1;

/// The arrival process of an open loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Arrivals {
    /// Requests arrive at equal intervals.
    Even,
    /// Requests arrive at random, independent times, as if from many clients.
    Poisson,
}

/// The schedule on which one thread sends its requests in a run at a fixed rate.
#[derive(Clone, Debug)]
pub(crate) struct Pacing {
    arrivals: Arrivals,
    /// Mean interval between requests, in nanoseconds.
    interval: f64,
    /// The scheduled time of this thread's first request, in nanoseconds since the start of the run. It staggers the
    /// threads.
    phase: f64,
    due: f64,
    taken: u64,
}

impl Pacing {
    /// Creates the send schedule for one thread, at `rate` requests per second. `thread` is its index among `threads`
    /// threads. Each thread starts at a different offset, so that their combined requests are evenly spaced too.
    pub(crate) fn new(arrivals: Arrivals, rate: f64, thread: usize, threads: usize) -> Pacing {
        assert!(rate > 0.0, "the command line refuses a rate of {rate}");
        let interval = 1e9 / rate;
        let phase = interval * thread as f64 / threads as f64;
        Pacing { arrivals, interval, phase, due: phase, taken: 0 }
    }

    /// When the next request is due.
    pub(crate) fn next_due(&self) -> u64 {
        self.due as u64
    }

    /// If the next request is due by `now`, returns its scheduled time and advances the schedule.
    pub(crate) fn take_due(&mut self, now: u64, random: &mut SmallRng) -> Option<u64> {
        let intended = self.next_due();
        if intended > now {
            return None;
        }
        self.taken += 1;
        self.due = match self.arrivals {
            // Multiply by the request count instead of adding the interval each time, which would accumulate rounding
            // errors.
            Arrivals::Even => self.phase + self.taken as f64 * self.interval,
            Arrivals::Poisson => self.due + random.sample::<f64, _>(Exp1) * self.interval,
        };
        Some(intended)
    }

    /// Drops the requests that are due before `until`, and returns their number. For random arrivals it is an estimate.
    pub(crate) fn skip_before(&mut self, until: u64) -> u64 {
        let count = until.checked_sub(1).map_or(0, |last| self.backlog(last));
        self.taken += count;
        self.due += count as f64 * self.interval;
        count
    }

    /// Estimates the number of requests that are due but not yet taken.
    pub(crate) fn backlog(&self, now: u64) -> u64 {
        let late = now as f64 - self.due;
        if late < 0.0 { 0 } else { (late / self.interval) as u64 + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn take_all(pacing: &mut Pacing, now: u64) -> Vec<u64> {
        let mut random = crate::random::stream(3, 0);
        core::iter::from_fn(|| pacing.take_due(now, &mut random)).collect()
    }

    #[test]
    fn requests_are_due_at_equal_distances() {
        let mut pacing = Pacing::new(Arrivals::Even, 4.0, 0, 1);
        assert_eq!(take_all(&mut pacing, SECOND / 2), [0, SECOND / 4, SECOND / 2]);
        assert!(take_all(&mut pacing, SECOND / 2).is_empty());
        assert_eq!(pacing.next_due(), 3 * SECOND / 4);
    }

    #[test]
    fn a_backlog_keeps_its_intended_moments() {
        let mut pacing = Pacing::new(Arrivals::Even, 1000.0, 0, 1);
        assert_eq!(pacing.backlog(5 * SECOND), 5001);
        let late = take_all(&mut pacing, 5 * SECOND);
        assert_eq!(late.len(), 5001);
        assert_eq!(late[..3], [0, 1_000_000, 2_000_000]);
        assert_eq!(pacing.backlog(5 * SECOND), 0);
    }

    #[test]
    fn threads_are_out_of_step() {
        let dues = [0, 1, 2, 3].map(|thread| Pacing::new(Arrivals::Even, 250.0, thread, 4).next_due());
        assert_eq!(dues, [0, 1_000_000, 2_000_000, 3_000_000]);
    }

    #[test]
    fn random_arrivals_keep_the_rate() {
        let mut pacing = Pacing::new(Arrivals::Poisson, 10_000.0, 0, 1);
        let taken = take_all(&mut pacing, 10 * SECOND).len();
        assert!((98_500..101_500).contains(&taken), "{taken}");
    }
}
