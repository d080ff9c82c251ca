//! Measures the log: durable puts that share no sync, and recovery after a crash.

mod recovery;

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::harness::load_generator::{VALUE_BYTES, number};
use super::harness::programs::{ProgramOptions, Programs};
use super::harness::{Harness, say};
use crate::proc::{cpu_seconds, written_bytes};
use crate::servers::Cluster;

/// Enough keys that every put writes a new one.
const MANY_KEYS: u64 = 1_000_000_000;

/// Options of `cargo xtask bench-storage`.
#[derive(Args)]
pub struct StorageOptions {
    /// Use less time and a tenth of the data: enough for a smoke test, too little to quote.
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    programs: ProgramOptions,
}

/// Builds the optimised binaries, measures, prints Markdown tables.
pub fn run(options: &StorageOptions) -> Result<(), String> {
    let programs = Programs::provide(&options.programs, true)?;
    let harness = Harness { programs, beside: None, is_quick: options.quick, case_seconds: super::CASE_SECONDS };
    quiet_puts(&harness)?;
    recovery::measure(&harness)
}

/// Measures the cost of a durable put at a rate too low for group commit.
fn quiet_puts(harness: &Harness) -> Result<(), String> {
    let cluster = harness.cluster(1, &[])?;
    let idle = idle_share(&cluster)?;
    let (result, bytes) = puts(harness, &cluster, "--rate 100", 1)?;
    println!(
        "100 puts/s: {bytes:.0} device bytes a put of {VALUE_BYTES} bytes, p50 {:.2} ms, p99.9 {:.2} ms; with nothing to do {:.1} % of a core",
        number(&result["put"], "p50_micros") / 1e3,
        number(&result["put"], "p99.9_micros") / 1e3,
        100.0 * idle,
    );
    Ok(())
}

/// The metric that counts the successful puts of a single-shard node.
const PUTS: &str = r#"rondo_requests_total{shard="0",keyspace="default",operation="put",outcome="done"}"#;

/// Puts new keys. Returns the load generator's result and the device bytes per put. The bytes include the warm-up, so
/// they are divided by the node's count of all puts.
fn puts(harness: &Harness, cluster: &Cluster, more: &str, connections: usize) -> Result<(Value, f64), String> {
    let before = written_bytes(cluster.nodes[0].pid())?;
    let result = load(harness, cluster, &format!("--reads 0 {more}"), connections)?;
    let bytes = written_bytes(cluster.nodes[0].pid())?.saturating_sub(before) as f64;
    Ok((result, bytes / cluster.metric(PUTS).max(1.0)))
}

/// The fraction of a core that an idle node uses.
fn idle_share(cluster: &Cluster) -> Result<f64, String> {
    let (pid, seconds) = (cluster.nodes[0].pid(), 5);
    let before = cpu_seconds(pid)?;
    std::thread::sleep(Duration::from_secs(seconds));
    Ok((cpu_seconds(pid)? - before) / seconds as f64)
}

/// Runs a load on the node with `connections` connections, at depth 1, or 16 if a rate is given.
fn load(harness: &Harness, cluster: &Cluster, what: &str, connections: usize) -> Result<Value, String> {
    say(&format!("{what} with {connections} connections"));
    let depth = if what.contains("--rate") { 16 } else { 1 };
    let arguments = format!("{what} --connections {connections} --depth {depth} -r one -w one");
    let generator = harness.load_generator(cluster, MANY_KEYS).watching(cluster.pids());
    generator.measure(if harness.is_quick { 2 } else { 10 }, &arguments)
}
