//! The time that a store takes to read, in runs with large stores.
//!
//! A simulated store has some hundred keys, and each of them stands for tens of thousands. So a name takes a good part
//! of a second to read, and a page has only a few names. The store's worker does nothing else while it reads a page.

use core::time::Duration;
use std::collections::VecDeque;

use rondo_protocol::now::Instant;
use rondo_storage::{StoreAnswer, StoreRequest};

/// The time for each name and for each KiB that scans and exports read from runs. Memtables cost nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreCost {
    pub name: Duration,
    pub kib: Duration,
}

/// The limits of one page of a scan or export.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageSize {
    pub names: usize,
    pub bytes: usize,
}

/// Holds the answers of a store's worker back until their pages are read.
#[derive(Debug, Default)]
pub struct SlowReads {
    page: Option<PageSize>,
    answers: VecDeque<StoreAnswer>,
    busy_until: Instant,
}

impl StoreCost {
    pub fn time(self, names: usize, bytes: usize) -> Duration {
        self.name * names as u32 + self.kib * bytes as u32 / 1024
    }
}

impl SlowReads {
    pub fn new(page: Option<PageSize>) -> SlowReads {
        SlowReads { page, ..SlowReads::default() }
    }

    pub fn is_large(&self) -> bool {
        self.page.is_some()
    }

    /// Lowers the limits of a request to those of a page.
    pub fn limit(&self, request: &mut StoreRequest) {
        let Some(page) = self.page else { return };
        if let StoreRequest::Scan(scan) = request {
            (scan.entries_max, scan.bytes_max) = (scan.entries_max.min(page.names), scan.bytes_max.min(page.bytes));
        } else if let StoreRequest::Export(export) = request {
            export.bytes_max = export.bytes_max.min(page.bytes);
        }
    }

    /// Queues an answer, and returns the time that the worker has spent on it.
    pub fn push(&mut self, answer: StoreAnswer, cost: StoreCost, now: Instant) -> Duration {
        let mut time = Duration::ZERO;
        if let StoreAnswer::Scanned(page) = &answer {
            time = cost.time(page.entries.len() + page.skipped, page.bytes as usize);
        } else if let StoreAnswer::Exported(page) = &answer {
            time = cost.time(0, page.records.records.len().max(page.read_bytes));
        }
        self.busy_until = self.busy_until.max(now) + time;
        self.answers.push_back(answer);
        time
    }

    /// Holds all answers back until `until`. The worker reads nothing further while one waits.
    pub fn hold(&mut self, until: Instant) {
        self.busy_until = self.busy_until.max(until);
    }

    pub fn is_reading(&self) -> bool {
        !self.answers.is_empty()
    }

    /// The time until the queued answers are due; `None` if there are none.
    pub fn wait(&self, now: Instant) -> Option<Duration> {
        self.is_reading().then(|| self.busy_until - now)
    }

    pub fn take_due(&mut self, now: Instant) -> Option<StoreAnswer> {
        if self.busy_until <= now { self.answers.pop_front() } else { None }
    }
}
