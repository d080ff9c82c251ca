//! The simulator's command line: runs seeds, planted bugs and scenarios.
//!
//! Each failure is printed with the command that reproduces it.

mod search_command;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use clap::{Parser, Subcommand, ValueEnum};
use mimalloc::MiMalloc;
use rondo_simulator::availability::{self, NodeFault};
use rondo_simulator::coverage::SizeCoverage;
use rondo_simulator::gossip::GossipReport;
use rondo_simulator::objective::{self, Event, Figures, Scale};
use rondo_simulator::planted::{Bug, Detection, SEEDS_MAX};
use rondo_simulator::replay::Replay;
use rondo_simulator::simulation::Report;
use rondo_simulator::{retiming, sites, size};
use search_command::{RunOptions, StrengthOptions, TAIL_LINES, print_failure};

/// A faster allocator, because allocation takes a tenth of the run time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Simulates a whole cluster in one thread, with fault injection.
#[derive(Parser)]
#[command(name = "rondo-simulator", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run seeds, and save a shrunk scenario for each cause of failure.
    Run(RunOptions),
    /// Measure the CPU time until the ordinary mix finds each known rare fault.
    Strength(StrengthOptions),
    /// Plant each known bug and see whether a checker finds it.
    Planted {
        /// Plant only the bug of this name, and print its whole violation.
        #[arg(long)]
        only: Option<String>,
        /// Trace a false alarm: play this seed of the bug's mix, without the bug.
        #[arg(long, requires = "only", value_name = "SEED")]
        replay: Option<u64>,
        /// Seeds to try before a bug counts as escaped.
        #[arg(long, default_value_t = SEEDS_MAX)]
        seeds: u64,
        /// The number of threads that search for bugs in parallel.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
    },
    /// Measure latency and failures during faults, and check them against the objective.
    Objective {
        /// The events to play; all by default.
        events: Vec<Event>,
        /// Simulate 4,000 requests a second for 3 s, instead of 62,500 for 20 s.
        #[arg(long)]
        quick: bool,
        /// The random seed.
        #[arg(long, default_value_t = 0)]
        seed: u64,
    },
    /// Play faults of a single node, and check what they cost programs. Prints each violation.
    Availability {
        /// The faults to play; all by default.
        faults: Vec<NodeFault>,
        /// The number of seeds for each fault.
        #[arg(long, default_value_t = 10)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// On a violation, show the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Run a primary and its standby, with faults, switches and promotions. Prints each violation.
    Sites {
        /// The number of seeds.
        #[arg(long, default_value_t = 10)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// On a violation, show the faults and the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Copy 72 MB to a standby over a long link, and bound the round trips. Four seeds cover all its scenarios.
    Backlog {
        /// The number of seeds.
        #[arg(long, default_value_t = 4)]
        seeds: u64,
        /// On a violation, show the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Run repair on large stores and over slow links, and check its progress. Prints each violation.
    Size {
        /// The number of seeds.
        #[arg(long, default_value_t = 10)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// On a violation, show the scenario and the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Put all clocks ahead, retime the keys, and check each value. Prints each violation.
    Retiming {
        /// The number of seeds.
        #[arg(long, default_value_t = 10)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// On a violation, show the scenario and the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Measure the propagation time and bandwidth of gossip.
    Gossip {
        /// The cluster sizes to measure, one after the other. The traffic of a member is highest at 333.
        #[arg(default_values_t = [3, 100, 333, 1000])]
        members: Vec<usize>,
        /// The random seed.
        #[arg(long, default_value_t = 0)]
        seed: u64,
    },
    /// Run scenarios from text files.
    Scenario {
        /// The scenario files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// The seed that draws the latencies [default: those that the file names, or 0]
        #[arg(long)]
        seed: Option<u64>,
        /// Plant the bug of this name.
        #[arg(long)]
        plant: Option<Bug>,
        /// Show the end of the trace if a scenario fails.
        #[arg(long)]
        trace: bool,
        /// The number of trace lines to show.
        #[arg(long, default_value_t = TAIL_LINES)]
        tail: usize,
    },
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::Planted { .. }
        | Command::Strength(_)
        | Command::Scenario { plant: Some(_), .. }
        | Command::Run(RunOptions { plant: Some(_), .. })
            if !cfg!(feature = "planted") =>
        {
            eprintln!("this build has no planted bugs: cargo simulate planted");
            ExitCode::from(2)
        }
        Command::Run(options) => options.run(),
        Command::Strength(options) => options.run(),
        Command::Planted { only, replay, seeds, jobs } => planted(only.as_deref(), replay, seeds, jobs.max(1)),
        Command::Objective { events, quick, seed } => {
            let events = if events.is_empty() { Event::value_variants() } else { &events };
            objective(events, if quick { Scale::QUICK } else { Scale::FULL }, seed)
        }
        Command::Availability { faults, seeds, from, trace } => single_faults(
            if faults.is_empty() { NodeFault::value_variants() } else { &faults },
            from..from + seeds,
            trace,
        ),
        Command::Sites { seeds, from, trace } => each_seed(sites::run, from..from + seeds, trace),
        Command::Backlog { seeds, trace } => each_seed(sites::backlog::run, 0..seeds, trace),
        Command::Size { seeds, from, trace } => each_seed(size::run, from..from + seeds, trace),
        Command::Retiming { seeds, from, trace } => each_seed(retiming::run, from..from + seeds, trace),
        Command::Gossip { members, seed } => gossip(&members, seed),
        Command::Scenario { files, seed, plant, trace, tail } => {
            Bug::with(plant, || scenarios(&files, seed, trace.then_some(tail)))
        }
    }
}

fn planted(only: Option<&str>, replay: Option<u64>, seeds: u64, jobs: usize) -> ExitCode {
    let wanted: Vec<Bug> =
        Bug::ALL.into_iter().filter(|bug| only.is_none_or(|name| bug.name().eq_ignore_ascii_case(name))).collect();
    if wanted.is_empty() {
        let names: Vec<String> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        println!("no bug of that name; there are {}", names.join(", "));
        return ExitCode::from(2);
    }
    if let Some(seed) = replay {
        return each_seed(|seed, trace| wanted[0].run(seed, trace), seed..seed + 1, true);
    }
    let (next, all_caught) = (AtomicUsize::new(0), AtomicBool::new(true));
    // A bug is planted for one thread, so the searches do not disturb each other.
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(bug) = wanted.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let detection = bug.detect(seeds);
                    all_caught.fetch_and(matches!(detection, Detection::Caught { .. }), Ordering::Relaxed);
                    println!("{:<22} {}", bug.name(), describe(&detection, only.is_some()));
                }
            });
        }
    });
    if all_caught.into_inner() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Describes the outcome of a search. The violation of a caught bug is cut to its first line unless `in_full` is set.
fn describe(detection: &Detection, in_full: bool) -> String {
    match detection {
        Detection::Caught { seeds, violation } => {
            let what = if in_full { &violation.what } else { violation.what.lines().next().unwrap_or_default() };
            format!("caught by {:<13} after {seeds:>2} seeds: {what}", violation.checker)
        }
        Detection::Escaped { seeds } => format!("ESCAPED in {seeds} seeds"),
        Detection::FalseAlarm { seed, violation } => format!("FALSE ALARM without the bug, seed {seed}: {violation}"),
    }
}

/// Plays all seeds, also after a violation.
fn each_seed(play: impl Fn(u64, bool) -> Report, seeds: core::ops::Range<u64>, trace: bool) -> ExitCode {
    let (mut failed, mut total) = (0, SizeCoverage::default());
    for seed in seeds.clone() {
        let report = play(seed, trace);
        total.add(&report.coverage.size);
        if report.violation.is_some() {
            print!("seed {seed}: ");
            print_failure(&report, trace.then_some(usize::MAX));
            failed += 1;
        }
    }
    print!("{total}");
    println!("{} seeds, {failed} failed", seeds.end - seeds.start);
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn single_faults(faults: &[NodeFault], seeds: core::ops::Range<u64>, trace: bool) -> ExitCode {
    let mut is_clean = true;
    for fault in faults {
        for seed in seeds.clone() {
            let report = availability::run(Some(*fault), seed, trace);
            if report.violation.is_some() {
                print!("seed {seed}: ");
                print_failure(&report, trace.then_some(usize::MAX));
                is_clean = false;
            }
        }
        println!("{fault:?}: {} seeds", seeds.end - seeds.start);
    }
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints latency and failures during each event. Fails if an event misses the objective.
fn objective(events: &[Event], scale: Scale, seed: u64) -> ExitCode {
    println!("{}", Figures::HEAD);
    let mut code = ExitCode::SUCCESS;
    for event in events {
        let (figures, report) = objective::run(*event, scale, seed);
        println!("| {event:?} | {figures} |");
        if let Some(violation) = report.violation {
            println!("VIOLATION {violation}");
            code = ExitCode::FAILURE;
        }
    }
    code
}

/// Prints the gossip table of `docs/benchmarks.md`. Fails if a row exceeds the limits.
fn gossip(members: &[usize], seed: u64) -> ExitCode {
    println!(
        "| members | round | until all know, P50 / P99 | gossip | signs of life | suspicion: half / all know after | know \
         within 0.5 s |"
    );
    println!("|--:|--:|--:|--:|--:|--:|--:|");
    let mut code = ExitCode::SUCCESS;
    for members in members {
        let report = GossipReport::measure((*members).max(2), seed);
        let [half, all] = report.suspected_after.map(|time| time.as_secs_f64());
        println!(
            "| {members} | {} s | {:.1} / {:.1} rounds | {:.1} KB/s | {:.1} KB/s | {half:.1} / {all:.1} s | {:.1} % |",
            report.round.as_secs_f64(),
            report.percentile(50),
            report.percentile(99),
            report.bytes / 1000.0,
            report.alive_bytes / 1000.0,
            report.known_at_once * 100.0,
        );
        if let Some(objection) = report.objection() {
            println!("{objection}");
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn scenarios(files: &[PathBuf], seed: Option<u64>, tail: Option<usize>) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for file in files {
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
        let replay = match text.and_then(|text| Replay::parse(&text)) {
            Ok(replay) => replay,
            Err(what) => {
                println!("{}: {what}", file.display());
                code = ExitCode::from(2);
                continue;
            }
        };
        let mut size = SizeCoverage::default();
        let seeds = seed.map_or(replay.seeds(), |seed| seed..seed.saturating_add(1));
        let reports = seeds.map(|seed| (seed, replay.play(seed, tail.is_some())));
        match reports
            .inspect(|(_, report)| size.add(&report.coverage.size))
            .find(|(_, report)| report.violation.is_some())
        {
            Some((seed, report)) => {
                println!("{}, seed {seed}:", file.display());
                print_failure(&report, tail);
                code = ExitCode::FAILURE;
            }
            None => print!("{}: passed\n{size}", file.display()),
        }
    }
    code
}
