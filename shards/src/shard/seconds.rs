//! A summary of each of a shard's last seconds: its requests, and the core, disk and links that they waited for.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use rondo_driver::Shard;
use rondo_driver::admission::Headroom;
use rondo_driver::clients::limits::SECONDS_KEPT;
use rondo_driver::clients::{ClientSecond, Clients};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Instant;
use rustix::time::{ClockId, clock_gettime};

use crate::limits::{LATE_PEERS_KEPT, SECOND};
use crate::runtime::DeviceTimes;
use crate::shard::load::Load;
use crate::shard::slow_requests;

#[derive(Clone, Debug)]
pub struct ShardSecond {
    pub clients: Arc<ClientSecond>,
    pub work: ShardWork,
    pub is_overloaded: bool,
    /// The share of the capacity that was free in this second and the few before it.
    pub headroom: f64,
    /// The peers whose messages were most late, and by how much.
    pub late_peers: Vec<(NodeId, Duration)>,
}

/// Amounts of work and waiting, in one second or in several.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShardWork {
    /// The time in which the executor ran.
    pub running: Duration,
    /// The time in which it was ready to run, while another thread had its core.
    pub waiting: Duration,
    /// A sample of the writes to the log, and their time without the waits for a core.
    pub commits: u64,
    pub commit_time: Duration,
    pub log_bytes: u64,
    pub reads: u64,
    pub read_time: Duration,
    pub repair_bytes: u64,
    /// The time for which a backlog of checkpoints or compaction has delayed the log.
    pub throttled: Duration,
}

#[derive(Debug)]
pub(crate) struct Seconds {
    shard: ShardIndex,
    log_times: Arc<DeviceTimes>,
    /// Requests that take this long are logged.
    slow_after: Duration,
    /// Oldest first.
    recent: VecDeque<Arc<ShardSecond>>,
    /// The work up to the end of the last second.
    total: ShardWork,
    /// The CPU time of the whole process up to then.
    process_cpu: Duration,
    headroom: Headroom,
}

impl ShardWork {
    #[must_use]
    pub fn and(self, other: ShardWork) -> ShardWork {
        self.combined(other, u64::saturating_add, Duration::saturating_add)
    }

    fn combined(
        self,
        other: ShardWork,
        count: fn(u64, u64) -> u64,
        time: fn(Duration, Duration) -> Duration,
    ) -> ShardWork {
        ShardWork {
            running: time(self.running, other.running),
            waiting: time(self.waiting, other.waiting),
            commits: count(self.commits, other.commits),
            commit_time: time(self.commit_time, other.commit_time),
            log_bytes: count(self.log_bytes, other.log_bytes),
            reads: count(self.reads, other.reads),
            read_time: time(self.read_time, other.read_time),
            repair_bytes: count(self.repair_bytes, other.repair_bytes),
            throttled: time(self.throttled, other.throttled),
        }
    }
}

impl Seconds {
    pub(crate) fn new(shard: ShardIndex, log_times: Arc<DeviceTimes>, slow_after: Duration) -> Seconds {
        let (recent, total, process_cpu, headroom) = Default::default();
        Seconds { shard, log_times, slow_after, recent, total, process_cpu, headroom }
    }

    #[inline]
    pub(crate) fn on_turn(&mut self, steps: u64, cpu: Duration) {
        self.headroom.on_turn(steps, cpu);
    }

    /// See [`Headroom::beyond`].
    pub(crate) fn beyond(&self, steps: u64, cpu: Duration) -> Duration {
        self.headroom.beyond(steps, cpu)
    }

    /// The headroom as of the last second.
    pub(crate) fn headroom(&self) -> f64 {
        self.recent.back().map_or(1.0, |last| last.headroom)
    }

    pub(crate) fn set_slow_after(&mut self, slow_after: Duration) {
        self.slow_after = slow_after;
    }

    /// The seconds that have ended after `time`, newest first.
    pub(crate) fn after(&self, time: Instant) -> Vec<Arc<ShardSecond>> {
        self.recent.iter().rev().take_while(|second| time < second.clients.ended).cloned().collect()
    }

    /// Ends the current second if it has lasted that long, and logs its slow requests. `quota` is the CPU quota of the
    /// process, in cores.
    pub(crate) fn end_if_due(
        &mut self,
        now: Instant,
        driver: &mut Shard,
        clients: &mut Clients,
        load: &Load,
        quota: f64,
    ) {
        if !self.is_due(now) {
            return;
        }
        let second = clients.end_second(now);
        slow_requests::log(self.shard, &second.slow, self.slow_after);
        let troubles = clients.troubles();
        let former = driver.set_request_troubles(troubles);
        let begun = troubles.iter().filter(|new| !former.contains(*new));
        slow_requests::log_setbacks(self.shard, &second.setbacks, begun);
        let late_peers = driver.take_link_delays(now).into_iter().collect();
        let total = self.total_work(driver, load);
        let before = core::mem::replace(&mut self.total, total);
        let work = total.combined(before, u64::saturating_sub, Duration::saturating_sub);
        let runnable = (work.running + work.waiting).div_duration_f64(second.ended - second.begun);
        let available = (second.ended - second.begun).mul_f64(self.available_share(work, quota));
        let estimate = self.headroom.end_second(available);
        let is_overloaded = driver.end_second((100.0 * runnable) as u8, estimate);
        if is_overloaded && self.recent.back().is_none_or(|last| !last.is_overloaded) {
            slow_requests::log_overload(self.shard, &second);
        }
        let headroom = if is_overloaded { 0.0 } else { estimate };
        self.record(ShardSecond { clients: second, work, is_overloaded, headroom, late_peers });
    }

    /// The share of a core that the shard can get, if all threads and all other processes keep their proportions.
    fn available_share(&mut self, work: ShardWork, quota: f64) -> f64 {
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let total = Duration::new(time.tv_sec as u64, time.tv_nsec as u32);
        let of_process = total.saturating_sub(core::mem::replace(&mut self.process_cpu, total));
        if work.running.is_zero() {
            return quota.min(1.0);
        }
        let of_core = work.running.div_duration_f64(work.running + work.waiting);
        of_core.min(quota * work.running.div_duration_f64(of_process.max(work.running)))
    }

    /// True if the current second has lasted that long at `now`.
    fn is_due(&self, now: Instant) -> bool {
        SECOND <= now - self.recent.back().map_or(Instant(0), |last| last.clients.ended)
    }

    fn record(&mut self, mut second: ShardSecond) {
        second.late_peers.sort_by_key(|(_, delay)| Reverse(*delay));
        second.late_peers.truncate(LATE_PEERS_KEPT);
        second.late_peers.shrink_to_fit();
        if self.recent.len() == SECONDS_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(Arc::new(second));
    }

    fn total_work(&self, driver: &Shard, load: &Load) -> ShardWork {
        let [running, waiting] = load.times().unwrap_or_default();
        let store = driver.counters();
        let (commits, commit_time) = self.log_times.totals();
        ShardWork {
            running,
            waiting,
            commits,
            commit_time,
            log_bytes: store.wal_bytes,
            reads: store.timed_reads,
            read_time: Duration::from_micros(store.read_micros),
            repair_bytes: driver.core().stats().repair_moved_bytes,
            throttled: Duration::from_micros(store.writes_delayed_micros),
        }
    }
}
