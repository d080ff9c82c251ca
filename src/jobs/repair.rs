//! The repair job: compares all of this node's data with the other replicas, and fetches what is missing.
//!
//! The shards also repair periodically. This job makes them start immediately, and tracks their progress.

use std::sync::atomic::Ordering;
use std::time::Instant;

use rondo_common::admin_api::jobs::{JobResult, RepairParams, RepairResult};
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::Copies;
use rondo_protocol::stats::Stats;
use rondo_protocol::trouble::Trouble;
use rondo_shards::{Node, RepairView};
use rondo_storage::JobProgress;

use super::{Ended, Job, JobState, NotBegun};
use crate::limits::JOB_LOOK_INTERVAL;
use crate::supervisor::Lifecycle;

/// Validates the request, and returns the command for the shards.
pub(super) fn plan(lifecycle: &Lifecycle, params: &RepairParams) -> Result<RepairCommand, NotBegun> {
    lifecycle.with_node(|node| plan_at(node, params)).unwrap_or(Err(NotBegun::NotServing))
}

fn plan_at(node: &Node, RepairParams { keyspace, node: other }: &RepairParams) -> Result<RepairCommand, NotBegun> {
    let (view, status) = (node.view(), node.status());
    let names = |names: Vec<&str>| names.join(", ");
    let copies = match keyspace {
        None => None,
        Some(name) => {
            let known = || names(view.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect());
            let unknown = || NotBegun::Bad(format!("there is no keyspace {name:?}; there are: {}", known()));
            Some(view.keyspace(name.as_bytes()).ok_or_else(unknown)?.replicas)
        }
    };
    let most = copies.or(view.copies().map(Copies::most).max());
    let has_others = most.is_some_and(|copies| copies.min(view.ring.copies_max()) != 1);
    // A node without other replicas must be able to end its trouble too.
    if keyspace.is_none() && other.is_none() && (has_others || status.troubles.contains(Trouble::SelfCheckFailed)) {
        return Ok(RepairCommand::Recheck);
    }
    if !has_others {
        return Err(NotBegun::Bad("repair has nothing to compare: each key has one replica".to_owned()));
    }
    let Some(name) = other else { return Ok(RepairCommand::Compare { copies, source: None }) };
    if *name == status.name {
        let what = "is the node that runs the repair; choose another node to compare with, or run it on another \
            node (--admin)";
        return Err(NotBegun::Bad(format!("{name} {what}")));
    }
    let Some(peer) = status.peers.iter().find(|peer| peer.name == *name) else {
        let known = names(status.peers.iter().map(|peer| peer.name.as_str()).collect());
        return Err(NotBegun::Bad(format!("there is no node {name:?}; the others are: {known}")));
    };
    if !peer.is_up {
        let what = "is unreachable; it will be compared automatically when it is back";
        return Err(NotBegun::NotNow(format!("{name} {what}")));
    }
    Ok(RepairCommand::Compare { copies, source: Some(peer.node) })
}

/// Runs a repair job: makes all shards compare their data with the other replicas, and waits until they finish.
pub(super) fn run(lifecycle: &Lifecycle, params: RepairCommand, job: &Job) -> Ended {
    let began = Instant::now();
    let ask = |params| lifecycle.with_node(|node: &Node| node.repair(params)).flatten();
    let Some((before, first)) = ask(None).zip(ask(Some(params))) else {
        return Ended::failed("a shard is not responding, or the node is stopping; try again");
    };
    let progress = job.follow(first.len());
    let mut now = first.clone();
    while now.iter().any(|view| 0 < view.stats.pairs_asked) && !job.is_cancelled() {
        std::thread::sleep(JOB_LOOK_INTERVAL);
        match ask(None) {
            Some(views) => now = views,
            None if lifecycle.with_node(|_| ()).is_none() => return Ended::failed("the node is stopping"),
            // A shard is too busy to report its repair progress. Poll again in the next iteration.
            None => {}
        }
        let of_shards = before.iter().zip(&first).zip(&now);
        of_shards.zip(&progress).for_each(|(((before, first), now), shown)| show(before, first, now, shown));
    }
    if job.is_cancelled() {
        now = ask(Some(RepairCommand::StopComparing)).unwrap_or(now);
    }
    conclude(&before, &first, &now, job, began)
}

fn show(before: &RepairView, first: &RepairView, now: &RepairView, shown: &JobProgress) {
    let (asked, left) = (first.stats.pairs_asked, now.stats.pairs_asked);
    let done = asked.saturating_sub(left) * JobProgress::WHOLE / asked.max(1);
    shown.done.store(done, Ordering::Relaxed);
    shown.keys.store(now.stats.repair_objects - before.stats.repair_objects, Ordering::Relaxed);
    shown.bytes.store(now.stats.repair_moved_bytes - before.stats.repair_moved_bytes, Ordering::Relaxed);
}

fn conclude(before: &[RepairView], first: &[RepairView], now: &[RepairView], job: &Job, began: Instant) -> Ended {
    let sum = |views: &[RepairView], of: fn(&Stats) -> u64| views.iter().map(|view| of(&view.stats)).sum::<u64>();
    let grown = |of: fn(&Stats) -> u64| sum(now, of) - sum(before, of);
    let missed = grown(|stats| stats.comparisons_missed);
    let asked = sum(first, |stats| stats.pairs_asked) + sum(first, |stats| stats.comparisons_missed)
        - sum(before, |stats| stats.comparisons_missed);
    let (state, message) = match missed {
        _ if job.is_cancelled() => {
            (JobState::Cancelled, "the repair was cancelled; data that was already fetched is kept".to_owned())
        }
        _ if 0 < grown(|stats| stats.comparisons_refused) => {
            let message = "all keys were compared, but this node refuses some objects of other replicas: their time is in \
                the future, or they would have too many siblings; `rondo status` says what to do";
            (JobState::Failed, message.to_owned())
        }
        _ if 0 < grown(|stats| stats.self_checks_failed.iter().sum()) => {
            let message = "a self-check has failed during the repair: data on this node was wrong or missing, and its \
                log says where; repeat the repair to see whether the fault persists";
            (JobState::Damaged, message.to_owned())
        }
        0 => (JobState::Done, String::new()),
        missed => {
            let message = format!(
                "some key ranges were not compared with their replicas on unreachable nodes ({missed} of {asked} \
                 comparisons); `rondo status` names those nodes: bring them back, and the remaining comparisons run \
                 automatically"
            );
            (JobState::Done, message)
        }
    };
    let result = RepairResult {
        comparisons: matches!(state, JobState::Done | JobState::Damaged).then(|| asked.saturating_sub(missed)),
        out_of_reach: missed,
        objects: grown(|stats| stats.repair_objects),
        bytes: grown(|stats| stats.repair_moved_bytes),
        seconds: began.elapsed().as_secs_f64(),
    };
    Ended { state, message, result: Some(JobResult::Repair(result)) }
}
