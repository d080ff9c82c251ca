//! Client metrics, reported through the `metrics` facade. The README lists their names.
//!
//! Handles are resolved once, when the client connects, because a lookup costs more than an increment. Label values
//! come from this file and from [`Error::kind`]; they are never keys, values or addresses.

use core::time::Duration;

use metrics::{Counter, Gauge, Histogram, Unit};

use crate::error::{Changed, Error};
use crate::outcome::{Operation, Outcome};

const REQUESTS: &str = "rondo_client_requests_total";
const ERRORS: &str = "rondo_client_errors_total";
const RETRIES: &str = "rondo_client_retries_total";
const HEDGES: &str = "rondo_client_hedges_total";
const LATENCY: &str = "rondo_client_latency_seconds";
const CONNECTIONS: &str = "rondo_client_connections";
const CONNECTIONS_OPENED: &str = "rondo_client_connections_opened_total";

/// The kind of a request, as reported in the metric label `operation`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestKind {
    Get,
    Put,
    Delete,
    Change,
}

const KINDS: [&str; 4] = ["get", "put", "delete", "change"];

impl RequestKind {
    pub(crate) fn of(operation: &Operation) -> RequestKind {
        match operation {
            Operation::Get { .. } => RequestKind::Get,
            Operation::Put { .. } => RequestKind::Put,
            Operation::Delete { .. } => RequestKind::Delete,
            Operation::Change { .. } => RequestKind::Change,
        }
    }
}

/// How a request ended, as reported in the metric label `outcome`. The server's metric `rondo_requests_total` uses the
/// same label values.
#[derive(Clone, Copy, Debug)]
enum RequestOutcome {
    Done,
    /// The request had no effect, and would fail again if repeated.
    Invalid,
    /// The request had no effect, and may succeed if repeated later.
    Refused,
    /// A write that may have happened.
    Unknown,
}

const OUTCOMES: [&str; 4] = ["done", "invalid", "refused", "unknown"];

impl RequestOutcome {
    fn of(kind: RequestKind, result: &Result<Outcome, Error>) -> RequestOutcome {
        match result {
            Ok(_) => RequestOutcome::Done,
            Err(error) if error.changed() == Changed::Perhaps && !matches!(kind, RequestKind::Get) => {
                RequestOutcome::Unknown
            }
            Err(error) if error.is_retryable() => RequestOutcome::Refused,
            Err(_) => RequestOutcome::Invalid,
        }
    }
}

/// The metric handles that a client and its clones share.
#[derive(Debug)]
pub(crate) struct ClientMetrics {
    /// The request counters, indexed by [`RequestKind`] and then by [`RequestOutcome`].
    requests: [[Counter; OUTCOMES.len()]; KINDS.len()],
    /// The latency histograms, indexed by [`RequestKind`].
    latencies: [Histogram; KINDS.len()],
    batch_latency: Histogram,
    retries: Counter,
    hedges: Counter,
    connections: Gauge,
    connections_opened: Counter,
}

impl ClientMetrics {
    /// Obtains the metric handles from the currently installed `metrics` recorder. The handles do nothing if no
    /// recorder is installed.
    pub(crate) fn new() -> ClientMetrics {
        describe();
        let requests = KINDS.map(|operation| {
            OUTCOMES.map(|outcome| metrics::counter!(REQUESTS, "operation" => operation, "outcome" => outcome))
        });
        let latency = |operation: &'static str| metrics::histogram!(LATENCY, "operation" => operation);
        ClientMetrics {
            requests,
            latencies: KINDS.map(latency),
            batch_latency: latency("batch"),
            retries: metrics::counter!(RETRIES),
            hedges: metrics::counter!(HEDGES),
            connections: metrics::gauge!(CONNECTIONS),
            connections_opened: metrics::counter!(CONNECTIONS_OPENED),
        }
    }

    /// Records the results of a finished call and its latency `took`.
    pub(crate) fn count_call(&self, kinds: &[RequestKind], results: &[Result<Outcome, Error>], took: Duration) {
        for (kind, result) in kinds.iter().zip(results) {
            self.requests[*kind as usize][RequestOutcome::of(*kind, result) as usize].increment(1);
            if let Err(error) = result {
                // The error counter is looked up on demand, because failures are rare and there are many possible
                // reasons.
                metrics::counter!(ERRORS, "reason" => error.kind()).increment(1);
            }
        }
        match kinds {
            [] => {}
            [kind] => self.latencies[*kind as usize].record(took),
            _ => self.batch_latency.record(took),
        }
    }

    pub(crate) fn count_retry(&self) {
        self.retries.increment(1);
    }

    pub(crate) fn count_hedge(&self) {
        self.hedges.increment(1);
    }

    /// Counts a connection as open until the returned guard is dropped.
    pub(crate) fn count_connection(&self) -> OpenConnection {
        self.connections_opened.increment(1);
        self.connections.increment(1);
        OpenConnection(self.connections.clone())
    }
}

/// Guard that decrements the gauge of open connections when dropped.
#[derive(Debug)]
pub(crate) struct OpenConnection(Gauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}

fn describe() {
    metrics::describe_counter!(REQUESTS, Unit::Count, "Completed operations, by outcome");
    metrics::describe_counter!(ERRORS, Unit::Count, "Operations that have failed, by reason");
    metrics::describe_counter!(RETRIES, Unit::Count, "Operations that were retried");
    metrics::describe_counter!(HEDGES, Unit::Count, "Reads that were sent to a further node because one was late");
    metrics::describe_histogram!(LATENCY, Unit::Seconds, "Time from a call to its result, all attempts included");
    metrics::describe_gauge!(CONNECTIONS, Unit::Count, "Open connections");
    metrics::describe_counter!(CONNECTIONS_OPENED, Unit::Count, "Connections that were opened");
}
