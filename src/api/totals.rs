//! Counts the responses and the evicted connections of the REST port, for `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;

use super::callers::HttpCallers;

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct RestTotals {
    pub(crate) callers: Arc<HttpCallers>,
    pub(super) evicted: AtomicU64,
    /// The number of responses in each HTTP status class, from 2xx to 5xx.
    answers: [AtomicU64; 4],
}

impl RestTotals {
    pub(super) fn count(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).saturating_sub(2);
        self.answers[class.min(3)].fetch_add(1, Ordering::Relaxed);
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
