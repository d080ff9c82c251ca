//! Counts the answers and evictions of the REST port for `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct RestTotals {
    pub(super) evicted: AtomicU64,
    /// Indexed by status class, from 2xx to 5xx.
    answers: [AtomicU64; 4],
}

impl RestTotals {
    pub(super) fn count(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).saturating_sub(2);
        self.answers[class.min(3)].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of connections evicted in favour of others.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// Answers by class of their status.
    pub(crate) fn answers(&self) -> [(&'static str, u64); 4] {
        let [success, redirection, client, server] = &self.answers;
        [("2xx", success), ("3xx", redirection), ("4xx", client), ("5xx", server)]
            .map(|(class, answers)| (class, answers.load(Ordering::Relaxed)))
    }
}
