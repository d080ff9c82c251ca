//! What the log costs: durable puts that share no sync, and the recovery after a crash.

mod recovery;

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::{VALUE_BYTES, cluster, number, say};
use crate::proc::{cpu_seconds, written_bytes};
use crate::servers::Cluster;

/// So many that every put is of a key of its own.
const MANY_KEYS: u64 = 1_000_000_000;

/// Options of `cargo xtask bench-storage`.
#[derive(Args)]
pub struct StorageOptions {
    /// A tenth of the time and data: enough to see that all works, too little to quote.
    #[arg(long)]
    quick: bool,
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
    quiet_puts(options)?;
    recovery::measure(options)
}

/// Few puts: what one durable put costs when nothing can be shared.
fn quiet_puts(options: &StorageOptions) -> Result<(), String> {
    let cluster = cluster(1, &[])?;
    let idle = idle_share(&cluster)?;
    let (result, bytes) = puts(&cluster, options, "--rate 100", 1)?;
    println!(
        "100 puts/s: {bytes:.0} device bytes a put of {VALUE_BYTES} bytes, p50 {:.2} ms, p99.9 {:.2} ms; with nothing to do {:.1} % of a core",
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

/// One load on the node, `connections` of depth 1 unless a rate is given.
fn load(cluster: &Cluster, options: &StorageOptions, what: &str, connections: usize) -> Result<Value, String> {
    say(&format!("{what} with {connections} connections"));
    let depth = if what.contains("--rate") { 16 } else { 1 };
    let arguments = format!("{what} --connections {connections} --depth {depth} -r one -w one");
    super::load(cluster, options.seconds(), &arguments)
}
