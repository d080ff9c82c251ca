//! Tests the metrics that the client reports through the `metrics` facade.

use std::collections::BTreeMap;
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use rondo_client::{Client, Error, Operation, Options, Refusal};
use rondo_fake_server::{Behaviour, FakeServer};

/// Runs `work` on this thread with a thread-local recorder.
fn record<F: Future<Output = Result<(), Error>>>(work: impl FnOnce(PrometheusHandle) -> F) -> PrometheusHandle {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    metrics::with_local_recorder(&recorder, || runtime.block_on(work(handle.clone()))).expect("all is answered");
    drop(runtime);
    handle
}

/// Returns the non-zero series, except the latency sums and quantiles.
fn series(handle: &PrometheusHandle) -> BTreeMap<String, f64> {
    let page = handle.render();
    let lines = page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    let is_time = |name: &str| name.contains("latency_seconds") && !name.contains("latency_seconds_count");
    let lines = lines.filter(|(name, _)| !is_time(name));
    let lines = lines.map(|(name, value)| (name.to_owned(), value.parse().expect("a number")));
    lines.filter(|(_, value)| *value != 0.0).collect()
}

fn wanted(series: &[(&str, f64)]) -> BTreeMap<String, f64> {
    series.iter().map(|(name, value)| (format!("rondo_client_{name}"), *value)).collect()
}

#[test]
fn calls_are_counted_by_operation_and_outcome_without_their_keys() {
    let server = FakeServer::start();
    let handle = record(async |_| {
        let (client, options) = (Client::connect(&[server.address()]).await?, Options::new());
        client.put("secret-key", "secret-value", &options).await?;
        client.get("secret-key", &options).await?;
        client.delete("secret-key", &options).await?;
        for result in client.batch(vec![Operation::put("a", "1"), Operation::get("secret-key")], &options).await {
            result?;
        }
        client.get("", &options).await.expect_err("an empty key");
        Ok(())
    });
    let found = series(&handle);
    let expected = wanted(&[
        ("connections_opened_total", 2.0),
        ("errors_total{reason=\"bad_input\"}", 1.0),
        ("latency_seconds_count{operation=\"batch\"}", 1.0),
        ("latency_seconds_count{operation=\"delete\"}", 1.0),
        ("latency_seconds_count{operation=\"get\"}", 2.0),
        ("latency_seconds_count{operation=\"put\"}", 1.0),
        ("requests_total{operation=\"delete\",outcome=\"done\"}", 1.0),
        ("requests_total{operation=\"get\",outcome=\"done\"}", 2.0),
        ("requests_total{operation=\"get\",outcome=\"invalid\"}", 1.0),
        ("requests_total{operation=\"put\",outcome=\"done\"}", 2.0),
    ]);
    assert_eq!(found, expected, "connections: one to any core, one to the owner, and none is left open");
    assert!(!handle.render().contains("secret"));
}

#[test]
fn retries_and_unknown_writes_are_counted() {
    let server = FakeServer::start();
    let handle = record(async |handle| {
        let (client, options) = (Client::connect(&[server.address()]).await?, Options::new());
        assert_eq!(series(&handle)["rondo_client_connections"], 1.0);
        server.behave(Behaviour::Unsure);
        client.put("key", "value", &options).await.expect_err("nobody knows");
        server.behave(Behaviour::Refusing(Refusal::Busy));
        client.get("key", &options.clone().timeout(Duration::from_millis(200))).await.expect_err("busy");
        Ok(())
    });
    let found = series(&handle);
    let count = |name: &str| found.get(&format!("rondo_client_{name}")).copied();
    assert_eq!(count("requests_total{operation=\"put\",outcome=\"unknown\"}"), Some(1.0), "{found:?}");
    assert_eq!(count("requests_total{operation=\"get\",outcome=\"refused\"}"), Some(1.0), "{found:?}");
    assert_eq!(count("errors_total{reason=\"busy\"}"), Some(1.0), "{found:?}");
    assert!(count("retries_total") >= Some(1.0), "{found:?}");
}
