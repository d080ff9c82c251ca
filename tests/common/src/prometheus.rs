//! Starts and queries a real Prometheus.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tempfile::TempDir;

use crate::launcher::{Log, Process};
use crate::{eventually, http_get};

/// The time range of queries: longer than any test runs.
const LOOK_BACK_SECONDS: f64 = 120.0;

/// A Prometheus process, killed on drop.
pub struct Prometheus {
    _process: Process,
    address: SocketAddr,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts Prometheus with the `prometheus.yml` in `directory` and waits until `targets` targets are up. `None` if
    /// it is not installed.
    pub fn start(directory: TempDir, address: SocketAddr, targets: usize) -> Option<Prometheus> {
        let log = Log(directory.path().join("log"));
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", directory.path().join("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", directory.path().join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .arg("--log.level=warn")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.open().expect("made"));
        let prometheus = Prometheus { _process: Process::start(&mut command).ok()?, address, _directory: directory };
        let sees_all = || prometheus.numbers("sum(up)").is_ok_and(|found| found.contains(&(targets as f64)));
        assert!(eventually(sees_all), "it does not see all it should; its log:\n{}", log.text());
        Some(prometheus)
    }

    /// Calls the HTTP API. Returns the `data` of the response, or its error.
    pub fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Value, String> {
        let parameters: Vec<String> = parameters
            .iter()
            .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
            .collect();
        let path = format!("/api/v1/{path}?{}", parameters.join("&"));
        let (_, body) = http_get(self.address, &path).ok_or("no answer")?;
        let mut answer: Value = serde_json::from_str(&body).map_err(|error| format!("{error}: {body}"))?;
        match answer["status"].as_str() {
            Some("success") => Ok(answer["data"].take()),
            _ => Err(answer["error"].to_string()),
        }
    }

    /// Runs a range query, as Grafana does, and returns its series.
    pub fn drawn(&self, query: &str) -> Result<Vec<Value>, String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs_f64();
        let (start, end) = ((now - LOOK_BACK_SECONDS).to_string(), now.to_string());
        let mut answer =
            self.ask("query_range", &[("query", query), ("start", &start), ("end", &end), ("step", "1")])?;
        match answer["result"].take() {
            Value::Array(series) => Ok(series),
            other => Err(format!("not a list of series: {other}")),
        }
    }

    /// The finite sample values of all series of a query.
    pub fn numbers(&self, query: &str) -> Result<Vec<f64>, String> {
        Ok(self.drawn(query)?.iter().flat_map(numbers_of).collect())
    }
}

/// The finite sample values of one series.
pub fn numbers_of(series: &Value) -> Vec<f64> {
    let values = series["values"].as_array().into_iter().flatten();
    values.filter_map(|pair| pair[1].as_str()?.parse().ok()).filter(|value: &f64| value.is_finite()).collect()
}
