//! One member's measurements of a period: the facts from which [`super::diagnosis`] names a cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rondo_common::admin_api::insight::{ShownKey, SlowEntry, share};
use rondo_common::clock::unix_millis;
use rondo_protocol::hot_keys::WINDOW;
use rondo_shards::{ClientProtocol, Node, NodeStatus, ShardPast, ShardSecond, ShardWork, SlowRequest, Usage};
use serde::{Deserialize, Serialize};

use super::slow::{entry_of, late_in};
use super::{Insight, MayRead};
use crate::calls::Period;
use crate::limits::{HEAVY_REPAIR_BYTES_A_SECOND, HUGE_REQUEST_BYTES, LINK_STALL};

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub(super) struct Evidence {
    /// A batch counts once here, and with all its items in `users` and `client`.
    pub(super) requests: u64,
    pub(super) late: u64,
    pub(super) cores: Vec<CoreEvidence>,
    /// The mean time of a write to the log, and of a read. `None` if there were none.
    pub(super) commit_micros: Option<u64>,
    pub(super) read_micros: Option<u64>,
    pub(super) log_bytes_per_second: u64,
    /// The peers whose messages have stalled, with the share of the seconds in which they did.
    pub(super) stalled_peers: BTreeMap<String, f64>,
    /// The admitted requests of the busiest users, and of all.
    pub(super) users: BTreeMap<String, u64>,
    pub(super) admitted: u64,
    /// The requests that the cluster has refused for its state, or whose outcome is unknown.
    pub(super) failed: u64,
    /// The writes that each full keyspace has refused, and the requests of each user that a quota has held back.
    pub(super) full_keyspaces: BTreeMap<String, u64>,
    pub(super) throttled_users: BTreeMap<String, u64>,
    pub(super) client: Option<ClientEvidence>,
    /// The background work of the period, as the subject of a sentence.
    pub(super) jobs: Vec<String>,
    pub(super) sample: LateSample,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub(super) struct CoreEvidence {
    pub(super) shard: u16,
    /// The shares of the time in which the shard ran, and in which it waited for its core.
    pub(super) running: f64,
    pub(super) waiting: f64,
    /// True if the shard has had the trouble `overloaded` in the period.
    pub(super) is_overloaded: bool,
    /// The shard's hottest key, its requests a second, and its share of the shard's requests.
    pub(super) hottest: Option<(ShownKey, f64, f64)>,
}

/// The connection with most requests.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(super) struct ClientEvidence {
    pub(super) connection: u64,
    pub(super) user: String,
    pub(super) address: String,
    pub(super) requests: u64,
}

/// The late ones among the slowest requests of each second.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub(super) struct LateSample {
    pub(super) count: u64,
    /// The sums of their waits in microseconds: for a core, for the disk, and for replicas.
    pub(super) waits: [u64; 3],
    /// The number of those with [`HUGE_REQUEST_BYTES`] or more, and the largest.
    pub(super) huge: u64,
    pub(super) largest: Option<SlowEntry>,
}

impl Evidence {
    pub(super) fn hide_keys(&mut self, may_read: MayRead<'_>) {
        self.cores.iter_mut().filter_map(|core| core.hottest.as_mut()).for_each(|(key, ..)| key.hide_unless(may_read));
        self.sample.largest.iter_mut().for_each(|entry| entry.key.hide_unless(may_read));
    }
}

impl Period {
    pub(super) fn objective(self) -> Duration {
        Duration::from_micros(self.objective_micros)
    }
}

pub(super) fn of_node(insight: &Insight, node: &Node, period: Period) -> Evidence {
    let (past, now) = (node.past(Duration::from_secs(period.ago.saturating_add(period.seconds))), node.now());
    let status = node.status();
    let (mut cores, mut seconds) = (Vec::new(), Vec::new());
    for (shard, past) in (0..).zip(&past).filter_map(|(shard, past)| Some((shard, past.as_ref()?))) {
        let is_within = |second: &&ShardSecond| period.ago <= (now - second.clients.ended).as_secs();
        let own: Vec<&ShardSecond> = past.seconds.iter().map(|second| &**second).filter(is_within).collect();
        cores.push(core_of((shard, past), &own, period));
        seconds.extend(own.into_iter().map(|second| (shard, second)));
    }
    let all = || seconds.iter().map(|(_, second)| *second);
    let work = all().fold(ShardWork::default(), |sum, second| sum.and(second.work));
    let mean = |time: Duration, count: u64| (time.as_micros() as u64).checked_div(count);
    // A write that has not ended yet is in no mean.
    let stalled = status.shards.iter().filter_map(|shard| shard.disk_stalled_for).max().filter(|_| period.ago == 0);
    let mut users = BTreeMap::new();
    for (user, usage) in all().flat_map(|second| &second.clients.users) {
        *users.entry(user.to_string()).or_default() += usage.admitted();
    }
    let late = seconds.iter().flat_map(|(shard, second)| second.clients.slow.slowest.iter().map(|slow| (*shard, slow)));
    let late: Vec<(u16, &SlowRequest)> = late.filter(|(_, slow)| period.objective() < slow.took).collect();
    let huge = || late.iter().filter(|(_, slow)| HUGE_REQUEST_BYTES <= slow.bytes);
    let wait = |of: fn(&SlowRequest) -> Duration| late.iter().map(|(_, slow)| of(slow).as_micros() as u64).sum();
    let largest = huge().max_by_key(|(_, slow)| (slow.bytes, slow.took));
    Evidence {
        requests: all().map(|second| second.clients.latency.count()).sum(),
        late: all().map(|second| late_in(&second.clients.latency, period.objective())).sum(),
        cores,
        commit_micros: mean(work.commit_time, work.commits).max(stalled.map(|time| time.as_micros() as u64)),
        read_micros: mean(work.read_time, work.reads),
        log_bytes_per_second: work.log_bytes / period.seconds.max(1),
        stalled_peers: stalled_peers(&status, &seconds, period),
        users,
        admitted: all().map(|second| second.clients.usage.admitted()).sum(),
        failed: all().map(|second| second.clients.setbacks.failed).sum(),
        full_keyspaces: sums_by_name(all().filter_map(|second| second.clients.setbacks.full_keyspace.as_ref())),
        throttled_users: sums_by_name(all().filter_map(|second| second.clients.setbacks.throttled_user.as_ref())),
        client: busiest_client(all()),
        jobs: jobs_in(insight, &status, work, period),
        sample: LateSample {
            count: late.len() as u64,
            waits: [wait(|slow| slow.queue + slow.reply), wait(|slow| slow.disk), wait(|slow| slow.replicas)],
            huge: huge().count() as u64,
            largest: largest.map(|(shard, slow)| entry_of(insight, (&status.name, *shard), slow, now)),
        },
    }
}

fn sums_by_name<'a>(counts: impl Iterator<Item = &'a (Arc<str>, u64)>) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    counts.for_each(|(name, count)| *sums.entry(name.to_string()).or_default() += count);
    sums
}

fn core_of((shard, past): (u16, &ShardPast), seconds: &[&ShardSecond], period: Period) -> CoreEvidence {
    let (running, waiting) = core_shares(seconds.iter().copied());
    // The hot keys are those of the last minute, and say nothing about an earlier period.
    let hottest = past.hottest.keys.first().filter(|_| period.ago < WINDOW.as_secs()).map(|hot| {
        let rate = hot.requests_per_second;
        (ShownKey::of(&hot.key), rate, share(rate, past.hottest.requests_per_second))
    });
    let is_overloaded = seconds.iter().any(|second| second.is_overloaded);
    CoreEvidence { shard, running, waiting, is_overloaded, hottest }
}

/// The shares of these seconds in which a shard ran, and in which it waited for its core.
pub(super) fn core_shares<'a>(seconds: impl Iterator<Item = &'a ShardSecond> + Clone) -> (f64, f64) {
    let sum = |of: fn(&ShardSecond) -> Duration| seconds.clone().map(of).sum::<Duration>().as_secs_f64();
    let time = sum(|second| second.clients.ended - second.clients.begun);
    (share(sum(|second| second.work.running), time).min(1.0), share(sum(|second| second.work.waiting), time).min(1.0))
}

fn stalled_peers(status: &NodeStatus, seconds: &[(u16, &ShardSecond)], period: Period) -> BTreeMap<String, f64> {
    let mut counts = BTreeMap::<_, u64>::new();
    for (shard, second) in seconds {
        let stalled = second.late_peers.iter().filter(|(_, delay)| LINK_STALL <= *delay);
        stalled.for_each(|(peer, _)| *counts.entry((*peer, *shard)).or_default() += 1);
    }
    let of_peer = |node| counts.iter().filter(|((peer, _), _)| *peer == node).map(|(_, count)| *count).max();
    let stalled = status.peers.iter().filter_map(|peer| Some((peer.name.clone(), of_peer(peer.node)?)));
    stalled.map(|(name, count)| (name, share(count as f64, period.seconds as f64).min(1.0))).collect()
}

fn busiest_client<'a>(seconds: impl Iterator<Item = &'a ShardSecond>) -> Option<ClientEvidence> {
    let mut clients = BTreeMap::new();
    for (label, user, usage) in seconds.filter_map(|second| second.clients.busiest.as_ref()) {
        let (_, _, sum) = clients.entry(label.id).or_insert((label, user, Usage::default()));
        *sum = sum.and(*usage);
    }
    let (label, user, usage) = clients.into_values().min_by_key(|(.., usage)| Reverse(usage.admitted()))?;
    let address = label.from.filter(|_| label.protocol != ClientProtocol::Http)?.to_string();
    Some(ClientEvidence { connection: label.id, user: user.to_string(), address, requests: usage.admitted() })
}

fn jobs_in(insight: &Insight, status: &NodeStatus, work: ShardWork, period: Period) -> Vec<String> {
    let end = (unix_millis() / 1000).saturating_sub(period.ago);
    let begin = end.saturating_sub(period.seconds);
    let jobs = insight.jobs.list().jobs.into_iter();
    let jobs = jobs.filter(|job| job.began_unix <= end && job.ended_unix.is_none_or(|ended| begin <= ended));
    let is_repairing = HEAVY_REPAIR_BYTES_A_SECOND.saturating_mul(period.seconds) <= work.repair_bytes;
    let repair = if status.view.next.is_some() { "a move of keys" } else { "repair" };
    let is_compacting = Duration::from_secs(period.seconds) / 10 <= work.throttled;
    let others = [is_repairing.then_some(repair), is_compacting.then_some("a backlog of compaction")];
    let jobs = jobs.map(|job| format!("a {} (job {})", job.kind, job.id));
    jobs.chain(others.into_iter().flatten().map(str::to_owned)).collect()
}
