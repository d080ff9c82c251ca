//! The benchmarks that the manual quotes, and those that guard a goal.
//!
//! On a shared machine, throughput depends mostly on other tenants. The usual unit is therefore microseconds of server
//! CPU per operation, over all threads and nodes.

mod beside;
mod big;
mod case;
pub mod exercise;
mod harness;
mod idle;
mod kills;
mod memory;
mod overload;
mod registers;
mod report;
mod rest;
mod rondo;
mod site;
mod size;
mod slo;
mod standby;
mod steps;
mod watch;

use std::path::PathBuf;

use clap::Args;

use harness::programs::{ProgramOptions, Programs};
use harness::resources::ResourceOptions;
use harness::{CASE_SECONDS, Harness};
use report::Report;

/// Options of `cargo xtask bench`.
#[derive(Args)]
pub struct BenchOptions {
    /// Run each case for a tenth of the time: enough for a smoke test, too short to quote.
    #[arg(long)]
    quick: bool,
    /// The duration of a usual case, in seconds. Sizes follow it. `big`, `slo`, `size` and `overload` have options of their own.
    #[arg(long, default_value_t = CASE_SECONDS, value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "quick")]
    seconds: u64,
    #[command(flatten)]
    programs: ProgramOptions,
    /// Write the figures as JSON to this file (`-` for standard output, instead of the table).
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Measure this part, instead of gets and puts compared with Redis.
    #[arg(long, value_name = "PART")]
    only: Option<Part>,
    /// The rondo binary of another version, which takes turns with this one: in the comparison with Redis, and in the
    /// rows `quorum` of `--only big`. With `--only idle`, the CPU of its idle cluster is the budget for this version.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    #[command(flatten)]
    resources: ResourceOptions,
    #[command(flatten)]
    big: big::BigOptions,
    #[command(flatten)]
    slo: slo::SloOptions,
    #[command(flatten)]
    size: size::SizeOptions,
    #[command(flatten)]
    overload: overload::OverloadOptions,
}

/// The parts that can be measured separately.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    /// The memory of an idle node and of idle connections, and the CPU of an idle cluster.
    Idle,
    /// The cost of REST compared with the binary protocol.
    Rest,
    /// Registers compared with strict quorums and with etcd.
    Registers,
    /// The delay of events compared with etcd, idle watches, and the rate of a feed.
    Watch,
    /// A standby behind a slow link: its lag, its cost, its first copy and its catching up.
    Standby,
    /// The round trips and bytes of listings, feeds, exports, comparisons and restores at 3, 48 and 192 shards.
    RoundTrips,
    /// Ten minutes at full load while nodes are killed, then a check of every acknowledged write.
    Kills,
    /// Data many times larger than memory, compared with Kvrocks. Needs root, 30 GB of disk and an hour or more.
    Big,
    /// Latency and failures of a cluster beside faults and background work, through the client library, with a chart.
    /// Needs root, 32 GB of disk and half an hour.
    #[value(aliases = ["healing", "growth"])]
    Slo,
    /// Whether repair, hints, moves and jobs end on virtual nodes of 10 million keys, and what they read and send. Needs
    /// 17 GB of disk and 20 minutes.
    Size,
    /// Goodput, latency and recovery of nodes with a CPU quota, at up to five times their capacity, for each kind of
    /// client. Needs root and six minutes.
    Overload,
}

/// Builds the optimised binaries, runs every case, prints the report.
pub fn run(options: &BenchOptions) -> Result<(), String> {
    let needs_loadgen = !matches!(options.only, Some(Part::Idle));
    let programs = Programs::provide(&options.programs, needs_loadgen)?;
    let harness =
        Harness { programs, beside: options.beside.clone(), is_quick: options.quick, case_seconds: options.seconds };
    let mut report = Report::default();
    // The figures of the cases before a failure are printed too.
    let measured = measure(options, &harness, &mut report);
    measured.and(report.write(options.json.as_deref()))
}

fn measure(options: &BenchOptions, harness: &Harness, report: &mut Report) -> Result<(), String> {
    match options.only {
        Some(Part::Rest) => rest::measure(harness, report),
        Some(Part::Idle) => memory::measure(harness, report).and_then(|()| idle::measure(harness, report)),
        Some(Part::Registers) => registers::measure(harness, report),
        Some(Part::Watch) => watch::measure(harness, report),
        Some(Part::RoundTrips) => standby::round_trips::measure(harness, report),
        Some(Part::Standby) => standby::measure(harness, report),
        Some(Part::Kills) => kills::measure(harness, report),
        Some(Part::Big) => big::measure(harness, &options.resources, &options.big, report),
        Some(Part::Slo) => slo::measure(harness, &options.resources, &options.slo, report),
        Some(Part::Size) => size::measure(harness, &options.resources, &options.size, report),
        Some(Part::Overload) => overload::measure(harness, &options.overload, report),
        None => beside::measure(harness, report),
    }
}

#[cfg(test)]
impl BenchOptions {
    fn of_flags(flags: &[&str]) -> BenchOptions {
        let command = BenchOptions::augment_args(clap::Command::new("bench").no_binary_name(true));
        let matches = command.try_get_matches_from(flags).expect("the flags are valid");
        clap::FromArgMatches::from_arg_matches(&matches).expect("the command has parsed them")
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn every_part_takes_the_named_program_instead_of_building_one() {
        let parts = Part::value_variants().iter().filter_map(Part::to_possible_value);
        for flag in parts.map(|part| format!("--only={}", part.get_name())).chain(["--quick".to_owned()]) {
            let ran = run(&BenchOptions::of_flags(&[&flag, "--rondo=absent/rondo", "--loadgen=absent/loadgen"]));
            assert!(ran.is_err_and(|error| error.starts_with("absent/rondo is missing")), "{flag}");
        }
    }
}
