//! Measures the disk use, the memory and the recovery time of a node that is killed with a gigabyte of data.

use std::process::Command;

use crate::bench::harness::load_generator::VALUE_BYTES;
use crate::bench::harness::{Harness, say};
use crate::proc::{output, resident_bytes};
use crate::servers::Cluster;

/// Writes a gigabyte, kills the node with `kill -9` and prints the time until it is ready again.
pub fn measure(harness: &Harness) -> Result<(), String> {
    let mut cluster = harness.cluster(1, &[])?;
    let keys = if harness.is_quick { 100_000 } else { 1_000_000 };
    say(&format!("recovery of {keys} keys"));
    harness.load_generator(&cluster, keys).fill("--connections 16 --depth 16 --retry-for 120s")?;
    let resident = resident_bytes(cluster.nodes[0].pid())?;
    let long_turns = cluster.metric("rondo_shard_long_turns_total{shard=\"0\"}");
    cluster.nodes[0].kill();
    let took = cluster.restart_killed(0..1)?;
    let again = cluster.restart_killed(0..1)?;
    let payload = keys as f64 * VALUE_BYTES as f64;
    println!(
        "\n{keys} keys of 1 KB: {:.2} x their bytes on disk, {:.2} x resident; turns above 1 ms while they were written as fast as it goes: {long_turns:.0}; ready {:.2} s after kill -9, {:.2} s after another one",
        disk_bytes(&cluster)? as f64 / payload,
        resident as f64 / payload,
        took.as_secs_f64(),
        again.as_secs_f64(),
    );
    Ok(())
}

/// Blocks in use below the data directory, in bytes: preallocated log is not counted until it is written.
fn disk_bytes(cluster: &Cluster) -> Result<u64, String> {
    let said = output(Command::new("du").args(["-s", "--block-size=1"]).arg(cluster.directory.path().join("n0")))?;
    let text = String::from_utf8_lossy(&said);
    text.split_whitespace().next().and_then(|bytes| bytes.parse().ok()).ok_or_else(|| format!("du said {text:?}"))
}
