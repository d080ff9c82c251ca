//! Detects when the load generator itself is the bottleneck. It measures its own CPU use, and how late it sends
//! requests.
//!
//! Both can distort the results. A thread that is never idle caps the throughput, however fast the server is. A request
//! that is sent late adds that delay to its measured latency. The CPU figures come from the kernel, which counts each
//! thread's run time and run-queue wait.

use core::ops::AddAssign;
use core::time::Duration;

use crate::limits::{BUSY_SHARE_MAX, LAG_SHARE_MAX};
use crate::results::tally::Tally;

/// The load generator's own CPU use during the measurement period, for one thread or for all threads together.
#[derive(Clone, Copy, Default, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct OwnCost {
    pub(crate) cpu: Duration,
    /// Time spent runnable but waiting for a CPU.
    pub(crate) waited: Duration,
    /// The fraction of the time in which the busiest thread was running or runnable, from 0 to 1.
    pub(crate) busy_share: f64,
}

/// Samples a thread's scheduler statistics at the start and end of the measured window.
#[derive(Default, Debug)]
pub(crate) struct ThreadClock {
    /// Two timestamped samples of the thread's kernel scheduler statistics: one from the start of the measurement
    /// period, and one from its end.
    readings: Vec<(u64, Account)>,
    /// A timestamped sample of the thread's kernel scheduler statistics, taken at its last progress report.
    last: (u64, Account),
}

#[derive(Clone, Copy, Default, Debug)]
struct Account {
    ran: Duration,
    waited: Duration,
}

impl ThreadClock {
    /// Samples the thread's kernel scheduler statistics when `now` first reaches `start` or `end` of the measurement
    /// period. The thread must call this itself, every few milliseconds. All times are in nanoseconds since the start
    /// of the run.
    pub(crate) fn look(&mut self, (start, end): (u64, u64), now: u64) {
        let border = [start, end].get(self.readings.len()).copied();
        if border.is_some_and(|border| border <= now) {
            self.readings.push((now, account()));
        }
    }

    /// The fraction of the time since the last call in which the thread was running or runnable, from 0 to 1.
    pub(crate) fn busy_share_since_last(&mut self, now: u64) -> f64 {
        let current = (now, account());
        cost_between(core::mem::replace(&mut self.last, current), current).busy_share
    }

    /// Returns the thread's CPU use during the measurement period `window`. If that period is not over, it is cut off
    /// at `now`.
    pub(crate) fn finish(mut self, window: (u64, u64), now: u64) -> OwnCost {
        self.look(window, now);
        self.look((0, 0), now);
        let [first, last] = self.readings[..] else { return OwnCost::default() };
        cost_between(first, last)
    }
}

fn cost_between((begin, first): (u64, Account), (end, last): (u64, Account)) -> OwnCost {
    let (cpu, waited) = (last.ran.saturating_sub(first.ran), last.waited.saturating_sub(first.waited));
    let window = Duration::from_nanos((end - begin).max(1));
    OwnCost { cpu, waited, busy_share: ((cpu + waited).as_secs_f64() / window.as_secs_f64()).min(1.0) }
}

/// Path of the current thread's scheduler statistics: nanoseconds running, nanoseconds waiting for a CPU, and the
/// number of time slices. Some kernels lack this file.
pub(super) const ACCOUNT: &str = "/proc/thread-self/schedstat";

/// Reads the current thread's scheduler statistics; zeros if the kernel has none.
fn account() -> Account {
    let text = std::fs::read_to_string(ACCOUNT).unwrap_or_default();
    let mut numbers =
        text.split_ascii_whitespace().map(|number| number.parse().map_or(Duration::ZERO, Duration::from_nanos));
    Account { ran: numbers.next().unwrap_or_default(), waited: numbers.next().unwrap_or_default() }
}

impl AddAssign for OwnCost {
    fn add_assign(&mut self, other: OwnCost) {
        self.cpu += other.cpu;
        self.waited += other.waited;
        self.busy_share = self.busy_share.max(other.busy_share);
    }
}

impl OwnCost {
    /// Explains why the load generator, not the server, was the bottleneck; `None` if it was not.
    pub(crate) fn limit(&self, tally: &Tally) -> Option<String> {
        let waited = if self.waited > self.cpu / 4 {
            "rondo-loadgen competed with other processes for a CPU: give it a dedicated CPU (--cpus) or machine"
        } else {
            "give rondo-loadgen more --threads, or another machine"
        };
        if self.busy_share > BUSY_SHARE_MAX {
            return Some(format!("a thread was busy all the time; {waited}"));
        }
        let (lag, latency) = (tally.lags.percentile(99.0)?, tally.latency(None, 99.0)?);
        (lag > latency.mul_f64(LAG_SHARE_MAX)).then(|| {
            format!("requests were sent up to {lag:.2?} late (p99), which is included in the latencies; {waited}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tally::Kind;
    use rondo_test_common::skip;

    fn cost(cpu_millis: u64, waited_millis: u64) -> OwnCost {
        let (cpu, waited) = (Duration::from_millis(cpu_millis), Duration::from_millis(waited_millis));
        OwnCost { cpu, waited, busy_share: (cpu + waited).as_secs_f64() }
    }

    fn tally(lag: Duration) -> Tally {
        let mut tally = Tally::default();
        tally.record_done(Kind::Get, Duration::from_millis(10));
        tally.lags.record(lag);
        tally
    }

    #[test]
    fn a_thread_that_is_never_idle_is_the_limit() {
        assert_eq!(cost(500, 0).limit(&tally(Duration::ZERO)), None);
        assert!(cost(995, 0).limit(&tally(Duration::ZERO)).expect("busy").contains("--threads"));
        assert!(cost(600, 400).limit(&tally(Duration::ZERO)).expect("busy").contains("--cpus"));
    }

    #[test]
    fn lateness_of_our_own_is_the_limit_when_it_makes_the_latency() {
        assert_eq!(cost(500, 0).limit(&tally(Duration::from_millis(1))), None);
        assert!(cost(500, 0).limit(&tally(Duration::from_millis(9))).expect("late").contains("late"));
    }

    #[test]
    fn the_busiest_thread_counts() {
        let mut sum = OwnCost::default();
        sum += cost(999, 0);
        sum += cost(100, 0);
        assert_eq!(sum.cpu, Duration::from_millis(1099));
        assert!(sum.limit(&tally(Duration::ZERO)).is_some());
    }

    #[test]
    fn what_this_thread_takes_is_counted_between_the_borders() {
        if !std::path::Path::new(ACCOUNT).exists() {
            return skip("the account of a thread: this kernel keeps none");
        }
        let mut clock = ThreadClock::default();
        clock.look((5, 10), 1);
        clock.look((5, 10), 5);
        while account().ran < clock.readings[0].1.ran + Duration::from_millis(2) {}
        let cost = clock.finish((5, 10), 20);
        assert!(cost.cpu >= Duration::from_millis(2), "{cost:?}");
    }
}
