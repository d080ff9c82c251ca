//! Runs the test suites of Redis and of redis-py against a node. `.ci/run` fetches them.

use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::python::python_with;
use crate::support::{TestCluster, skip};

const SETTINGS: &str = "redis-flush = true\nredis-multi = \"in-order\"\n";
/// Longer than a suite takes on a busy machine, in seconds.
const SUITE_WITHIN: &str = "900";
/// The minimum number of passed tests, so that a suite that runs nothing is noticed.
const REDIS_PASSED_MIN: usize = 230;
const REDIS_PY_PASSED_MIN: usize = 380;
/// The units of the Redis suite that use features of rondo, except [`TIMED_UNIT`].
const UNITS: &[&str] = &[
    "unit/protocol",
    "unit/keyspace",
    "unit/scan",
    "unit/type/string",
    "unit/type/incr",
    "unit/type/hash",
    "unit/multi",
    "unit/quit",
    "unit/other",
];
/// This unit gives three writes and a `DBSIZE` half a second. So it needs a node whose syncs do not wait for a shared
/// disk, and whose listings do not read the tombstones of the other units.
const TIMED_UNIT: &str = "unit/expire";
/// The modules of the redis-py suite that run. The others need a cluster, Redis modules, or no server.
const MODULES: &[&str] = &["commands", "connection_pool", "encoding", "lock", "pipeline"];

/// A file beside this one.
fn own_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/redis_port/programs").join(name)
}

/// The directory where `.ci/run` has unpacked a suite. Prints a skip and returns `None` if it is missing.
fn suite(name: &str) -> Option<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/suites").join(name);
    if directory.join("tests").exists() {
        return Some(directory);
    }
    skip(&format!("the tests of {name}: .ci/run has not fetched them"));
    None
}

/// The program, ended after `SUITE_WITHIN`.
fn bounded(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("timeout");
    command.arg(SUITE_WITHIN).arg(program);
    command
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
#[ignore = "second tier: needs the suites of Redis and redis-py"]
fn the_tests_of_redis_pass() {
    let Some(directory) = suite("redis") else { return };
    let run = |units: &[&str], parent: &Path| {
        let home = tempfile::tempdir_in(parent).expect("a directory");
        let mut cluster = TestCluster::lay_out(1, 2);
        cluster.configure(SETTINGS);
        cluster.node(0).set("--data", &home.path().join("n0").display().to_string());
        cluster.found();
        let node = cluster.nodes()[0].redis;
        bounded("tclsh")
            .arg(own_file("suite.tcl"))
            .args([node.ip().to_string(), node.port().to_string()])
            .arg(own_file("suite_exceptions.txt"))
            .args(units)
            .current_dir(&directory)
            .output()
            .expect("timeout starts")
    };
    let mut text = String::new();
    for (units, parent) in [(UNITS, std::env::temp_dir()), (&[TIMED_UNIT], "/dev/shm".into())] {
        let output = run(units, &parent);
        if output.status.code() == Some(127) {
            return skip("the tests of redis: there is no tclsh");
        }
        text += &self::text(&output);
        assert!(output.status.success(), "{text}");
    }
    let count = |outcome: &str| text.lines().filter(|line| line.starts_with(outcome)).count();
    let failed: Vec<&str> = text.lines().filter(|line| line.starts_with("failed ")).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    println!("{} passed, {} need what rondo lacks, {} excepted", count("ok "), count("lacking "), count("excepted "));
    assert!(REDIS_PASSED_MIN <= count("ok "), "too many are left out:\n{text}");
}

#[test]
#[ignore = "second tier: needs the suites of Redis and redis-py"]
fn the_tests_of_redis_py_pass() {
    let Some(directory) = suite("redis-py") else { return };
    let Some(python) = python_with("pytest, redis") else { return };
    let cluster = TestCluster::start_with(1, 2, SETTINGS);
    let node = cluster.nodes()[0].redis;
    let url = format!("redis://{node}/0");
    let output = bounded(python.get_program())
        .args([
            "-m",
            "pytest",
            "-p",
            "suite_plugin",
            "-p",
            "no:cacheprovider",
            "-W",
            "ignore",
            "-m",
            "not onlycluster",
            "-q",
            "--tb=native",
            "-rfE",
        ])
        .args(["--redis-url", &url, "--redis-mod-url", &url])
        .args(MODULES.iter().map(|module| format!("tests/test_{module}.py")))
        .envs([("RONDO_NODE", node.to_string()), ("PYTHONDONTWRITEBYTECODE", "1".to_owned())])
        .env("RONDO_EXCEPTIONS", own_file("suite_exceptions_py.txt"))
        .env("PYTHONPATH", own_file(""))
        .current_dir(directory)
        .output()
        .expect("timeout starts");
    let text = text(&output);
    assert!(output.status.success(), "{text}");
    let summary = text.lines().rev().find(|line| line.contains(" passed")).unwrap_or_default();
    println!("{summary}");
    let passed = summary.split(" passed").next().and_then(|count| count.rsplit(' ').next()?.parse::<usize>().ok());
    assert!(passed.is_some_and(|passed| REDIS_PY_PASSED_MIN <= passed), "too many are left out:\n{text}");
}

/// The runners are asked to connect to a listener of this test, which is not the node that they were given.
#[test]
#[ignore = "second tier: needs the suites of Redis and redis-py"]
fn the_suites_reach_no_server_but_the_node_under_test() {
    let other = TcpListener::bind("127.0.0.1:0").expect("a free port");
    other.set_nonblocking(true).expect("a listener");
    let port = other.local_addr().expect("an address").port();
    let refused = |runner: &str, output: &Output| {
        assert!(!output.status.success() && text(output).contains("under test"), "{runner}: {}", text(output));
        assert_eq!(other.accept().expect_err(runner).kind(), ErrorKind::WouldBlock);
    };

    let directory = tempfile::tempdir().expect("a directory");
    let tests = directory.path().join("tests");
    fs::create_dir(&tests).expect("a directory");
    fs::write(tests.join("test_helper.tcl"), "proc redis_client {} {}; proc r {} {}").expect("a file");
    for astray in [format!("socket 127.0.0.1 {port}"), "exec true".to_owned()] {
        fs::write(tests.join("astray.tcl"), &astray).expect("a file");
        let mut tclsh = bounded("tclsh");
        tclsh.arg(own_file("suite.tcl")).args(["127.0.0.1", "0"]).arg(own_file("suite_exceptions.txt")).arg("astray");
        let output = tclsh.current_dir(directory.path()).output().expect("timeout starts");
        if output.status.code() == Some(127) {
            skip("the runner of the tests of redis: there is no tclsh");
            break;
        }
        refused(&astray, &output);
    }

    let Some(python) = python_with("pytest") else { return };
    for connect in ["socket.create_connection", "socket.socket().connect", "socket.socket().connect_ex"] {
        let output = bounded(python.get_program())
            .args(["-c", &format!("import socket, suite_plugin; {connect}(('127.0.0.1', {port}))")])
            .envs([("RONDO_NODE", "127.0.0.1:0"), ("PYTHONDONTWRITEBYTECODE", "1")])
            .env("PYTHONPATH", own_file(""))
            .output()
            .expect("timeout starts");
        refused(connect, &output);
    }
}
