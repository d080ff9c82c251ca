//! Reads JSON and metrics from a node's admin port.

use std::net::SocketAddr;

use rondo_test_common::http_get;
use serde_json::Value;

/// Fetches `path` from a node and parses it as JSON. Returns `None` if the node does not answer with JSON.
pub fn http_json(server: SocketAddr, path: &str) -> Option<Value> {
    serde_json::from_str(&http_get(server, path)?.1).ok()
}

/// Scrapes the node's `/metrics`, and returns the sum of all series of the metric `name`.
pub fn metric(admin: SocketAddr, name: &str) -> f64 {
    metric_in(&http_get(admin, "/metrics").expect("metrics are served").1, name)
}

/// Sums the series of a metric in the scrape `text`. `name` is a metric name, or `NAME{LABEL="VALUE"}` to select series
/// by one label. Panics if no series matches, because that is a mistake in the test.
pub fn metric_in(text: &str, name: &str) -> f64 {
    let (family, label) = name.trim_end_matches('}').split_once('{').unwrap_or((name, ""));
    let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(family) && line.contains(label));
    let value = |line: &str| line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()).expect("a number");
    let values: Vec<f64> = series.map(value).collect();
    assert!(!values.is_empty(), "no metric is called {name}:\n{text}");
    values.iter().sum()
}
