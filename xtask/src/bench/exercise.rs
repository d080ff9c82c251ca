//! The training workload for profile-guided optimisation (`cargo xtask dist`): a second of each common operation.

use super::case::{CONNECTIONS, DEPTHS, REDIS_KEYS};
use super::harness::load_generator::Target;
use super::harness::programs::Programs;
use super::harness::{Harness, say};
use super::report::Report;
use super::{registers, rest, rondo, shards};
use crate::ports::free_address;

/// Runs the programs as they are built, and ignores the figures.
pub fn run() -> Result<(), String> {
    let harness = Harness { programs: Programs::of_packages(), beside: None, is_quick: true, case_seconds: 1 };
    let mut ignored = Report::default();
    rondo::measure(&harness, &mut ignored)?;
    shards::measure(&harness, &mut ignored)?;
    rest::measure(&harness, &mut ignored)?;
    registers::measure_own(&harness, &mut ignored)?;
    ask_as_redis(&harness)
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
