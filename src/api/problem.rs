//! Error responses as `application/problem+json` (RFC 9457). The additional field `changed` says whether a write may
//! have happened in spite of the error.

use std::time::Duration;

use axum::Json;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use rondo_client::{BadInput, Changed, Context, Error, Refusal};
use rondo_common::text::context_text;
use rondo_protocol::access::{GuardedAction, LoginError};
use rondo_protocol::standby::STANDBY_REFUSAL;
use rondo_protocol::wire::quota::QuotaRefusal;
use serde_json::{Value, json};

use crate::http_server::{LOGIN_SCHEME, status_of as status_of_login};
use crate::limits::API_DETAIL_BYTES_MAX;

const OVER_QUOTA: &str = "over_quota";
const KEYSPACE_FULL: &str = "keyspace_full";

/// An error response.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    /// A short identifier for the kind of error. Errors from the cluster use the same identifiers as the Rust client.
    pub(super) kind: &'static str,
    pub(super) detail: String,
    pub(super) changed: Changed,
    /// How long the cluster asks the client to wait before retrying. If this is `None`, the response to a transient
    /// error advises the minimum delay.
    pub(super) retry_after: Option<Duration>,
    /// The key's causal context, set if a read found nothing or a conditional write was not applied.
    context: Option<String>,
}

impl Problem {
    /// Creates the error response for a request that changed nothing.
    pub(super) fn bad(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Problem {
        let detail = shortened(detail.into());
        Problem { status, kind, detail, changed: Changed::Nothing, retry_after: None, context: None }
    }

    pub(super) fn bad_request(detail: impl Into<String>) -> Problem {
        Problem::bad(StatusCode::BAD_REQUEST, "bad_request", detail)
    }

    /// Creates the 404 response for a key that has no value. `context` is the causal context that the client should
    /// send with its next write.
    pub(super) fn not_found(context: &Context) -> Problem {
        let problem = Problem::bad(StatusCode::NOT_FOUND, "not_found", "key not found");
        Problem { context: Some(context_text(context)), ..problem }
    }

    /// Creates the 412 response for a request whose precondition failed. It has no value, and hence no context.
    pub(super) fn conflict() -> Problem {
        let detail = "the key does not match the precondition; get it and retry with its ETag";
        Problem::bad(StatusCode::PRECONDITION_FAILED, "conflict", detail)
    }

    pub(super) fn busy(detail: impl Into<String>) -> Problem {
        Problem::bad(StatusCode::TOO_MANY_REQUESTS, "busy", detail)
    }

    pub(super) fn wrong_kind() -> Problem {
        Problem::bad(
            StatusCode::BAD_GATEWAY,
            "protocol",
            "internal error: the node's response type does not match the request",
        )
    }

    pub(super) fn stopping() -> Problem {
        Problem::bad(StatusCode::SERVICE_UNAVAILABLE, "stopping", "the node is stopping; try another node")
    }

    /// The error response for a failed read, which never changes anything.
    pub(super) fn of_read(error: &Error) -> Problem {
        let retry_after = match error {
            Error::Refused { retry_after, .. } => *retry_after,
            _ => None,
        };
        let (status, kind) = match error.quota() {
            None if is_of_standby(error) => (StatusCode::CONFLICT, "standby"),
            None => (status_of(error), error.kind()),
            Some(QuotaRefusal::Rate { .. }) => (StatusCode::TOO_MANY_REQUESTS, OVER_QUOTA),
            Some(QuotaRefusal::Suspended) => (StatusCode::FORBIDDEN, "suspended"),
            Some(QuotaRefusal::KeyspaceFull) => (StatusCode::INSUFFICIENT_STORAGE, KEYSPACE_FULL),
        };
        Problem { retry_after, ..Problem::bad(status, kind, error.to_string()) }
    }

    pub(super) fn of_write(error: &Error) -> Problem {
        let (problem, changed) = (Problem::of_read(error), error.changed());
        // Clients and proxies retry after a 503, so that status must mean that nothing was written. Use 504 if the
        // write may have taken effect.
        let is_unknown = changed == Changed::Perhaps && problem.status == StatusCode::SERVICE_UNAVAILABLE;
        Problem { changed, status: if is_unknown { StatusCode::GATEWAY_TIMEOUT } else { problem.status }, ..problem }
    }

    /// The error response for a failed login.
    pub(super) fn not_let_in(error: LoginError) -> Problem {
        let (status, detail) = status_of_login(error);
        let kind = if status == StatusCode::UNAUTHORIZED { "login_needed" } else { "https_needed" };
        Problem::bad(status, kind, detail)
    }

    /// The error response for a user who lacks the right for `action`.
    pub(super) fn not_allowed(user: &str, action: GuardedAction<'_>) -> Problem {
        let (verb, option, keyspace) = match action {
            GuardedAction::Read(keyspace) => ("read", "--read", keyspace),
            GuardedAction::Write(keyspace) => ("write", "--write", keyspace),
            GuardedAction::Monitor | GuardedAction::Follow | GuardedAction::Administer => {
                ("administer", "--admin", &b""[..])
            }
        };
        let keyspace = String::from_utf8_lossy(keyspace);
        let detail = format!(
            "{user} may not {verb} {keyspace}: it needs the right {option} {keyspace}, which an admin grants \
             with `rondo user set`"
        );
        Problem::bad(StatusCode::FORBIDDEN, "not_allowed", detail)
    }

    pub(super) fn is_of_quota(&self) -> bool {
        [OVER_QUOTA, KEYSPACE_FULL].contains(&self.kind)
    }

    pub(super) fn is_unknown_keyspace(&self) -> bool {
        self.kind == "unknown_keyspace"
    }

    /// Appends the names of the available keyspaces to the error's `detail` message.
    pub(super) fn with_keyspaces(self, names: &[&str]) -> Problem {
        Problem { detail: shortened(format!("{}; there are: {}", self.detail, names.join(", "))), ..self }
    }

    /// Rewords an "unknown keyspace" error to say that the keyspace was just dropped, or that access was just revoked.
    /// Used if the HTTP server still lists the keyspace as readable. That can happen because the shards learn of
    /// cluster changes a moment before the server does.
    pub(super) fn after_recent_change(self) -> Problem {
        let detail = "the keyspace has just been dropped, or this user's right to it has just been revoked".to_owned();
        Problem { detail, ..self }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut json = json!({
            "type": format!("urn:rondo:problem:{}", self.kind),
            "title": self.kind.replace('_', " "),
            "status": self.status.as_u16(),
            "detail": self.detail,
            "changed": match self.changed {
                Changed::Nothing => "no",
                Changed::Perhaps => "perhaps",
            },
        });
        if let Some(context) = &self.context {
            json["context"] = context.as_str().into();
        }
        json
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(self.to_json())).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        let is_transient = matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
        if let Some(wait) = self.retry_after.or(is_transient.then_some(Duration::ZERO)) {
            // `Retry-After` is in whole seconds, so round up to at least 1.
            headers.insert(RETRY_AFTER, (wait.as_millis().div_ceil(1000).max(1) as u64).into());
        }
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(LOGIN_SCHEME));
        }
        response
    }
}

/// A retry at this cluster cannot succeed, so the status must not invite one.
fn is_of_standby(error: &Error) -> bool {
    matches!(error, Error::Rejected { reason, .. } if reason.contains(STANDBY_REFUSAL))
}

fn shortened(detail: String) -> String {
    if detail.len() <= API_DETAIL_BYTES_MAX {
        return detail;
    }
    format!("{}…", &detail[..detail.floor_char_boundary(API_DETAIL_BYTES_MAX)])
}

fn status_of(error: &Error) -> StatusCode {
    match error {
        Error::Refused { refusal, .. } => status_of_refusal(*refusal),
        Error::Unknown { .. } | Error::NoAnswer { .. } | Error::ConnectionLost { .. } | Error::NotSent => {
            StatusCode::GATEWAY_TIMEOUT
        }
        Error::Unreachable { .. } | Error::Rejected { .. } => StatusCode::SERVICE_UNAVAILABLE,
        Error::Protocol { .. } => StatusCode::BAD_GATEWAY,
        Error::BadInput(BadInput::Value { .. }) => StatusCode::PAYLOAD_TOO_LARGE,
        Error::BadInput(_) => StatusCode::BAD_REQUEST,
    }
}

fn status_of_refusal(refusal: Refusal) -> StatusCode {
    match refusal {
        Refusal::BadKey
        | Refusal::BadQuorum
        | Refusal::BadContext
        | Refusal::ContextFromFuture
        | Refusal::BadRequest
        | Refusal::OtherPolicy
        | Refusal::BadTtl => StatusCode::BAD_REQUEST,
        Refusal::UnknownKeyspace => StatusCode::NOT_FOUND,
        Refusal::TooManySiblings | Refusal::NotRemembered => StatusCode::CONFLICT,
        Refusal::ValueTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Refusal::Busy | Refusal::ReplyFull => StatusCode::TOO_MANY_REQUESTS,
        Refusal::NotEnoughReplicas
        | Refusal::ClockSkew
        | Refusal::DiskFailed
        | Refusal::Unreadable
        | Refusal::Stopping
        | Refusal::EpochTooOld
        | Refusal::HintsFull => StatusCode::SERVICE_UNAVAILABLE,
        Refusal::DeadlinePassed => StatusCode::GATEWAY_TIMEOUT,
        Refusal::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
    }
}
