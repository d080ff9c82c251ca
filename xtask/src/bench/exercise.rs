//! The training workload for profile-guided optimisation (`cargo xtask dist`): a second of each common operation.

use super::report::Report;
use super::{BenchOptions, CONNECTIONS, DEPTHS, REDIS_KEYS, cluster, load_at, registers, rest, rondo, say, shards};
use crate::ports::free_address;

/// Runs the programs as they are built, and ignores the figures.
pub fn run() -> Result<(), String> {
    let options = BenchOptions::of_flags(&["--quick", "--as-built"]);
    let mut ignored = Report::default();
    rondo::measure(&options, &mut ignored)?;
    shards::measure(&options, &mut ignored)?;
    rest::measure(&options, &mut ignored)?;
    registers::measure_own(&options, &mut ignored)?;
    ask_as_redis(&options)
}

/// Gets and puts through the port for Redis clients.
fn ask_as_redis(options: &BenchOptions) -> Result<(), String> {
    let address = free_address()?;
    let _cluster = cluster(1, &[&format!("--redis-listen={address}")])?;
    let url = format!("redis://{address}");
    for depth in DEPTHS {
        say(&format!("Redis clients, depth {depth}"));
        let arguments = format!("--reads 0.5 --keys {REDIS_KEYS} --connections {CONNECTIONS} --depth {depth} --cpus 1");
        load_at(["--target", &url], &[], options.seconds(), &arguments)?;
    }
    Ok(())
}
