//! REST operations on a single key: `PUT`, `GET`, `HEAD`, `DELETE` and `POST` on `/v1/kv/{keyspace}/{key}`.
//!
//! The body is the value exactly as stored. Headers carry the causal context for the next write, and the receipt. The
//! response is JSON if the key has several values, or if the client prefers JSON.

use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{self, HeaderName};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, request::Parts};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rondo_client::{Action, Client, Condition, Context, Error, Operation, Outcome, Receipt, Written};
use rondo_common::text::context_text;
use rondo_protocol::access::GuardedAction;
use rondo_protocol::limits::VALUE_BYTES_MAX;
use rondo_protocol::view::ConflictPolicy;

use super::accept::prefers_json;
use super::address::{self, Parameters};
use super::change::{CONTEXT, When, change, policy_of};
use super::json::{found_json, json_size};
use super::method::other_method;
use super::tags::{Conditions, Tags, state_of, tag_of_json, tag_of_value};
use super::{list, watch};
use crate::api::callers::{RequestOrigin, RequestTimer};
use crate::api::execution::{Execution, raw_size};
use crate::api::outgoing::{body_of, exact};
use crate::api::{Incoming, Problem, Rest};
use crate::limits::REST_CONTEXT_HEADER_BYTES_MAX;

/// The response header with the request's receipt: the replicas that answered, the quorum size and the coordinator
/// node.
const RECEIPT: HeaderName = HeaderName::from_static("rondo-receipt");
/// The maximum body size, in bytes, of a `POST` that adds to a counter. It allows for a number with some surrounding
/// whitespace.
const NUMBER_BYTES_MAX: usize = 32;
/// The header with the number of values that a key has after a write.
const VERSIONS: HeaderName = HeaderName::from_static("rondo-versions");
/// The most headers of a response with a value, with those that the server adds.
const HEADERS_MAX: usize = 10;

pub(super) async fn serve(
    rest: &Arc<Rest>,
    path: &str,
    head: &Parts,
    body: &mut Incoming,
) -> Result<Response, Problem> {
    let (keyspace, key) = address::parse_path(path)?;
    let Some(key) = key else {
        return match head.method {
            Method::GET | Method::HEAD => Box::pin(list::list(rest, head, &keyspace)).await,
            _ => other_method(&head.method, "GET, HEAD"),
        };
    };
    let parameters = Parameters::parse(head.uri.query())?;
    match head.method {
        Method::GET | Method::HEAD if parameters.write.is_some() => {
            Err(Problem::bad_request("`w` is only valid for writes; use `r` for reads"))
        }
        Method::GET | Method::HEAD | Method::DELETE if parameters.ttl.is_some() => {
            Err(Problem::bad_request("a TTL is only valid for writes"))
        }
        Method::PUT | Method::DELETE | Method::POST if parameters.wait.is_some() => {
            Err(Problem::bad_request("`wait_ms` is only valid for reads"))
        }
        Method::GET | Method::HEAD => {
            if let Some(wait) = parameters.wait {
                Box::pin(watch::await_change(rest, head, (&keyspace, &key), wait)).await?;
            }
            let found = get(rest, head, (&keyspace, &key), &parameters).await;
            found.map_err(|problem| rest.explain(problem, head, GuardedAction::Read(&keyspace)))
        }
        Method::PUT | Method::DELETE | Method::POST if parameters.read.is_some() => {
            Err(Problem::bad_request("`r` is only valid for reads; use `w` for writes"))
        }
        Method::PUT | Method::DELETE | Method::POST => {
            let written = write(rest, head, body, (&keyspace, &key), &parameters).await;
            written.map_err(|problem| rest.explain(problem, head, GuardedAction::Write(&keyspace)))
        }
        _ => other_method(&head.method, "GET, HEAD, PUT, DELETE, POST"),
    }
}

async fn write(
    rest: &Rest,
    head: &Parts,
    body: &mut Incoming,
    (keyspace, key): (&[u8], &[u8]),
    parameters: &Parameters,
) -> Result<Response, Problem> {
    let (when, seen) = When::read(&head.headers)?;
    let (status, action) = match head.method {
        Method::PUT => {
            check_content(&head.headers)?;
            (StatusCode::CREATED, Action::Put(body.read(rest, head, VALUE_BYTES_MAX).await?.into_bytes()))
        }
        Method::DELETE => (StatusCode::NO_CONTENT, Action::Delete),
        _ => {
            let number = body.read(rest, head, NUMBER_BYTES_MAX).await?.bytes;
            let number = std::str::from_utf8(&number).ok().and_then(|digits| digits.trim().parse().ok());
            let wrong = || Problem::bad_request("the body must be the integer to add, such as -5");
            (StatusCode::OK, Action::Add(number.ok_or_else(wrong)?))
        }
    };
    let client = &rest.client(head).await?;
    let timer = head.extensions.get().map(RequestOrigin::time);
    let frames = timer.as_ref().map(RequestTimer::frames);
    let of_write = parameters.of_write(keyspace).context(seen).record_frames(frames.clone());
    let of_read = parameters.of_read(keyspace).record_frames(frames);
    let failed = |error: Error| Problem::of_write(&error);
    let (written, sum) = match (when.of_action(&action, client, keyspace, &head.headers), action) {
        (When::Is(Condition::Always), Action::Put(value)) => {
            (client.put(key, value, &of_write).await.map_err(failed)?, None)
        }
        (When::Is(Condition::Always), Action::Delete) => (client.delete(key, &of_write).await.map_err(failed)?, None),
        (when, action) => {
            let changed =
                Box::pin(change(client, (keyspace, key), when, action, (&of_write, &of_read, parameters.timeout)))
                    .await?;
            (Written { context: changed.context, receipt: changed.receipt, versions: 1 }, changed.value)
        }
    };
    let mut headers = headers_of(client, &written.context, &written.receipt);
    if !written.context.is_empty() {
        headers.insert(header::ETAG, text_header(tag_of_value(&state_of(&written.context))));
    }
    headers.insert(VERSIONS, written.versions.into());
    Ok(match sum {
        Some(sum) => (headers, sum.to_vec()).into_response(),
        None => response(status, headers, Body::empty()),
    })
}

async fn get(
    rest: &Rest,
    head: &Parts,
    (keyspace, key): (&[u8], &[u8]),
    parameters: &Parameters,
) -> Result<Response, Problem> {
    let (conditions, prefers_json) = (Conditions::read(&head.headers)?, prefers_json(&head.headers));
    let mut execution = Execution::new(rest.client(head).await?, (&rest.budget, head), parameters.timeout);
    let size_of = if prefers_json { json_size } else { size_unless_siblings };
    let found = execution.run_one(Operation::get_slice(key), &parameters.of_read(keyspace), size_of).await;
    let Outcome::Get(found) = found.map_err(|error| Problem::of_read(&error))? else {
        return Err(Problem::wrong_kind());
    };
    let Execution { client, space, .. } = execution;
    let mut about = headers_of(&client, &found.context, &found.receipt);
    // HTTP caches must check with the server before they reuse this response.
    about.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    about.insert(header::VARY, HeaderValue::from_static("accept"));
    let state = state_of(&found.context);
    let is_allowed = conditions.allow_read(&found);
    // A write with the context would discard the values, so the client must receive them or have them already.
    let lacks_values = head.method == Method::HEAD || !is_allowed || conditions.matches_none == Some(Tags::Any);
    if lacks_values && found.is_found() && policy_of(&client, keyspace) == Some(ConflictPolicy::Siblings) {
        about.remove(CONTEXT);
    }
    if !found.is_found() || !is_allowed {
        if !found.context.is_empty() {
            about.insert(header::ETAG, text_header(tag_of_value(&state)));
        }
        let problem = if found.is_found() { Problem::conflict() } else { Problem::not_found(&found.context) };
        return Ok((about, problem).into_response());
    }
    let is_json = found.values.len() > 1 || prefers_json;
    let json = is_json.then(|| found_json(&found).to_string());
    let tag = json.as_ref().map_or_else(|| tag_of_value(&state), |json| tag_of_json(&state, json));
    if let Some(held) = conditions.matches_none.and_then(|tags| tags.find(&state, is_json, &tag)) {
        about.insert(header::ETAG, text_header(held));
        return Ok(response(StatusCode::NOT_MODIFIED, about, Body::empty()));
    }
    about.insert(header::ETAG, text_header(tag));
    if let Some(json) = json {
        let status = if found.values.len() == 1 { StatusCode::OK } else { StatusCode::MULTIPLE_CHOICES };
        about.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        return Ok(response(status, about, body_of(head, space, vec![exact(json)], None)));
    }
    about.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    // A browser must not execute content that another client has stored.
    about.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response(StatusCode::OK, about, body_of(head, space, found.values, None)))
}

/// Builds a response that takes `headers` as they are. A tuple's `into_response` would hash them into a second map.
fn response(status: StatusCode, headers: HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    response
}

/// Returns the size in bytes of a key's values in a response. A single value is sent raw. Siblings are sent as JSON.
fn size_unless_siblings(values: &[Bytes]) -> usize {
    if values.len() == 1 { raw_size(values) } else { json_size(values) }
}

fn text_header(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("printable characters")
}

/// The context and the receipt, in a map with room for the other headers of a response.
fn headers_of(client: &Client, context: &Context, receipt: &Receipt) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(HEADERS_MAX);
    let text = context_text(context);
    if !context.as_bytes().is_empty() && text.len() <= REST_CONTEXT_HEADER_BYTES_MAX {
        headers.insert(CONTEXT, text_header(text));
    }
    let Receipt { coordinator, replicas, required, answered, strict, .. } = receipt;
    let routing = client.routing();
    let node = routing.node(*coordinator).map_or_else(|| coordinator.to_string(), |node| node.name.clone());
    let quorum = if *strict { "strict" } else { "sloppy" };
    let receipt = format!("answered={answered}/{replicas}; required={required}; quorum={quorum}; node={node}");
    headers.insert(RECEIPT, text_header(receipt));
    headers
}

/// Rejects requests with a `Content-Range`, form data or a `Content-Encoding`. The body is stored verbatim and without
/// its headers, so it must be the value itself.
fn check_content(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(Problem::bad_request("Content-Range is not supported: put the whole value"));
    }
    let is_form = |kind: &HeaderValue| kind.as_bytes().to_ascii_lowercase().starts_with(b"multipart/");
    if headers.get(header::CONTENT_TYPE).is_some_and(is_form) || headers.contains_key(header::CONTENT_ENCODING) {
        let detail = "send the raw value: form data and Content-Encoding are not supported";
        return Err(Problem::bad(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_content", detail));
    }
    Ok(())
}
