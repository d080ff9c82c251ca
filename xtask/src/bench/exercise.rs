//! The training workload for profile-guided optimisation (`cargo xtask dist`): a second of each common operation.

use std::process::Command;

use super::case::{CONNECTIONS, DEPTHS, REDIS_KEYS, arguments_of};
use super::harness::load_generator::Target;
use super::harness::programs::Programs;
use super::harness::{Harness, say};
use super::report::Report;
use super::rondo::{HOT_KEYS, ONE_NODE, three_nodes};
use super::{registers, rest};
use crate::ports::free_address;
use crate::proc::output;
use crate::servers::series;

/// Ten times what the memtables of the cold mix hold.
const COLD_KEYS: u64 = 40_000;

/// Runs the programs as they are built, and ignores the figures.
pub fn run() -> Result<(), String> {
    let harness = Harness { programs: Programs::of_packages(), beside: None, is_quick: true, case_seconds: 1 };
    let mut ignored = Report::default();
    run_cases(&harness)?;
    ask_two_shards(&harness)?;
    rest::measure(&harness, &mut ignored)?;
    registers::measure_own(&harness, &mut ignored)?;
    run_cold_mix(&harness)?;
    ask_as_redis(&harness)
}

/// Cached gets and durable puts, on one node and on three.
fn run_cases(harness: &Harness) -> Result<(), String> {
    for (nodes, cases) in [(1, ONE_NODE.to_vec()), (3, three_nodes().collect())] {
        let cluster = harness.cluster(nodes, "")?;
        harness.load_generator(&cluster, HOT_KEYS).fill("")?;
        for case in cases {
            say(&format!("{}, depth {}", case.name, case.depth));
            let arguments = format!("{} {} {}", arguments_of(case.kind, case.depth), case.arguments(), case.levels());
            harness.load_generator(&cluster, case.keys).measure(harness.seconds(), &arguments)?;
        }
    }
    Ok(())
}

/// Gets on a node of two shards, from clients that know the ring and from clients that do not.
fn ask_two_shards(harness: &Harness) -> Result<(), String> {
    let cluster = harness.cluster(1, "shards = 2\n")?;
    let generator = harness.load_generator(&cluster, HOT_KEYS);
    generator.fill("")?;
    for depth in DEPTHS {
        say(&format!("two shards, depth {depth}"));
        let arguments = format!("--reads 1 -r one --connections 48 --threads 2 --cpus 0,1 --depth {depth}");
        generator.measure(harness.seconds(), &arguments)?;
        generator.measure(harness.seconds(), &format!("{arguments} --unrouted"))?;
    }
    Ok(())
}

/// Gets and puts on three nodes whose keys are on the disk: requests that arrive singly, and pipelines.
fn run_cold_mix(harness: &Harness) -> Result<(), String> {
    say("a cold mix on three nodes");
    let cluster = harness.cluster(3, "memtable-mib = 4\ncache-mib = 1\n")?;
    let generator = harness.load_generator(&cluster, COLD_KEYS);
    generator.load()?;
    // The repair advances the first node's cursors, so that its gets read one disk. Those of the others read two.
    output(Command::new(&harness.programs.rondo).args(["repair", &format!("--admin={}", cluster.admin())]))?;
    cluster.wait_until_in_sync()?;
    for pace in ["--rate 4000 --arrivals poisson", "--depth 8"] {
        generator.measure(harness.seconds(), &format!("--reads 0.9 --connections {CONNECTIONS} {pace}"))?;
    }
    match series(cluster.admin(), "rondo_store_device_reads_total").iter().any(|reads| 0.0 < *reads) {
        true => Ok(()),
        false => Err("the cold mix has not read the disk".to_owned()),
    }
}

/// Gets and puts through the port for Redis clients.
fn ask_as_redis(harness: &Harness) -> Result<(), String> {
    let address = free_address()?;
    let _cluster = harness.cluster(1, &format!("redis-listen = \"{address}\"\n"))?;
    let generator = harness.load_generator(Target::Redis(address), REDIS_KEYS);
    for depth in DEPTHS {
        say(&format!("Redis clients, depth {depth}"));
        let arguments = format!("--reads 0.5 --connections {CONNECTIONS} --depth {depth} --cpus 1");
        generator.measure(harness.seconds(), &arguments)?;
    }
    Ok(())
}
