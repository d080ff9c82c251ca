//! Sentinel clients with default settings follow a switch and a promotion.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use super::redis_programs::with;
use crate::support::python::python_with;
use crate::support::redis::Program;
use crate::support::shell::Shell;
use crate::support::{SOON, TestCluster};

/// The output of a program that counts.
struct Counter {
    lines: Receiver<String>,
    sum: u64,
    errors: Vec<String>,
    _program: Program,
}

impl Counter {
    fn start(mut command: Command) -> Counter {
        let mut program = Program(command.stdout(Stdio::piped()).spawn().expect("it starts"));
        let (tell, lines) = channel();
        let output = BufReader::new(program.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
        std::thread::spawn(move || output.map(|line| tell.send(line)).take_while(Result::is_ok).count());
        Counter { lines, sum: 0, errors: Vec::new(), _program: program }
    }

    /// Waits for three new sums. Returns by how much each sum since the last call has exceeded the one before it.
    fn advance(&mut self) -> Vec<i64> {
        let (began, earlier) = (Instant::now(), Vec::from_iter(self.lines.try_iter()));
        let mut steps: Vec<i64> = earlier.into_iter().filter_map(|line| self.take(line)).collect();
        let wanted = steps.len() + 3;
        while steps.len() < wanted {
            let line = self.lines.recv_timeout(SOON).ok().filter(|_| began.elapsed() < SOON);
            let line = line.unwrap_or_else(|| panic!("it stands still after {:?}", self.errors.last()));
            steps.extend(self.take(line));
        }
        steps
    }

    fn take(&mut self, line: String) -> Option<i64> {
        let Ok(sum) = line.parse::<u64>() else {
            self.errors.push(line);
            return None;
        };
        Some(sum as i64 - std::mem::replace(&mut self.sum, sum) as i64)
    }
}

/// `has_errors` is true for a library that reports the end of its connection to the program.
fn check_that_it_follows(command: Option<Command>, program: &[&str], has_errors: bool) {
    let Some(mut command) = command else { return };
    let (mut a, b) = (TestCluster::start(3, 1), TestCluster::start(1, 2));
    let mut shell = Shell::beside(&a);
    shell.define("@A", a.nodes()[0].client);
    shell.define("@B", b.nodes()[0].client);
    shell.run("rondo standby follow @A --addr @B");
    command.arg(format!("{}/tests/e2e/redis_port/programs/{}", env!("CARGO_MANIFEST_DIR"), program[0]));
    command.args(&program[1..]).args(a.nodes().iter().chain(b.nodes()).map(|node| node.redis.to_string()));
    let mut counter = Counter::start(command);

    let mut steps = counter.advance();
    for site in ["@B", "@A"].repeat(2) {
        shell.wait_for(&format!("rondo standby status --addr {site}"), 0, "has every write");
        shell.run(&format!("rondo standby switch --addr {site}"));
        steps.extend(counter.advance());
    }
    assert!(steps.iter().all(|step| *step == 1), "an addition was lost or repeated: {steps:?}");
    assert!(has_errors || counter.errors.is_empty(), "{:?}", counter.errors);

    shell.wait_for("rondo standby status --addr @B", 0, "has every write");
    (0..3).for_each(|node| a.node(node).kill());
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    counter.advance();
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn ioredis_follows() {
    let node = with("node", &["-e", "require('ioredis')"], "ioredis");
    check_that_it_follows(node, &["sentinel_count.js", "ioredis"], false);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn node_redis_follows() {
    let node = with("node", &["-e", "require('redis')"], "node-redis");
    check_that_it_follows(node, &["sentinel_count.js", "redis"], false);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn redis_py_follows() {
    check_that_it_follows(python_with("redis"), &["sentinel_count.py"], true);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn redis_rb_follows() {
    check_that_it_follows(with("ruby", &["-e", "require 'redis'"], "redis-rb"), &["sentinel_count.rb"], true);
}

#[test]
#[ignore = "second tier: needs Redis clients"]
fn phpredis_follows() {
    let php = with("php", &["-r", "exit(extension_loaded('redis') ? 0 : 1);"], "the extension redis");
    check_that_it_follows(php, &["sentinel_count.php"], true);
}
