//! Overwrites uniformly chosen keys of a large shard until its merges are steady, and measures what they cost then.
//!
//! A range of the store is merged whole when about a third of it is garbage, which takes half an overwrite a key. Each
//! round prints the disk space, so that a run shows whether it has stopped growing.

use std::time::Duration;

use super::Setup;
use super::large_shard::{LargeShard, ORDERED_CACHE_MIB};
use crate::bench::harness::load_generator::{number, result_of, without_failures};
use crate::bench::harness::process::Usage;
use crate::bench::harness::say;
use crate::bench::harness::table::{Row, grouped};
use crate::bench::report::Report;

/// The puts before the measurement and during it, for each key.
const WARMUP_PUTS_A_KEY: f64 = 0.7;
const MEASURED_PUTS_A_KEY: f64 = 0.5;

/// The puts of a few seconds, and the store after them.
struct OverwriteRound {
    puts: f64,
    disk_bytes: f64,
    runs_a_key: f64,
}

pub(super) fn measure(
    setup: &Setup<'_>,
    shard: &mut LargeShard<'_>,
    form: &str,
    report: &mut Report,
) -> Result<(), String> {
    shard.restart_with_cache(ORDERED_CACHE_MIB)?;
    let loaded_bytes = shard.metric("rondo_store_disk_bytes")?;
    let key_bytes = loaded_bytes / shard.keys as f64;
    let what = format!("{} keys of 200 B, {form}: disk bytes of a key after the load", grouped(shard.keys as i64));
    report.add_row(Row::new(what, key_bytes, "B"));

    overwrite(setup, shard, WARMUP_PUTS_A_KEY)?;
    let before = Usage::of(&[shard.site.pid(0)])?;
    let logged_before = shard.metric("rondo_wal_written_bytes_total")?;
    let rounds = overwrite(setup, shard, MEASURED_PUTS_A_KEY)?;
    let after = Usage::of(&[shard.site.pid(0)])?;
    let logged = shard.metric("rondo_wal_written_bytes_total")? - logged_before;

    let puts: f64 = rounds.iter().map(|round| round.puts).sum();
    let written = after.written_bytes - before.written_bytes - logged;
    let mean_bytes = rounds.iter().map(|round| round.disk_bytes * round.puts).sum::<f64>() / puts;
    let most = |figure: fn(&OverwriteRound) -> f64| rounds.iter().map(figure).fold(f64::NAN, f64::max);
    report.add_row(Row::new(
        "CPU of an overwrite, with its merges",
        (after.cpu_micros - before.cpu_micros) / puts,
        "us",
    ));
    report.add_row(Row::new("write amplification, without the log", written / puts / key_bytes, "x"));
    report.add_row(Row::new("mean disk space, of that after the load", mean_bytes / loaded_bytes, "x"));
    report.add_row(Row::new("most disk space", most(|round| round.disk_bytes) / loaded_bytes, "x"));
    report.add_row(Row::new("most runs that cover a key", most(|round| round.runs_a_key), ""));
    Ok(())
}

fn overwrite(setup: &Setup<'_>, shard: &LargeShard<'_>, puts_a_key: f64) -> Result<Vec<OverwriteRound>, String> {
    let mut rounds = Vec::new();
    let mut left = puts_a_key * shard.keys as f64;
    while 0.0 < left {
        let mut run = shard.generator.run(0.0, Duration::ZERO, Duration::from_secs(setup.case_seconds));
        run.args(["--connections=16", "--depth=32", "--timeout=60s", "--retry-for=120s"]);
        let puts = number(&without_failures(result_of(&mut run)?)?, "done");
        let disk_bytes = shard.metric("rondo_store_disk_bytes")?;
        rounds.push(OverwriteRound { puts, disk_bytes, runs_a_key: shard.metric("rondo_store_runs_per_key")? });
        left -= puts;
        say(&format!("overwrites: {:.0} left, {:.2} GB on disk", left.max(0.0), disk_bytes / 1e9));
    }
    Ok(rounds)
}
