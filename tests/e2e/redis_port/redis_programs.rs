//! Programs with Redis clients and the libraries on top of them run on rondo as they are. Only those that
//! `docs/redis.md` lists as needing it get the setting [`IN_ORDER`].

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::support::python::python_with;
use crate::support::redis::{IN_ORDER, Program, replies};
use crate::support::{SOON, TestCluster, TestNode, eventually, skip};

/// Runs a program of `tests/e2e/redis_port/programs` with the arguments. The program fails if any behaviour differs from Redis.
fn run(mut command: Command, program: &str, arguments: &[String]) {
    let path = format!("{}/tests/e2e/redis_port/programs/{program}", env!("CARGO_MANIFEST_DIR"));
    let output = command.arg(path).args(arguments).output().expect("it starts");
    let [said, complaints] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{program}: {said}{complaints}");
}

/// A command for `program`, if it is installed and `probe` succeeds.
pub(super) fn with(program: &str, probe: &[&str], what: &str) -> Option<Command> {
    let modules = concat!(env!("CARGO_MANIFEST_DIR"), "/target/tools/node_modules");
    let command = || {
        let mut command = Command::new(program);
        command.env("NODE_PATH", modules);
        command
    };
    if command().args(probe).output().is_ok_and(|output| output.status.success()) {
        return Some(command());
    }
    skip(&format!("{what}: {program} does not have it"));
    None
}

/// Runs a program against one node with `settings`.
fn run_alone(command: Option<Command>, program: &str, settings: &str) {
    let Some(command) = command else { return };
    let cluster = TestCluster::start_with(1, 2, settings);
    let address = cluster.nodes()[0].redis;
    run(command, program, &[address.ip().to_string(), address.port().to_string()]);
}

/// Runs a program against one node with `settings`. It must not have hidden the refusal of a command that it needs.
fn run_without_refusals(command: Option<Command>, program: &str, settings: &str) {
    let Some(command) = command else { return };
    let cluster = TestCluster::start_with(1, 1, settings);
    let address = cluster.nodes()[0].redis;
    run(command, program, &[address.ip().to_string(), address.port().to_string()]);
    // With one shard, all earlier refusals are reported once this one is.
    replies(address, "END-OF-TEST");
    let info = || String::from_utf8_lossy(&replies(address, "INFO unsupported")).into_owned();
    assert!(eventually(|| info().contains("end-of-test")));
    assert!(info().contains("unsupported_calls:1\r\n"), "{}", info());
}

/// Three nodes that cluster clients can find, and their addresses.
fn three_for_cluster_clients() -> (TestCluster, Vec<String>) {
    let cluster = TestCluster::start_with(3, 1, "redis-cluster = true\n");
    let knows_all =
        |node: &TestNode| String::from_utf8_lossy(&replies(node.redis, "CLUSTER INFO")).contains("cluster_size:3");
    assert!(eventually(|| cluster.nodes().iter().all(knows_all)), "the nodes tell each other their ports");
    let nodes = cluster.nodes().iter().map(|node| node.redis.to_string()).collect();
    (cluster, nodes)
}

/// Kills a node while a cluster client works. The program prints when each round of commands on keys of all nodes has
/// begun, in milliseconds of Unix time, once the round has succeeded.
fn check_that_it_goes_on(command: Option<Command>, program: &str, arguments: &[&str]) {
    let Some(mut command) = command else { return };
    let (mut cluster, nodes) = three_for_cluster_clients();
    let path = format!("{}/tests/e2e/redis_port/programs/{program}", env!("CARGO_MANIFEST_DIR"));
    command.arg(path).args(arguments).args(nodes).stdout(Stdio::piped());
    let mut program = Program(command.spawn().expect("it starts"));
    let lines = BufReader::new(program.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let (tell, rounds) = mpsc::channel();
    thread::spawn(move || lines.map(|line| tell.send(line)).take_while(Result::is_ok).count());
    let next = || rounds.recv_timeout(SOON).expect("it goes on").parse::<u128>().expect("a time");
    next();
    cluster.node(1).kill();
    let killed = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis();
    while next() < killed {}
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn locks_and_limits_of_python_hold_on_three_nodes() {
    if python_with("redlock").is_none() {
        return;
    }
    let Some(python) = python_with("limits") else { return };
    let cluster = TestCluster::start(3, 1);
    let nodes: Vec<String> = cluster.nodes().iter().map(|node| node.redis.to_string()).collect();
    run(python, "scripts.py", &nodes);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn caches_sessions_and_limits_of_django_and_flask_work() {
    let modules = ["django", "flask_limiter"].map(python_with);
    run_alone(
        modules.into_iter().collect::<Option<Vec<_>>>().and_then(|mut found| found.pop()),
        "frameworks.py",
        IN_ORDER,
    );
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn commands_that_ioredis_defines_are_scripts() {
    run_alone(with("node", &["-e", "require('ioredis')"], "ioredis"), "scripts.js", "");
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn node_redis_works() {
    run_alone(with("node", &["-e", "require('redis')"], "node-redis"), "node_redis.js", "");
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn php_keeps_and_locks_its_sessions() {
    let probe = ["-r", "exit(extension_loaded('redis') ? 0 : 1);"];
    run_alone(with("php", &probe, "the extension redis"), "sessions.php", "");
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn a_redis_py_cluster_client_goes_on_when_a_node_is_killed() {
    check_that_it_goes_on(python_with("redis"), "cluster.py", &[]);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn an_ioredis_cluster_client_goes_on_when_a_node_is_killed() {
    check_that_it_goes_on(with("node", &["-e", "require('ioredis')"], "ioredis"), "cluster.js", &["ioredis"]);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn a_node_redis_cluster_client_goes_on_when_a_node_is_killed() {
    check_that_it_goes_on(with("node", &["-e", "require('redis')"], "node-redis"), "cluster.js", &["redis"]);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn the_programs_of_redis_find_the_whole_cluster_and_what_is_left_of_it() {
    if with("redis-cli", &["--version"], "redis-cli").is_none() {
        return;
    }
    let (mut cluster, _) = three_for_cluster_clients();
    let (host, port) = (cluster.nodes()[0].redis.ip().to_string(), cluster.nodes()[0].redis.port().to_string());
    let run = |program: &str, arguments: &[&str]| {
        let output =
            Command::new(program).args(["-h", &host, "-p", &port]).args(arguments).output().expect("it starts");
        let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
        assert!(output.status.success(), "{program} {arguments:?}: {said}");
        said
    };
    let benchmark = || run("redis-benchmark", &["--cluster", "-t", "set", "-n", "300", "-r", "1000", "-q"]);
    assert!(benchmark().contains("Cluster has 3 master nodes"));
    assert_eq!(run("redis-cli", &["-c", "set", "a", "1"]), "OK\n");
    cluster.node(1).kill();
    assert!(eventually(|| run("redis-cli", &["-c", "cluster", "info"]).contains("cluster_size:2")));
    assert_eq!(run("redis-cli", &["-c", "incr", "a"]), "2\n");
    assert!(benchmark().contains("Cluster has 2 master nodes"));
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn caches_sessions_locks_and_limits_of_python_work() {
    let modules = "aiocache, beaker, cashews, django_ratelimit, django_redis, dogpile.cache, flask_caching, flask_session, \
                   feast, pottery, requests_cache, throttled";
    run_alone(python_with(modules), "programs.py", IN_ORDER);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn caches_sessions_locks_and_limits_of_node_work() {
    let modules =
        ["cache-manager", "cacheable", "connect-redis", "express-rate-limit", "rate-limiter-flexible", "redlock"];
    let probe = modules.map(|module| format!("require('{module}');")).concat();
    run_alone(with("node", &["-e", &probe], "caches, sessions, locks and limits"), "programs.js", IN_ORDER);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn caches_and_limits_of_ruby_work() {
    let probe = ["-e", "require 'active_support'; require 'rack/attack'; require 'redis'; require 'rollout'"];
    run_alone(with("ruby", &probe, "Rails' cache, Rack::Attack, redis-rb and rollout"), "programs.rb", "");
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn caches_locks_and_limits_of_php_work() {
    let parts = ["Symfony/Component/Cache", "Symfony/Component/RateLimiter", "Illuminate/Redis", "Illuminate/Cache"];
    let probe = parts.map(|part| format!("require '{part}/autoload.php';")).concat();
    run_alone(with("php", &["-r", &probe], "the caches of Symfony and Laravel"), "programs.php", IN_ORDER);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn stores_breakers_and_feature_flags_of_python_work() {
    let modules = "aws_lambda_powertools, cachecontrol, cachelib, constance, glide, key_value.aio, langgraph.cache, \
                   ldclient, opentelemetry.instrumentation.redis, pybreaker, sherlock, starsessions";
    run_without_refusals(python_with(modules), "libraries.py", &format!("redis-cluster = true\n{IN_ORDER}"));
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn stores_limits_and_feature_flags_of_node_work() {
    let modules = [
        "@aws-lambda-powertools/idempotency",
        "@fastify/rate-limit",
        "@hapi/catbox-redis",
        "@launchdarkly/node-server-sdk-redis",
        "unstorage",
    ];
    let probe = modules.map(|module| format!("require('{module}');")).concat();
    run_without_refusals(with("node", &["-e", &probe], "stores, limits and feature flags"), "libraries.js", IN_ORDER);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn macaron_keeps_and_renames_its_sessions() {
    // Debian's libraries are packaged for a build without modules.
    let go = ["GO111MODULE=off", "CGO_ENABLED=0", "GOPATH=/usr/share/gocode", "go"];
    let probe = [&go[..], &["list", "github.com/go-macaron/session/redis"]].concat();
    let mut command = with("env", &probe, "Go with Macaron's sessions");
    command.iter_mut().for_each(|command| _ = command.args(go).arg("run"));
    run_without_refusals(command, "macaron.go", IN_ORDER);
}
