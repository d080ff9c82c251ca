//! Serves the metrics of a running measurement to Prometheus (`--metrics-listen`).
//!
//! Each worker thread keeps its own counters. Once a second, the main thread ([`Watch`](crate::run::watch::Watch))
//! publishes their sum here, so no request waits for the exporter.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;

use metrics::{Counter, Gauge, Histogram, NoopRecorder, Unit};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::limits::METRICS_UPKEEP;
use crate::results::latencies::Latencies;
use crate::results::tally::{Kind, Tally};
use crate::results::timeline::Second;

/// Upper bounds of the latency histogram buckets, in seconds. They match the server's buckets, with extra ones at the
/// top for outages.
const BUCKETS: [f64; 33] = [
    20e-6, 30e-6, 50e-6, 70e-6, 100e-6, 150e-6, 200e-6, 300e-6, 500e-6, 700e-6, 1e-3, 1.5e-3, 2e-3, 3e-3, 5e-3, 7e-3,
    10e-3, 15e-3, 20e-3, 30e-3, 50e-3, 70e-3, 100e-3, 150e-3, 200e-3, 300e-3, 500e-3, 700e-3, 1.0, 2.0, 5.0, 10.0,
    30.0,
];

/// Serves `/metrics` at `address` until the process ends. Further calls have no effect, because a peak search calls
/// this for every trial.
pub(crate) fn listen(address: SocketAddr) -> io::Result<()> {
    static IS_LISTENING: OnceLock<()> = OnceLock::new();
    if IS_LISTENING.set(()).is_err() {
        return Ok(());
    }
    let exporter = PrometheusBuilder::new().with_http_listener(address).upkeep_timeout(METRICS_UPKEEP);
    let exporter = exporter.set_buckets(&BUCKETS).map_err(io::Error::other)?;
    exporter
        .install()
        .map_err(|error| io::Error::other(format!("cannot serve metrics on --metrics-listen {address}: {error}")))
}

/// Calls `connect` with metrics disabled. `connect` creates a client that only fetches the topology, and those requests
/// must not be counted as load.
pub(crate) fn unobserved<T>(connect: impl FnOnce() -> T) -> T {
    metrics::with_local_recorder(&NoopRecorder, connect)
}

/// Handles to the load generator's Prometheus metrics. The counter `rondo_load_failed_total` is not among them, because
/// its labels are known only when an operation fails.
#[derive(Debug)]
pub(crate) struct LoadMetrics {
    /// Counters of completed operations, indexed by [`Kind`].
    done: [Counter; Kind::ALL.len()],
    latencies: [Histogram; Kind::ALL.len()],
    lags: Histogram,
    not_found: Counter,
    retries: Counter,
    connections: Gauge,
    backlog: Gauge,
    busy_share: Gauge,
}

impl LoadMetrics {
    pub(crate) fn new() -> LoadMetrics {
        let metrics = LoadMetrics {
            done: Kind::ALL.map(|kind| metrics::counter!("rondo_load_done_total", "operation" => kind.name())),
            latencies: Kind::ALL
                .map(|kind| metrics::histogram!("rondo_load_latency_seconds", "operation" => kind.name())),
            lags: metrics::histogram!("rondo_load_lag_seconds"),
            not_found: metrics::counter!("rondo_load_not_found_total"),
            retries: metrics::counter!("rondo_load_retries_total"),
            connections: metrics::gauge!("rondo_load_connections"),
            backlog: metrics::gauge!("rondo_load_backlog"),
            busy_share: metrics::gauge!("rondo_load_busy_ratio"),
        };
        describe();
        metrics
    }

    /// Publishes one second of results, summed over all threads.
    pub(crate) fn publish(&self, tally: &Tally, second: &Second, busy_share: f64) {
        for kind in Kind::ALL {
            self.done[kind as usize].increment(tally.done(kind));
            record(&self.latencies[kind as usize], &tally.latencies(Some(kind)));
        }
        record(&self.lags, &tally.lags);
        for (kind, failure, count) in tally.failures() {
            metrics::counter!("rondo_load_failed_total", "operation" => kind.name(), "reason" => failure.to_owned())
                .increment(count);
        }
        self.not_found.increment(tally.not_found);
        self.retries.increment(tally.retries);
        self.connections.set(second.connections as f64);
        self.backlog.set(second.backlog as f64);
        self.busy_share.set(busy_share);
    }
}

fn record(histogram: &Histogram, latencies: &Latencies) {
    latencies.buckets().for_each(|(time, count)| histogram.record_many(time.as_secs_f64(), count as usize));
}

fn describe() {
    metrics::describe_counter!("rondo_load_done_total", Unit::Count, "Operations that were answered");
    metrics::describe_counter!("rondo_load_failed_total", Unit::Count, "Operations that failed after all attempts");
    metrics::describe_histogram!(
        "rondo_load_latency_seconds",
        Unit::Seconds,
        "Latency from an operation's scheduled start to its response"
    );
    metrics::describe_histogram!(
        "rondo_load_lag_seconds",
        Unit::Seconds,
        "Open loop: delay in sending requests that the load generator itself caused"
    );
    metrics::describe_counter!("rondo_load_not_found_total", Unit::Count, "Gets that found nothing");
    metrics::describe_counter!("rondo_load_retries_total", Unit::Count, "Retries of operations");
    metrics::describe_gauge!("rondo_load_connections", Unit::Count, "Open connections");
    metrics::describe_gauge!("rondo_load_backlog", Unit::Count, "Open loop: requests that are due but not yet sent");
    metrics::describe_gauge!(
        "rondo_load_busy_ratio",
        Unit::Count,
        "Utilisation of the busiest thread in the last second; near 1 the load generator is the bottleneck"
    );
}
