//! Sends the calls whose bodies are JSON, and encodes their answers. An error is an object with the field `error`.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use rondo_protocol::node::NodeId;
use rondo_shards::{CallAnswer, CallFailure, Node};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::CallKind;
use crate::limits::CALL_WITHIN;
use crate::supervisor::Lifecycle;

/// The result of a handler.
pub(crate) type Answered = Result<Value, (StatusCode, String)>;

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

/// Calls the given members concurrently, which may include this node, and returns the answers in the same order.
pub(crate) fn ask(
    lifecycle: &Lifecycle,
    kind: CallKind,
    questions: impl IntoIterator<Item = (NodeId, Value)>,
) -> Vec<Result<Value, CallError>> {
    answers(questions.into_iter().map(|question| lifecycle.with_node(|node| call(node, kind, question))).collect())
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

/// Reads a request, or a field of it, for a handler.
pub(crate) fn parse<T: DeserializeOwned>(question: &Value) -> Result<T, (StatusCode, String)> {
    T::deserialize(question).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

pub(super) fn answer_of(answered: Answered) -> CallAnswer {
    let (status, body) = match answered {
        Ok(answer) => (StatusCode::OK, answer),
        Err((status, why)) => (status, json!({ "error": why })),
    };
    CallAnswer { status: status.as_u16(), body: body.to_string().into() }
}
