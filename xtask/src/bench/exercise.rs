//! The training workload for profile-guided optimisation (`cargo xtask dist`): a second of each common operation.

use std::fs;
use std::process::Command;

use tempfile::NamedTempFile;

use super::case::{CONNECTIONS, DEPTHS, REDIS_KEYS};
use super::harness::load_generator::Target;
use super::harness::programs::Programs;
use super::harness::{Harness, say};
use super::report::Report;
use super::{registers, rest, rondo, shards};
use crate::ports::free_address;
use crate::proc::output;
use crate::servers::series;

/// Ten times what the memtables of the cold mix hold.
const COLD_KEYS: u64 = 40_000;

/// Runs the programs as they are built, and ignores the figures.
pub fn run() -> Result<(), String> {
    let harness = Harness { programs: Programs::of_packages(), beside: None, is_quick: true, case_seconds: 1 };
    let mut ignored = Report::default();
    rondo::measure(&harness, &mut ignored)?;
    shards::measure(&harness, &mut ignored)?;
    rest::measure(&harness, &mut ignored)?;
    registers::measure_own(&harness, &mut ignored)?;
    run_cold_mix(&harness)?;
    ask_as_redis(&harness)
}

/// Gets and puts on three nodes whose keys are on the disk: requests that arrive singly, and pipelines.
fn run_cold_mix(harness: &Harness) -> Result<(), String> {
    say("a cold mix on three nodes");
    // The settings of memory have no flags.
    let settings = NamedTempFile::new().map_err(|error| error.to_string())?;
    fs::write(&settings, "memtable-mib = 4\ncache-mib = 1\n").map_err(|error| error.to_string())?;
    let cluster = harness.cluster(3, &[&format!("--config={}", settings.path().display())])?;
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
    let _cluster = harness.cluster(1, &[&format!("--redis-listen={address}")])?;
    let generator = harness.load_generator(Target::Redis(address), REDIS_KEYS);
    for depth in DEPTHS {
        say(&format!("Redis clients, depth {depth}"));
        let arguments = format!("--reads 0.5 --connections {CONNECTIONS} --depth {depth} --cpus 1");
        generator.measure(harness.seconds(), &arguments)?;
    }
    Ok(())
}
