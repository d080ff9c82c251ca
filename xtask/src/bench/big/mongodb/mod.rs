//! Three nodes beside a replica set of MongoDB, which does the same job: three copies, writes that a majority has
//! synced, and reads at majority level.
//!
//! One Go program drives both, each through its own client, so that keys, values, arrivals and checks are the same. It
//! takes `rondo` or `mongodb`, the number of keys, and the addresses, and answers each line of input with one of JSON:
//!
//! | Line | Answer |
//! |---|---|
//! | `load` | the number of keys, once all are written |
//! | `mix RATE SECONDS` | a [`Mix`] of nine gets to one put |
//! | `verify` | the number of keys that lack their last acknowledged value |
//! | `bytes`, `primary` | MongoDB only: the bytes of a member's collection, and the index of the primary |

mod replica_set;

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde::Deserialize;

use super::Setup;
use super::loaded::{CURSOR_TIME, QUIET_FOR, key_bytes};
use crate::bench::harness::dialogue::Dialogue;
use crate::bench::harness::process::{settle, with_cpu};
use crate::bench::harness::statistics::median;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::harness::{go, say};
use crate::bench::report::Report;
use crate::bench::site::SiteOptions;
use crate::proc::output;
use crate::servers::Server;
use replica_set::ReplicaSet;

const SOURCES: [&str; 3] = ["main.go", "mongodb.go", "rondo.go"];
const TURNS: usize = 3;
/// Requests a second. Both stores and the program keep up with it on two cores.
const RATE: u64 = 1000;
/// A fault begins this long after the start of a mix.
const FAULT_AFTER: Duration = Duration::from_secs(1);
/// Longer than the 10 s after which MongoDB elects another primary.
const HANG: Duration = Duration::from_secs(14);
const FAULT_MIX_SECONDS: u64 = 16;

#[derive(Deserialize)]
struct Mix {
    done: f64,
    failed: f64,
    /// Of the requests that succeeded, from the time at which each was due.
    get_p99_millis: f64,
    put_p99_millis: f64,
    /// The longest time in which no put succeeded.
    put_gap_millis: f64,
}

/// One of the two stores, with the program that uses it.
struct Store<'a> {
    name: &'static str,
    nodes: &'a mut [Server],
    program: Dialogue,
}

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (keys, memory_mib, mongod) = (setup.pair_keys, setup.resources.memory_mib, &setup.options.mongod);
    let version = output(Command::new(mongod).arg("--version")).map_err(|why| format!("{why}; see --mongod"))?;
    let version = String::from_utf8_lossy(&version).lines().next().unwrap_or_default().to_owned();
    let sizes = format!("{} keys of 1 KB, {memory_mib} MiB for each node", grouped(keys as i64));
    report.note(&format!("`mongodb`: {version}, {sizes}, {RATE} requests a second."));
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let sources = SOURCES.map(|name| format!("xtask/src/bench/big/mongodb/{name}"));
    let driver = ("go.mongodb.org/mongo-driver", "golang-mongodb-mongo-driver-dev");
    let program = go::build(directory.path(), &sources, &[driver])?;

    let mut site = setup.site(SiteOptions::of(keys))?;
    let ours = Store::load("rondo", &mut site.cluster.nodes, &program, setup)?.program;
    let (loaded_at, mut set) = (Instant::now(), ReplicaSet::start(mongod, memory_mib)?);
    let mut theirs = Store::load("mongodb", &mut set.members, &program, setup)?;
    thread::sleep(CURSOR_TIME.saturating_sub(loaded_at.elapsed()));
    report.add_row(Row::new("rondo: bytes of a copy, without the log", key_bytes(&site)?, ""));
    let bytes = theirs.program.ask::<f64>("bytes")? / keys as f64;
    report.add_row(Row::new("mongodb: bytes of a copy, without journal and oplog", bytes, ""));

    let mut stores = [Store { name: "rondo", nodes: &mut site.cluster.nodes, program: ours }, theirs];
    compare(&mut stores, setup.case_seconds, report)?;
    for store in &mut stores {
        store.suffer_faults(report)?;
        let wrong: f64 = store.program.ask("verify")?;
        let what = format!("{}: keys without their last acknowledged value", store.name);
        report.add_row(Row::new(what, wrong, "").with_goal(Goal::AtMost(0.0)));
        if wrong != 0.0 {
            return Err(format!("{} has lost or damaged {wrong} keys", store.name));
        }
    }
    Ok(())
}

/// Lets the stores take turns at the fixed rate. The first turn warms connections and caches, and does not count.
fn compare(stores: &mut [Store<'_>; 2], seconds: u64, report: &mut Report) -> Result<(), String> {
    say("the mix, in turns");
    let mut turns: [Vec<[f64; 3]>; 2] = Default::default();
    for index in (0..=TURNS).flat_map(|_| 0..2) {
        let store = &mut stores[index];
        let (mix, cpu_micros) = with_cpu(&store.pids(), || store.program.ask::<Mix>(&format!("mix {RATE} {seconds}")))?;
        if mix.failed != 0.0 {
            return Err(format!("{}: {} requests have failed without a fault", store.name, mix.failed));
        }
        turns[index].push([cpu_micros / mix.done, mix.get_p99_millis, mix.put_p99_millis]);
    }
    let figures = [("CPU of a request", "us"), ("P99 of gets", "ms"), ("P99 of puts", "ms")];
    for (store, turns) in stores.iter().zip(turns) {
        for (index, (what, unit)) in figures.into_iter().enumerate() {
            let figure = median(turns[1..].iter().map(|turn| turn[index]).collect());
            report.add_row(Row::new(format!("{}: {what}", store.name), figure, unit));
        }
    }
    Ok(())
}

impl<'a> Store<'a> {
    fn load(
        name: &'static str,
        nodes: &'a mut [Server],
        program: &Path,
        setup: &Setup<'_>,
    ) -> Result<Store<'a>, String> {
        say(&format!("{name}: the load"));
        let mut command = Command::new(program);
        command.args([name, &setup.pair_keys.to_string()]).args(nodes.iter().map(|node| node.address.to_string()));
        let mut store = Store { name, nodes, program: Dialogue::start(&mut command)? };
        store.program.ask::<f64>("load")?;
        settle(&store.pids(), QUIET_FOR, setup.resources.wait_limit)?;
        Ok(store)
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Server::pid).collect()
    }

    /// Hangs a node and then kills one, each during a mix. In MongoDB it is the primary; rondo's nodes are all alike.
    fn suffer_faults(&mut self, report: &mut Report) -> Result<(), String> {
        for (fault, signal) in [("hung", Signal::STOP), ("killed", Signal::KILL)] {
            say(&format!("{}: a {fault} node", self.name));
            let index = if self.name == "mongodb" { self.program.ask("primary")? } else { 0 };
            let (victim, program): (&mut Server, _) = (&mut self.nodes[index], &mut self.program);
            let mix = thread::scope(|scope| {
                let mix = scope.spawn(|| program.ask::<Mix>(&format!("mix {RATE} {FAULT_MIX_SECONDS}")));
                thread::sleep(FAULT_AFTER);
                victim.signal(signal)?;
                if signal == Signal::STOP {
                    thread::sleep(HANG);
                    victim.signal(Signal::CONT)?;
                }
                mix.join().expect("a dialogue does not panic")
            })?;
            let what = format!("{}, a {fault} node", self.name);
            report.add_row(Row::new(format!("{what}: failed requests"), mix.failed, ""));
            report.add_row(Row::new(format!("{what}: longest time without a put"), mix.put_gap_millis, "ms"));
            report.add_row(Row::new(format!("{what}: P99 of the gets that succeeded"), mix.get_p99_millis, "ms"));
            if signal == Signal::STOP {
                // The node that has hung must catch up, because the majority needs it after the kill.
                settle(&self.pids(), QUIET_FOR, CURSOR_TIME)?;
            }
        }
        Ok(())
    }
}
