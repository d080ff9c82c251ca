//! Tests the load generator's Prometheus metrics, and that they cover all queries of its dashboard.

use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};

use rondo_client::Refusal;
use rondo_fake_server::{Behaviour, FakeServer};
use rondo_test_common::prometheus::Prometheus;
use rondo_test_common::{eventually, http_get, question, skip};

/// A load generator process that runs until this is dropped.
struct Load {
    child: Child,
    metrics: SocketAddr,
}

impl Load {
    fn start(server: &FakeServer) -> Load {
        let metrics = free_address();
        let child = Command::new(env!("CARGO_BIN_EXE_rondo-loadgen"))
            .args("run --duration 10m --rate 500 --keys 100 --value-size 32 --quiet".split(' '))
            .args([format!("--addr={}", server.address()), format!("--metrics-listen={metrics}")])
            .stdout(Stdio::null())
            .spawn()
            .expect("the binary runs");
        Load { child, metrics }
    }

    /// Polls the metrics page until `is_right` accepts it, and returns it. The metrics of a second are not published
    /// atomically.
    fn wait_for_page(&self, is_right: impl Fn(&str) -> bool) -> String {
        let mut page = String::new();
        let is_there = eventually(|| {
            page = http_get(self.metrics, "/metrics").map_or(String::new(), |(_, page)| page);
            is_right(&page)
        });
        assert!(is_there, "{page}");
        page
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port")
}

/// The value of a series on a page of metrics; 0 if it is not there.
fn value(page: &str, series: &str) -> f64 {
    let found = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
    found.unwrap_or_default()
}

#[test]
fn a_running_measurement_is_shown_to_prometheus() {
    let server = FakeServer::start();
    let load = Load::start(&server);
    load.wait_for_page(|page| {
        let done = value(page, "rondo_load_done_total{operation=\"get\"}");
        done > 0.0
            && value(page, "rondo_load_latency_seconds_bucket{operation=\"get\",le=\"+Inf\"}") == done
            && value(page, "rondo_load_lag_seconds_count") >= done
            && value(page, "rondo_load_connections") == 1.0
            && page.contains("# TYPE rondo_load_latency_seconds histogram")
    });
}

#[test]
fn an_address_that_is_taken_is_status_two() {
    let (server, taken) = (FakeServer::start(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let address = taken.local_addr().expect("an address").to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_rondo-loadgen"));
    let output = command.args(["run", "--addr", &server.address(), "--metrics-listen", &address]).output();
    let output = output.expect("the binary runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && errors.contains(&address), "{errors}");
}

#[test]
#[ignore = "second tier: needs Prometheus"]
fn the_dashboard_finds_all_that_it_asks_for() {
    let server = FakeServer::start();
    server.behave(Behaviour::Refusing(Refusal::BadQuorum));
    let load = Load::start(&server);
    let failed = "rondo_load_failed_total{operation=\"get\",reason=\"bad_quorum\"}";
    let page = load.wait_for_page(|page| value(page, failed) > 0.0);
    let series = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let document = include_str!("../../docs/loadgen.md");
    let unknown: Vec<_> = series.filter(|name| !document.contains(&format!("| `{name}` |"))).collect();
    assert_eq!(unknown, [""; 0], "docs/loadgen.md does not list them");
    server.behave(Behaviour::Proper);
    let directory = tempfile::tempdir().expect("a directory");
    let scrape = format!(
        "global: {{ scrape_interval: 500ms }}\nscrape_configs: [{{ job_name: load, static_configs: [{{ targets: [\"{}\"] }}] }}]",
        load.metrics
    );
    std::fs::write(directory.path().join("prometheus.yml"), scrape).expect("written");
    let Some(prometheus) = Prometheus::start(directory, free_address(), 1) else {
        return skip("the dashboard against a real Prometheus: it is not installed (apt-get install prometheus)");
    };
    let dashboard = concat!(env!("CARGO_MANIFEST_DIR"), "/../grafana/dashboards/load.json");
    let mut troubles = Vec::new();
    let all_are_answered = eventually(|| {
        troubles = match question::of_dashboards(&[dashboard.into()], &prometheus) {
            Ok(questions) => questions.iter().filter_map(|question| question.check(&prometheus).err()).collect(),
            Err(trouble) => vec![trouble],
        };
        troubles.is_empty()
    });
    assert!(all_are_answered, "{}", troubles.join("\n"));
}
