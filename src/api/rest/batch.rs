//! `POST /v1/batch`: many operations in one request.
//!
//! All operations are parsed before the first one runs. Each has its own result, in the same order, as if it were a request of its own.

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use rondo_client::{Error, Operation, Outcome, Refusal};
use rondo_command_line::read_text;
use rondo_protocol::access::Action;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::address::Parameters;
use super::keys;
use crate::api::{Incoming, Problem, Rest, other_method};
use crate::cli::data::receipt_json;
use crate::cli::text::context_text;
use crate::limits::{
    REST_BATCH_ANSWER_BYTES, REST_BATCH_BYTES_MAX, REST_BATCH_OPERATIONS_MAX, REST_BATCH_READS_AT_ONCE,
};
use crate::operations::{Group, Step, WrittenOperation};

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Batch {
    operations: Vec<WrittenOperation>,
}

pub(in crate::api) async fn serve(rest: &Rest, head: &Parts, body: &mut Incoming) -> Result<Response, Problem> {
    if head.method != Method::POST {
        return other_method(&head.method, "POST");
    }
    let parameters = Parameters::parse(head.uri.query())?;
    check_content(&head.headers)?;
    // Counted until the end, for the operations are made of it.
    let body = rest.budget.read(head, body, REST_BATCH_BYTES_MAX).await?;
    let mut steps = steps_of(&body)?.into_iter().peekable();
    // What is done cannot be refused for want of room afterwards.
    let room = rest.budget.room(REST_BATCH_ANSWER_BYTES).await?;
    let client = rest.client(head).await?;
    let until = Instant::now() + parameters.timeout;
    let mut answer = String::from("{\"results\":[");
    while steps.peek().is_some() {
        let mut group = Group::default();
        while let Some(step) = steps.next_if(|step| group.has_room_for(step)) {
            group.add(step);
        }
        let is_read = group.is_read();
        let keyspace = group.keyspace.as_deref().unwrap_or("default");
        let (options, at_once) = match is_read {
            true => (parameters.of_read(keyspace), REST_BATCH_READS_AT_ONCE),
            false => (parameters.of_write(keyspace), group.operations.len()),
        };
        for operations in group.operations.chunks(at_once) {
            let left = until.saturating_duration_since(Instant::now());
            let none = |error| vec![Err(error); operations.len()];
            let results = if left.is_zero() {
                none(Error::NotSent)
            } else if is_read && REST_BATCH_ANSWER_BYTES <= answer.len() {
                none(Error::Refused { refusal: Refusal::ReplyFull, retry_after: None })
            } else {
                client.batch(operations.to_vec(), &options.clone().timeout(left)).await
            };
            for (operation, result) in operations.iter().zip(results) {
                if !answer.ends_with('[') {
                    answer.push(',');
                }
                let explain = |problem| rest.explain(problem, head, right_of(operation, keyspace));
                answer.push_str(&result_json(operation, result, explain).to_string());
            }
        }
    }
    answer.push_str("]}");
    let kind = [(header::CONTENT_TYPE, "application/json")];
    Ok((kind, rest.budget.answer_in(room, head, answer)).into_response())
}

/// A web page may send some kinds of content without asking, but not this one.
fn check_content(headers: &HeaderMap) -> Result<(), Problem> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next());
    if kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json")) {
        return Ok(());
    }
    let detail = "a batch is JSON: send Content-Type: application/json";
    Err(Problem::bad(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_content", detail))
}

/// Reads the JSON, also in UTF-16 or behind a byte-order mark, as PowerShell saves it.
fn parse(body: &[u8]) -> Result<Batch, String> {
    let is_plain = !matches!(body, [0xef | 0xfe | 0xff | 0, ..] | [_, 0, ..]);
    if is_plain {
        return serde_json::from_slice(body).map_err(|error| error.to_string());
    }
    let text = read_text(body, REST_BATCH_BYTES_MAX).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

fn steps_of(body: &[u8]) -> Result<Vec<Step>, Problem> {
    let batch = parse(body).map_err(Problem::bad_request)?;
    let count = batch.operations.len();
    if REST_BATCH_OPERATIONS_MAX < count {
        let detail = format!("a batch has at most {REST_BATCH_OPERATIONS_MAX} operations, this one has {count}");
        return Err(Problem::bad(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail));
    }
    let step = |(index, operation): (usize, WrittenOperation)| {
        operation.step().map_err(|reason| Problem::bad_request(format!("operations[{index}]: {reason}")))
    };
    batch.operations.into_iter().enumerate().map(step).collect()
}

fn right_of<'a>(operation: &Operation, keyspace: &'a str) -> Action<'a> {
    match operation {
        Operation::Get { .. } => Action::Read(keyspace.as_bytes()),
        Operation::Put { .. } | Operation::Delete { .. } | Operation::Change { .. } => {
            Action::Write(keyspace.as_bytes())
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
            let mut json = keys::found_json(&found);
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
