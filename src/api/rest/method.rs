//! The response to an HTTP method that a route does not implement.

use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::api::Problem;

/// Handles an HTTP method that the route does not implement. Responds to `OPTIONS` with the list of methods in
/// `allowed`, and refuses any other method.
pub(super) fn other_method(method: &Method, allowed: &'static str) -> Result<Response, Problem> {
    let allow = [(header::ALLOW, allowed)];
    if method == Method::OPTIONS {
        return Ok((StatusCode::NO_CONTENT, allow).into_response());
    }
    let problem = Problem::bad(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", format!("use {allowed}"));
    Ok((allow, problem).into_response())
}
