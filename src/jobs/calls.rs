//! RPCs that background jobs, such as cluster backups, send to other nodes. They use the existing node-to-node
//! connections, so an operator needs to reach only one node.
//!
//! A node answers calls one at a time. Long-running work is started as a job, which the caller polls.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use rondo_common::clock::unix_millis;
use rondo_protocol::node::NodeId;
use rondo_shards::{CallAnswer, CallFailure, IncomingCall, Node};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Jobs, NotBegun, check_target};
use crate::key_watch::KeyReport;
use crate::limits::{CALL_WITHIN, MOVE_HOLD_LEASE};
use crate::supervisor::Lifecycle;

/// The kinds of remote call that a job can make to another node. The numbers are part of the wire format, and
/// [`crate::standby`] has those from 10 to 13.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u16)]
pub(crate) enum CallKind {
    /// Starts a backup job on the called node. The JSON request holds the backup's parameters (`order`) and the cluster
    /// backup's name (`common`). The response holds the job's ID (`job`).
    Backup = 1,
    /// Returns the state of a job, in the same JSON as `/admin/jobs`. The request holds the job's ID in the field
    /// `job`.
    ShowJob = 2,
    /// Cancels a job on the called node. The JSON request holds the job's ID in the field `job`.
    CancelJob = 3,
    /// Returns the called node's encryption state as a [`KeyReport`]. The request is an empty JSON object.
    Keys = 4,
    /// Checks that the called node can write backups to the location in the request's field `to`. The response is an
    /// empty JSON object.
    CheckTarget = 5,
    /// Exchanges the times of the last backups. The called node merges the caller's `BackupRecord` into its own. It
    /// returns the merged record (`record`), whether it is coordinating a backup (`is_busy`), and its current time
    /// (`now`).
    BackupRecord = 6,
    /// Starts a job that removes expired backups. The request is a `PruneOrder`, and the response holds the job's ID in
    /// the field `job`.
    Prune = 7,
    /// Proves that the called node runs version 0.3.0 or later. Request and response are empty JSON objects.
    CheckVersion = 8,
    /// Asks for the called node's part of a report ([`crate::insight`]).
    Insight = 9,
    /// Delays the next step of a move while the request's field `is_held` is true. The response's field `lacks_snapshot`
    /// is true if a backup runs on the called node and has not taken its snapshot.
    HoldMove = 14,
}

/// The error of a failed call.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The node did not answer.
    #[error("{0}")]
    Unanswered(CallFailure),
    /// The node refused the call, or failed.
    #[error("{0}")]
    Refused(String),
}

/// Answers a call of the kind [`CallKind::Insight`].
type InsightService = dyn Fn(&Node, &Value) -> Result<Value, String> + Send;

type Answered = Result<Value, (StatusCode, String)>;

impl CallKind {
    const ALL: [CallKind; 10] = [
        CallKind::Backup,
        CallKind::ShowJob,
        CallKind::CancelJob,
        CallKind::Keys,
        CallKind::CheckTarget,
        CallKind::BackupRecord,
        CallKind::Prune,
        CallKind::CheckVersion,
        CallKind::Insight,
        CallKind::HoldMove,
    ];

    fn answer(self, question: &Value, jobs: &Jobs, insight: &InsightService) -> Answered {
        let id = question["job"].as_u64().unwrap_or_default();
        let no_job = || (StatusCode::NOT_FOUND, format!("there is no job {id}: was the node restarted?"));
        let refused = |why: NotBegun| (why.status(), why.to_string());
        match self {
            CallKind::Backup => {
                let common = question["common"].as_str().map(str::to_owned);
                Ok(json!({ "job": jobs.backup(parse(&question["order"])?, common).map_err(refused)? }))
            }
            CallKind::CheckTarget => {
                check_target(&jobs.lifecycle, parse(&question["to"])?).map(|()| json!({})).map_err(refused)
            }
            CallKind::BackupRecord => {
                jobs.backup_record.merge(&parse(question)?);
                Ok(json!({ "record": jobs.backup_record.get(), "is_busy": jobs.is_backing_up(), "now": unix_millis() }))
            }
            CallKind::Prune => Ok(json!({ "job": jobs.prune(parse(question)?).map_err(refused)? })),
            CallKind::CheckVersion => Ok(json!({})),
            CallKind::Insight => {
                let answer = jobs.lifecycle.with_node(|node| insight(node, question));
                answer
                    .unwrap_or_else(|| Err("the node is stopping".to_owned()))
                    .map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
            }
            CallKind::HoldMove => {
                let time = if parse(&question["is_held"])? { MOVE_HOLD_LEASE } else { Duration::ZERO };
                jobs.lifecycle.with_node(|node| node.hold_move(time));
                Ok(json!({ "lacks_snapshot": jobs.lacks_snapshot() }))
            }
            CallKind::ShowJob => jobs.find(id).map(|job| json!(job.report())).ok_or_else(no_job),
            CallKind::CancelJob => jobs.cancel(id).then(|| json!({})).ok_or_else(no_job),
            CallKind::Keys => {
                let report = jobs.lifecycle.with_node(KeyReport::of).map(|report| json!(report));
                report.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, "the node is stopping".to_owned()))
            }
        }
    }
}

fn parse<T: DeserializeOwned>(question: &Value) -> Result<T, (StatusCode, String)> {
    T::deserialize(question).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

/// Calls the given members concurrently, which may include this node, and returns the answers in the same order.
pub(crate) fn ask(
    lifecycle: &Lifecycle,
    kind: CallKind,
    questions: impl IntoIterator<Item = (NodeId, Value)>,
) -> Vec<Result<Value, CallError>> {
    answers(questions.into_iter().map(|question| lifecycle.with_node(|node| call(node, kind, question))).collect())
}

/// Like [`ask`], for a caller that holds the node.
pub(crate) fn ask_from(
    node: &Node,
    kind: CallKind,
    questions: impl IntoIterator<Item = (NodeId, Value)>,
) -> Vec<Result<Value, CallError>> {
    answers(questions.into_iter().map(|question| Some(call(node, kind, question))).collect())
}

/// Sends `question` to all `members`, and runs `meanwhile` before it waits for their answers.
pub(crate) fn ask_meanwhile<T>(
    node: &Node,
    (kind, within): (CallKind, Duration),
    (members, question): (&[NodeId], &Value),
    meanwhile: impl FnOnce() -> T,
) -> (T, Vec<Result<Value, CallError>>) {
    let until = Instant::now() + within;
    let calls: Vec<_> =
        members.iter().map(|to| node.call(*to, kind as u16, question.to_string().into(), within)).collect();
    let answer = |call: PendingCall| {
        read(call.recv_deadline(until).unwrap_or(Err(CallFailure::NoAnswer)).map_err(CallError::Unanswered)?)
    };
    (meanwhile(), calls.into_iter().map(answer).collect())
}

type PendingCall = flume::Receiver<Result<CallAnswer, CallFailure>>;

fn call(node: &Node, kind: CallKind, (to, question): (NodeId, Value)) -> PendingCall {
    node.call(to, kind as u16, question.to_string().into(), CALL_WITHIN)
}

/// Waits for the answers. `None` is a call that was not made, because this node is stopping.
fn answers(calls: Vec<Option<PendingCall>>) -> Vec<Result<Value, CallError>> {
    let answer = |call: Option<PendingCall>| {
        // The local node enforces `CALL_WITHIN` itself. This longer timeout matters only if the node is shutting down.
        let outcome = call.and_then(|call| call.recv_timeout(CALL_WITHIN + Duration::from_secs(2)).ok());
        read(outcome.unwrap_or(Err(CallFailure::NoAnswer)).map_err(CallError::Unanswered)?)
    };
    calls.into_iter().map(answer).collect()
}

fn read(CallAnswer { status, body }: CallAnswer) -> Result<Value, CallError> {
    let answer: Value = serde_json::from_slice(&body)
        .map_err(|error| CallError::Refused(format!("the node returned {status} with invalid JSON: {error}")))?;
    match status {
        200..=299 => Ok(answer),
        _ => Err(CallError::Refused(answer["error"].as_str().unwrap_or("no reason was given").to_owned())),
    }
}

/// Spawns a thread that answers calls from other nodes until this node stops.
pub(crate) fn serve(
    calls: flume::Receiver<IncomingCall>,
    lifecycle: Arc<Lifecycle>,
    jobs: Arc<Jobs>,
    insight: Box<InsightService>,
) -> io::Result<()> {
    let serve = move || {
        for call in calls {
            let answer = answer(&call, &jobs, &*insight);
            lifecycle.with_node(|node| node.answer(&call, answer));
        }
    };
    std::thread::Builder::new().name("calls".to_owned()).spawn(serve).map(drop)
}

fn answer(call: &IncomingCall, jobs: &Jobs, insight: &InsightService) -> CallAnswer {
    let kind = CallKind::ALL.into_iter().find(|kind| *kind as u16 == call.kind);
    let answered = match (kind, serde_json::from_slice(&call.body)) {
        (Some(kind), Ok(question)) => kind.answer(&question, jobs, insight),
        (None, _) => {
            let why = "that node runs a version of rondo that does not support this request: upgrade it".to_owned();
            Err((StatusCode::NOT_IMPLEMENTED, why))
        }
        (_, Err(error)) => Err((StatusCode::BAD_REQUEST, format!("the request is not valid JSON: {error}"))),
    };
    let (status, body) = match answered {
        Ok(answer) => (StatusCode::OK, answer),
        Err((status, why)) => (status, json!({ "error": why })),
    };
    CallAnswer { status: status.as_u16(), body: body.to_string().into() }
}
