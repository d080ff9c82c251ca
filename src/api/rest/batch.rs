//! `POST /v1/batch`: many operations in one request.
//!
//! All operations are parsed before the first one runs. Each has its own result, in the same order, as if it were a
//! request of its own.

use std::fmt;

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use rondo_client::{Error, Operation, Outcome};
use rondo_common::operations::{Group, Step, WrittenOperation};
use rondo_common::text::{context_text, receipt_json};
use rondo_protocol::access::GuardedAction;
use rondo_protocol::text::to_utf8;
use serde::de::{IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::address::Parameters;
use super::json::{found_json, json_size};
use super::method::other_method;
use crate::api::execution::{BatchAnswer, Execution};
use crate::api::incoming::Received;
use crate::api::outgoing::body_of;
use crate::api::{Incoming, Problem, Rest};
use crate::http_server::NewWork;
use crate::limits::{API_OPERATION_BYTES, REST_BATCH_BYTES_MAX, REST_BATCH_OPERATIONS_MAX};

const SHORTEST_OPERATION: &str = r#"{"op":"get","key":""}"#;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Batch {
    operations: Operations,
}

/// The operations of a REST batch request. Operations beyond the maximum batch size are counted, but not decoded.
#[derive(Default, Debug)]
struct Operations {
    decoded: Vec<WrittenOperation>,
    skipped: usize,
}

pub(super) async fn serve(rest: &Rest, head: &Parts, body: &mut Incoming) -> Result<Response, Problem> {
    if head.method != Method::POST {
        return other_method(&head.method, "POST");
    }
    let parameters = Parameters::parse(head.uri.query())?;
    check_content(&head.headers)?;
    // Hold the body's memory reservation until the request ends. After the body is dropped, the reservation accounts
    // for the keys and values parsed from it.
    let Received { bytes, counted: _counted } = body.read(rest, head, REST_BATCH_BYTES_MAX).await?;
    rest.turns.wait(NewWork::Batch).await;
    let (mut space, until) = (rest.budget.reservation(), Instant::now() + parameters.timeout);
    let most = REST_BATCH_OPERATIONS_MAX.min(bytes.len() / SHORTEST_OPERATION.len());
    space.add(most * API_OPERATION_BYTES, until).await?;
    let steps = steps_of(&bytes)?;
    drop(bytes);
    let mut answer = BatchAnswer::new(steps.len(), b"{\"results\":[", json_size);
    space.settle(answer.memory());
    let mut execution =
        Execution { client: rest.client(head).await?, space, until, origin: head.extensions.get().cloned() };
    let (mut steps, mut separator) = (steps.into_iter().peekable(), "");
    while steps.peek().is_some() {
        let mut group = Group::default();
        while let Some(step) = steps.next_if(|step| group.has_room_for(step)) {
            group.add(step);
        }
        let keyspace = group.keyspace.as_deref().unwrap_or("default");
        let options = if group.is_read() { parameters.of_read(keyspace) } else { parameters.of_write(keyspace) };
        let encode = |index: usize, result| {
            let operation = &group.operations[index];
            let explain = |problem| rest.explain(problem, head, right_of(operation, keyspace));
            let json = result_json(operation, result, explain);
            format!("{}{json}", std::mem::replace(&mut separator, ",")).into_bytes()
        };
        execution.run_group(&group.operations, &options, &mut answer, encode).await;
    }
    answer.push(b"]}".to_vec());
    let kind = [(header::CONTENT_TYPE, "application/json")];
    Ok((kind, body_of(head, execution.space, answer.into_pieces(), None)).into_response())
}

impl<'de> Deserialize<'de> for Operations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Operations, D::Error> {
        deserializer.deserialize_seq(Operations::default())
    }
}

impl<'de> Visitor<'de> for Operations {
    type Value = Operations;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of operations")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Operations, A::Error> {
        while self.decoded.len() < REST_BATCH_OPERATIONS_MAX {
            let Some(operation) = list.next_element()? else { return Ok(self) };
            self.decoded.push(operation);
        }
        while list.next_element::<IgnoredAny>()?.is_some() {
            self.skipped += 1;
        }
        Ok(self)
    }
}

/// Checks that the request's content type is `application/json`. This stops requests from foreign web pages, because a
/// browser sends that type across origins only after a CORS preflight.
fn check_content(headers: &HeaderMap) -> Result<(), Problem> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next());
    if kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json")) {
        return Ok(());
    }
    let detail = "a batch must be JSON: send Content-Type: application/json";
    Err(Problem::bad(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_content", detail))
}

/// Parses the JSON body of a batch request, which may be a file that PowerShell has saved.
fn parse(body: &[u8]) -> Result<Batch, String> {
    let text = to_utf8(body).map_err(|error| error.to_string())?;
    let text = str::from_utf8(&text).map_err(|error| format!("{error}: send the batch as UTF-8"))?;
    serde_json::from_str(text).map_err(|error| error.to_string())
}

fn steps_of(body: &[u8]) -> Result<Vec<Step>, Problem> {
    let Operations { decoded, skipped } = parse(body).map_err(Problem::bad_request)?.operations;
    let count = decoded.len() + skipped;
    if REST_BATCH_OPERATIONS_MAX < count {
        let detail = format!("a batch has at most {REST_BATCH_OPERATIONS_MAX} operations, this one has {count}");
        return Err(Problem::bad(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail));
    }
    let step = |(index, operation): (usize, WrittenOperation)| {
        operation.step().map_err(|reason| Problem::bad_request(format!("operations[{index}]: {reason}")))
    };
    decoded.into_iter().enumerate().map(step).collect()
}

fn right_of<'a>(operation: &Operation, keyspace: &'a str) -> GuardedAction<'a> {
    match operation {
        Operation::Get { .. } => GuardedAction::Read(keyspace.as_bytes()),
        Operation::Put { .. } | Operation::Delete { .. } | Operation::Change { .. } => {
            GuardedAction::Write(keyspace.as_bytes())
        }
    }
}

fn result_json(
    operation: &Operation,
    result: Result<Outcome, Error>,
    explain: impl FnOnce(Problem) -> Problem,
) -> Value {
    match result {
        Ok(Outcome::Get(found)) if found.is_found() => {
            let mut json = found_json(&found);
            json["status"] = 200.into();
            json
        }
        Ok(Outcome::Get(found)) => Problem::not_found(&found.context).to_json(),
        Ok(Outcome::Change(change)) => json!({
            "status": 201,
            "context": context_text(&change.context),
            "receipt": receipt_json(&change.receipt),
        }),
        Ok(Outcome::Written(written)) => json!({
            "status": if matches!(operation, Operation::Delete { .. }) { 204 } else { 201 },
            "context": context_text(&written.context),
            "versions": written.versions,
            "receipt": receipt_json(&written.receipt),
        }),
        Err(error) if matches!(operation, Operation::Get { .. }) => explain(Problem::of_read(&error)).to_json(),
        Err(error) => explain(Problem::of_write(&error)).to_json(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_beyond_the_limit_are_counted_and_not_decoded() {
        let body = format!(r#"{{"operations":[{}]}}"#, [r#"{"op":"get"}"#; 5000].join(","));
        let Operations { decoded, skipped } = parse(body.as_bytes()).expect("it is JSON").operations;
        assert_eq!((decoded.len(), skipped), (REST_BATCH_OPERATIONS_MAX, 5000 - REST_BATCH_OPERATIONS_MAX));
        assert!(steps_of(body.as_bytes()).expect_err("too many").detail.ends_with("this one has 5000"));
    }

    #[test]
    fn a_batch_is_read_in_every_unicode_encoding() {
        let text = "\u{feff}{\"operations\": [{\"op\": \"get\", \"key\": \"gr\u{fc}n\"}]}";
        let utf16 = |bytes_of: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes_of).collect::<Vec<u8>>();
        for body in
            [text.as_bytes().to_vec(), text.as_bytes()[3..].to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            assert_eq!(steps_of(&body).expect("valid")[0].operation, Operation::get("gr\u{fc}n"));
        }
    }
}
