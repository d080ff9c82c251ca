//! Classifies the failed requests to object storage: whether a retry helps, and what an operator can do.
//!
//! Messages include the server's error code. They omit the server's error text, because it may contain the access key.

use std::error::Error;
use std::io;

pub(super) const KEYS: &str = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// A failed request to object storage.
pub(super) struct S3Failure {
    /// The HTTP status; `None` if no error response arrived.
    status: Option<u16>,
    /// The S3 error code; empty if the response has none.
    code: String,
    cause: String,
}

impl S3Failure {
    /// Parses an error of the S3 library. `secrets` are redacted from its message.
    pub(super) fn of(error: &(dyn Error + 'static), secrets: &[String]) -> S3Failure {
        let text = error.to_string();
        let between = |start, end| Some(text.split_once(start)?.1.split_once(end)?.0);
        let status = between("status code: ", " ").and_then(|status| status.parse::<u16>().ok());
        let code = between("<Code>", "</Code>").unwrap_or_default().to_owned();
        let cause = match status {
            Some(status) => format!("the server returned {status} {code}").trim_end().to_owned(),
            None if !code.is_empty() => format!("the server returned {code}"),
            None => std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error).to_string(),
        };
        let cause = secrets.iter().fold(cause, |cause, secret| cause.replace(secret, "…"));
        S3Failure { status, code, cause }
    }

    /// True if a retry of the same request may succeed.
    pub(super) fn may_pass(&self) -> bool {
        let is_busy = matches!(&*self.code, "RequestTimeout" | "OperationAborted" | "ConditionalRequestConflict");
        is_busy || self.is_of_gateway() || self.status.is_none_or(|status| matches!(status, 408 | 429 | 500..))
    }

    /// True if the server has refused the request because of the rate of requests.
    pub(super) fn is_rate_limit(&self) -> bool {
        self.status == Some(429) || self.code == "SlowDown"
    }

    /// True if the response shows that the address belongs to object storage.
    pub(super) fn is_answer(&self) -> bool {
        self.status.is_some() && !self.is_of_gateway()
    }

    /// True if the server may have refused a write for lack of a checksum, as a bucket with Object Lock does.
    pub(super) fn may_need_checksum(&self) -> bool {
        (self.status, &*self.code) == (Some(400), "InvalidRequest")
    }

    /// A 404 without an S3 error code comes from a gateway whose server is down. It says nothing about the object.
    fn is_of_gateway(&self) -> bool {
        (self.status, &*self.code) == (Some(404), "")
    }

    fn remedy(&self) -> String {
        let remedy = match (self.status, &*self.code) {
            (_, "NoSuchBucket") => "create the bucket, or correct its name",
            (_, "NoSuchKey") => "the object does not exist",
            (_, "NoSuchUpload") => "the upload was aborted, perhaps by a lifecycle rule of the bucket; try again",
            (_, "RequestTimeTooSkewed") => "correct this machine's clock",
            (_, "InvalidObjectState") => {
                "the object is archived; restore it to a storage class that can be read, and exempt backups from the \
                 bucket's archiving rule"
            }
            (_, "ExpiredToken" | "TokenRefreshRequired" | "InvalidToken") => {
                "the session token has expired or is not valid; renew AWS_SESSION_TOKEN, or use a role, whose tokens \
                 are renewed automatically"
            }
            (_, code) if code.starts_with("KMS.") => "check the bucket's KMS key, and the permission to use it",
            (_, "InvalidRequest") => "check the bucket's rules for encryption and Object Lock",
            _ if self.is_rate_limit() => "the server limits the rate of requests; try again later",
            (Some(401 | 403), _) => {
                return format!(
                    "check {KEYS}, the permissions of that key, and the bucket's KMS key and retention rules"
                );
            }
            (Some(404), _) => "check the endpoint, and any gateway in front of the server",
            (Some(416), _) => "the object is shorter than expected",
            (Some(300..=400), _) => "check the endpoint and the region in the URL",
            (Some(_), _) => "check the server's log and its free space",
            (None, _) => "check the endpoint, and that the server runs",
        };
        remedy.to_owned()
    }
}

impl From<S3Failure> for io::Error {
    fn from(failure: S3Failure) -> io::Error {
        let kind = match (failure.status, &*failure.code) {
            (Some(404), "NoSuchKey") => io::ErrorKind::NotFound,
            (Some(416), _) => io::ErrorKind::UnexpectedEof,
            (Some(401 | 403), _) => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, format!("{}; {}", failure.cause, failure.remedy()))
    }
}
