//! Starts, lists and cancels jobs over the admin port.

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use rondo_common::admin_api::Route;
use rondo_common::admin_api::jobs::{
    AcceptedJob, BACKUP, BackupParams, CANCEL_JOB, JOBS, REPAIR, RepairParams, SCRUB, ScrubParams,
};
use rondo_protocol::access::GuardedAction;

use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, refusal};
use crate::http_server::Caller;
use crate::jobs::NotBegun;

/// The response to a job request: 202 Accepted with the job's ID, or a refusal.
type Accepted = Result<(StatusCode, Response), Refusal>;

/// Handles `GET /admin/jobs`: lists the node's jobs. It hides the keys that the caller may not read.
pub(super) async fn list(State(admin): State<Admin>, Extension(caller): Extension<Caller>) -> Response {
    let view = admin.lifecycle.with_node(|node| node.view());
    let may_read = |keyspace: &str| {
        let read = GuardedAction::Read(keyspace.as_bytes());
        caller.principal.is_none_or(|user| view.as_ref().is_some_and(|view| view.access.allows(user, read)))
    };
    JOBS.respond(&admin.jobs.list_for(&may_read))
}

/// Handles `POST /admin/backup`: starts a backup job.
pub(super) async fn backup(State(admin): State<Admin>, Params(params): Params<BackupParams>) -> Accepted {
    begin(BACKUP, move || admin.jobs.backup(params, None)).await
}

/// Handles `POST /admin/scrub`: starts a scrub job.
pub(super) async fn scrub(State(admin): State<Admin>, Params(params): Params<ScrubParams>) -> Accepted {
    begin(SCRUB, move || admin.jobs.scrub(params)).await
}

/// Handles `POST /admin/repair`: starts a repair job.
pub(super) async fn repair(State(admin): State<Admin>, Params(params): Params<RepairParams>) -> Accepted {
    begin(REPAIR, move || admin.jobs.repair(&params)).await
}

/// Handles `POST /admin/jobs/ID/cancel`: cancels a job.
pub(super) async fn cancel(State(admin): State<Admin>, Path(id): Path<u64>) -> Accepted {
    let is_found = admin.jobs.cancel(id);
    is_found
        .then(|| accepted(&CANCEL_JOB, id))
        .ok_or_else(|| refusal(StatusCode::NOT_FOUND, format!("there is no job {id}")))
}

async fn begin<Q>(
    route: Route<Q, AcceptedJob>,
    begin: impl FnOnce() -> Result<u64, NotBegun> + Send + 'static,
) -> Accepted {
    // Starting a job accesses the file system, so use a blocking thread. Health probes and metric scrapes must not wait
    // for it.
    let begun = tokio::task::spawn_blocking(begin).await;
    let begun = begun.unwrap_or_else(|error| Err(NotBegun::NotNow(error.to_string())));
    begun.map(|job| accepted(&route, job)).map_err(|why| refusal(why.status(), why))
}

fn accepted<Q>(route: &Route<Q, AcceptedJob>, job: u64) -> (StatusCode, Response) {
    (StatusCode::ACCEPTED, route.respond(&AcceptedJob { job }))
}
