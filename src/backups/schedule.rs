//! The timer that runs the scheduled backups of the cluster, and prunes old backups. [`super::turns`] decides.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use rondo_common::admin_api::jobs::BackupParams;
use rondo_common::backups::Location;
use rondo_common::backups::retention::Retention;
use rondo_common::clock::unix_millis;
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{BackupAge, BackupSchedule};
use rondo_shards::{IntervalTimer, Node, NodeStatus, Phase};
use serde_json::{Value, json};

use super::turns::{BackupTurns, PeerAnswer, ScheduleAction, ScheduleEvent, ScheduleFacts, as_of};
use super::{BackupRecord, RecordFile};
use crate::calls::CallKind;
use crate::calls::json::ask;
use crate::jobs::{Ended, Jobs, PruneParams};
use crate::limits::{BACKUP_GRACE, BACKUP_SCHEDULE_LOOK_INTERVAL};
use crate::supervisor::Lifecycle;

struct Scheduler {
    lifecycle: Arc<Lifecycle>,
    jobs: Arc<Jobs>,
    /// The cached backup schedule, with the epoch from which it was read.
    schedule: (Option<u64>, Option<BackupSchedule>),
    turns: BackupTurns,
}

/// Starts the timer that begins scheduled backups when they are due. It runs until the node has stopped.
pub(crate) fn start(lifecycle: Arc<Lifecycle>, jobs: Arc<Jobs>) -> io::Result<()> {
    lifecycle.with_node(|node| jobs.backup_record().open(node.data()));
    let mut scheduler = Scheduler { lifecycle, jobs, schedule: (None, None), turns: BackupTurns::default() };
    let look = move || {
        let Some(status) = scheduler.lifecycle.with_node(Node::status) else { return ControlFlow::Break(()) };
        scheduler.look(&status);
        ControlFlow::Continue(())
    };
    IntervalTimer::start_at_once("backup-schedule", BACKUP_SCHEDULE_LOOK_INTERVAL, look).map(IntervalTimer::detach)
}

/// Merges `news` into this member's record of the cluster's last backups, and sends the result to the reachable
/// members.
pub(crate) fn announce(lifecycle: &Lifecycle, record: &RecordFile, news: &BackupRecord) {
    record.merge(news);
    exchange(lifecycle, record, &lifecycle.with_node(|node| reachable_peers(&node.status())).unwrap_or_default());
}

/// Exchanges backup records with `peers`, merging theirs into this member's. Returns the peers' responses.
fn exchange(lifecycle: &Lifecycle, record: &RecordFile, peers: &BTreeSet<NodeId>) -> Vec<PeerAnswer> {
    let question = json!(record.get());
    let answers = ask(lifecycle, CallKind::BackupRecord, peers.iter().map(|peer| (*peer, question.clone())));
    let take = |answer: Value| {
        record.merge(&serde_json::from_value(answer["record"].clone()).unwrap_or_default());
        Some(PeerAnswer { is_busy: answer["is_busy"] == true, now: answer["now"].as_u64()? })
    };
    answers.into_iter().flatten().filter_map(take).collect()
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
        let mut events = vec![ScheduleEvent::Tick];
        while let Some(event) = events.pop() {
            let facts = self.facts(status);
            let actions = self.turns.handle(event, &facts);
            events.extend(actions.into_iter().filter_map(|action| self.perform(action, status)));
        }
    }

    fn publish_age(&self) {
        let record = self.jobs.backup_record().get();
        let schedule = self.schedule.1.as_ref().map(|schedule| as_of(schedule, unix_millis()));
        let overdue_at = schedule.map_or(0, |schedule| schedule.overdue_at(record.scheduled_at, BACKUP_GRACE));
        let age = BackupAge { good_at: record.good_at / 1000, overdue_at: overdue_at / 1000 };
        self.lifecycle.with_node(|node| node.set_backup_age(age));
    }

    fn facts(&self, status: &NodeStatus) -> ScheduleFacts {
        let reachable = status.peers.iter().filter(|peer| peer.is_up);
        ScheduleFacts {
            name: status.name.clone(),
            is_serving: status.phase == Phase::Serving,
            is_backing_up: self.jobs.is_backing_up(),
            uptime: status.uptime,
            now: unix_millis(),
            reachable: reachable.map(|peer| (peer.node, peer.name.clone())).collect(),
            reaches_all: status.peers.iter().all(|peer| peer.is_up),
            schedule: self.schedule.1.clone(),
            record: self.jobs.backup_record().get(),
        }
    }

    fn perform(&self, action: ScheduleAction, status: &NodeStatus) -> Option<ScheduleEvent> {
        let record = self.jobs.backup_record();
        match action {
            ScheduleAction::Exchange(peers) => drop(exchange(&self.lifecycle, record, &peers)),
            ScheduleAction::Consult(peers) => {
                return Some(ScheduleEvent::Consulted(exchange(&self.lifecycle, record, &peers)));
            }
            ScheduleAction::Begin(schedule) => return Some(self.begin(&schedule)),
            ScheduleAction::Follow(job) => return self.outcome_of(job).map(ScheduleEvent::Ended),
            ScheduleAction::Announce(news) => {
                if news.failed_at != 0 {
                    tracing::warn!(failure = news.failure, "the scheduled backup failed; it will be retried");
                }
                announce(&self.lifecycle, record, &news);
            }
            ScheduleAction::Prune { schedule, began_at } => self.prune(&schedule, began_at, status),
        }
        None
    }

    fn begin(&self, schedule: &BackupSchedule) -> ScheduleEvent {
        let began_at = unix_millis();
        let params = location_of(schedule).map(|to| BackupParams::scheduled(to, schedule.full_every_seconds));
        let job = params.and_then(|params| self.jobs.backup(params, None).map_err(|why| why.to_string()));
        ScheduleEvent::Begun { job, began_at }
    }

    /// Returns `None` while the job runs.
    fn outcome_of(&self, job: u64) -> Option<Result<(), String>> {
        // A job that is forgotten has ended, with an unknown result.
        let forgotten = || Some(Ended::failed("its result is no longer known"));
        let ended = self.jobs.find(job).map_or_else(forgotten, |job| job.ended())?;
        Some(if ended.is_good_backup() { Ok(()) } else { Err(ended.backup_problems().join("; ")) })
    }

    /// Starts removing expired backups. If the destination is a directory, each reachable member prunes its own
    /// directory. An S3 bucket is pruned only by this node.
    fn prune(&self, schedule: &BackupSchedule, began_at: u64, status: &NodeStatus) {
        let Ok(to) = location_of(schedule) else { return };
        let others = reachable_peers(status).into_iter().filter(|_| matches!(to, Location::Directory(_)));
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
