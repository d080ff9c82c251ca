//! Monitors a test cluster with the Prometheus configuration in `grafana/`, at a shorter interval.

use std::net::SocketAddr;
use std::path::Path;

use tempfile::TempDir;

use super::prometheus::Prometheus;
use super::{TestCluster, rondo};

/// The directory of the shipped Prometheus and Grafana configuration.
pub const GRAFANA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/grafana");

impl TestCluster {
    /// Starts Prometheus for this cluster and waits until it has scraped all nodes. `None` if it is not installed.
    pub fn start_prometheus(&self) -> Option<Prometheus> {
        let directory = TempDir::new().expect("a temporary directory");
        let nodes: Vec<String> = self.nodes().iter().map(|node| node.admin.to_string()).collect();
        configure(&nodes, directory.path());
        let admin = self.nodes()[0].admin.to_string();
        let order = |order: &[&str], file: &str| {
            let done = rondo(order);
            assert!(done.status.success(), "{done:?}");
            std::fs::write(directory.path().join(file), done.stdout).expect("written");
        };
        order(&["user", "create", "prometheus", "--monitor", "--admin-port", &admin], "prometheus.password");
        order(&["cluster", "ca", "--admin", &admin], "ca.pem");
        // The cluster has its own IP address, on which this port is free.
        let address = SocketAddr::new(self.nodes()[0].admin.ip(), 7690);
        Prometheus::start(directory, address, nodes.len())
    }
}

/// Copies the shipped configuration into `directory`, with these nodes as targets and shorter intervals.
fn configure(nodes: &[String], directory: &Path) {
    let shipped = Path::new(GRAFANA);
    let mut text = std::fs::read_to_string(shipped.join("prometheus.yml")).expect("it is there");
    for (theirs, ours) in [
        ("[n1:7602, n2:7602, n3:7602]", format!("[{}]", nodes.join(", "))),
        (": 5s", ": 500ms".into()),
        ("/run/rondo/", String::new()),
    ] {
        assert!(text.contains(theirs), "prometheus.yml has no {theirs:?} any more");
        text = text.replace(theirs, &ours);
    }
    std::fs::write(directory.join("prometheus.yml"), text).expect("written");
    let rules = std::fs::read_to_string(shipped.join("alerts.yml")).expect("it is there");
    std::fs::write(directory.join("alerts.yml"), rules.replace("interval: 1m", "interval: 500ms")).expect("written");
}
