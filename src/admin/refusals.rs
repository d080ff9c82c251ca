//! The error responses of the admin port.

use std::fmt::Display;

use axum::http::StatusCode;

/// The error response to a refused admin request: an HTTP status, and the reason as one line of text.
pub(crate) type Refusal = (StatusCode, String);

pub(crate) fn refusal(status: StatusCode, why: impl Display) -> Refusal {
    (status, format!("{why}\n"))
}

/// Builds a 409 Conflict response, for a request that contradicts the state of the node or of the cluster.
pub(super) fn conflict(why: impl Display) -> Refusal {
    refusal(StatusCode::CONFLICT, why)
}

/// Returns the 503 response for a request that a shard has not answered in time.
pub(crate) fn silent() -> Refusal {
    refusal(StatusCode::SERVICE_UNAVAILABLE, "a shard is not responding; try again")
}
