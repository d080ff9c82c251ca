//! The commands `run` and `strength`, which search with the ordinary mix.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use rondo_simulator::fault::FaultKind;
use rondo_simulator::planted::Bug;
use rondo_simulator::search::{SeedSearch, SeedsSearched};
use rondo_simulator::shrink::shrink;
use rondo_simulator::simulation::Report;
use rondo_simulator::strength::{RARE_FAULTS, time_to_find};

/// The number of trace lines shown by default.
pub const TAIL_LINES: usize = 120;
/// Time between two lines of progress.
const PROGRESS_GAP: Duration = Duration::from_secs(30);
/// The seeds of two starts of a measurement are this far apart.
const START_DISTANCE: u64 = 1 << 32;

#[derive(Args)]
pub struct RunOptions {
    /// The number of seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The number of threads that run seeds in parallel.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Skip the seeds that enable none of these kinds of fault.
    #[arg(long, value_delimiter = ',', hide_possible_values = true)]
    with: Vec<FaultKind>,
    /// Stop after so many failed seeds.
    #[arg(long, default_value_t = 20)]
    failures: usize,
    /// Stop after so many seconds of CPU, of all threads together.
    #[arg(long, value_name = "SECONDS")]
    cpu: Option<u64>,
    /// The seconds of CPU for shrinking the scenario of each cause.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    shrink: u64,
    /// The directory for these scenarios.
    #[arg(long, default_value = "target/failures")]
    keep: PathBuf,
    /// Plant the bug of this name.
    #[arg(long)]
    pub plant: Option<Bug>,
    /// Fail if a probe is never reached.
    #[arg(long)]
    every_probe: bool,
    /// Print a line for each seed.
    #[arg(long)]
    verbose: bool,
    /// On a violation, show the faults and the end of the trace, and do not shrink.
    #[arg(long)]
    trace: bool,
    /// The number of trace lines to show.
    #[arg(long, default_value_t = TAIL_LINES)]
    tail: usize,
}

#[derive(Args)]
pub struct StrengthOptions {
    /// Search only for these planted bugs [default: the known rare faults]
    #[arg(long, value_delimiter = ',')]
    only: Vec<Bug>,
    /// The number of starts, of which the median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
    starts: u64,
    /// The seconds of CPU after which a start gives up.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// The first seed [default: from the clock]
    #[arg(long)]
    from: Option<u64>,
    /// The number of bugs that are searched for in parallel.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
}

impl RunOptions {
    pub fn run(self) -> ExitCode {
        let search = SeedSearch {
            seeds: self.from..self.from.saturating_add(self.seeds),
            with: self.with.clone(),
            threads: self.jobs.max(1),
            failures_max: self.failures.max(1),
            cpu_max: self.cpu.map_or(Duration::MAX, Duration::from_secs),
            planted: self.plant,
            is_traced: self.trace,
        };
        let mut progress_at = Instant::now() + PROGRESS_GAP;
        let searched = search.run(|seed, report, searched| {
            if self.verbose || report.violation.is_some() {
                let verdict = report.violation.as_ref().map_or("kept every promise".into(), |found| found.cause());
                println!("seed {seed}: {:016x} {verdict}", report.hash);
            }
            if progress_at <= Instant::now() {
                progress_at = Instant::now() + PROGRESS_GAP;
                println!("{} seeds in {:.0} s of CPU", searched.coverage.runs, searched.cpu.as_secs_f64());
            }
        });
        let SeedsSearched { coverage, cpu, failures } = searched;
        println!("{coverage}\n{:.1} s of CPU", cpu.as_secs_f64());
        for (cause, failed) in &failures {
            println!("\n{cause}: seeds {:?}", failed.iter().map(|(seed, _)| seed).collect::<Vec<_>>());
            failed.iter().take(1).for_each(|(seed, report)| self.explain(*seed, report));
        }
        let verdict = coverage.check().and_then(|()| if self.every_probe { coverage.check_probes() } else { Ok(()) });
        match verdict {
            _ if !failures.is_empty() => ExitCode::FAILURE,
            Ok(()) => ExitCode::SUCCESS,
            Err(violation) => {
                println!("VIOLATION {violation}");
                ExitCode::FAILURE
            }
        }
    }

    fn explain(&self, seed: u64, report: &Report) {
        print_failure(report, self.trace.then_some(self.tail));
        let plant = self.plant.map(|bug| format!(" --plant {}", bug.name())).unwrap_or_default();
        println!("repeat: cargo simulate run --seeds 1 --from {seed} --trace{plant}");
        let Some(violation) = report.violation.as_ref().filter(|_| !self.trace && 0 < self.shrink) else { return };
        let text = shrink(seed, report, violation, self.plant, Duration::from_secs(self.shrink));
        let file = self.keep.join(format!("{seed}.txt"));
        match fs::create_dir_all(&self.keep).and_then(|()| fs::write(&file, text)) {
            Ok(()) => println!("shrunk: cargo simulate scenario {} --trace{plant}", file.display()),
            Err(error) => println!("cannot write {}: {error}", file.display()),
        }
    }
}

impl StrengthOptions {
    pub fn run(self) -> ExitCode {
        let bugs = if self.only.is_empty() { &RARE_FAULTS[..] } else { &self.only };
        let fresh = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000_000;
        let first_seed = self.from.unwrap_or_else(fresh);
        println!("CPU seconds until the first fault: the median, and each start; seeds from {first_seed}");
        let (next, missed) = (AtomicUsize::new(0), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                scope.spawn(|| {
                    while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let times = self.times(*bug, first_seed);
                        let median = times[times.len() / 2];
                        missed.fetch_add(usize::from(median.is_infinite()), Ordering::Relaxed);
                        println!("{:<28}{median:>7.1}  {times:.1?}", bug.name());
                    }
                });
            }
        });
        if missed.into_inner() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// The seconds of each start, in ascending order.
    fn times(&self, bug: Bug, first_seed: u64) -> Vec<f64> {
        let time_of = |start: u64| {
            let time =
                time_to_find(bug, first_seed.wrapping_add(start * START_DISTANCE), Duration::from_secs(self.seconds));
            time.map_or(f64::INFINITY, |time| time.as_secs_f64())
        };
        let mut times: Vec<f64> = (0..self.starts).map(time_of).collect();
        times.sort_by(f64::total_cmp);
        times
    }
}

pub fn print_failure(report: &Report, tail: Option<usize>) {
    if let Some(tail) = tail {
        println!("faults:");
        report.script.iter().for_each(|line| println!("  {line}"));
        println!("trace:");
        let skipped = report.tail.len().saturating_sub(tail);
        report.tail[skipped..].iter().for_each(|line| println!("  {line}"));
    }
    if let Some(violation) = &report.violation {
        println!("VIOLATION {violation}");
    }
}
