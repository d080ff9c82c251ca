//! Reads JSON and metrics from a node's admin port.

use std::net::SocketAddr;

use rondo_test_common::http_get;
use rondo_test_common::node::series_in;
use serde_json::Value;

/// Fetches `path` from a node and parses it as JSON. Returns `None` if the node does not answer with JSON.
pub fn http_json(server: SocketAddr, path: &str) -> Option<Value> {
    serde_json::from_str(&http_get(server, path)?.1).ok()
}

/// Scrapes the node's `/metrics`, and returns the sum of all series of the metric `name`.
pub fn metric(admin: SocketAddr, name: &str) -> f64 {
    metric_in(&http_get(admin, "/metrics").expect("metrics are served").1, name)
}

/// Sums the [`series_in`] a scrape. Panics if no series matches, because that is a mistake in the test.
pub fn metric_in(text: &str, name: &str) -> f64 {
    let values = series_in(text, name);
    assert!(!values.is_empty(), "no metric is called {name}:\n{text}");
    values.iter().sum()
}
