//! What the storage costs: a node of one shard on each engine, beside plain sled and plain fjall in the same minutes.
//!
//! Rates depend on the disk and on the neighbours; so each row stands beside plain sled's of the same run, and the ratio is
//! the figure to quote. The node pays for network, protocol and versions as well, the plain engines for none of it. What no
//! node could be faster than is measured too: the disk alone, and a request that asks no disk.

mod durable;
mod recovery;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::rondo::HOT_KEYS;
use super::{VALUE_BYTES, cargo, cluster, dist, fill, number, say};
use crate::proc::{cpu_seconds, json, output, written_bytes};
use crate::servers::Cluster;

const ENGINES: [&str; 2] = ["sled", "lsm"];
/// So many that every put is of a key of its own.
const MANY_KEYS: u64 = 1_000_000_000;

/// Options of `cargo xtask bench-storage`.
#[derive(Args)]
pub struct StorageOptions {
    /// A tenth of the time and data: enough to see that all works, too little to quote.
    #[arg(long)]
    quick: bool,
    /// How often each case of the durable puts is measured, in turns with the others; the table has the medians.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
}

impl StorageOptions {
    fn seconds(&self) -> u64 {
        if self.quick { 2 } else { 10 }
    }

    fn recovery_keys(&self) -> u64 {
        if self.quick { 100_000 } else { 1_000_000 }
    }
}

/// Builds the optimised binaries, measures, prints Markdown tables.
pub fn run(options: &StorageOptions) -> Result<(), String> {
    super::build(&[])?;
    cargo("build --profile dist --quiet --package rondo-storage --example engines")?;
    durable::measure(options)?;
    for engine in ENGINES {
        quiet_puts(options, engine)?;
    }
    for engine in ENGINES {
        recovery::measure(options, engine)?;
    }
    Ok(())
}

/// Few puts: what one durable put costs when nothing can be shared.
fn quiet_puts(options: &StorageOptions, engine: &str) -> Result<(), String> {
    let cluster = cluster_of(engine)?;
    let idle = idle_share(&cluster)?;
    let (result, bytes) = puts(&cluster, options, "--rate 100", 1)?;
    println!(
        "\n{engine}, 100 puts/s: {bytes:.0} device bytes a put of {VALUE_BYTES} bytes, p50 {:.2} ms, p99.9 {:.2} ms; with nothing to do {:.1} % of a core",
        number(&result["put"], "p50_micros") / 1e3,
        number(&result["put"], "p99.9_micros") / 1e3,
        100.0 * idle,
    );
    Ok(())
}

/// The puts of a node that has one shard.
const PUTS: &str = r#"rondo_requests_total{shard="0",keyspace="default",operation="put",outcome="done"}"#;

/// Puts of ever new keys: what the load generator measured, and device bytes a put. Warm-up writes too, so these are the bytes of all
/// puts by their number.
fn puts(cluster: &Cluster, options: &StorageOptions, more: &str, connections: usize) -> Result<(Value, f64), String> {
    let before = written_bytes(cluster.nodes[0].pid())?;
    let result = load(cluster, options, &format!("--reads 0 --keys {MANY_KEYS} {more}"), connections)?;
    let bytes = written_bytes(cluster.nodes[0].pid())?.saturating_sub(before) as f64;
    Ok((result, bytes / cluster.metric(PUTS).max(1.0)))
}

/// Share of a core that a node takes that nobody asks anything.
fn idle_share(cluster: &Cluster) -> Result<f64, String> {
    let (pid, seconds) = (cluster.nodes[0].pid(), 5);
    let before = cpu_seconds(pid)?;
    std::thread::sleep(Duration::from_secs(seconds));
    Ok((cpu_seconds(pid)? - before) / seconds as f64)
}

fn cluster_of(engine: &str) -> Result<Cluster, String> {
    cluster(1, &["--engine", engine])
}

/// One load on the node, `connections` of depth 1 unless a rate is given.
fn load(cluster: &Cluster, options: &StorageOptions, what: &str, connections: usize) -> Result<Value, String> {
    say(&format!("{what} with {connections} connections"));
    let depth = if what.contains("--rate") { 16 } else { 1 };
    let arguments = format!("{what} --connections {connections} --depth {depth} -r one -w one");
    super::load(cluster, options.seconds(), &arguments)
}

/// What an engine does that is used directly.
fn plain(arguments: &str, directory: &Path) -> Result<Value, String> {
    say(&format!("plain {arguments}"));
    json(Command::new(dist("examples").join("engines")).arg("--durable").args(arguments.split(' ')).arg(directory))
}
