//! Settings of the work in the background, of the log, and of a stop.

use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant, SystemTime};

use rondo_protocol::causality::Hlc;
use rondo_storage::{Keyring, Manifest, StdDisk, run_ready};
use rustix::process::Signal;
use serde_json::Value;

use super::{configure, started};
use crate::support::http::Http;
use crate::support::{SOON, TestCluster, eventually, http_get, metric};

/// Settings: `sweep-interval-seconds`
#[test]
fn a_sweep_follows_a_delete_after_the_interval() {
    let cluster = started(1, "sweep-interval-seconds = 1\n");
    cluster.put("key", "value");
    assert!(cluster.rondo(&["delete", "key"]).status.success());
    assert!(eventually(|| 1.0 <= metric(cluster.nodes()[0].admin, "rondo_swept_total")));
}

/// Settings: `rewind-clock`
#[test]
fn a_node_with_a_clock_bound_in_the_future_names_the_setting_with_which_it_writes() {
    let mut cluster = started(1, "unready-seconds = 0\n");
    cluster.put("city", "Aachen");
    cluster.node(0).stop();
    let directory = cluster.directory.path().join("n0/layout-0001/shard-000");
    let disk = StdDisk::open(directory, &Keyring::PLAIN).expect("the shard has a directory");
    let manifest = run_ready(Manifest::read(&disk)).expect("it is intact").expect("it exists");
    let tomorrow = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970") + Duration::from_secs(86_400);
    run_ready(Manifest { hlc_bound: Hlc::from_unix(tomorrow).0, ..manifest }.write(&disk)).expect("written");
    cluster.node(0).launch();
    let status = || String::from_utf8_lossy(&cluster.rondo(&["status"]).stdout).replace('\n', " ");
    assert!(eventually(|| status().contains("rewind-clock")), "{}", status());
    assert!(status().contains("24 hours"), "{}", status());

    cluster.node(0).stop();
    configure(&mut cluster, 0, "rewind-clock = true\n");
    cluster.node(0).restart();
    cluster.put("city", "Bonn");
}

/// Settings: `scrub-interval-hours`, `scrub-share-percent`
#[test]
fn a_scrub_begins_when_the_last_one_is_older_than_the_interval() {
    let cluster = started(1, "scrub-interval-hours = 1\nscrub-share-percent = 77\n");
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs();
    std::fs::write(cluster.directory.path().join("n0/last-scrub"), (now - 3601).to_string()).expect("written");
    let node = &cluster.nodes()[0];
    assert!(eventually(|| 1.0 <= metric(node.admin, "rondo_scrub_runs_total")));
    assert!(eventually(|| node.log().contains("share_percent=77")), "{}", node.log());
}

/// Settings: `repair-mib-per-second`
#[test]
#[ignore = "second tier: slow"]
fn a_lost_disk_is_filled_no_faster_than_set() {
    fill_slowly("vnode-bits = 6\nrepair-mib-per-second = 1\n");
}

/// Settings: `fill-mib-per-second`
#[test]
#[ignore = "second tier: slow"]
fn stored_records_fill_a_lost_disk_no_faster_than_set() {
    fill_slowly("vnode-bits = 6\nfill-mib-per-second = 1\n");
}

fn fill_slowly(settings: &str) {
    let mut cluster = started(3, settings);
    let mut http = Http::connect(cluster.node(0).http);
    let mut random = 1u32;
    for key in 0..64 {
        let mut word = || {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            random.to_le_bytes()
        };
        let value: Vec<u8> = (0..1 << 15).flat_map(|_| word()).collect();
        assert!(eventually(|| http.ask(&format!("PUT /v1/kv/default/{key}?w=all"), "", &value).status == 201));
    }
    // A scrub begins with a checkpoint, after which the values are stored records.
    cluster.nodes().iter().for_each(|node| assert!(node.order(&["scrub", "--share", "100"]).status.success()));
    cluster.node(2).kill();
    cluster.node(2).lose_disk();
    let began = Instant::now();
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    // 8 MiB, but the rate limiter charges the last answers only afterwards. A slow machine only adds to the time.
    assert!(Duration::from_secs(4) < began.elapsed(), "{:?}", began.elapsed());
}

/// Settings: `log`, `log-format`, `slow-request-millis`
#[test]
fn the_log_has_the_levels_the_format_and_the_slow_requests_that_are_set() {
    let cluster = started(1, "log = \"warn\"\nlog-format = \"json\"\nslow-request-millis = 1\n");
    let node = &cluster.nodes()[0];
    let mut http = Http::connect(node.http);
    let lines = || node.log().lines().filter_map(|line| serde_json::from_str(line).ok()).collect::<Vec<Value>>();
    let is_brief = |line: &Value| line["took_ms"].as_f64().is_some_and(|millis| millis < 500.0);
    assert!(eventually(|| {
        http.ask("PUT /v1/kv/default/k", "", &vec![7; 1 << 20]);
        lines().iter().any(is_brief)
    }));
    assert!(lines().iter().all(|line| line["level"] != "INFO"), "{}", node.log());
}

/// Settings: `drain-seconds`
#[test]
fn a_stop_waits_for_requests_only_as_long_as_set() {
    let mut cluster = started(1, "drain-seconds = 0\n");
    let node = cluster.node(0);
    let mut http = Http::connect(node.http);
    http.send(b"PUT /v1/kv/default/k HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n");
    assert_eq!(http.answer(true).status, 100);
    node.signal(Signal::TERM);
    node.wait();
    assert_eq!(node.log().matches("the drain timeout expired").count(), 1, "{}", node.log());
}

/// Settings: `unready-seconds`
#[test]
fn a_stopping_node_is_not_ready_and_serves_as_long_as_set() {
    let mut cluster = started(1, "unready-seconds = 600\n");
    let node = &cluster.nodes()[0];
    let mut kept_alive = Http::connect(node.http);
    assert_eq!(kept_alive.ask("PUT /v1/kv/default/k", "", b"1").header("connection"), None);
    node.signal(Signal::TERM);
    let unready = Some((503, "not ready: draining\n".to_owned()));
    assert!(eventually(|| http_get(node.admin, "/health/ready") == unready));
    assert!(!node.order(&["status"]).status.success(), "a rolling restart must not go on to the next node");

    let answer = kept_alive.ask("GET /v1/kv/default/k", "", b"");
    assert_eq!((answer.status, answer.header("connection")), (200, Some("close")));
    assert_eq!(Http::connect(node.http).ask("PUT /v1/kv/default/new", "", b"2").status, 201);
    cluster.put("key", "value");
    node.signal(Signal::TERM);
    assert_eq!(cluster.node(0).wait().code(), Some(130));
}

#[test]
fn by_default_a_stop_begins_with_two_seconds_for_load_balancers_and_systemd_is_told() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let socket = cluster.directory.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).expect("the path is free");
    systemd.set_read_timeout(Some(SOON)).expect("it is a socket");
    let node = cluster.node(0);
    node.unset("--unready-seconds");
    node.launch_under(&["env", &format!("NOTIFY_SOCKET={}", socket.display())]);
    let next_state = || {
        let mut state = [0; 256];
        let length = systemd.recv(&mut state).expect("the node reports");
        String::from_utf8_lossy(&state[..length]).into_owned()
    };
    while next_state() != "READY=1\nSTATUS=serves" {}
    let began = Instant::now();
    node.stop();
    assert!(Duration::from_secs(2) <= began.elapsed(), "{:?}", began.elapsed());
    assert_eq!(next_state(), "STOPPING=1\nEXTEND_TIMEOUT_USEC=52000000");
}
