//! Schedules when the next request is due.
//!
//! In an open loop requests arrive independently of the server's speed. Their times are therefore fixed in advance,
//! latency counts from them, and a backlog is sent in order and never skipped. A load generator that waits for slow
//! answers before it sends the next request would hide those delays (coordinated omission).
//!
//! Pure: time and randomness are arguments, in nanoseconds since the start of the run.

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

/// The schedule of one thread.
#[derive(Clone, Debug)]
pub(crate) struct Pacing {
    arrivals: Arrivals,
    /// Mean interval between requests, in nanoseconds.
    interval: f64,
    /// When the first request is due, in nanoseconds since the start of the run.
    phase: f64,
    due: f64,
    taken: u64,
}

impl Pacing {
    /// Creates a schedule of `rate` requests per second for thread number `thread` of `threads`. The threads are
    /// staggered, so that their combined arrivals are even too.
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
            // Computed from the count: repeated addition would accumulate rounding errors.
            Arrivals::Even => self.phase + self.taken as f64 * self.interval,
            Arrivals::Poisson => self.due + random.sample::<f64, _>(Exp1) * self.interval,
        };
        Some(intended)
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
