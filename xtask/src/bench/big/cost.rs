//! The cost of requests and data on three nodes with four times as much data as memory: device reads, CPU and space.
//!
//! Two clusters run at once and take turns, one of them with compression. Each figure is the median of its turns.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Instant;

use super::Setup;
use super::kvrocks::Kvrocks;
use super::loaded::{CALM_RATE, CURSOR_TIME, Cost, Loaded, QUIET_FOR, key_bytes, keys, times};
use crate::bench::harness::process::settle;
use crate::bench::harness::say;
use crate::bench::harness::statistics::median;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::proc::output;

const TURNS: usize = 3;
/// The requests a second at which the clusters are compared.
const MIX_RATE: u64 = 12_500;

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (keys, rondo) = (keys(setup.resources.memory_mib), setup.harness.programs.rondo.as_path());
    report.note(&format!(
        "`cost`: {} keys of 1 KB, {} MiB for each node.",
        grouped(keys as i64),
        setup.resources.memory_mib
    ));
    let plain = Loaded::start(setup, rondo, (keys, true), false)?;
    let compressed = Loaded::start(setup, rondo, (keys, true), true)?;
    let loaded_at = Instant::now();
    let kvrocks = kvrocks_bytes(setup, keys / 8).inspect_err(|why| eprintln!("SKIPPED: Kvrocks: {why}")).ok();
    thread::sleep(CURSOR_TIME.saturating_sub(loaded_at.elapsed()));

    let space = key_bytes(&compressed.site)?;
    report.add_row(Row::new("disk bytes of a JSON record without compression", key_bytes(&plain.site)?, ""));
    report.add_row(Row::new("with compression", space, "").beside(kvrocks).with_goal(Goal::KvrocksTimesAtMost(1.0)));
    report.add_row(Row::new("CPU of loading a record, with merges", plain.load_micros, "us"));
    report.add_row(Row::new("with compression", compressed.load_micros, "us"));
    measure_requests(setup, [&plain, &compressed], report)?;
    drop((plain, compressed));

    let random =
        |is_compressed| Loaded::start(setup, rondo, (keys / 16, false), is_compressed).map(|it| it.load_micros);
    let turns = (0..TURNS).map(|_| Ok(random(true)? / random(false)?)).collect::<Result<Vec<f64>, String>>()?;
    report.add_row(times("CPU of loading random values with compression, of that without", median(turns), 1.0, 1.05));
    Ok(())
}

fn measure_requests(setup: &Setup<'_>, clusters: [&Loaded<'_>; 2], report: &mut Report) -> Result<(), String> {
    let [plain, compressed] = in_turns(setup, clusters, 1.0, None)?;
    report.add_row(Row::new("device reads of a cold quorum get", plain.device_reads, "").with_goal(Goal::AtMost(1.15)));
    report.add_row(Row::new("its CPU at the highest rate", plain.cpu_micros, "us"));
    report.add_row(times("with compression, of that without", compressed.cpu_micros, plain.cpu_micros, 1.15));
    report.add_row(Row::new("its bytes between racks", plain.cross_rack_bytes, ""));

    let [plain, compressed] = in_turns(setup, clusters, 0.9, Some(MIX_RATE))?;
    let what = format!("90 % gets at {MIX_RATE} requests a second: device reads of a get");
    report.add_row(Row::new(what, plain.device_reads / 0.9, "").with_goal(Goal::AtMost(1.15)));
    report.add_row(Row::new("CPU of a request", plain.cpu_micros, "us"));
    report.add_row(Row::new("with compression", compressed.cpu_micros, "us"));

    let [plain] = in_turns(setup, [clusters[0]], 0.0, Some(CALM_RATE))?;
    report.add_row(Row::new("device reads of an overwrite", plain.device_reads, "").with_goal(Goal::AtMost(0.1)));
    report.add_row(Row::new("its bytes between racks", plain.cross_rack_bytes, ""));
    Ok(())
}

/// Measures requests with this share of gets on each cluster in turn, at `rate` or else at the highest one.
fn in_turns<const N: usize>(
    setup: &Setup<'_>,
    clusters: [&Loaded<'_>; N],
    reads: f64,
    rate: Option<u64>,
) -> Result<[Cost; N], String> {
    say(&format!("{:.0} % gets, in turns", 100.0 * reads));
    let mut costs: [Vec<Cost>; N] = std::array::from_fn(|_| Vec::new());
    for _ in 0..TURNS {
        for (loaded, turns) in clusters.iter().zip(&mut costs) {
            turns.push(loaded.cost(setup, reads, rate).map_err(|error| loaded.site.explain(error))?);
        }
    }
    Ok(costs.map(|turns| {
        let of = |figure: fn(&Cost) -> f64| median(turns.iter().map(figure).collect());
        Cost {
            device_reads: of(|cost| cost.device_reads),
            cpu_micros: of(|cost| cost.cpu_micros),
            cross_rack_bytes: of(|cost| cost.cross_rack_bytes),
            get_p99_millis: of(|cost| cost.get_p99_millis),
        }
    }))
}

/// The bytes of Kvrocks' data files for a JSON record, after a full compaction. Its shipped configuration file
/// chooses Snappy; without a file it compresses nothing.
fn kvrocks_bytes(setup: &Setup<'_>, keys: u64) -> Result<f64, String> {
    let program = setup.options.kvrocks.as_deref().unwrap_or(Path::new("kvrocks"));
    output(Command::new(program).arg("--version"))?;
    let server = Kvrocks::start(
        program,
        setup.resources.memory_mib.max(1024),
        "rocksdb.compression snappy\nrocksdb.compression_start_level 0\n",
    )?;
    server.load_generator(setup.harness, keys).with_json(true).load().map_err(|error| server.explain(&error))?;
    server.compact()?;
    settle(&server.pids(), QUIET_FOR, setup.resources.wait_limit)?;
    let files = fs::read_dir(server.directory.path().join("data/db")).map_err(|error| error.to_string())?;
    let tables = files.flatten().filter(|file| file.path().extension().is_some_and(|kind| kind == "sst"));
    let sizes = tables.map(|file| file.metadata().map(|file| file.len()));
    Ok(sizes.sum::<Result<u64, _>>().map_err(|error| error.to_string())? as f64 / keys as f64)
}
