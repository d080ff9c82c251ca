//! The REST interface: paths, headers and bodies of requests for keys.

mod accept;
pub(super) mod address;
mod batch;
pub(super) mod change;
mod json;
mod keys;
mod list;
mod method;
mod tags;
mod watch;

use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::{Incoming, Problem, Rest};
use method::other_method;

const OPENAPI: &str = include_str!("../../../docs/spec/openapi.json");

/// Authenticates a request, and passes it to the handler of its path.
pub(super) async fn serve(rest: &Arc<Rest>, head: &mut Parts, body: &mut Incoming) -> Result<Response, Problem> {
    rest.admit(head)?;
    let head = &*head;
    // Discard an unused body now. Otherwise it would stay in the HTTP/2 buffers while the request waits for the
    // node.
    if !matches!(head.method, Method::PUT | Method::POST) {
        body.discard(&head.headers).await;
    }
    let path = head.uri.path();
    if let Some(key) = path.strip_prefix("/v1/kv/") {
        return keys::serve(rest, key, head, body).await;
    }
    if let Some(keyspace) = path.strip_prefix("/v1/watch/") {
        return Box::pin(watch::serve(rest, keyspace, head, body)).await;
    }
    match path {
        "/v1/batch" => Box::pin(batch::serve(rest, head, body)).await,
        "/v1/openapi.json" if matches!(head.method, Method::GET | Method::HEAD) => {
            Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
        }
        "/v1/openapi.json" => other_method(&head.method, "GET, HEAD"),
        _ => {
            let detail = "unknown URL path: keys are at /v1/kv/KEYSPACE/KEY; /v1/openapi.json describes the API";
            Err(Problem::bad(StatusCode::NOT_FOUND, "no_such_path", detail))
        }
    }
}
