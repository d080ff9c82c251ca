//! One server with values of 1 KB, first Kvrocks and then rondo: load, cold gets and a mix. Then rondo is killed and
//! verified.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::server::LimitedServer;
use super::{KEY_BYTES, Rows, Setup};
use crate::bench::harness::load_generator::{LoadGenerator, VALUE_BYTES, number};
use crate::bench::harness::process::{QUIET_FOR, Usage, device_reads, settle};
use crate::bench::harness::resources::OBJECT_OVERHEAD_BYTES;
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::proc::output;

const CONNECTIONS: usize = 64;
/// The share of gets in the mix.
const MIX_READS: f64 = 0.9;

/// The figures of one server. Those that were not asked for are `None`.
#[derive(Default)]
struct Figures {
    load: Option<Load>,
    gets: Option<Gets>,
    mix: Option<Mix>,
}

#[derive(Clone, Copy)]
struct Load {
    rate: f64,
    settled_rate: f64,
    /// Write amplification: bytes written per byte of keys and values.
    written: f64,
    /// Write amplification without the log. Only rondo reports it.
    written_beside_log: f64,
}

#[derive(Clone, Copy)]
struct Gets {
    rate: f64,
    cpu_micros: f64,
    device_reads: f64,
    lone_median_millis: f64,
}

#[derive(Clone, Copy)]
struct Mix {
    highest_rate: f64,
    rate: u64,
    p99_millis: f64,
    unanswered: f64,
}

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let options = setup.options;
    let (mut theirs, mut ours) = (Figures::default(), Figures::default());
    if [Rows::Load, Rows::Get, Rows::Mix].into_iter().any(|rows| options.wants(rows))
        && let Err(why) = measure_kvrocks(setup, &mut theirs, report)
    {
        eprintln!("SKIPPED: Kvrocks: {why}");
        report.note(&format!("**Figures of Kvrocks are missing:** {why}"));
    }

    let settings = if options.wants(Rows::Job) { "" } else { "shards = 1\n" };
    let mut server = LimitedServer::rondo(&setup.harness.programs.rondo, setup.resources.memory_mib, settings)?;
    report.note(&format!(
        "{} keys of 1 KB, uniformly chosen; each server is limited to {} MiB. rondo has {} shard(s) and default settings, and syncs \
         each put before it answers. Device reads are those of the whole disk.",
        grouped(setup.keys as i64),
        setup.resources.memory_mib,
        server.series("rondo_cache_bytes").len(),
    ));
    if setup.keys * (VALUE_BYTES as u64 + OBJECT_OVERHEAD_BYTES) < 8 * (setup.resources.memory_mib << 20) {
        report.note("**The data is less than eight times the memory**, so many gets are not cold.");
    }
    let mix_rate = options.mix_rate.or(theirs.mix.map(|mix| mix.rate));
    let measured = measure_server(setup, ("rondo", &server), &mut ours, |highest| mix_rate.unwrap_or(highest / 2));
    add_rows(setup, &ours, &theirs, report);
    let done =
        measured.and_then(|()| if options.wants(Rows::Job) { crash(setup, &mut server, report) } else { Ok(()) });
    done.map_err(|error| server.explain(&error))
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
    let server = LimitedServer::kvrocks(&program, setup.resources.memory_mib, "rocksdb.compression no\n")?;
    let measured = measure_server(setup, ("Kvrocks", &server), figures, |highest| options.mix_rate.unwrap_or(highest));
    measured.map_err(|error| server.explain(&error))
}

/// Loads the server and fills in the chosen `figures` one by one. `mix_rate` derives the rate of the mix from the
/// server's peak rate.
fn measure_server(
    setup: &Setup<'_>,
    (name, server): (&str, &LimitedServer),
    figures: &mut Figures,
    mix_rate: impl Fn(u64) -> u64,
) -> Result<(), String> {
    let options = setup.options;
    let generator = server.load_generator(setup.harness, setup.keys);
    say(&format!("{name}: loading {} keys", setup.keys));
    if options.rows == [Rows::Job] {
        return generator.load().map(drop);
    }
    figures.load = Some(load(setup, server, &generator)?).filter(|_| options.wants(Rows::Load));
    if options.wants(Rows::Get) {
        say(&format!("{name}: cold gets"));
        figures.gets = Some(gets(setup, server, &generator)?);
    }
    if options.wants(Rows::Mix) {
        let highest = generator.closed_loop(MIX_READS, CONNECTIONS, setup.case_seconds)?;
        let highest_rate = number(&highest, "done") / number(&highest, "seconds");
        let rate = mix_rate(highest_rate as u64).max(1);
        say(&format!("{name}: the mix at {rate} requests a second, for {} s", setup.mix_seconds));
        let mix = generator.open_loop(MIX_READS, CONNECTIONS, setup.mix_seconds, rate)?;
        let unanswered = ["failed", "not_found"].map(|field| number(&mix, field)).iter().sum();
        figures.mix = Some(Mix { highest_rate, rate, p99_millis: number(&mix["get"], "p99_micros") / 1e3, unanswered });
    }
    Ok(())
}

fn load(setup: &Setup<'_>, server: &LimitedServer, generator: &LoadGenerator) -> Result<Load, String> {
    let (keys, began) = (setup.keys as f64, Instant::now());
    generator.load()?;
    let rate = keys / began.elapsed().as_secs_f64();
    say(&format!("the time until merges have settled, after a load at {rate:.0} keys a second"));
    let settled_rate = keys / (settle(&server.pids(), QUIET_FOR, setup.resources.wait_limit)? - began).as_secs_f64();
    let bytes = keys * (KEY_BYTES + VALUE_BYTES) as f64;
    let written = Usage::of(&server.pids())?.written_bytes / bytes;
    let by_store = server.series("rondo_store_written_bytes_total").into_iter().reduce(|sum, bytes| sum + bytes);
    Ok(Load { rate, settled_rate, written, written_beside_log: by_store.unwrap_or(f64::NAN) / bytes })
}

fn gets(setup: &Setup<'_>, server: &LimitedServer, generator: &LoadGenerator) -> Result<Gets, String> {
    // Warm-up: fills the caches and makes Kvrocks open its files.
    generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds.div_ceil(2))?;
    let so_far = || Usage::of(&server.pids()).map(|usage| (usage.cpu_micros, device_reads(server.directory.path())));
    let before = so_far()?;
    let many = generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds)?;
    let (after, done) = (so_far()?, number(&many, "done"));
    let lone = generator.closed_loop(1.0, 1, setup.case_seconds)?;
    Ok(Gets {
        rate: number(&many["get"], "per_second"),
        cpu_micros: (after.0 - before.0) / done,
        device_reads: (after.1 - before.1) / done,
        lone_median_millis: number(&lone["get"], "p50_micros") / 1e3,
    })
}

fn add_rows(setup: &Setup<'_>, ours: &Figures, theirs: &Figures, report: &mut Report) {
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
    if let Some(mix) = ours.mix {
        let row = |what: &str, of: fn(Mix) -> f64, unit| Row::new(what, of(mix), unit).beside(theirs.mix.map(of));
        let tail =
            format!("the same at {} a second for {} s, P99 of gets", grouped(mix.rate as i64), setup.mix_seconds);
        rows.extend([
            row("90 % gets and 10 % puts, 64 connections: highest rate", |it| it.highest_rate, ""),
            row(&tail, |it| it.p99_millis, "ms").with_goal(Goal::KvrocksTimesAtMost(0.5)),
            Row::new("that P99 by itself", mix.p99_millis, "ms").with_goal(Goal::AtMost(10.0)),
            row("requests of that run that failed or could not be sent", |it| it.unanswered, ""),
        ]);
    }
    if let Some(load) = ours.load {
        let row = |what, of: fn(Load) -> f64| Row::new(what, of(load), "").beside(theirs.load.map(of));
        rows.extend([
            row("loading, keys a second", |it| it.rate),
            row("the same until merges have settled", |it| it.settled_rate).with_goal(Goal::KvrocksTimesAtLeast(1.0)),
            row("bytes written for a loaded byte", |it| it.written),
            Row::new("the same beside the log", load.written_beside_log, "").with_goal(Goal::AtMost(5.0)),
        ]);
    }
    rows.into_iter().for_each(|row| report.add_row(row));
}

/// Kills the node in the middle of a mix, starts it again, and verifies every key.
fn crash(setup: &Setup<'_>, server: &mut LimitedServer, report: &mut Report) -> Result<(), String> {
    say("rondo: kill -9 during the mix");
    let generator = server.load_generator(setup.harness, setup.keys);
    let record = server.directory.path().join("acknowledged");
    let peak = crate::proc::number(server.pids()[0], "status", "VmHWM:")? as f64 / 1024.0;
    let bound = server.series("rondo_memory_bound_bytes").iter().sum::<f64>() / f64::from(1 << 20);
    report.add_row(
        Row::new("most resident memory, against the printed bound", peak, "MiB").with_goal(Goal::AtMost(bound)),
    );
    let (restart, mix) = thread::scope(|scope| {
        let mix = scope.spawn(|| generator.recorded(MIX_READS, CONNECTIONS, 2 * setup.case_seconds, &record));
        thread::sleep(Duration::from_secs(setup.case_seconds));
        (server.kill_and_restart(), mix.join().expect("running a program does not panic"))
    });
    report.add_row(Row::new("ready after `kill -9` during the mix", restart?.as_secs_f64(), "s"));
    let acknowledged = number(&mix?["put"], "done");

    say("rondo: verifying every key");
    let (all, rewritten) = (generator.verify(None)?, generator.verify(Some(&record))?);
    let (read, keys) = (number(&all, "done"), setup.keys as f64);
    let wrong = [&all, &rewritten].map(|result| number(result, "wrong_keys") + number(result, "failed")).iter().sum();
    report.add_row(Row::new("keys verified afterwards", read, "").with_goal(Goal::AtLeast(keys)));
    let what =
        format!("keys that are missing, damaged, or without one of {} acknowledged puts", grouped(acknowledged as i64));
    report.add_row(Row::new(what, wrong, "").with_goal(Goal::AtMost(0.0)));
    if wrong == 0.0 && read == keys {
        return Ok(());
    }
    Err(format!("keys are wrong or unreadable: {} {}", all["wrong_keys_by_kind"], rewritten["wrong_keys_by_kind"]))
}
