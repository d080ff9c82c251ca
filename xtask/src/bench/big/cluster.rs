//! Three nodes that each hold all keys: a restart, anti-entropy after a few writes, and the rebuild of an empty disk.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::time::Instant;

use rustix::fs::OFlags;
use tempfile::NamedTempFile;

use super::Setup;
use crate::bench::harness::interrupt::check_interrupt;
use crate::bench::harness::load_generator::Target;
use crate::bench::harness::process::{QUIET_FOR, Usage, settle};
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::servers::{Cluster, series, wait_within};

/// Small caches: the nodes share one machine, and their data must not fit into its memory.
const SETTINGS: &str = "cache-mib = 64\nfilter-mib = 256\n";
/// The node that is restarted.
const VICTIM: usize = 2;
const FEW_WRITES: u64 = 1000;
/// Bytes of a key's entry in the summary of a run.
const SUMMARY_ENTRY_BYTES: f64 = 72.0;
/// The maximum number of MiB written to measure the disk's sequential rate.
const SEQUENTIAL_MIB_MAX: u64 = 1024;
const PAGE_BYTES: usize = 4096;

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let settings = NamedTempFile::new().and_then(|file| fs::write(&file, SETTINGS).map(|()| file));
    let settings = settings.map_err(|error| format!("cannot write the settings: {error}"))?;
    let flags = [&format!("--config={}", settings.path().display()), "--redis-listen="];
    let mut cluster = Cluster::start(&setup.harness.programs.rondo, 3, &flags)?;
    measure_cluster(setup, &mut cluster, report).map_err(|error| cluster.with_logs(error))
}

fn measure_cluster(setup: &Setup<'_>, cluster: &mut Cluster, report: &mut Report) -> Result<(), String> {
    let (keys, target) = (setup.options.cluster_keys, Target::from(&*cluster));
    let write = |keys| setup.harness.load_generator(target.clone(), keys).load();
    say(&format!("three nodes: loading {keys} keys"));
    write(keys)?;
    calm_down(setup, cluster)?;

    say("three nodes: a restart");
    let seconds =
        seconds_until_in_sync(setup, cluster, |cluster| cluster.restart_killed(VICTIM..VICTIM + 1).map(drop))?;
    let what = format!(
        "three nodes with {} keys of 1 KB each: in sync after `kill -9` and a start of one",
        grouped(keys as i64)
    );
    report.add_row(Row::new(what, seconds, "s").with_goal(Goal::AtMost(30.0)));
    calm_down(setup, cluster)?;

    say("three nodes: a comparison after a few writes");
    write(FEW_WRITES.min(keys))?;
    let others = &cluster.pids()[..VICTIM];
    let before = Usage::of(others)?;
    seconds_until_in_sync(setup, cluster, |cluster| cluster.restart_killed(VICTIM..VICTIM + 1).map(drop))?;
    let read = (Usage::of(others)?.read_bytes - before.read_bytes) / others.len() as f64;
    let what = "the same after 1,000 writes: bytes that each other node reads, of those of its summaries";
    report
        .add_row(Row::new(what, 100.0 * read / (keys as f64 * SUMMARY_ENTRY_BYTES), "%").with_goal(Goal::AtMost(1.0)));
    calm_down(setup, cluster)?;

    say("three nodes: filling an empty disk");
    let stored = ["rondo_store_live_bytes", "rondo_memtable_bytes"].map(|name| series(cluster.admin(), name));
    let bytes: f64 = stored.iter().flatten().sum();
    let sequential = sequential_rate((bytes as u64 >> 20).clamp(16, SEQUENTIAL_MIB_MAX));
    let sequential = sequential.map_err(|error| format!("cannot measure the disk with direct writes: {error}"))? / 1e6;
    let seconds = seconds_until_in_sync(setup, cluster, |cluster| cluster.lose_disk(VICTIM))?;
    let what = format!("an empty disk is filled and in sync; the disk, which all share, writes {sequential:.0} MB/s");
    report.add_row(Row::new(what, bytes / seconds / 1e6, "MB/s").with_goal(Goal::AtLeast(sequential / 3.0)));
    report.note(&format!("The three nodes have one shard each, and `{}`.", SETTINGS.trim().replace('\n', "`, `")));
    Ok(())
}

/// Waits until the nodes are in sync and their merges have settled.
fn calm_down(setup: &Setup<'_>, cluster: &mut Cluster) -> Result<(), String> {
    seconds_until_in_sync(setup, cluster, |_| Ok(()))?;
    settle(&cluster.pids(), QUIET_FOR, setup.resources.wait_limit).map(drop)
}

/// The time from the beginning of `disturb` until all nodes are in sync.
fn seconds_until_in_sync(
    setup: &Setup<'_>,
    cluster: &mut Cluster,
    disturb: impl FnOnce(&mut Cluster) -> Result<(), String>,
) -> Result<f64, String> {
    let began = Instant::now();
    disturb(cluster)?;
    let pids = cluster.pids();
    let is_alive = || check_interrupt().and_then(|()| Usage::of(&pids)).map(drop);
    wait_within("the repair", setup.resources.wait_limit, || is_alive().is_err() || cluster.is_in_sync())?;
    is_alive().map(|()| began.elapsed().as_secs_f64())
}

/// The disk's sequential write rate in bytes per second, using direct I/O and one sync at the end.
fn sequential_rate(mib: u64) -> io::Result<f64> {
    let path = NamedTempFile::new()?.into_temp_path();
    let mut file = OpenOptions::new().write(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(&path)?;
    let memory: Vec<u8> = (0..(1 << 20) + PAGE_BYTES).map(|index| (index % 251) as u8).collect();
    let address = memory.as_ptr().addr();
    let aligned = &memory[address.next_multiple_of(PAGE_BYTES) - address..][..1 << 20];
    let began = Instant::now();
    (0..mib).try_for_each(|_| file.write_all(aligned))?;
    file.sync_data()?;
    Ok((mib << 20) as f64 / began.elapsed().as_secs_f64())
}
