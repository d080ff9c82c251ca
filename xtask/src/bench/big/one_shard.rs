//! One server with values of 1 KB, first Kvrocks and then rondo: a load and cold gets.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use super::kvrocks::Kvrocks;
use super::{KEY_BYTES, Rows, Setup};
use crate::bench::harness::load_generator::{LoadGenerator, VALUE_BYTES, number};
use crate::bench::harness::process::{QUIET_FOR, Usage, device_reads, settle};
use crate::bench::harness::resources::OBJECT_OVERHEAD_BYTES;
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::proc::output;

const CONNECTIONS: usize = 64;

/// The server that is measured.
struct Measured<'a> {
    name: &'static str,
    pids: [u32; 1],
    directory: &'a Path,
    generator: LoadGenerator,
}

/// The figures of one server. Those that were not asked for are `None`.
#[derive(Default)]
struct Figures {
    load: Option<Load>,
    gets: Option<Gets>,
}

#[derive(Clone, Copy)]
struct Load {
    rate: f64,
    settled_rate: f64,
    /// Write amplification: bytes written per byte of keys and values.
    written: f64,
}

#[derive(Clone, Copy)]
struct Gets {
    rate: f64,
    cpu_micros: f64,
    device_reads: f64,
    lone_median_millis: f64,
}

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (mut theirs, mut ours) = (Figures::default(), Figures::default());
    if let Err(why) = measure_kvrocks(setup, &mut theirs, report) {
        eprintln!("SKIPPED: Kvrocks: {why}");
        report.note(&format!("**Figures of Kvrocks are missing:** {why}"));
    }

    let site = setup.one_shard()?;
    report.note(&format!(
        "{} keys of 1 KB, uniformly chosen; each server is limited to {} MiB. rondo has one shard and default settings, and syncs \
         each put before it answers. Device reads are those of the whole disk.",
        grouped(setup.keys as i64),
        setup.resources.memory_mib,
    ));
    if setup.keys * (VALUE_BYTES as u64 + OBJECT_OVERHEAD_BYTES) < 8 * (setup.resources.memory_mib << 20) {
        report.note("**The data is less than eight times the memory**, so many gets are not cold.");
    }
    let directory = site.cluster.directory.path();
    let server = Measured { name: "rondo", pids: [site.pid(0)], directory, generator: site.generator(setup.keys) };
    let measured = measure_server(setup, &server, &mut ours);
    add_rows(&ours, &theirs, report);
    measured.map_err(|error| site.explain(error))
}

fn measure_kvrocks(setup: &Setup<'_>, figures: &mut Figures, report: &mut Report) -> Result<(), String> {
    let options = setup.options;
    let program = options.kvrocks.clone().unwrap_or_else(|| PathBuf::from("kvrocks"));
    if program == Path::new("none") {
        return Err("--kvrocks is none".to_owned());
    }
    let version = output(Command::new(&program).arg("--version"))
        .map_err(|error| format!("{error}. conda-forge has the package kvrocks; --kvrocks names the program"))?;
    let (version, cache) = (String::from_utf8_lossy(&version), setup.resources.memory_mib / 4);
    report.note(&format!("{}: block cache of {cache} MiB, no compression, puts are not synced.", version.trim()));
    // The values are random.
    let server = Kvrocks::start(&program, setup.resources.memory_mib, "rocksdb.compression no\n")?;
    let generator = server.load_generator(setup.harness, setup.keys);
    let measured = Measured { name: "Kvrocks", pids: server.pids(), directory: server.directory.path(), generator };
    measure_server(setup, &measured, figures).map_err(|error| server.explain(&error))
}

/// Loads the server and fills in the chosen `figures` one by one.
fn measure_server(setup: &Setup<'_>, server: &Measured<'_>, figures: &mut Figures) -> Result<(), String> {
    let options = setup.options;
    let name = server.name;
    say(&format!("{name}: loading {} keys", setup.keys));
    figures.load = Some(load(setup, server)?).filter(|_| options.wants(Rows::Load));
    if options.wants(Rows::Get) {
        say(&format!("{name}: cold gets"));
        figures.gets = Some(gets(setup, server)?);
    }
    Ok(())
}

fn load(setup: &Setup<'_>, server: &Measured<'_>) -> Result<Load, String> {
    let (keys, began) = (setup.keys as f64, Instant::now());
    server.generator.load()?;
    let rate = keys / began.elapsed().as_secs_f64();
    say(&format!("the time until merges have settled, after a load at {rate:.0} keys a second"));
    let settled_rate = keys / (settle(&server.pids, QUIET_FOR, setup.resources.wait_limit)? - began).as_secs_f64();
    let bytes = keys * (KEY_BYTES + VALUE_BYTES) as f64;
    let written = Usage::of(&server.pids)?.written_bytes / bytes;
    Ok(Load { rate, settled_rate, written })
}

fn gets(setup: &Setup<'_>, server: &Measured<'_>) -> Result<Gets, String> {
    // Warm-up: fills the caches and makes Kvrocks open its files.
    server.generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds.div_ceil(2))?;
    let so_far = || Usage::of(&server.pids).map(|usage| (usage.cpu_micros, device_reads(server.directory)));
    let before = so_far()?;
    let many = server.generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds)?;
    let (after, done) = (so_far()?, number(&many, "done"));
    let lone = server.generator.closed_loop(1.0, 1, setup.case_seconds)?;
    Ok(Gets {
        rate: number(&many["get"], "per_second"),
        cpu_micros: (after.0 - before.0) / done,
        device_reads: (after.1 - before.1) / done,
        lone_median_millis: number(&lone["get"], "p50_micros") / 1e3,
    })
}

fn add_rows(ours: &Figures, theirs: &Figures, report: &mut Report) {
    let mut rows = Vec::new();
    if let Some(gets) = ours.gets {
        let row = |what, of: fn(Gets) -> f64, unit| Row::new(what, of(gets), unit).beside(theirs.gets.map(of));
        rows.extend([
            row("cold gets a second, 64 connections", |it| it.rate, "").with_goal(Goal::KvrocksTimesAtLeast(2.5)),
            row("CPU of such a get", |it| it.cpu_micros, "us").with_goal(Goal::KvrocksTimesAtMost(0.3)),
            row("device reads a get", |it| it.device_reads, "").with_goal(Goal::AtMost(1.1)),
            row("one cold get at a time, median", |it| it.lone_median_millis, "ms")
                .with_goal(Goal::KvrocksTimesAtMost(1.0)),
        ]);
    }
    if let Some(load) = ours.load {
        let row = |what, of: fn(Load) -> f64| Row::new(what, of(load), "").beside(theirs.load.map(of));
        rows.extend([
            row("loading, keys a second", |it| it.rate),
            row("the same until merges have settled", |it| it.settled_rate).with_goal(Goal::KvrocksTimesAtLeast(1.0)),
            row("bytes written for a loaded byte", |it| it.written),
        ]);
    }
    rows.into_iter().for_each(|row| report.add_row(row));
}
