//! The log of a node has the requested levels and format, and contains no stored data.

use std::io::PipeReader;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::raw::{RawClient, frame, put};
use crate::support::{FrozenThread, TestCluster, end_of, eventually, http, http_get, metric, send, skip};

const BAD_INPUT: i32 = 2;

/// The lines of a JSON log.
fn lines(log: &str) -> Vec<Value> {
    log.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}

#[test]
fn levels_change_by_area_while_the_node_runs_and_what_makes_no_sense_changes_nothing() {
    let mut cluster = TestCluster::start_with(1, 1, "log-format = \"json\"\n");
    let node = cluster.node(0);
    let log_level = |arguments: &[&str]| {
        let output = node.order(&[&["log-level"], arguments].concat());
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let says =
        |area: &str| lines(&node.log()).iter().any(|line| line["area"].as_str().is_some_and(|of| of.starts_with(area)));
    assert!(says("rondo_shards"), "{}", node.log());
    assert_eq!(log_level(&[]), (Some(0), "info\n".to_owned()));

    // A scrub logs a line at its end, if that level is enabled.
    let scrub = || node.order(&["scrub"]);
    assert!(scrub().status.success() && !says("rondo_storage"), "{}", node.log());
    assert_eq!(log_level(&["info,rondo_storage=debug"]).0, Some(0));
    assert!(scrub().status.success() && eventually(|| says("rondo_storage")), "{}", node.log());

    for levels in ["inof", "info,storage=debug"] {
        assert_eq!(log_level(&[levels]).0, Some(BAD_INPUT), "{levels}");
    }
    let page = "origin: http://evil.example\r\ncontent-type: application/json\r\n";
    let of_page = http(node.admin, "POST /admin/log-levels", page, "{\"levels\": \"off\"}").expect("it answers");
    assert_eq!(of_page.0, 403);
    let in_force = http_get(node.admin, "/admin/log-levels").expect("it answers").1;
    assert!(in_force.contains("rondo_storage=debug"), "{in_force}");
}

/// Starts a node that logs into a pipe, and returns it with the unread end of the pipe. The node's log buffer is
/// already full.
fn node_without_reader(cluster: &mut TestCluster) -> (Child, PipeReader) {
    let (reader, log) = std::io::pipe().expect("a pipe");
    let node = cluster.node(0);
    let child = Command::new(env!("CARGO_BIN_EXE_rondo"))
        .args(node.arguments())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .expect("the rondo binary starts");
    node.wait_until_ready();
    // Each change logs both lists, of about 15 KB.
    let areas: Vec<_> = (0..700).map(|number| format!("rondo::area{number}=info")).collect();
    let order = format!("{{\"levels\": \"info,{}\"}}", areas.join(","));
    let admin = node.admin;
    let is_full = eventually(|| {
        for _ in 0..20 {
            let answer = http(admin, "POST /admin/log-levels", "content-type: application/json\r\n", &order);
            assert_eq!(answer.map(|(status, _)| status), Some(200));
        }
        metric(admin, "rondo_log_lines_dropped_total") > 0.0
    });
    assert!(is_full, "the queue has no end");
    (child, reader)
}

fn end(mut child: Child) -> ExitStatus {
    send(child.id(), Signal::TERM);
    let status = end_of(&mut child);
    if status.is_none() {
        child.kill().expect("the process is ours");
    }
    status.expect("SIGTERM ends it")
}

#[test]
#[ignore = "second tier: slow"]
fn a_log_that_nobody_reads_stops_neither_requests_nor_the_end_of_the_node() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let (child, _reader) = node_without_reader(&mut cluster);
    assert!(cluster.rondo(&["put", "key", "value"]).status.success());
    assert!(end(child).success());
}

#[test]
#[ignore = "second tier: needs root, and waits for the watchdog"]
fn a_log_that_nobody_reads_does_not_stop_the_watchdog() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let (mut child, _reader) = node_without_reader(&mut cluster);
    let Some(frozen) = FrozenThread::freeze(child.id(), "shard-0") else {
        child.kill().expect("the process is ours");
        return skip("no thread can be frozen here: it takes the freezer of cgroup v1, and root");
    };
    // The frozen thread itself ends when it wakes up.
    let threads = PathBuf::from(format!("/proc/{}/task", child.id()));
    // A core dump keeps the other threads alive until then.
    let is_dumping = || {
        std::fs::read_to_string(threads.with_file_name("status")).is_ok_and(|status| status.contains("CoreDumping:\t1"))
    };
    let has_ended =
        eventually(|| is_dumping() || std::fs::read_dir(&threads).is_ok_and(|threads| threads.count() <= 2));
    drop(frozen);
    if !has_ended {
        child.kill().expect("the process is ours");
    }
    let status = child.wait().expect("our own child can be waited for");
    assert_eq!(status.signal(), Some(Signal::ABORT.as_raw()), "the watchdog aborts the process");
}

/// True if `text` contains the secret, literally or in a common encoding of bytes.
fn tells(text: &str, secret: &str) -> bool {
    let each = |show: fn(&u8) -> String| secret.as_bytes().iter().map(show).collect::<Vec<_>>();
    let hex = each(|byte| format!("{byte:02x}")).concat();
    let numbers = each(u8::to_string).join(", ");
    // Omit the last three bytes, whose encoding depends on the following ones.
    let base64 = BASE64_STANDARD.encode(&secret.as_bytes()[..secret.len() / 3 * 3 - 3]);
    [secret, &hex, &hex.to_uppercase(), &numbers, &base64].iter().any(|form| text.contains(*form))
}

#[test]
fn no_level_tells_keys_or_values_whatever_happens() {
    let (key, value) = ("planted-key-7c1e", "planted-value-93ab");
    let settings = "log = \"trace\"\nlog-format = \"json\"\nslow-request-millis = 1\n";
    let mut cluster = TestCluster::start_with(3, 1, settings);
    let said = |arguments: &[&str]| cluster.rondo(arguments).status.code();
    assert_eq!([said(&["put", key, value]), said(&["get", key]), said(&["delete", key])], [Some(0); 3]);
    assert_eq!(
        [said(&["put", key, value, "--keyspace", "carts"]), said(&["put", key, value, "--w", "9"])],
        [Some(0), Some(3)]
    );

    // Malformed frames, the wrong protocol on each port, and invalid commands.
    let mut broken = frame(1, &put(key, value.as_bytes()));
    broken[16] ^= 1;
    let (client, peer, admin) = (cluster.node(0).client, cluster.node(0).peer, cluster.node(0).admin);
    for server in [client, peer] {
        for bytes in [&broken[..], format!("GET /{key} HTTP/1.1\r\ncookie: {value}\r\n\r\n").as_bytes()] {
            RawClient::silent(server).send(bytes);
        }
    }
    RawClient::greeted(client).send(&broken);
    let order = format!("{{\"levels\": \"{value}\"}}");
    http(admin, &format!("POST /admin/log-levels?{key}"), "content-type: application/json\r\n", &order);

    // Exercise hints, recovery, repair and a scan of all stored data.
    cluster.node(2).kill();
    assert!((0..20).all(|count| cluster.rondo(&["put", &format!("{key}{count}"), value]).status.success()));
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    assert!(cluster.node(2).order(&["scrub"]).status.success());
    cluster.node(2).stop();
    for node in cluster.nodes() {
        let log = node.log();
        assert!(lines(&log).iter().any(|line| line["level"] == "TRACE"), "it says all that it can: {log}");
        let told = log.lines().find(|line| tells(line, key) || tells(line, value));
        assert_eq!(told, None);
    }
    let bytes = value.as_bytes();
    for leak in [
        format!("{bytes:?}"),
        format!("{value:?}"),
        BASE64_STANDARD.encode(bytes),
        format!("{bytes:02x?}").replace([',', ' '], ""),
    ] {
        assert!(tells(&leak, value), "{leak} would not be noticed");
    }
}

#[test]
fn a_slow_request_is_logged_with_what_it_waited_for() {
    let mut cluster = TestCluster::start_with(3, 1, "log-format = \"json\"\nslow-request-millis = 100\n");
    // Paused nodes take longer than that to be detected as unreachable.
    (1..3).for_each(|node| cluster.node(node).signal(Signal::STOP));
    let mut client = RawClient::greeted(cluster.node(0).client);
    let answer = client.ask(&put("slow", b"value"));
    let waits = ["took_ms", "queue_ms", "disk_ms", "replicas_ms", "reply_ms"];
    let is_told = eventually(|| {
        let log = lines(&cluster.nodes()[0].log());
        let mut slow = log.iter().filter(|line| line["message"] == "a request was slow" && line["kind"] == "put");
        slow.any(|line| waits.iter().all(|wait| line[wait].is_number()))
    });
    (1..3).for_each(|node| cluster.node(node).signal(Signal::CONT));
    assert!(is_told, "{answer:?}; {}", cluster.node(0).log());
}
