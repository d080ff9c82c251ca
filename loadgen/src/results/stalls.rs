//! Detects when the host stops a core of this machine, and estimates the latency that this explains.
//!
//! A thread sleeps again and again, and measures how late it wakes. Its wait behind other threads is subtracted, so it
//! needs no real-time priority. The part of a stall that overlaps the sleep is not seen: all figures are lower bounds.

use core::cmp::Reverse;
use core::time::Duration;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use core_affinity::CoreId;
use serde::{Deserialize, Serialize};

use crate::limits::{REQUESTS_PER_STALL_SLEEP, STALL_MIN, STALL_SLEEP, STALLS_SHOWN};
use crate::results::latencies::Latencies;
use crate::results::own_cost::ACCOUNT;
use crate::units::wall_clock;

#[derive(Default, Debug, Serialize, Deserialize)]
pub(crate) struct Stalls {
    pub(crate) lengths: Latencies,
    pub(crate) longest: Vec<HostStall>,
    /// The sum of the times for which each core was watched.
    watched_seconds: f64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HostStall {
    pub(crate) began_at_unix_seconds: f64,
    pub(crate) micros: u64,
}

/// The sleeping threads. They end on drop.
#[derive(Default, Debug)]
pub(crate) struct StallProbes {
    threads: Vec<JoinHandle<Stalls>>,
    is_over: Arc<AtomicBool>,
}

impl StallProbes {
    /// Starts a thread on each of `cpus`, or one that is not pinned. `rate` is the fixed rate of this process.
    pub(crate) fn start(&mut self, cpus: &[usize], rate: Option<f64>) -> io::Result<()> {
        let count = cpus.len().max(1);
        let seconds = rate.map_or(0.0, |rate| REQUESTS_PER_STALL_SLEEP * count as f64 / rate);
        let sleep = Duration::from_secs_f64(seconds).clamp(STALL_SLEEP.0, STALL_SLEEP.1);
        for number in 0..count {
            let (cpu, is_over) = (cpus.get(number).copied(), self.is_over.clone());
            let thread = thread::Builder::new().name(format!("stalls-{number}"));
            self.threads.push(thread.spawn(move || probe(cpu, sleep, &is_over))?);
        }
        Ok(())
    }

    pub(crate) fn finish(&mut self) -> Stalls {
        self.is_over.store(true, Ordering::Relaxed);
        let mut sum = Stalls::default();
        self.threads.drain(..).filter_map(|thread| thread.join().ok()).for_each(|stalls| sum.add(&stalls));
        sum
    }
}

impl Drop for StallProbes {
    fn drop(&mut self) {
        self.finish();
    }
}

fn probe(cpu: Option<usize>, sleep: Duration, is_over: &AtomicBool) -> Stalls {
    if let Some(id) = cpu {
        core_affinity::set_for_current(CoreId { id });
    }
    let account = File::open(ACCOUNT).ok();
    let read = || (account.as_ref().and_then(run_queue_wait).unwrap_or_default(), Instant::now());
    let (mut stalls, mut last) = (Stalls::default(), read());
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(sleep);
        let (waited, at) = core::mem::replace(&mut last, read());
        let passed = last.1 - at;
        stalls.watched_seconds += passed.as_secs_f64();
        let late = |waited_now: Duration| passed.saturating_sub(sleep + waited_now.saturating_sub(waited));
        // The second reading includes a wait between the first one and the reading of the clock.
        if STALL_MIN <= late(last.0)
            && let length = late(read().0)
            && STALL_MIN <= length
        {
            stalls.record(wall_clock().saturating_sub(length), length);
        }
    }
    stalls
}

/// The time for which this thread has been runnable without running.
fn run_queue_wait(account: &File) -> Option<Duration> {
    let mut bytes = [0; 64];
    let length = account.read_at(&mut bytes, 0).ok()?;
    str::from_utf8(&bytes[..length]).ok()?.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}

impl Stalls {
    fn record(&mut self, began_at: Duration, length: Duration) {
        self.lengths.record(length);
        self.list(&[HostStall { began_at_unix_seconds: began_at.as_secs_f64(), micros: length.as_micros() as u64 }]);
    }

    pub(crate) fn add(&mut self, other: &Stalls) {
        self.lengths.add(&other.lengths);
        self.watched_seconds += other.watched_seconds;
        self.list(&other.longest);
    }

    fn list(&mut self, stalls: &[HostStall]) {
        self.longest.extend(stalls);
        self.longest.sort_by_key(|stall| Reverse(stall.micros));
        self.longest.truncate(STALLS_SHOWN);
    }

    /// The fraction of the time in which a core stood still.
    pub(crate) fn share(&self) -> f64 {
        self.lengths.seconds_beyond(Duration::ZERO) / self.watched_seconds.max(f64::MIN_POSITIVE)
    }

    /// The percentile that an open loop would measure of a server that takes no time. A request that is due during a
    /// stall waits for the rest of it.
    pub(crate) fn explained(&self, percent: f64) -> Duration {
        let allowed = self.watched_seconds * (1.0 - percent / 100.0);
        // For the n longest stalls, find the limit that they exceed by `allowed` together. The highest limit holds.
        let (mut seconds, mut stalls, mut limit) = (0.0, 0.0, 0.0_f64);
        for (length, count) in Vec::from_iter(self.lengths.buckets()).into_iter().rev() {
            seconds += length.as_secs_f64() * count as f64;
            stalls += count as f64;
            limit = limit.max((seconds - allowed) / stalls);
        }
        Duration::try_from_secs_f64(limit).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_explain_the_percentiles_that_their_share_of_the_time_reaches() {
        let mut stalls = Stalls { watched_seconds: 10.0, ..Stalls::default() };
        [100, 100, 5].into_iter().for_each(|millis| stalls.record(Duration::ZERO, Duration::from_millis(millis)));
        assert_eq!([90.0, 99.0, 99.9].map(|percent| stalls.explained(percent).as_millis()), [0, 50, 95]);
    }
}
