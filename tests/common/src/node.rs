//! The command line of a node, and the probes of its admin port.
//!
//! The end-to-end tests, the fault lab and the benchmarks start their nodes with it, as a
//! [`Process`](crate::launcher::Process). Each adds its own settings.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use crate::http_get;

/// The client, peer, admin, HTTP and Redis address of node `index`, on a host that only its cluster uses.
pub fn node_addresses(host: Ipv4Addr, index: usize) -> [SocketAddr; 5] {
    [0, 1, 2, 3, 4].map(|port| SocketAddr::from((host, 7600 + 10 * index as u16 + port)))
}

/// The arguments that start node `index` in a rack of its own. Each flag and each value is one argument.
///
/// A node that has no peers in `join` founds a cluster alone.
pub fn serve_arguments(
    index: usize,
    data: &Path,
    [client, peer, admin, http]: [SocketAddr; 4],
    join: &[SocketAddr],
) -> Vec<String> {
    let mut flags = vec![
        ("--name", format!("n{index}")),
        ("--rack", format!("r{index}")),
        ("--data", data.display().to_string()),
        ("--listen", client.to_string()),
        ("--peer-listen", peer.to_string()),
        ("--admin-listen", admin.to_string()),
        ("--http-listen", http.to_string()),
    ];
    if join.iter().any(|other| *other != peer) {
        flags.push(("--join", join.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")));
    }
    let flags = flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
    std::iter::once("serve".to_owned()).chain(flags).collect()
}

/// True if the node is ready, and names no unreachable peer.
pub fn is_ready(admin: SocketAddr) -> bool {
    http_get(admin, "/health/ready").is_some_and(|(status, body)| status == 200 && body == "ready\n")
}

/// True if the node is missing no data, and has compared its data with every other replica since either of them was
/// last offline.
pub fn is_in_sync(admin: SocketAddr) -> bool {
    http_get(admin, "/health/in-sync").is_some_and(|(status, body)| status == 200 && body == "in sync\n")
}

/// The values of a metric in a `scrape` of `/metrics`. `name` is a metric name, or `NAME{LABEL="VALUE"}` to select
/// series by one label.
pub fn series_in(scrape: &str, name: &str) -> Vec<f64> {
    let (family, label) = name.trim_end_matches('}').split_once('{').unwrap_or((name, ""));
    let series = scrape.lines().filter(|line| line.split([' ', '{']).next() == Some(family) && line.contains(label));
    series.map(|line| line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number")).collect()
}
