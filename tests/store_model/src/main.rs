//! The command line of the model test: searches for faults, replays a history, and measures the search.

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use clap::Parser;
use rondo_protocol::probe;
use rondo_storage::planted::{StorageBug, plant};
use rondo_store_model::{Failure, History, KNOWN_FAULTS, OTHER_BUGS, Search, Searched, shrink, trace};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The seeds of two starts of a measurement are this far apart.
const START_DISTANCE: u64 = 1 << 32;

/// A model test of one shard's whole store. Exits with 0 if all is right, and with 1 otherwise.
#[derive(Parser)]
enum Command {
    /// Plays random histories, and saves a shrunk one for each kind of fault
    Run {
        #[arg(long, default_value_t = 10_000)]
        histories: u64,
        /// The first seed [default: from the clock]
        #[arg(long)]
        from: Option<u64>,
        /// [default: one for each core]
        #[arg(long)]
        threads: Option<usize>,
        /// Stop after so many failed histories
        #[arg(long, default_value_t = 20)]
        failures: usize,
        #[arg(long, value_parser = bug_named)]
        plant: Option<StorageBug>,
        /// The directory for the shrunk histories
        #[arg(long, default_value = "target/histories")]
        keep: PathBuf,
    },
    /// Plays a saved history, and prints what each operation causes
    Replay {
        file: PathBuf,
        #[arg(long, value_parser = bug_named)]
        plant: Option<StorageBug>,
    },
    /// Measures the CPU time until the usual mix finds each planted bug
    Planted {
        /// Only these bugs [default: all]
        #[arg(long, value_parser = bug_named, value_delimiter = ',')]
        only: Vec<StorageBug>,
        /// The number of starts, of which the median is reported
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
        starts: u64,
        /// The CPU time after which a start gives up
        #[arg(long, default_value_t = 300)]
        seconds: u64,
        /// The first seed [default: from the clock]
        #[arg(long)]
        from: Option<u64>,
    },
}

fn main() -> ExitCode {
    let outcome = match Command::parse() {
        Command::Run { histories, from, threads, failures, plant, keep } => {
            let threads = threads.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from)).max(1);
            let (first_seed, cpu_max, failures_max) = (from.unwrap_or_else(fresh_seed), Duration::MAX, failures.max(1));
            run(Search { first_seed, histories, threads, cpu_max, failures_max, planted: plant }, &keep)
        }
        Command::Replay { file, plant } => replay(&file, plant),
        Command::Planted { only, starts, seconds, from } => {
            let bugs = if only.is_empty() { all_bugs().collect() } else { only };
            measure(&bugs, starts, Duration::from_secs(seconds), from.unwrap_or_else(fresh_seed))
        }
    };
    outcome.map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn run(search: Search, keep: &std::path::Path) -> Result<(), String> {
    let Searched { histories, operations, cpu, failures } = search.run();
    let (first, seconds) = (search.first_seed, cpu.as_secs_f64());
    println!("{histories} histories from seed {first}, {operations} operations, {seconds:.1} s of CPU");
    let mut kinds = BTreeMap::<&str, Vec<&Failure>>::new();
    failures.iter().for_each(|failure| kinds.entry(failure.kind()).or_default().push(failure));
    plant(search.planted);
    for same in kinds.values() {
        let (Failure { seed, fault }, seeds) = (same[0], same.iter().map(|failure| failure.seed).collect::<Vec<_>>());
        let (history, file) = (shrink(History::draw(*seed)), keep.join(format!("{seed}.jsonl")));
        let saved = fs::create_dir_all(keep).and_then(|()| fs::write(&file, history.to_string()));
        saved.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        println!("seeds {seeds:?}: {fault}\n  {} operations in {}", history.operations(), file.display());
    }
    if failures.is_empty() { Ok(()) } else { Err(format!("{} histories have a fault", failures.len())) }
}

fn replay(file: &std::path::Path, bug: Option<StorageBug>) -> Result<(), String> {
    let text = fs::read_to_string(file).map_err(|error| error.to_string());
    let history =
        text.and_then(|text| text.parse()).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    plant(bug);
    trace(&history).map_or(Ok(()), Err)
}

fn measure(bugs: &[StorageBug], starts: u64, cpu_max: Duration, first_seed: u64) -> Result<(), String> {
    require_planted()?;
    println!("CPU seconds until the first fault: the median, and each start; seeds from {first_seed}");
    let mut missed: Vec<&StorageBug> = Vec::new();
    for bug in bugs {
        let time_of = |start: u64| {
            let first_seed = first_seed.wrapping_add(start * START_DISTANCE);
            let search =
                Search { first_seed, histories: u64::MAX, threads: 1, cpu_max, failures_max: 1, planted: Some(*bug) };
            let Searched { cpu, failures, .. } = search.run();
            // A history that fails without the bug too has not found it.
            let is_found =
                failures.iter().any(|failure| rondo_store_model::play(&History::draw(failure.seed)).is_none());
            if is_found { cpu.as_secs_f64() } else { f64::INFINITY }
        };
        let mut times: Vec<f64> = (0..starts).map(time_of).collect();
        times.sort_by(f64::total_cmp);
        let median = times[times.len() / 2];
        println!("{:<28}{median:>7.2}  {times:.2?}", format!("{bug:?}"));
        missed.extend(median.is_infinite().then_some(bug));
    }
    if missed.is_empty() { Ok(()) } else { Err(format!("not found: {missed:?}")) }
}

fn all_bugs() -> impl Iterator<Item = StorageBug> {
    KNOWN_FAULTS.into_iter().chain(OTHER_BUGS)
}

fn bug_named(name: &str) -> Result<StorageBug, String> {
    require_planted()?;
    let unknown = || format!("choose one of {:?}", all_bugs().collect::<Vec<_>>());
    all_bugs().find(|bug| format!("{bug:?}") == name).ok_or_else(unknown)
}

fn require_planted() -> Result<(), String> {
    probe::ARE_RECORDED
        .then_some(())
        .ok_or_else(|| "this build has no planted bugs; make it with `cargo build-checked`".into())
}

fn fresh_seed() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64 * 1_000_000
}
