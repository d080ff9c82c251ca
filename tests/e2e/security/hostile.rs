//! Silent connections and foreign pages at the admin port, and a client written from the specification. The handling of
//! single frames is tested in `shards/tests/nodes/bad_input.rs`.

use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;

use crate::support::{SOON, TestCluster, connect_from, http, http_get, metric, skip};

#[test]
fn a_crowd_of_silent_connections_keeps_no_probe_from_the_admin_port() {
    let mut cluster = TestCluster::start(1, 1);
    let admin = cluster.node(0).admin;
    let mut crowd: Vec<TcpStream> = (0..600).map(|_| connect_from(Ipv4Addr::new(127, 0, 0, 2), admin)).collect();
    assert_eq!(http_get(admin, "/health/ready"), Some((200, "ready\n".to_owned())));
    assert!(300.0 < metric(admin, "rondo_admin_connections_evicted_total"));
    let last = crowd.last_mut().expect("a crowd");
    last.set_read_timeout(Some(SOON)).expect("a timeout can be set");
    assert_eq!(last.read(&mut [0]).expect("it is closed in good order"), 0, "silence is not waited for for ever");
}

#[test]
fn a_page_that_calls_this_machine_by_its_own_name_learns_nothing_and_orders_nothing() {
    let mut cluster = TestCluster::lay_out(1, 1);
    cluster.node(0).set("--http-hosts", "rondo-0.example");
    cluster.node(0).restart();
    let admin = cluster.node(0).admin;
    let ask = |request: &str, host: &str| {
        let headers = format!("host: {host}\r\ncontent-type: application/json\r\n");
        http(admin, request, &headers, "{}").expect("admin answers").0
    };
    for request in
        ["GET /status", "GET /metrics", "GET /ring", "GET /nowhere", "POST /admin/backup", "POST /admin/scrub"]
    {
        assert_eq!(ask(request, "evil.example:7602"), 421, "{request}");
    }
    for host in ["rondo-0.example:7602", "localhost", "10.1.2.3:80", "[::1]:7602"] {
        assert_eq!(ask("GET /status", host), 200, "{host}");
    }
    assert_eq!((ask("GET /health/live", "localhost"), ask("GET /nowhere", "localhost")), (200, 404));
}

#[test]
#[ignore = "second tier: needs Python"]
fn a_client_in_python_written_from_the_specification_alone_works() {
    let mut cluster = TestCluster::start(3, 2);
    let client = cluster.node(0).client;
    let output = Command::new("python3")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/python/rondo_client.py"))
        .args([client.ip().to_string(), client.port().to_string()])
        .output();
    let output = match output {
        Ok(output) => output,
        Err(error) => {
            skip(&format!("the Python client: python3 cannot be started: {error}"));
            return;
        }
    };
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}
