//! Errors as clients of gRPC expect them.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use rondo_client::Changed;
use rondo_protocol::limits::{REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::api::Problem;

/// Whether a write may have happened in spite of the error: `no` or `perhaps`.
const CHANGED: &str = "rondo-changed";
/// When to try again, in milliseconds. Clients with a retry policy obey it.
const PUSHBACK: &str = "grpc-retry-pushback-ms";

impl Problem {
    pub(super) fn code(&self) -> Code {
        match self.status {
            StatusCode::BAD_REQUEST if self.kind == "other_policy" => Code::FailedPrecondition,
            StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => Code::InvalidArgument,
            StatusCode::UNAUTHORIZED => Code::Unauthenticated,
            StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => Code::PermissionDenied,
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED => Code::FailedPrecondition,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            StatusCode::REQUEST_TIMEOUT | StatusCode::GATEWAY_TIMEOUT => Code::DeadlineExceeded,
            StatusCode::INSUFFICIENT_STORAGE => Code::ResourceExhausted,
            _ => Code::Internal,
        }
    }
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Status {
        let (code, mut about) = (problem.code(), MetadataMap::new());
        let changed = if problem.changed == Changed::Perhaps { "perhaps" } else { "no" };
        about.insert(CHANGED, changed.parse().expect("it is ASCII"));
        if let (Code::Unavailable, wait) = (code, problem.retry_after.unwrap_or_default()) {
            let millis = wait.as_millis().max(1) as u64;
            about.insert(PUSHBACK, millis.into());
        }
        Status::with_metadata(code, problem.detail, about)
    }
}

/// The status by which the port counts an answer.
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

/// How long the client waits (`grpc-timeout`): at most eight digits and a unit.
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
        time.ok_or_else(|| Problem::bad_request("grpc-timeout is a number with one of the units H M S m u n"))?;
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
        assert_eq!(busy.metadata().get(PUSHBACK).expect("a time"), "20");
        assert_eq!(busy.metadata().get(CHANGED).expect("it is told"), "no");
        assert_eq!(refused(Refusal::OtherPolicy, None).code(), Code::FailedPrecondition);
        assert_eq!(refused(Refusal::DiskFull, None).code(), Code::ResourceExhausted);
        assert_eq!(refused(Refusal::UnknownKeyspace, None).code(), Code::NotFound);
        let lost = Error::ConnectionLost { address: "n1".into(), reason: "gone".into() };
        let lost = Status::from(Problem::of_write(&lost));
        assert_eq!(
            (lost.code(), lost.metadata().get(CHANGED).expect("told").as_bytes()),
            (Code::DeadlineExceeded, &b"perhaps"[..])
        );
    }
}
