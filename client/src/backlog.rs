//! Limits the calls in progress while a program starts them faster than they succeed.
//!
//! The cause may be the nodes, or the program's own lack of CPU. Either way each call would wait for almost its whole
//! timeout, and the work for calls that fail would displace all other work.
//!
//! ```text
//! idle ──a slow success──► watching ──a second of growth────► limited
//!  ▲                          │                                  │
//!  ╰──────a fast success──────╯◄─────a second after the drain────╯
//! ```
//!
//! A long queue alone is no overload. A burst, or a fixed number of callers, has one too, and all its calls succeed. So
//! the sign is growth. A limit hides that sign, and therefore ends by itself.
//!
//! Invariants:
//!
//! 1. Without a backlog, a call costs a few atomic operations, and no lock.
//! 2. Only successes are evidence. During an outage, calls wait for their whole timeouts.

use core::time::Duration;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::time::Instant;

use crate::limits::{
    BACKLOG_CALLS_MIN, BACKLOG_LATENCY_MIN, BACKLOG_MEMORY, BACKLOG_STEP, BACKLOG_STEP_AGAIN, BACKLOG_TIME,
};
use crate::mutex::lock;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    calls: AtomicUsize,
    /// 0 if there is none. Like `is_watching`, it changes only while `state` is locked.
    limit: AtomicUsize,
    is_watching: AtomicBool,
    state: Mutex<BacklogState>,
}

/// Counts a call as in progress until it is dropped.
#[derive(Debug)]
pub(crate) struct AdmittedCall<'a>(&'a Backlog);

#[derive(Debug, Default)]
struct BacklogState {
    growth: Option<Growth>,
    /// The end of the latest limit.
    limited_until: Option<Instant>,
}

/// A period in which all successes were slow.
#[derive(Debug)]
struct Growth {
    began_at: Instant,
    first_latency: Duration,
    successes: u32,
    /// The most calls in progress.
    peak: usize,
    stepped_at: Instant,
    peak_at_step: usize,
    fastest_since_step: Duration,
}

impl Backlog {
    /// Returns `None` if a new call must be refused.
    pub(crate) fn admit(&self, now: Instant) -> Option<AdmittedCall<'_>> {
        let limit = self.limit.load(Ordering::Relaxed);
        if limit != 0 && limit <= self.calls.load(Ordering::Relaxed) {
            let state = lock(&self.state);
            if state.is_limited(now) {
                return None;
            }
            self.limit.store(0, Ordering::Relaxed);
        }
        self.calls.fetch_add(1, Ordering::Relaxed);
        Some(AdmittedCall(self))
    }

    /// Records the success of a call that still counts as in progress.
    pub(crate) fn on_success(&self, latency: Duration, timeout: Duration, now: Instant) {
        let calls = self.calls.load(Ordering::Relaxed);
        let is_slow = BACKLOG_LATENCY_MIN <= latency && BACKLOG_CALLS_MIN <= calls;
        if !is_slow && !self.is_watching.load(Ordering::Relaxed) {
            return;
        }
        let mut state = lock(&self.state);
        self.is_watching.store(is_slow, Ordering::Relaxed);
        if !is_slow {
            state.growth = None;
        } else if state.is_limited(now) {
            if 2 * self.limit.load(Ordering::Relaxed) < calls {
                state.limited_until = Some(now + BACKLOG_MEMORY);
            }
        } else if let Some(limit) = state.on_slow_success(calls, latency, timeout, now) {
            self.limit.store(limit, Ordering::Relaxed);
        }
    }
}

impl Drop for AdmittedCall<'_> {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

impl BacklogState {
    fn is_limited(&self, now: Instant) -> bool {
        self.limited_until.is_some_and(|until| now < until)
    }

    /// Returns a limit if one begins.
    fn on_slow_success(&mut self, calls: usize, latency: Duration, timeout: Duration, now: Instant) -> Option<usize> {
        // In a program that lacks CPU, successes come in bursts that are as far apart as its calls are long.
        let memory = BACKLOG_MEMORY.max(latency);
        let Some(growth) = self.growth.as_mut().filter(|growth| now < growth.stepped_at + memory) else {
            self.growth = Some(Growth::new(calls, latency, now));
            return None;
        };
        let is_recent = self.limited_until.is_some_and(|until| now < until + BACKLOG_MEMORY);
        let step = if is_recent { BACKLOG_STEP_AGAIN } else { BACKLOG_STEP };
        let fastest = growth.on_success(calls, latency, step.min(timeout / 16), now)?;
        // A rising rate at a distant cluster also makes steps, but leaves the latency as it is.
        if !is_recent && fastest < 2 * growth.first_latency {
            return None;
        }
        let share = BACKLOG_TIME.min(timeout / 4).div_duration_f64(now - growth.began_at);
        let limit = BACKLOG_CALLS_MIN.max((f64::from(growth.successes) * share) as usize);
        *self = BacklogState { growth: None, limited_until: Some(now + BACKLOG_MEMORY) };
        Some(limit)
    }
}

impl Growth {
    fn new(calls: usize, latency: Duration, now: Instant) -> Growth {
        Growth {
            began_at: now,
            first_latency: latency,
            successes: 0,
            peak: calls,
            stepped_at: now,
            peak_at_step: calls,
            fastest_since_step: Duration::MAX,
        }
    }

    /// If this success ends a step of a lasting growth, returns the least latency of that step.
    fn on_success(&mut self, calls: usize, latency: Duration, step: Duration, now: Instant) -> Option<Duration> {
        self.successes = self.successes.saturating_add(1);
        self.peak = self.peak.max(calls);
        self.fastest_since_step = self.fastest_since_step.min(latency);
        if now <= self.stepped_at + step || self.peak < self.peak_at_step + self.peak_at_step / 8 {
            return None;
        }
        // The first step may be a burst, or the end of an outage.
        let is_further = self.began_at < self.stepped_at;
        self.stepped_at = now;
        self.peak_at_step = self.peak;
        let fastest = core::mem::replace(&mut self.fastest_since_step, Duration::MAX);
        (is_further && self.began_at + 4 * step <= now).then_some(fastest)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Plays ten seconds of a queue that serves `capacity` calls a millisecond, after `distance` milliseconds at the
    /// earliest. `arrivals` gets the millisecond and the calls in progress. Returns the millisecond of the last
    /// refusal, and the highest latency of the last five seconds.
    fn play(capacity: usize, distance: u64, arrivals: impl Fn(u64, usize) -> usize) -> (Option<u64>, u64) {
        let (backlog, start) = (Backlog::default(), Instant::now());
        let (mut queue, mut refused_at, mut slowest) = (VecDeque::new(), None, 0);
        for millis in 0..10_000 {
            let now = start + Duration::from_millis(millis);
            for _ in 0..arrivals(millis, queue.len()) {
                match backlog.admit(now) {
                    Some(call) => queue.push_back((millis, call)),
                    None => refused_at = Some(millis),
                }
            }
            for _ in 0..capacity {
                let Some(latency) = queue.front().map(|(began, _)| millis - began).filter(|it| distance <= *it) else {
                    break;
                };
                backlog.on_success(Duration::from_millis(latency), Duration::from_secs(5), now);
                queue.pop_front();
                slowest = if millis < 5000 { 0 } else { slowest.max(latency) };
            }
        }
        (refused_at, slowest)
    }

    #[test]
    fn at_twice_the_capacity_the_served_calls_stay_fast() {
        let (refused_at, slowest) = play(2, 0, |_, _| 4);
        assert!(refused_at.is_some() && slowest < 500, "{slowest} ms");
    }

    #[test]
    fn a_burst_and_a_fixed_number_of_callers_are_not_refused() {
        assert_eq!(play(2, 0, |millis, _| if millis < 400 { 20 } else { 0 }).0, None);
        assert_eq!(play(2, 0, |_, calls| 4000 - calls).0, None);
    }

    #[test]
    fn a_rising_rate_at_a_distant_cluster_is_not_refused() {
        assert_eq!(play(100, 80, |millis, _| 1 + millis as usize / 500).0, None);
    }

    #[test]
    fn refusals_end_after_an_overload_although_many_callers_remain() {
        let (refused_at, _) =
            play(2, 0, |millis, calls| if millis < 4000 { 4 } else { 600usize.saturating_sub(calls) });
        assert!(refused_at.is_some_and(|millis| millis < 6000), "{refused_at:?}");
    }
}
