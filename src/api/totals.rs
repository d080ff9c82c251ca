//! Counts the responses, the refusals and the evicted connections of the REST port, for `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;

use super::callers::HttpCallers;

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct RestTotals {
    pub(crate) callers: Arc<HttpCallers>,
    pub(super) evicted: AtomicU64,
    /// The number of responses in each HTTP status class, from 2xx to 5xx.
    answers: [AtomicU64; 4],
    overload_refusals: AtomicU64,
    last_overload_refusal: Mutex<Option<Instant>>,
}

impl RestTotals {
    pub(super) fn count(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).saturating_sub(2);
        self.answers[class.min(3)].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_overload_refusal(&self) {
        self.count(StatusCode::SERVICE_UNAVAILABLE);
        self.overload_refusals.fetch_add(1, Ordering::Relaxed);
        *self.last_overload_refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// The number of REST and gRPC requests that were refused because the port's thread was overloaded.
    pub(crate) fn overload_refusals(&self) -> u64 {
        self.overload_refusals.load(Ordering::Relaxed)
    }

    /// True if there was such a refusal within the last `time`.
    pub(crate) fn was_overloaded_within(&self, time: Duration) -> bool {
        let last = *self.last_overload_refusal.lock().unwrap_or_else(PoisonError::into_inner);
        last.is_some_and(|last| last.elapsed() <= time)
    }

    /// The number of HTTP connections that were closed to free capacity for other clients.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// Returns the number of responses in each HTTP status class, labelled `2xx` to `5xx`.
    pub(crate) fn answers(&self) -> [(&'static str, u64); 4] {
        let [success, redirection, client, server] = &self.answers;
        [("2xx", success), ("3xx", redirection), ("4xx", client), ("5xx", server)]
            .map(|(class, answers)| (class, answers.load(Ordering::Relaxed)))
    }
}
