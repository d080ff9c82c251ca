//! The recent history of a node: request rates, latencies and the load of its cores.
//!
//! Shards keep only cumulative counters; rates and percentiles are computed from the difference between two readings.
//! At most [`HISTORY_SAMPLES_MAX`] samples are kept.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rondo_shards::{AnswerOutcome, Histogram, NodeStatus, RequestKind, ShardStatus};

use crate::limits::HISTORY_SAMPLES_MAX;
use crate::metrics::ShardThread;

#[derive(Debug, Default)]
pub(super) struct History {
    before: Option<(Instant, Counted)>,
    /// The recent samples, oldest first.
    pub(super) samples: VecDeque<Sample>,
    /// The load of each shard's CPU core during the last sampling interval, in shard order.
    pub(super) cores: Vec<CoreLoad>,
}

/// The rates and latencies of one sampling interval.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) reads_per_second: f64,
    pub(super) writes_per_second: f64,
    /// The number of requests per second that the cluster refused, or whose outcome is unknown.
    pub(super) failed_per_second: f64,
    pub(super) read_latency: Percentiles,
    pub(super) write_latency: Percentiles,
}

/// The latencies p50, p99 and p99.9; `None` if there were no requests.
pub(crate) type Percentiles = Option<[Duration; 3]>;

/// The load of a core during one sampling interval.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct CoreLoad {
    /// The fraction of the interval during which the core's executor thread was busy, from 0 to 1.
    pub(super) load: f64,
    /// The number of requests per second from the clients that are connected to this shard.
    pub(super) requests_per_second: f64,
}

/// A node's cumulative request counters since it started.
#[derive(Debug, Default)]
struct Counted {
    reads: u64,
    writes: u64,
    failed: u64,
    read_latency: Histogram,
    write_latency: Histogram,
    /// For each shard, the cumulative request count and the CPU time of its executor thread.
    shards: Vec<(u64, Duration)>,
}

impl History {
    /// Takes a sample from the node's status and the CPU times of its threads.
    pub(super) fn look(&mut self, now: Instant, status: &NodeStatus, threads: &[ShardThread]) {
        let counted = Counted::of(status, threads);
        if let Some((at, before)) = &self.before {
            let seconds = now.duration_since(*at).as_secs_f64().max(f64::EPSILON);
            self.samples.push_back(counted.since(before, seconds));
            self.cores = counted.loads_since(before, seconds);
        }
        if HISTORY_SAMPLES_MAX < self.samples.len() {
            self.samples.pop_front();
        }
        self.before = Some((now, counted));
    }
}

impl Counted {
    fn of(status: &NodeStatus, threads: &[ShardThread]) -> Counted {
        let mut all = Counted::default();
        for shard in &status.shards {
            let requests = all.add(shard);
            let executor = threads.iter().find(|thread| thread.shard == shard.shard.0 && thread.work == "executor");
            all.shards.push((requests, executor.map_or(Duration::ZERO, |thread| thread.cpu_time)));
        }
        all
    }

    /// Adds one shard's counters to these totals. Returns that shard's number of reads and writes.
    fn add(&mut self, shard: &ShardStatus) -> u64 {
        let before = self.reads + self.writes;
        for keyspace in shard.report.answers.keyspaces() {
            for kind in RequestKind::ALL {
                let (requests, latency) = (&keyspace.requests[kind as usize], &keyspace.latency[kind as usize]);
                let answered: u64 = requests.iter().sum();
                match kind {
                    RequestKind::Get => {
                        self.reads += answered;
                        self.read_latency.add(latency);
                    }
                    RequestKind::Put | RequestKind::Delete => {
                        self.writes += answered;
                        self.write_latency.add(latency);
                    }
                    // Skip batch requests. Their operations are already counted individually, and the latency of a
                    // whole batch is not that of one operation.
                    RequestKind::Batch => {}
                }
                self.failed += requests[AnswerOutcome::Refused as usize] + requests[AnswerOutcome::Unknown as usize];
            }
        }
        self.reads + self.writes - before
    }

    fn since(&self, before: &Counted, seconds: f64) -> Sample {
        let rate = |of: fn(&Counted) -> u64| (of(self) - of(before)) as f64 / seconds;
        Sample {
            reads_per_second: rate(|counted| counted.reads),
            writes_per_second: rate(|counted| counted.writes),
            failed_per_second: rate(|counted| counted.failed),
            read_latency: percentiles(&self.read_latency, &before.read_latency),
            write_latency: percentiles(&self.write_latency, &before.write_latency),
        }
    }

    fn loads_since(&self, before: &Counted, seconds: f64) -> Vec<CoreLoad> {
        let load =
            |((requests, work), (requests_before, work_before)): (&(u64, Duration), &(u64, Duration))| CoreLoad {
                load: (work.saturating_sub(*work_before).as_secs_f64() / seconds).min(1.0),
                requests_per_second: (requests - requests_before) as f64 / seconds,
            };
        self.shards.iter().zip(&before.shards).map(load).collect()
    }
}

/// Returns the latency percentiles of the requests that were recorded between the histogram snapshots `before` and
/// `now`.
pub(crate) fn percentiles(now: &Histogram, before: &Histogram) -> Percentiles {
    let new = now.cumulative().zip(before.cumulative()).map(|((end, now), (_, before))| (end, now - before));
    let new: Vec<(Option<Duration>, u64)> = new.collect();
    let all = new.last().map_or(0, |(_, count)| *count);
    (0 < all).then(|| [0.5, 0.99, 0.999].map(|share| within(&new, share * all as f64)))
}

/// Returns the latency of the `wanted`-th fastest request in a cumulative histogram, interpolating linearly within its
/// bucket.
fn within(cumulative: &[(Option<Duration>, u64)], wanted: f64) -> Duration {
    let (mut start, mut below) = (Duration::ZERO, 0);
    for &(end, count) in cumulative {
        // The last bucket has no upper bound, so its lower bound is returned.
        let Some(end) = end else { break };
        if wanted <= count as f64 {
            return start + (end - start).mul_f64((wanted - below as f64) / (count - below) as f64);
        }
        (start, below) = (end, count);
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_tell_of_what_was_answered_between_two_looks() {
        let mut before = Histogram::default();
        (0..5000).for_each(|_| before.record(Duration::from_millis(400)));
        assert_eq!(percentiles(&before, &before), None);
        let mut now = before;
        (0..980).for_each(|_| now.record(Duration::from_micros(180)));
        (0..20).for_each(|_| now.record(Duration::from_millis(8)));
        let [p50, p99, p999] = percentiles(&now, &before).expect("there were some");
        assert!((150..200).contains(&p50.as_micros()), "{p50:?}");
        assert!(
            (7..10).contains(&p99.as_millis()) && p99 < p999 && p999 <= Duration::from_millis(10),
            "{p99:?} {p999:?}"
        );
    }

    #[test]
    fn what_took_longer_than_all_buckets_took_at_least_as_long_as_the_last_one_starts() {
        let mut now = Histogram::default();
        now.record(Duration::from_secs(30));
        assert_eq!(percentiles(&now, &Histogram::default()), Some([Duration::from_secs(1); 3]));
    }
}
