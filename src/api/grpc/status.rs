//! Maps errors to gRPC status codes and metadata.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use rondo_client::Changed;
use rondo_protocol::limits::{REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::api::Problem;

/// The metadata key that reports whether a failed write may still have taken effect. Its value is `no` or `perhaps`.
const CHANGED: &str = "rondo-changed";
/// The header with which a gRPC server overrides the retry backoff of its client. A negative value forbids a retry. The
/// node sends a delay only for a quota, because otherwise it cannot choose a better backoff than the client does.
const PUSHBACK: &str = "grpc-retry-pushback-ms";

impl Problem {
    pub(super) fn code(&self) -> Code {
        match self.status {
            _ if self.changed == Changed::Perhaps => Code::DeadlineExceeded,
            _ if self.is_of_quota() => Code::ResourceExhausted,
            // A read lost its connection before its deadline. Report `Unavailable`, which tells clients that they can
            // retry.
            _ if self.kind == "connection_lost" => Code::Unavailable,
            StatusCode::BAD_REQUEST if self.kind == "other_policy" => Code::FailedPrecondition,
            StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => Code::InvalidArgument,
            StatusCode::UNAUTHORIZED => Code::Unauthenticated,
            StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => Code::PermissionDenied,
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED => Code::FailedPrecondition,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            StatusCode::REQUEST_TIMEOUT | StatusCode::GATEWAY_TIMEOUT => Code::DeadlineExceeded,
            StatusCode::INSUFFICIENT_STORAGE => Code::ResourceExhausted,
            StatusCode::NOT_IMPLEMENTED => Code::Unimplemented,
            _ => Code::Internal,
        }
    }
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Status {
        let (code, mut about) = (problem.code(), MetadataMap::new());
        let changed = if problem.changed == Changed::Perhaps { "perhaps" } else { "no" };
        about.insert(CHANGED, changed.parse().expect("it is ASCII"));
        if let Some(delay) = problem.retry_after.filter(|_| problem.is_of_quota()) {
            about.insert(PUSHBACK, (delay.as_millis() as u64).into());
        }
        if code == Code::Unimplemented {
            about.insert("grpc-accept-encoding", "identity".parse().expect("it is ASCII"));
        }
        Status::with_metadata(code, problem.detail, about)
    }
}

/// Forbids automatic retries of a call that may have taken effect and is not idempotent.
pub(super) fn forbid_retries(mut status: Status) -> Status {
    status.metadata_mut().insert(PUSHBACK, (-1).into());
    status
}

/// The HTTP status under which the metrics count a gRPC code.
pub(super) fn as_http(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Parses the `grpc-timeout` header: at most eight digits and a unit.
pub(super) fn timeout_of(headers: &HeaderMap) -> Result<Duration, Problem> {
    let Some(text) = headers.get("grpc-timeout") else { return Ok(REQUEST_TIMEOUT_DEFAULT) };
    let time = text.to_str().ok().and_then(|text| {
        let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let number: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
        Some(match unit {
            "H" => Duration::from_secs(3600 * number),
            "M" => Duration::from_secs(60 * number),
            "S" => Duration::from_secs(number),
            "m" => Duration::from_millis(number),
            "u" => Duration::from_micros(number),
            "n" => Duration::from_nanos(number),
            _ => return None,
        })
    });
    let time =
        time.ok_or_else(|| Problem::bad_request("grpc-timeout must be a number with one of the units H M S m u n"))?;
    Ok(time.clamp(Duration::from_nanos(1), REQUEST_TIMEOUT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_client::{Error, Refusal};

    #[test]
    fn deadlines_are_read_in_each_unit() {
        let read = |text: &str| {
            timeout_of(&HeaderMap::from_iter([("grpc-timeout".parse().expect("a name"), text.parse().expect("text"))]))
        };
        for (text, expected) in [("1S", 1_000_000), ("250m", 250_000), ("7u", 7), ("2H", 60_000_000)] {
            assert_eq!(read(text).expect(text), Duration::from_micros(expected), "{text}");
        }
        for text in ["", "S", "5", "1x", "-1S", "123456789n", "1\u{b5}"] {
            assert_eq!(read(text).expect_err(text).code(), Code::InvalidArgument);
        }
        assert_eq!(timeout_of(&HeaderMap::new()).expect("the default"), REQUEST_TIMEOUT_DEFAULT);
    }

    #[test]
    fn clients_learn_whether_and_when_to_try_again() {
        let refused = |refusal, retry_after| Status::from(Problem::of_write(&Error::Refused { refusal, retry_after }));
        let busy = refused(Refusal::Busy, Some(Duration::from_millis(20)));
        assert_eq!(busy.code(), Code::Unavailable);
        assert_eq!(busy.metadata().get(PUSHBACK), None, "the client's backoff applies");
        assert_eq!(refused(Refusal::NotEnoughReplicas, None).metadata().get(PUSHBACK), None);
        assert_eq!(busy.metadata().get(CHANGED).expect("it is told"), "no");
        assert_eq!(refused(Refusal::OtherPolicy, None).code(), Code::FailedPrecondition);
        assert_eq!(refused(Refusal::DiskFull, None).code(), Code::ResourceExhausted);
        assert_eq!(refused(Refusal::UnknownKeyspace, None).code(), Code::NotFound);
    }

    #[test]
    fn only_a_write_with_an_unknown_outcome_exceeds_its_deadline_early() {
        let (address, reason) = (std::sync::Arc::<str>::from("n1"), std::sync::Arc::<str>::from("gone"));
        for (error, of_read) in [
            (Error::ConnectionLost { address: address.clone(), reason: reason.clone() }, Code::Unavailable),
            (Error::Rejected { address: address.clone(), reason: reason.clone() }, Code::Unavailable),
            (Error::Protocol { address, reason }, Code::Internal),
        ] {
            assert_eq!(Problem::of_read(&error).code(), of_read, "{error}");
            assert_ne!(Problem::of_write(&error).status, StatusCode::SERVICE_UNAVAILABLE, "{error}");
            let write = forbid_retries(Problem::of_write(&error).into());
            assert_eq!(write.code(), Code::DeadlineExceeded, "{error}");
            assert_eq!(write.metadata().get(CHANGED).expect("it is sent"), "perhaps");
            assert_eq!(write.metadata().get(PUSHBACK).expect("it is sent"), "-1");
        }
    }
}
