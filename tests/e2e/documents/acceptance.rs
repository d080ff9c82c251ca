//! Runs the commands of `docs/acceptance.md` at small size. Each node and each generator has a network of its own.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rondo_test_common::launcher::{Log, Process, wait_until};
use serde_json::Value;

use crate::sources::packaging::check;
use crate::support::shell::Shell;
use crate::support::switch::Switch;
use crate::support::{TestCluster, skip};

const NODES: usize = 4;
const GENERATORS: usize = 4;

/// Replaces the page's first block. A host is the number of its network, and has a directory of that name.
/// `systemctl` leaves a file there, which the test removes when it has done the command. The session of
/// one generator drops during each run.
const SMALL: &str = r#"
GENERATORS=(4 5 6 7) NODE=0 RACK=(2 3) KEYS=2000 RATE=200 THREADS=1 LEAD=4 WARMUP=0 DURATION=6
OBJECTIVES=get.p50=10s,put.p50=10s,errors=30%,misses=0%,rate=10%
remote() { (cd "$2" && RONDO_ADMIN="$PWD/../n$2/admin.sock" ip netns exec "$(cat network)" bash -c "${*:3}"); }
ssh() { case "$*" in "-n 5 "*" run "*) remote "$@" > >(exit) 2>&1 & sleep 2; return 255;; *) remote "$@";; esac; }
sudo() { "$@"; }
systemctl() { [ "$1" = stop ] || { touch "$1"; while [ -e "$1" ]; do sleep 0.02; done; }; }
export -f sudo systemctl
"#;

#[test]
#[ignore = "second tier: needs root and ip"]
fn four_generators_drive_a_cluster_through_a_killed_node_and_rack_to_one_verdict() {
    let switch = match Switch::build(NODES + GENERATORS) {
        Ok(switch) => switch,
        Err(why) => return skip(&format!("the acceptance test: no networks of its own here ({why})")),
    };
    let loadgen = Path::new(env!("CARGO_BIN_EXE_rondo")).with_file_name("rondo-loadgen");
    assert!(loadgen.exists(), "build the load generator first: cargo test --workspace --no-run");
    let mut cluster = TestCluster::lay_out_at(&Vec::from_iter((0..NODES).map(Switch::address)), 1);
    cluster.configure("insecure-no-auth = true\n");
    cluster.node(3).set("--rack", "r2");
    let shell = Shell::beside(&cluster);
    for host in 0..NODES + GENERATORS {
        switch.at(host, || shell.run(&format!("mkdir {host} && ip netns identify $$ > {host}/network")));
    }
    for host in 0..NODES {
        let node = cluster.node(host);
        switch.at(host, || node.launch());
    }
    switch.at(0, || cluster.init());

    assert_eq!(run_page(&mut cluster, &switch, &shell), 3, "the nodes that were killed");
    let read = |name: &str| -> Value { serde_json::from_str(&shell.run(&format!("cat {name}.json"))).expect("JSON") };
    let merged = |name: &str| {
        shell.run(&format!("rondo-loadgen report {name}-*.json --json merged.json"));
        read("merged")
    };
    assert_eq!(merged("keys")["done"], 2000);
    let down = |name: &str| {
        let outages = merged(name)["outages"].as_array().cloned().expect("a list");
        BTreeSet::from_iter(outages.iter().map(|outage| outage["node"].to_string())).len()
    };
    assert_eq!(["steady", "node", "rack"].map(down), [0, 1, 2], "the nodes that the report shows as down");
    check_percentiles(&merged("node"), &Vec::from_iter((1..=GENERATORS).map(|part| read(&format!("node-{part}")))));
    switch.at(NODES, || seeded_values_count_as_later_writes(&shell));
}

/// Runs the page, and kills and starts the nodes for it. Returns the number of kills.
fn run_page(cluster: &mut TestCluster, switch: &Switch, shell: &Shell) -> usize {
    let blocks =
        include_str!("../../../docs/acceptance.md").split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let directory = cluster.directory.path().to_owned();
    let (mut bash, log) = (Command::new("bash"), Log(directory.join("script.log")));
    bash.arg("-c").arg(String::from_iter([SMALL].into_iter().chain(blocks.skip(1)))).current_dir(&directory);
    bash.envs(shell.environment.iter().filter_map(|pair| pair.split_once('=')))
        .env("ADDR", cluster.addresses().join(","));
    log.capture(&mut bash).expect("a log");
    let (mut script, mut kills) = (Process::start(&mut bash).expect("bash starts"), 0);
    wait_until(Duration::from_secs(400), Duration::from_millis(20), || {
        for host in 0..NODES {
            let (node, [kill, start]) =
                (cluster.node(host), ["kill", "start"].map(|verb| directory.join(format!("{host}/{verb}"))));
            if kill.exists() {
                node.kill();
                kills += 1;
                std::fs::remove_file(kill).expect("removed");
            } else if start.exists() {
                switch.at(host, || node.launch());
                std::fs::remove_file(start).expect("removed");
            }
        }
        !script.is_running()
    });
    println!("{}", log.text());
    let is_met = script.status().is_some_and(|status| status.success()) && log.text().ends_with("verdict: met\n");
    assert!(is_met, "{}", shell.try_run("tail -n 5 *-1.log").1);
    kills
}

/// Compares the merged percentiles with those of the sorted samples of all parts.
fn check_percentiles(merged: &Value, parts: &[Value]) {
    for (index, kind) in ["get", "put"].into_iter().enumerate() {
        let histograms = parts.iter().filter_map(|part| part["mergeable"]["tally"]["latencies"][index].as_str());
        let buckets = histograms.flat_map(str::split_whitespace).filter_map(|bucket| bucket.split_once(':'));
        let number = |text: &str| text.parse::<usize>().expect("a number");
        let mut samples = Vec::from_iter(buckets.flat_map(|(nanos, count)| vec![number(nanos); number(count)]));
        samples.sort_unstable();
        assert_eq!(merged[kind]["done"], samples.len());
        for (name, percent) in [("p50", 50), ("p90", 90), ("p99", 99), ("max", 100)] {
            let micros = merged[kind][format!("{name}_micros")].as_f64().expect("a latency");
            assert_eq!(
                (micros * 1e3).round() as usize,
                samples[(samples.len() * percent).div_ceil(100) - 1],
                "{kind} {name}"
            );
        }
    }
}

/// Values that a seed repeats have no time of their own, so `verify` takes that of a real node.
fn seeded_values_count_as_later_writes(shell: &Shell) {
    for command in ["load --record seeded.log", "load --seed 1", "verify --record seeded.log"] {
        shell.run(&format!("rondo-loadgen {command} --keys 10"));
    }
}

#[test]
#[ignore = "second tier: needs a linter"]
fn the_job_of_load_generators_fits_the_schemas_of_kubernetes() {
    check("kubernetes-validate", &["--strict"], "packaging/kubernetes-loadgen.yaml", ("completions:", "completion:"));
}
