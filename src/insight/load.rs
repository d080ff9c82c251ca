//! The report of each member's load, for the web page and `rondo top`.

use std::time::Duration;

use rondo_common::admin_api::insight::{ClusterLoad, MemberUse, rounded, share};
use rondo_common::admin_api::overview::{LatencyHistory, LoadHistory};
use rondo_shards::{Histogram, Node, NodeStatus, ShardPast, resident_bytes};

use super::evidence::core_shares;
use super::questions::Answers;
use super::{Insight, locked};
use crate::calls::Question;
use crate::limits::LOAD_WINDOW;
use crate::page::percentiles;

/// A member is out of balance if it has this many times the requests or the data of another, for the same part of the
/// ring.
const IMBALANCE: f64 = 3.0;
/// Less than this is not worth a notice: requests a second, and bytes.
const REQUESTS_MIN: f64 = 100.0;
const BYTES_MIN: f64 = (1u64 << 30) as f64;

pub(crate) fn report(insight: &Insight, node: &Node) -> ClusterLoad {
    let Answers { of, unanswered } = insight.ask_all::<(MemberUse, LoadHistory)>(node, &Question::Load);
    let (members, histories): (Vec<_>, Vec<_>) = of.into_iter().map(|(_, answer)| answer).unzip();
    let history = histories.into_iter().reduce(combined).unwrap_or_default();
    ClusterLoad { imbalance: imbalance(&members), members, history, unanswered }
}

pub(super) fn of_node(insight: &Insight, node: &Node) -> Option<(MemberUse, LoadHistory)> {
    let shards: Vec<ShardPast> = node.past(LOAD_WINDOW).into_iter().collect::<Option<_>>()?;
    let (status, mut latency, mut rate) = (node.status(), Histogram::default(), 0.0);
    for shard in &shards {
        let seconds = || shard.seconds.iter().map(|second| &second.clients);
        seconds().for_each(|second| latency.add(&second.latency));
        let time: Duration = seconds().map(|second| second.ended - second.begun).sum();
        rate += share(seconds().map(|second| second.usage.requests as f64).sum(), time.as_secs_f64());
    }
    let (cores, (disk_bytes, disk_free_bytes)) = (running_shares(&shards), disk_use(&status));
    let member = MemberUse {
        kept_share: rounded(kept_share(&status)),
        requests_per_second: rounded(rate),
        p99_micros: percentiles(&latency, &Histogram::default()).map(|[_, p99, _]| p99.as_micros() as u64),
        cpu_share: rounded(share(cores.iter().sum(), cores.len() as f64)),
        busiest_core_share: rounded(cores.into_iter().fold(0.0, f64::max)),
        memory_bytes: resident_bytes(),
        memory_bound_bytes: status.memory_bound,
        disk_bytes,
        disk_free_bytes,
        disk_full_in_seconds: locked(&insight.trend).disk_full_in_seconds(),
        name: status.name,
        rack: status.rack,
    };
    Some((member, locked(&insight.history).clone()))
}

/// The share of the time in which each shard ran.
pub(super) fn running_shares(shards: &[ShardPast]) -> Vec<f64> {
    shards.iter().map(|shard| core_shares(shard.seconds.iter().map(|second| &**second)).0).collect()
}

/// The bytes of the node's files, and the free bytes of its disk.
pub(super) fn disk_use(status: &NodeStatus) -> (u64, u64) {
    let used = status.shards.iter().map(|shard| shard.store.log_disk_bytes + shard.store.store_disk_bytes).sum();
    (used, status.shards.iter().map(|shard| shard.report.disk.free_bytes).min().unwrap_or(0))
}

fn kept_share(status: &NodeStatus) -> f64 {
    let view = &status.view;
    let copies = view.keyspaces.iter().map(|keyspace| view.copies_of(keyspace)).max().unwrap_or(1);
    let shares = view.ring.shares(copies.into());
    let held = shares.iter().find(|share| share.node == view.me).map_or(0, |share| share.held);
    share(held as f64, view.ring.bits().count() as f64)
}

fn imbalance(members: &[MemberUse]) -> Option<String> {
    let uneven = |of: fn(&MemberUse) -> f64, least: f64| {
        let owners = || members.iter().filter(|member| 0.0 < member.kept_share);
        let order = |one: &&MemberUse, other: &&MemberUse| {
            (of(one) / one.kept_share).total_cmp(&(of(other) / other.kept_share))
        };
        let (most, fewest) = (owners().max_by(order)?, owners().min_by(order)?);
        let is_uneven = least <= of(most) && IMBALANCE * of(fewest) / fewest.kept_share <= of(most) / most.kept_share;
        is_uneven.then(|| (&most.name, &fewest.name, of(most) / of(fewest).max(1.0)))
    };
    if let Some((most, fewest, factor)) = uneven(|member| member.requests_per_second, REQUESTS_MIN) {
        let causes = "a hot key, or clients that know only one node";
        return Some(format!("{most} takes {factor:.0} times the requests of {fewest}: look for {causes}."));
    }
    let (most, fewest, factor) = uneven(|member| member.disk_bytes as f64, BYTES_MIN)?;
    Some(format!("{most} stores {factor:.0} times the data of {fewest}."))
}

/// Combines the histories of two members, whose last samples are of about the same time.
fn combined(one: LoadHistory, other: LoadHistory) -> LoadHistory {
    let sum = |one, other| from_the_end(one, other, |one: u64, other| one + other);
    let slowest = |one: LatencyHistory, other: LatencyHistory| LatencyHistory {
        p50: from_the_end(one.p50, other.p50, Option::max),
        p99: from_the_end(one.p99, other.p99, Option::max),
        p999: from_the_end(one.p999, other.p999, Option::max),
    };
    LoadHistory {
        interval_seconds: one.interval_seconds,
        ended_unix_ms: one.ended_unix_ms.max(other.ended_unix_ms),
        reads: sum(one.reads, other.reads),
        writes: sum(one.writes, other.writes),
        failed: sum(one.failed, other.failed),
        read_micros: slowest(one.read_micros, other.read_micros),
        write_micros: slowest(one.write_micros, other.write_micros),
    }
}

fn from_the_end<T: Copy>(one: Vec<T>, other: Vec<T>, combine: impl Fn(T, T) -> T) -> Vec<T> {
    let (mut longer, shorter) = if other.len() <= one.len() { (one, other) } else { (other, one) };
    longer.iter_mut().rev().zip(shorter.into_iter().rev()).for_each(|(sum, more)| *sum = combine(*sum, more));
    longer
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_common::admin_api::samples::documented_answer;

    fn imbalance_of(members: &[(f64, f64)]) -> Option<String> {
        let usual: MemberUse =
            serde_json::from_value(documented_answer("GET /cluster/load")["members"][0].clone()).expect("a member");
        let member = |(number, &(kept_share, requests_per_second))| MemberUse {
            name: format!("n{number}"),
            kept_share,
            requests_per_second,
            ..usual.clone()
        };
        imbalance(&(1..).zip(members).map(member).collect::<Vec<_>>())
    }

    #[test]
    fn imbalance_is_load_beyond_the_part_of_the_ring() {
        let uneven = imbalance_of(&[(1.0, 11_400.0), (1.0, 100.0), (1.0, 500.0)]).expect("a sentence");
        assert!(uneven.starts_with("n1 takes 114 times the requests of n2"), "{uneven}");
        assert_eq!(
            imbalance_of(&[(0.8, 4000.0), (0.2, 1000.0), (0.0, 0.0)]),
            None,
            "weights, and a node that has only joined"
        );
        assert_eq!(imbalance_of(&[(1.0, 50.0), (1.0, 0.0)]), None, "hardly any load");
    }

    #[test]
    fn the_history_of_a_restarted_member_is_aligned_at_the_end() {
        assert_eq!(from_the_end(vec![5], vec![1, 2, 3], |one, other| one + other), [1, 2, 8]);
    }
}
