//! The audit log: refused logins, and admin commands with the users who sent them. Its lines have the log target
//! `audit`.
//!
//! No line contains a password, a key or a value. A user name that does not exist is omitted too, because it may be a
//! password that was typed into the wrong field.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use rondo_protocol::access::LoginError;

use super::entrance::{Arrival, Caller};
use crate::limits::{AUDIT_COMMAND_CHARACTERS_MAX, AUDIT_REFUSALS_PER_SECOND};

/// The log of refused logins. It writes at most [`AUDIT_REFUSALS_PER_SECOND`] lines per second, and counts the other
/// refusals.
#[derive(Debug, Default)]
pub(super) struct RefusedLogins(Mutex<RefusalCount>);

#[derive(Debug, Default)]
struct RefusalCount {
    /// The start of the current one-second window.
    since: Option<Instant>,
    lines: u32,
    /// The number of refused logins that were not logged because of the rate limit.
    untold: u64,
}

impl RefusedLogins {
    /// Logs a refused login. `user` is `None` if the request named no existing user.
    pub(super) fn log(&self, user: Option<&str>, arrival: Arrival, why: LoginError) {
        let has_line = self.0.lock().unwrap_or_else(PoisonError::into_inner).count(Instant::now());
        if has_line {
            let (user, from, why) = (user.unwrap_or("unknown"), arrival.to_string(), why.to_string());
            tracing::info!(target: "audit", user, from, why, "login refused");
        }
    }

    /// Logs how many refused logins the rate limit has kept out of the audit log since the last call.
    pub(super) fn log_suppressed(&self) {
        let untold = std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).untold);
        if 0 < untold {
            tracing::info!(target: "audit", count = untold, "further refused logins were not logged individually");
        }
    }
}

impl RefusalCount {
    /// Counts a refused login. Returns true if the rate limit allows logging it.
    fn count(&mut self, now: Instant) -> bool {
        if self.since.is_none_or(|since| Duration::from_secs(1) <= now - since) {
            (self.since, self.lines) = (Some(now), 0);
        }
        let has_line = self.lines < AUDIT_REFUSALS_PER_SECOND;
        if has_line {
            self.lines += 1;
        } else {
            self.untold += 1;
        }
        has_line
    }
}

/// Writes a command that has not arrived on the admin port to the audit log.
pub(crate) fn log_own_command((user, from): (&str, &str), order: &str) {
    tracing::info!(target: "audit", user, from, order, result = "done", "order");
}

/// Writes an admin command and its outcome to the audit log. `content` is the command as the node parsed it.
pub(crate) fn log_command(
    caller: &Caller,
    (method, route): (&Method, &str),
    content: Option<&str>,
    status: StatusCode,
) {
    // Do not log the body of an invalid command: it may contain anything, including passwords.
    let content = content.filter(|_| status != StatusCode::BAD_REQUEST);
    let content: String = content.unwrap_or_default().chars().take(AUDIT_COMMAND_CHARACTERS_MAX).collect();
    let result = if status.is_success() { "done" } else { "refused" };
    tracing::info!(
        target: "audit",
        user = caller.name,
        from = caller.arrival.to_string(),
        request = format!("{method} {route}"),
        order = content,
        result,
        status = status.as_u16(),
        "order"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_beyond_ten_a_second_are_counted_and_have_no_line() {
        let (mut count, start) = (RefusalCount::default(), Instant::now());
        let lines = |count: &mut RefusalCount, now| (0..25).filter(|_| count.count(now)).count();
        assert_eq!((lines(&mut count, start), count.untold), (10, 15));
        assert_eq!((lines(&mut count, start + Duration::from_millis(999)), count.untold), (0, 40));
        assert_eq!((lines(&mut count, start + Duration::from_secs(1)), count.untold), (10, 55));
    }
}
