//! Backs up the whole cluster: every member makes its own backup, and these backups share a name.
//!
//! Keys move between nodes only when the epoch changes. The members' backups are therefore complete if their snapshots
//! were all taken in the same epoch, however long the copying takes. A [`MoveHold`] keeps a move from changing the epoch
//! between them. If they differ all the same, members with a backup from an older epoch add an incremental backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use rondo_common::admin_api::decode;
use rondo_common::admin_api::jobs::{
    AcceptedJob, BackupParams, BackupResult, ClusterBackupResult, JobReport, JobResult, ProgressReport,
};
use rondo_common::backups::coverage::{cover_of, judge};
use rondo_common::clock::unix_millis;
use rondo_protocol::node::NodeId;
use rondo_protocol::view::ClusterView;
use rondo_shards::Node;
use rondo_storage::JobProgress;
use rondo_storage::backup::{BackupManifest, common_name};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::move_hold::MoveHold;
use super::{Ended, Job, JobState, NotBegun, backup};
use crate::calls::CallKind;
use crate::calls::json::{CallError, ask};
use crate::limits::{BACKUP_ROUNDS_MAX, BACKUP_STALL_MAX, JOB_LOOK_INTERVAL, JOB_SILENCE_MAX};
use crate::supervisor::Lifecycle;

/// A request to back up the whole cluster. It has passed the coordinating node's local validation.
pub(super) struct Plan {
    params: BackupParams,
    common: String,
    /// A template for the manifests of the members' backups. It holds the fields that are the same for all members.
    pattern: BackupManifest,
}

/// The outcome of one member's backup within a cluster backup: the result of its backup job, or the error.
type Part = Result<BackupResult, CallError>;

/// Validates the request against this node.
pub(super) fn plan(lifecycle: &Lifecycle, mut params: BackupParams) -> Result<Plan, NotBegun> {
    if params.parent.is_some() {
        return Err(NotBegun::Bad("a cluster backup cannot take a parent: each member chooses its own".to_owned()));
    }
    params.cluster = false;
    let common = common_name(unix_millis());
    let pattern = backup::plan(lifecycle, params.clone(), None)?.manifest;
    Ok(Plan { params, common, pattern })
}

/// Runs the backups of all members.
pub(super) fn run(lifecycle: &Lifecycle, plan: &Plan, job: &Job) -> Ended {
    let mut parts: BTreeMap<NodeId, Part> = BTreeMap::new();
    for _ in 0..BACKUP_ROUNDS_MAX {
        let Some(view) = lifecycle.with_node(Node::view) else { return Ended::failed("the node is stopping") };
        let epoch = parts.values().filter_map(epoch_of).fold(view.epoch, u64::max);
        let members = members(&view);
        parts.retain(|node, _| members.contains(node));
        let is_old = |part: &Part| epoch_of(part).is_some_and(|of_part| of_part < epoch);
        let is_due = |node: &NodeId| parts.get(node).is_none_or(is_old);
        let due: Vec<NodeId> = members.iter().copied().filter(is_due).collect();
        if due.is_empty() && view.epoch == epoch {
            return conclude(plan, &view, &parts);
        }
        if due.is_empty() {
            // A member made its backup under a newer topology version than this node has seen. Wait for this node to
            // catch up.
            std::thread::sleep(JOB_LOOK_INTERVAL);
        }
        let mut hold = MoveHold::begin(lifecycle, members.into_iter().collect());
        parts.extend(make(lifecycle, plan, due, &mut hold, job));
        let held = hold.end();
        if job.is_cancelled() {
            let message =
                "the cluster backup was cancelled; the backups of the members that had finished are kept".to_owned();
            return Ended { state: JobState::Cancelled, message, result: None };
        }
        if let Some(view) = held.iter().chain([&view]).find(|view| are_all_of(view, &parts)) {
            return conclude(plan, view, &parts);
        }
    }
    Ended::failed("the cluster kept changing during the backup; retry when the changes are complete")
}

fn members(view: &ClusterView) -> BTreeSet<NodeId> {
    view.ring.nodes().iter().map(|node| node.id).filter(|node| !view.written_off.contains(node)).collect()
}

/// True if exactly the members of `view` were asked, and all their backups are of its epoch.
fn are_all_of(view: &ClusterView, parts: &BTreeMap<NodeId, Part>) -> bool {
    parts.keys().eq(&members(view)) && parts.values().filter_map(epoch_of).all(|epoch| epoch == view.epoch)
}

/// Starts a backup on each of `members`, and polls the jobs until they end.
fn make(
    lifecycle: &Lifecycle,
    plan: &Plan,
    members: Vec<NodeId>,
    hold: &mut MoveHold<'_>,
    job: &Job,
) -> Vec<(NodeId, Part)> {
    let shown = job.follow(members.len());
    let question = json!({ "order": plan.params, "common": plan.common });
    let begun = ask(lifecycle, CallKind::Backup, members.iter().map(|node| (*node, question.clone())));
    let (mut ended, mut running) = (Vec::new(), Vec::new());
    for ((node, answer), shown) in members.into_iter().zip(begun).zip(shown) {
        match answer.and_then(|answer| parse(&answer)) {
            Ok(AcceptedJob { job }) => {
                let now = Instant::now();
                running.push(Running { node, job, heard_at: now, progress: (ProgressReport::default(), now), shown });
            }
            Err(error) => ended.push((node, Err(error))),
        }
    }
    let mut is_told = false;
    while !running.is_empty() {
        std::thread::sleep(JOB_LOOK_INTERVAL);
        hold.renew(|node| running.iter().any(|running| running.node == node));
        let questions = |running: &[Running]| -> Vec<_> {
            running.iter().map(|running| (running.node, json!({ "job": running.job }))).collect()
        };
        if job.is_cancelled() && !is_told {
            is_told = true;
            // A member that misses the cancellation finishes its backup, which does no harm.
            let _ = ask(lifecycle, CallKind::CancelJob, questions(&running));
        }
        let mut answers = ask(lifecycle, CallKind::ShowJob, questions(&running)).into_iter();
        let mut next_report = || answers.next().map(|answer| parse(&answer?));
        running.retain_mut(|running| match next_report().and_then(|report| running.look(report)) {
            Some(part) => {
                ended.push((running.node, part));
                false
            }
            None => true,
        });
    }
    ended
}

fn parse<T: DeserializeOwned>(answer: &Value) -> Result<T, CallError> {
    decode(&answer.to_string()).map_err(|why| CallError::Refused(format!("the node's answer is invalid: {why}")))
}

/// A member's backup in progress.
struct Running {
    node: NodeId,
    job: u64,
    heard_at: Instant,
    /// The last reported progress of the member's backup, and when it last changed.
    progress: (ProgressReport, Instant),
    shown: Arc<JobProgress>,
}

impl Running {
    /// Processes the response to one poll of the member's backup job. Returns the job's result if it has ended.
    fn look(&mut self, answer: Result<JobReport, CallError>) -> Option<Part> {
        let job = match answer {
            Ok(job) => job,
            // Keep waiting after a missed poll, because the link to the member may recover soon.
            Err(CallError::Unanswered(_)) if self.heard_at.elapsed() < JOB_SILENCE_MAX => return None,
            Err(error) => return Some(Err(error)),
        };
        self.heard_at = Instant::now();
        let progress = &job.progress;
        if *progress != self.progress.0 {
            self.progress = (progress.clone(), Instant::now());
        }
        self.shown.done.store((progress.share * JobProgress::WHOLE as f64) as u64, Ordering::Relaxed);
        self.shown.keys.store(progress.keys, Ordering::Relaxed);
        self.shown.bytes.store(progress.bytes, Ordering::Relaxed);
        self.shown.is_held_back.store(job.message == super::job::HELD_BACK, Ordering::Relaxed);
        match job.state {
            // Give up on a stalled member, so that its failing disk or hanging mount does not hold up the other
            // members' backups.
            JobState::Running if BACKUP_STALL_MAX < self.progress.1.elapsed() => Some(Err(CallError::Refused(
                format!("the node's backup has made no progress for {BACKUP_STALL_MAX:?}"),
            ))),
            JobState::Running => None,
            JobState::Done | JobState::Damaged => Some(parse(&job.result.unwrap_or_default())),
            JobState::Failed | JobState::Cancelled => Some(Err(CallError::Refused(job.message))),
        }
    }
}

/// Returns the topology epoch in which a member's backup was made, or `None` if it is unknown.
fn epoch_of(part: &Part) -> Option<u64> {
    part.as_ref().ok()?.epoch
}

fn is_well(part: &Part) -> bool {
    match part {
        Ok(result) => result.losses.is_empty(),
        // An unreachable member is not an error by itself, because other replicas hold its keys too.
        Err(CallError::Unanswered(_)) => true,
        Err(CallError::Refused(_)) => false,
    }
}

/// Computes the final result of a cluster backup job, including whether any keys may be missing from it.
fn conclude(plan: &Plan, view: &ClusterView, parts: &BTreeMap<NodeId, Part>) -> Ended {
    let name = |node: &NodeId| view.ring.node(*node).map_or_else(|| node.to_string(), |node| node.name.clone());
    let made = parts.iter().filter_map(|(node, part)| Some((name(node), part.clone().ok()?)));
    let made: BTreeMap<String, BackupResult> = made.collect();
    let missing = parts.iter().filter_map(|(node, part)| Some((name(node), part.as_ref().err()?.to_string())));
    let missing: BTreeMap<String, String> = missing.collect();
    // Determine which keys may be missing, using the same logic as a restore.
    let cover = cover_of(view, None);
    let manifest =
        |node: &String| BackupManifest { node: node.clone(), cover: Some(cover.clone()), ..plan.pattern.clone() };
    let coverage = judge(&made.keys().map(manifest).collect::<Vec<_>>());
    // Count only member backups that report no data loss.
    let intact = made.iter().filter(|(_, result)| result.losses.is_empty());
    let intact: Vec<_> = intact.map(|(node, _)| manifest(node)).collect();
    let is_good = plan.params.keyspace.is_none() && !intact.is_empty() && judge(&intact).is_whole() == Some(true);
    if made.is_empty() {
        let why = missing.into_iter().map(|(node, why)| format!("{node}: {why}")).collect::<Vec<_>>().join("; ");
        return Ended::failed(format!("no member could make its backup: {why}"));
    }
    let is_well = parts.values().all(is_well) && coverage.is_whole() == Some(true);
    let state = if is_well { JobState::Done } else { JobState::Damaged };
    let message = coverage.lines().join("; ");
    let result = ClusterBackupResult {
        backup: plan.common.clone(),
        epoch: view.epoch,
        records: made.values().map(|result| result.records).sum(),
        bytes: made.values().map(|result| result.bytes).sum(),
        members: made,
        missing,
        whole: coverage.is_whole(),
        good: is_good,
        coverage,
    };
    Ended { state, message, result: Some(JobResult::ClusterBackup(result)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_progress_is_given_up() {
        let Some(long_ago) = Instant::now().checked_sub(BACKUP_STALL_MAX + JOB_SILENCE_MAX) else { return };
        let look = |keys: u64| {
            let progress = (ProgressReport { keys: 1, ..ProgressReport::default() }, long_ago);
            let mut running =
                Running { node: NodeId(1), job: 1, heard_at: Instant::now(), progress, shown: Arc::default() };
            let progress = ProgressReport { keys, ..ProgressReport::default() };
            running.look(Ok(JobReport { progress, ..Job::new(1, crate::jobs::JobKind::Backup).report() }))
        };
        assert!(matches!(look(1), Some(Err(CallError::Refused(_)))) && look(2).is_none());
    }
}
