//! `/admin/backup/schedule`: shows, sets and removes the backup schedule of the cluster.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rondo_common::admin_api::backups::{SCHEDULE, SET_SCHEDULE, ScheduleParams, ScheduleReport, ScheduleSettings};
use rondo_common::backups::{Location, last_backup};
use rondo_common::clock::unix_millis;
use rondo_protocol::topology::{BackupSchedule, TopologyChange};
use rondo_shards::Node;
use serde_json::{Value, json};

use super::cluster::decide;
use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, conflict, refusal, silent};
use crate::backups::BackupRecord;
use crate::backups::turns::as_of;
use crate::calls::CallKind;
use crate::calls::json::{CallError, ask};
use crate::jobs::check_target;
use crate::limits::{BACKUP_FULL_EVERY, BACKUP_SCHEDULE_TIME_MAX};
use crate::supervisor::Lifecycle;

/// Handles `GET /admin/backup/schedule`: returns the backup schedule and the state of the backups.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    let record = admin.jobs.backup_record().get();
    admin.ask_shards(move |node| report(node, &record).map(|report| SCHEDULE.respond(&report))).await
}

/// Handles `POST /admin/backup/schedule`: sets or removes the backup schedule.
pub(super) async fn change(State(admin): State<Admin>, Params(params): Params<ScheduleParams>) -> Response {
    admin.lifecycle.recovered().await;
    let (lifecycle, record) = (admin.lifecycle.clone(), admin.jobs.backup_record().get());
    let change = match tokio::task::spawn_blocking(move || checked(&lifecycle, params)).await {
        Ok(Ok(change)) => change,
        Ok(Err(refused)) => return refused.into_response(),
        Err(error) => return refusal(StatusCode::INTERNAL_SERVER_ERROR, error).into_response(),
    };
    let set = move |node: &Node| decide(node, change).and_then(|_| report(node, &record));
    admin.ask_shards(move |node| set(node).map(|report| SET_SCHEDULE.respond(&report))).await
}

/// Validates a request to change the backup schedule. The intervals and the retention must be consistent, and the
/// members must be able to write to the backup target.
fn checked(lifecycle: &Lifecycle, params: ScheduleParams) -> Result<TopologyChange, Refusal> {
    let ScheduleParams::Set { to, every_seconds, keep_seconds, at_seconds, full_every_seconds } = params else {
        return Ok(TopologyChange::SetBackups(None));
    };
    let bad = |why: &str| Err(refusal(StatusCode::BAD_REQUEST, why));
    let full_every_seconds = full_every_seconds.unwrap_or(BACKUP_FULL_EVERY.as_secs().min(keep_seconds.div_ceil(2)));
    let is_time = |seconds: &u64| (1..=BACKUP_SCHEDULE_TIME_MAX.as_secs()).contains(seconds);
    if ![every_seconds, keep_seconds, full_every_seconds].iter().all(is_time) {
        return bad("the intervals and the retention must be between 1 second and 100 years; nothing was changed");
    }
    if keep_seconds < every_seconds {
        return bad("the retention is shorter than the interval; keep backups at least until the next one is made");
    }
    if usize::from(u8::MAX) < to.to_string().len() {
        return bad("the path or URL of the backup target has more than 255 bytes; choose a shorter one");
    }
    check_members(lifecycle, &to)?;
    let (to, offset_seconds, since_millis) = (to.to_string(), at_seconds % every_seconds, unix_millis());
    let schedule = BackupSchedule { to, every_seconds, offset_seconds, full_every_seconds, keep_seconds, since_millis };
    Ok(TopologyChange::SetBackups(Some(schedule)))
}

/// Checks that the cluster's members can write backups to `to`. Members that are down are skipped.
fn check_members(lifecycle: &Lifecycle, to: &Location) -> Result<(), Refusal> {
    // Check the backup target from this node before asking the others. The check initialises a new backup repository,
    // and only one member should do that.
    check_target(lifecycle, to.clone()).map_err(|why| refusal(why.status(), why))?;
    let status = lifecycle.with_node(Node::status).ok_or_else(silent)?;
    let peers: Vec<_> = status.peers.iter().filter(|peer| peer.is_up).collect();
    let answers = ask(lifecycle, CallKind::CheckTarget, peers.iter().map(|peer| (peer.node, json!({ "to": to }))));
    let problem = |(peer, answer): (&&rondo_shards::PeerStatus, Result<Value, CallError>)| {
        answer.err().map(|error| format!("{}: {error}", peer.name))
    };
    let problems: Vec<String> = peers.iter().zip(answers).filter_map(problem).collect();
    match problems.is_empty() {
        true => Ok(()),
        false => Err(conflict(format!(
            "nothing was changed, because not all members can back up to {to}: {}",
            problems.join("; ")
        ))),
    }
}

fn report(node: &Node, record: &BackupRecord) -> Result<ScheduleReport, Refusal> {
    let schedule = node.topology().ok_or_else(silent)?.backups.map(|schedule| as_of(&schedule, unix_millis()));
    let has_failed = |schedule: &BackupSchedule| record.scheduled_at.max(schedule.since_millis) < record.failed_at;
    Ok(ScheduleReport {
        failure: schedule.as_ref().is_some_and(has_failed).then(|| record.failure.clone()),
        schedule: schedule.map(|schedule| ScheduleSettings {
            to: schedule.to,
            every_seconds: schedule.every_seconds,
            at_seconds: schedule.offset_seconds,
            full_every_seconds: schedule.full_every_seconds,
            keep_seconds: schedule.keep_seconds,
        }),
        backup: last_backup(node.status().backup_age),
    })
}
