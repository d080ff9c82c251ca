//! Measures the objective on a cluster: three nodes with default settings and four times as much data as memory, at a
//! fixed rate through the client library, beside faults and background work.
//!
//! ```text
//! load ──► phases ──► verify
//!            │
//!            ╰─ start the nodes that are down ──► wait until in sync and idle ──► measure ──► write table and picture
//! ```
//!
//! A phase that fails is named in the report, and the run goes on. `events` has the phases at the fixed rate,
//! `full_rate` and `background` the others, and `row` judges the former.

mod background;
mod events;
mod full_rate;
mod phase;
mod picture;
pub mod row;
mod scenario;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use serde_json::Value;

use super::harness::Harness;
use super::harness::floor::Floor;
use super::harness::load_generator::{LoadGenerator, VALUE_BYTES};
use super::harness::process::settle;
use super::harness::resources::{OBJECT_OVERHEAD_BYTES, ResourceOptions, Resources};
use super::harness::table::grouped;
use super::report::Report;
use super::site::{Site, SiteOptions};
use super::steps::Results;
use phase::Phase;
use picture::Band;
use row::Tails;
use scenario::NODES;

/// The node that hangs, is killed and loses its disk.
const VICTIM: usize = 2;
/// The default size of the values of all keys, as a multiple of a node's memory.
const DATA_TO_MEMORY: u64 = 4;
/// The disk space needed, in copies of the data: three nodes with half as much again for merges, and one copy for the
/// backup, the lost disk or the fourth node.
const COPIES_ON_DISK: u64 = 6;
/// The nodes count as settled after being idle for this long.
const QUIET_FOR: Duration = Duration::from_secs(2);

/// Options of `--only slo`.
#[derive(Args)]
#[command(next_help_heading = "With --only slo")]
pub struct SloOptions {
    /// The phases to run, always in the order of this list. The keys are loaded in any case [default: all]
    #[arg(long, value_name = "PHASE,…", value_delimiter = ',', requires = "only")]
    phases: Vec<Phase>,
    /// Requests per second [default: --rate-percent of the highest rate]
    #[arg(long, value_name = "PER_SECOND", value_parser = value_parser!(u64).range(1..1 << 29), requires = "only")]
    rate: Option<u64>,
    /// The rate in percent of the highest one, which is measured first.
    #[arg(long, value_name = "PERCENT", default_value_t = 25, value_parser = value_parser!(u8).range(1..=100), conflicts_with = "rate", requires = "only")]
    rate_percent: u8,
    /// Give each node a CPU quota, in percent of a core [default: the nodes and the clients share the cores]
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u64).range(1..=100), requires = "only")]
    quota_percent: Option<u64>,
    /// Duration of the steady phase. `writes` takes twice as long.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = value_parser!(u64).range(1..1 << 20), requires = "only")]
    steady_seconds: u64,
    /// The shortest duration of the other phases. Each waits up to twice as long for its event to end; `backup`,
    /// `wipe`, `join` and `leave` wait up to --wait-seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = value_parser!(u64).range(1..1 << 20), requires = "only")]
    phase_seconds: u64,
}

/// The state of one run.
struct Run<'a> {
    site: Site<'a>,
    floor: Floor,
    results: &'a Results,
    /// It knows only the nodes that have founded the cluster.
    generator: LoadGenerator,
    /// The fixed rate, once it is known.
    rate: Option<u64>,
    rate_percent: u8,
    steady_time: Duration,
    phase_time: Duration,
    /// Whether the nodes were in sync when the current phase began.
    began_in_sync: bool,
    /// The latencies of the steady phase, which the others are compared with.
    steady: Option<Tails>,
    /// The time of the refill at the fixed rate.
    loaded_refill: Option<Duration>,
    bands: Vec<Band>,
}

/// Runs the chosen phases. Fails if one of them could not be measured or a key is wrong, but not for a missed goal.
pub fn measure(
    harness: &Harness,
    limits: &ResourceOptions,
    options: &SloOptions,
    report: &mut Report,
) -> Result<(), String> {
    let phases = options.phases()?;
    let four_times = DATA_TO_MEMORY * (limits.memory_mib << 20) / VALUE_BYTES as u64;
    let keys = limits.keys.unwrap_or(four_times);
    let disk_bytes = COPIES_ON_DISK * keys * (VALUE_BYTES as u64 + OBJECT_OVERHEAD_BYTES) + (3 << 30);
    let resources = Resources::new(limits, disk_bytes)?;
    let results = Results::create("slo")?;
    let mut run = Run::start(harness, &resources, &results, options, keys)?;
    report.note(&format!(
        "{}: three nodes with {} MiB each and {} keys of 1 KB, which are {:.1} times that memory.",
        harness.programs.rondo.display(),
        resources.memory_mib,
        grouped(keys as i64),
        (DATA_TO_MEMORY * keys) as f64 / four_times as f64,
    ));
    run.load(report).map_err(|error| run.site.explain(error))?;
    results.run_steps(phases, limits.skip_after, report, |phase, report| {
        let measured = run.prepare(phase, report).and_then(|()| run.perform(phase, report));
        results.write_logs(&run.site);
        if !run.bands.is_empty() {
            results.write("slo.svg", &picture::draw(&run.bands));
        }
        measured.and(run.site.check_members()).map_err(|error| run.site.explain(error))
    })
}

impl SloOptions {
    /// The chosen phases after the load, in their order.
    fn phases(&self) -> Result<Vec<Phase>, String> {
        let is_chosen = |phase: &Phase| self.phases.is_empty() || self.phases.contains(phase);
        if is_chosen(&Phase::Leave) && !is_chosen(&Phase::Join) {
            return Err("--phases: `leave` removes the node that `join` adds; name both".to_owned());
        }
        Ok(Phase::value_variants().iter().copied().filter(|phase| *phase != Phase::Load && is_chosen(phase)).collect())
    }
}

impl<'a> Run<'a> {
    fn start(
        harness: &'a Harness,
        resources: &Resources,
        results: &'a Results,
        options: &SloOptions,
        keys: u64,
    ) -> Result<Run<'a>, String> {
        let time = |seconds: u64| Duration::from_secs(if harness.is_quick { seconds.div_ceil(10) } else { seconds });
        let floor = Floor::start()?;
        let (memory_mib, cpu_percent) = (Some(resources.memory_mib), options.quota_percent);
        let nodes = SiteOptions { nodes: NODES, memory_mib, cpu_percent, ..SiteOptions::of(keys) };
        let site = Site::start(harness, resources.wait_limit, nodes)?;
        Ok(Run {
            generator: site.generator(keys),
            site,
            floor,
            results,
            rate: options.rate,
            rate_percent: options.rate_percent,
            steady_time: time(options.steady_seconds),
            phase_time: time(options.phase_seconds),
            began_in_sync: true,
            steady: None,
            loaded_refill: None,
            bands: Vec::new(),
        })
    }

    /// Brings the cluster into the state in which `phase` begins, whatever the phases before have left behind.
    fn prepare(&mut self, phase: Phase, report: &mut Report) -> Result<(), String> {
        if phase == Phase::Return {
            self.site.kill(VICTIM);
            return Ok(());
        }
        self.site.start_members()?;
        self.began_in_sync = self.site.until_in_sync(self.short_wait())?.is_some();
        if !self.began_in_sync {
            report.note(&format!("`{}` began while the nodes were not in sync.", phase.name()));
        }
        if settle(&self.site.cluster.pids(), QUIET_FOR, self.site.limit).is_err() {
            report.note(&format!("**`{}` began while merges still ran.**", phase.name()));
        }
        Ok(())
    }

    fn perform(&mut self, phase: Phase, report: &mut Report) -> Result<(), String> {
        match phase {
            Phase::Load => unreachable!("the load precedes all phases"),
            Phase::Steady => self.measure_beside(phase, report, |_| Ok(String::new())),
            Phase::Hang => self.measure_beside(phase, report, Run::hang),
            Phase::Restart => self.measure_beside(phase, report, Run::restart),
            Phase::Kill => self.measure_beside(phase, report, Run::kill),
            Phase::Return => self.measure_beside(phase, report, Run::start_victim),
            Phase::Backup => self.measure_beside(phase, report, Run::backup),
            Phase::Scrub => self.measure_beside(phase, report, |run| run.job(&["scrub"], run.short_wait())),
            Phase::Flood => self.measure_beside(phase, report, Run::flood),
            Phase::Overload => self.overload(report),
            Phase::Ingest => self.measure_beside(phase, report, Run::ingest),
            Phase::Wipe => self.measure_beside(phase, report, Run::wipe),
            Phase::Idle => self.idle(report),
            Phase::Join => self.measure_beside(phase, report, Run::join),
            Phase::Leave => self.measure_beside(phase, report, Run::leave),
            Phase::Standby => self.measure_beside(phase, report, Run::standby),
            Phase::Writes => self.writes(report),
            Phase::Verify => self.verify(report),
        }
    }

    /// The longest wait for a scrub, and for nodes that have missed only a few seconds.
    fn short_wait(&self) -> Duration {
        2 * self.phase_time
    }

    /// The file in which the load generator records the acknowledged writes of keys with this prefix.
    fn record(&self, prefix: &str) -> PathBuf {
        self.site.cluster.directory.path().join(format!("{prefix}acknowledged"))
    }

    /// Keeps a result of the load generator, for `rondo-loadgen report`.
    fn keep(&self, name: &str, result: &Value) {
        self.results.write(&format!("{name}.json"), &result.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::BenchOptions;

    fn phases(chosen: &str) -> Result<Vec<Phase>, String> {
        BenchOptions::of_flags(&["--only=slo", "--phases", chosen]).slo.phases()
    }

    #[test]
    fn phases_run_in_their_own_order_and_a_node_leaves_only_after_it_has_joined() {
        assert_eq!(phases("verify,kill,load,steady"), Ok(vec![Phase::Steady, Phase::Kill, Phase::Verify]));
        assert!(phases("leave").is_err_and(|error| error.contains("join")));
    }
}
