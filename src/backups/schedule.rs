//! Runs the scheduled backups of the cluster, and prunes old backups after each successful one.
//!
//! Any member can start a scheduled backup. To avoid duplicates, the reachable members act in name order: the first
//! starts a backup when it is due, and each later member waits [`BACKUP_TURN`] longer than the one before it. Before a
//! member starts a backup, it asks the others for the times of their last backups. It also waits if one of them is
//! making a backup. Two members that cannot reach each other may both start a backup, which is harmless.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use rondo_common::admin_api::jobs::BackupParams;
use rondo_common::backups::Location;
use rondo_common::backups::retention::Retention;
use rondo_common::clock::unix_millis;
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{BackupAge, BackupSchedule};
use rondo_shards::{Node, NodeStatus, PeriodicThread, Phase};
use serde_json::{Value, json};

use super::record::believed;
use super::{BackupRecord, RecordFile};
use crate::calls::CallKind;
use crate::calls::json::ask;
use crate::jobs::{Ended, Jobs, PruneParams};
use crate::limits::{
    BACKUP_CLOCK_AHEAD_MAX, BACKUP_GRACE, BACKUP_RETRY_AFTER, BACKUP_SCHEDULE_LOOK_INTERVAL, BACKUP_TURN,
};
use crate::supervisor::Lifecycle;

struct Scheduler {
    lifecycle: Arc<Lifecycle>,
    jobs: Arc<Jobs>,
    /// The cached backup schedule, with the epoch from which it was read.
    schedule: (Option<u64>, Option<BackupSchedule>),
    /// The members that were reachable at the last check. When another member becomes reachable, this node exchanges
    /// the times of the last backups with it.
    reachable: BTreeSet<NodeId>,
    /// The job ID and start time of the running scheduled backup, if this node started it.
    running: Option<(u64, u64)>,
    /// When this member last postponed a scheduled backup, for example because another backup was in progress.
    found_busy: Option<Instant>,
}

/// Spawns the thread that starts scheduled backups when they are due. It runs until the node has stopped.
pub(crate) fn start(lifecycle: Arc<Lifecycle>, jobs: Arc<Jobs>) -> io::Result<()> {
    lifecycle.with_node(|node| jobs.backup_record().open(node.data()));
    let (schedule, reachable) = ((None, None), BTreeSet::new());
    let mut scheduler = Scheduler { lifecycle, jobs, schedule, reachable, running: None, found_busy: None };
    let look = move || {
        let Some(status) = scheduler.lifecycle.with_node(Node::status) else { return ControlFlow::Break(()) };
        scheduler.look(&status);
        ControlFlow::Continue(())
    };
    PeriodicThread::start_at_once("backup-schedule", BACKUP_SCHEDULE_LOOK_INTERVAL, look).map(PeriodicThread::detach)
}

/// Merges `news` into this member's record of the cluster's last backups, and sends the result to the reachable
/// members.
pub(crate) fn announce(lifecycle: &Lifecycle, record: &RecordFile, news: &BackupRecord) {
    record.merge(news);
    exchange(lifecycle, record, &lifecycle.with_node(|node| reachable_peers(&node.status())).unwrap_or_default());
}

/// Exchanges backup records with `peers`, merging theirs into this member's. Returns the peers' responses.
fn exchange(lifecycle: &Lifecycle, record: &RecordFile, peers: &BTreeSet<NodeId>) -> Vec<Value> {
    let question = json!(record.get());
    let answers = ask(lifecycle, CallKind::BackupRecord, peers.iter().map(|peer| (*peer, question.clone())));
    let answers: Vec<Value> = answers.into_iter().flatten().collect();
    answers
        .iter()
        .for_each(|answer| record.merge(&serde_json::from_value(answer["record"].clone()).unwrap_or_default()));
    answers
}

/// True if this node must postpone a scheduled backup, based on its peers' `answers`. It postpones if a peer is already
/// coordinating a backup. It also postpones if its clock (`now`) is far from most peers' clocks, because it would then
/// make backups that are not due, and prune some that have not expired.
fn must_wait(answers: &[Value], now: u64) -> bool {
    let is_far = |time: u64| BACKUP_CLOCK_AHEAD_MAX.as_millis() < u128::from(time.abs_diff(now));
    let far = answers.iter().filter(|answer| answer["now"].as_u64().is_some_and(is_far)).count();
    answers.iter().any(|answer| answer["is_busy"] == true) || answers.len() < 2 * far
}

/// Returns `schedule` without its start time if that is in the future. A schedule that was set by a wrong clock would
/// otherwise be neither due nor overdue until then.
pub(crate) fn as_of(schedule: &BackupSchedule, now: u64) -> BackupSchedule {
    BackupSchedule { since_millis: believed(schedule.since_millis, now), ..schedule.clone() }
}

fn reachable_peers(status: &NodeStatus) -> BTreeSet<NodeId> {
    status.peers.iter().filter(|peer| peer.is_up).map(|peer| peer.node).collect()
}

impl Scheduler {
    fn look(&mut self, status: &NodeStatus) {
        if self.schedule.0 != Some(status.view.epoch)
            && let Some(topology) = self.lifecycle.with_node(Node::topology).flatten()
        {
            self.schedule = (Some(topology.epoch), topology.backups);
        }
        self.publish_age();
        let known = std::mem::replace(&mut self.reachable, reachable_peers(status));
        exchange(&self.lifecycle, self.jobs.backup_record(), &self.reachable.difference(&known).copied().collect());
        match (self.running, self.schedule.1.clone()) {
            (Some((job, began_at)), _) => self.follow(job, began_at, status),
            (None, Some(schedule)) if self.may_begin(&schedule, status) => self.begin(&schedule, status),
            (None, _) => {}
        }
    }

    fn publish_age(&self) {
        let record = self.jobs.backup_record().get();
        let schedule = self.schedule.1.as_ref().map(|schedule| as_of(schedule, unix_millis()));
        let overdue_at = schedule.map_or(0, |schedule| schedule.overdue_at(record.scheduled_at, BACKUP_GRACE));
        let age = BackupAge { good_at: record.good_at / 1000, overdue_at: overdue_at / 1000 };
        self.lifecycle.with_node(|node| node.set_backup_age(age));
    }

    fn may_begin(&mut self, schedule: &BackupSchedule, status: &NodeStatus) -> bool {
        // A backup ends with the node that coordinates it.
        if status.phase != Phase::Serving {
            return false;
        }
        // Just after startup, wait until the node knows which members are reachable. That determines which member
        // starts the backup.
        let knows_others = BACKUP_TURN <= status.uptime || status.peers.iter().all(|peer| peer.is_up);
        let others: Vec<&str> = status.peers.iter().filter(|peer| peer.is_up).map(|peer| &*peer.name).collect();
        let record = self.jobs.backup_record();
        let is_due = || is_turn_of(&status.name, &others, schedule, &record.get(), unix_millis());
        if !knows_others || self.found_busy.is_some_and(|at| at.elapsed() < BACKUP_TURN) || !is_due() {
            return false;
        }
        let is_busy =
            must_wait(&exchange(&self.lifecycle, record, &self.reachable), unix_millis()) || self.jobs.is_backing_up();
        self.found_busy = is_busy.then(Instant::now);
        !is_busy && is_due()
    }

    fn begin(&mut self, schedule: &BackupSchedule, status: &NodeStatus) {
        let began_at = unix_millis();
        let params = location_of(schedule).map(|to| BackupParams::scheduled(to, schedule.full_every_seconds));
        match params.and_then(|params| self.jobs.backup(params, None).map_err(|why| why.to_string())) {
            Ok(job) => self.running = Some((job, began_at)),
            Err(failure) => self.note_failure(&failure, status),
        }
    }

    fn follow(&mut self, job: u64, began_at: u64, status: &NodeStatus) {
        // A job that is forgotten has ended, with an unknown result.
        let forgotten = || Some(Ended::failed("its result is no longer known"));
        let Some(ended) = self.jobs.find(job).map_or_else(forgotten, |job| job.ended()) else { return };
        self.running = None;
        if !ended.is_good_backup() {
            return self.note_failure(&ended.backup_problems().join("; "), status);
        }
        self.note(&BackupRecord { scheduled_at: began_at, ..BackupRecord::default() });
        if let Some(schedule) = &self.schedule.1 {
            self.prune(schedule, began_at, status);
        }
    }

    fn note_failure(&self, failure: &str, status: &NodeStatus) {
        tracing::warn!(failure, "the scheduled backup failed; it will be retried");
        self.note(&BackupRecord::of_failure(&status.name, failure));
    }

    fn note(&self, news: &BackupRecord) {
        announce(&self.lifecycle, self.jobs.backup_record(), news);
    }

    /// Starts removing expired backups after a scheduled backup has succeeded. `began_at` is the start time of that
    /// backup, and the retention period counts back from it. The new backup and all later ones are therefore kept.
    ///
    /// If the destination is a directory, each reachable member prunes its own directory. An S3 bucket is pruned only
    /// by this node.
    fn prune(&self, schedule: &BackupSchedule, began_at: u64, status: &NodeStatus) {
        let Ok(to) = location_of(schedule) else { return };
        let others = self.reachable.iter().copied().filter(|_| matches!(to, Location::Directory(_)));
        let params = json!(PruneParams::new(to.clone(), Retention::of_schedule(schedule, began_at)));
        let questions = others.chain([status.node]).map(|member| (member, params.clone()));
        for error in ask(&self.lifecycle, CallKind::Prune, questions).into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "a node did not start deleting its expired backups; retrying after the next backup");
        }
    }
}

fn location_of(schedule: &BackupSchedule) -> Result<Location, String> {
    Location::try_from(PathBuf::from(&schedule.to))
}

/// True if `member` should start the scheduled backup at `now`.
///
/// To avoid duplicate backups, the members are sorted by name, and each waits `BACKUP_TURN` longer than the previous
/// one. If a member's backup has failed, the list is rotated to put that member last.
pub(super) fn is_turn_of(
    member: &str,
    others: &[&str],
    schedule: &BackupSchedule,
    record: &BackupRecord,
    now: u64,
) -> bool {
    let (schedule, record) = (as_of(schedule, now), record.as_of(now));
    let has_failed = record.scheduled_at.max(schedule.since_millis) < record.failed_at;
    let place = |name: &str| (has_failed && name <= record.failed_on.as_str(), name.to_owned());
    let turns = others.iter().filter(|other| place(other) < place(member)).count() as u64;
    let time = now.saturating_sub(turns * BACKUP_TURN.as_millis() as u64);
    let retry_after = schedule.every_seconds.min(BACKUP_RETRY_AFTER.as_secs()) * 1000;
    let due_since = schedule.due_since(time);
    (record.scheduled_at + 1..=time).contains(&due_since) && !(has_failed && time < record.failed_at + retry_after)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    /// Simulates three hours of an hourly schedule. Returns the minute and the member of each attempt.
    fn attempts(reachable: &[&'static str], acts: impl Fn(&str) -> Option<bool>) -> Vec<(u64, &'static str)> {
        let (to, since_millis) = (String::new(), 30 * MINUTE);
        let schedule = BackupSchedule {
            to,
            every_seconds: 3600,
            offset_seconds: 0,
            full_every_seconds: 0,
            keep_seconds: 1,
            since_millis,
        };
        let (mut record, mut attempts) = (BackupRecord::default(), Vec::new());
        for now in (since_millis..180 * MINUTE).step_by(1000) {
            for member in reachable.iter().rev() {
                let Some(succeeds) = acts(member).filter(|_| is_turn_of(member, reachable, &schedule, &record, now))
                else {
                    continue;
                };
                attempts.push((now / MINUTE, *member));
                match succeeds {
                    true => record.scheduled_at = now,
                    false => (record.failed_at, record.failed_on) = (now + 1, (*member).to_owned()),
                }
            }
        }
        attempts
    }

    #[test]
    fn a_member_whose_clock_is_wrong_begins_no_backup() {
        let waits = |minutes: &[u64]| {
            must_wait(&minutes.iter().map(|time| json!({ "now": time * MINUTE })).collect::<Vec<_>>(), 100 * MINUTE)
        };
        assert_eq!([&[][..], &[99, 101], &[99, 1], &[1, 1], &[1]].map(waits), [false, false, false, true, true]);
        assert!(waits(&[200, 200]));
    }

    #[test]
    fn one_member_makes_each_backup_and_the_next_takes_over() {
        assert_eq!(attempts(&["a", "b", "c"], |_| Some(true)), [(30, "a"), (60, "a"), (120, "a")]);
        let stalled = attempts(&["a", "b", "c"], |member| (member != "a").then_some(true));
        assert_eq!(stalled, [(30, "b"), (60, "b"), (120, "b")]);
        let failing = attempts(&["a", "b", "c"], |member| Some(member != "a"));
        assert_eq!(failing, [(30, "a"), (35, "b"), (60, "a"), (65, "b"), (120, "a"), (125, "b")]);
    }
}
