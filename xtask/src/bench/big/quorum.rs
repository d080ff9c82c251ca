//! The ordered job on three nodes: its CPU compared with the floor, and its highest rates.
//!
//! This version and the program of `--beside` run at once and take turns. Each figure is the median of its turns.

use std::thread;
use std::time::Duration;

use rondo_protocol::limits::{CURSOR_INTERVAL, LEAVES_UNUSED_AFTER};
use serde_json::Value;

use super::Setup;
use super::loaded::{CALM_RATE, CONNECTIONS, Loaded};
use crate::bench::harness::floor::Floor;
use crate::bench::harness::load_generator::{number, result_of, without_failures};
use crate::bench::harness::process::with_cpu;
use crate::bench::harness::say;
use crate::bench::harness::statistics::median;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;

const TURNS: usize = 3;
const MIX_READS: f64 = 0.9;
/// The depth at which the connections reach the highest rate.
const FULL_DEPTH: usize = 32;

/// A figure of this version and of the other program, which is NaN without `--beside`.
type Both = [f64; 2];

struct Contest<'a> {
    setup: &'a Setup<'a>,
    /// This version, and perhaps the other program.
    clusters: Vec<Loaded<'a>>,
    report: &'a mut Report,
}

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (keys, floor) = (setup.pair_keys, Floor::start()?);
    let memory_mib = setup.resources.memory_mib;
    report.note(&format!("`quorum`: {} keys of 1 KB, {memory_mib} MiB for each node.", grouped(keys as i64)));
    let programs = [&setup.harness.programs.rondo].into_iter().chain(&setup.harness.beside);
    let clusters = programs.map(|program| Loaded::start(setup, program, (keys, true), false));
    let mut contest = Contest { setup, clusters: clusters.collect::<Result<_, _>>()?, report };
    let rate = contest.once(|loaded| Ok(keys as f64 / loaded.load_time.as_secs_f64()))?;
    contest.add("loading, until the nodes are in sync", rate, "/s");
    if !setup.harness.is_quick {
        // Afterwards repair has nothing left to do, and its cursors cover the load.
        thread::sleep(LEAVES_UNUSED_AFTER + CURSOR_INTERVAL);
    }
    contest.fixed_rate(&floor, CALM_RATE, 1.6)?;
    contest.fixed_rate(&floor, 2 * CALM_RATE, 1.5)?;
    contest.rate_within_objective()?;
    contest.highest_rate()?;
    contest.clusters[0].generator.expect_all_keys()
}

impl Contest<'_> {
    fn fixed_rate(&mut self, floor: &Floor, rate: u64, times_floor_max: f64) -> Result<(), String> {
        say("the mix at a fixed rate, in turns with the floor");
        let (mut floors, mut turns) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            floors.push(floor.measure(MIX_READS, self.setup.case_seconds, rate)?);
            turns.push(self.each(|loaded| self.mix_at(loaded, rate as f64))?);
        }
        let [cpu, get, put, p99] = medians(&turns);
        let floor = median(floors.iter().map(|floor| floor.cpu_micros).collect());
        let floor_p99 = median(floors.iter().map(|floor| floor.p99_millis[0]).collect());
        self.add(&format!("90 % gets at {rate} a second: CPU of a request"), cpu, "us");
        self.report.add_row(Row::new("that of the floor", floor, "us"));
        self.report.add_row(
            Row::new("this version, of the floor", cpu[0] / floor, "x").with_goal(Goal::AtMost(times_floor_max)),
        );
        self.add("median of its gets", get, "ms");
        self.add("median of its puts", put, "ms");
        self.add("P99 of its gets", p99, "ms");
        self.report.add_row(Row::new("that of the floor", floor_p99, "ms"));
        Ok(())
    }

    /// The CPU of a request, the medians of gets and puts, and the P99 of gets, at `rate` with random arrivals.
    fn mix_at(&self, loaded: &Loaded<'_>, rate: f64) -> Result<[f64; 4], String> {
        let arguments = format!("--connections={CONNECTIONS} --rate={rate} --arrivals=poisson");
        let (result, cpu_micros) = self.run(loaded, MIX_READS, &arguments)?;
        let p99_millis = number(&result["get"], "p99_micros") / 1e3;
        Ok([cpu_micros, median_millis(&result["get"]), median_millis(&result["put"]), p99_millis])
    }

    /// The input of `docs/capacity.md`. The search takes long, so only this version runs it.
    fn rate_within_objective(&mut self) -> Result<(), String> {
        say("the highest rate with a P99 below 10 ms");
        let loaded = &self.clusters[0];
        let arguments = format!("--connections={CONNECTIONS} --rate={}", 4 * CALM_RATE);
        let rate = loaded.generator.rate_within_objective(MIX_READS, self.setup.case_seconds, &arguments)?;
        let cpu_micros = if rate.is_nan() { rate } else { self.mix_at(loaded, rate)?[0] };
        self.report.add_row(Row::new("highest rate of the mix with a P99 below 10 ms", rate, "/s"));
        self.report.add_row(Row::new("CPU of a request at that rate", cpu_micros, "us"));
        Ok(())
    }

    fn highest_rate(&mut self) -> Result<(), String> {
        say("the highest rate");
        let [rate] = self.in_turns(|loaded| Ok([self.full_rate(loaded, MIX_READS)?]))?;
        self.add("highest rate of the mix", rate, "/s");
        let reads = self.once(|loaded| {
            let twice = 2.0 * self.full_rate(loaded, 1.0)?;
            let mut run = loaded.generator.run(1.0, Duration::ZERO, self.case_time());
            let before = loaded.device_reads()?;
            let result = result_of(run.args([format!("--connections={CONNECTIONS}"), format!("--rate={twice}")]))?;
            Ok((loaded.device_reads()? - before) / number(&result, "done"))
        })?;
        let what = "device reads of a get, at twice the highest rate of gets";
        self.report.add_row(Row::new(what, reads[0], "").with_goal(Goal::AtMost(1.15)));
        self.report.add_row(Row::new("those of the other program", reads[1], ""));
        Ok(())
    }

    fn full_rate(&self, loaded: &Loaded<'_>, reads: f64) -> Result<f64, String> {
        let arguments = format!("--connections={CONNECTIONS} --depth={FULL_DEPTH}");
        let (result, _) = self.run(loaded, reads, &arguments)?;
        Ok(number(&result, "done") / number(&result, "seconds"))
    }

    /// Runs one case, in which no request may fail. Returns its result, and the CPU of all nodes for a request.
    fn run(&self, loaded: &Loaded<'_>, reads: f64, arguments: &str) -> Result<(Value, f64), String> {
        let mut run = loaded.generator.run(reads, Duration::ZERO, self.case_time());
        let run = || without_failures(result_of(run.args(arguments.split_whitespace()))?);
        let (result, cpu_micros) = with_cpu(&loaded.site.cluster.pids(), run)?;
        let done = number(&result, "done");
        Ok((result, cpu_micros / done))
    }

    fn case_time(&self) -> Duration {
        Duration::from_secs(self.setup.case_seconds)
    }

    /// Measures `N` figures on each cluster.
    fn each<const N: usize>(
        &self,
        measure: impl Fn(&Loaded<'_>) -> Result<[f64; N], String>,
    ) -> Result<[Both; N], String> {
        let mut figures = [[f64::NAN; 2]; N];
        for (index, loaded) in self.clusters.iter().enumerate() {
            let found = measure(loaded).map_err(|error| loaded.site.explain(error))?;
            figures.iter_mut().zip(found).for_each(|(both, figure)| both[index] = figure);
        }
        Ok(figures)
    }

    fn once(&self, measure: impl Fn(&Loaded<'_>) -> Result<f64, String>) -> Result<Both, String> {
        self.each(|loaded| Ok([measure(loaded)?])).map(|[both]| both)
    }

    fn in_turns<const N: usize>(
        &self,
        measure: impl Fn(&Loaded<'_>) -> Result<[f64; N], String>,
    ) -> Result<[Both; N], String> {
        Ok(medians(&(0..TURNS).map(|_| self.each(&measure)).collect::<Result<Vec<_>, _>>()?))
    }

    /// Adds the figure of this version, and its ratio to that of the other program.
    fn add(&mut self, what: &str, [ours, other]: Both, unit: &'static str) {
        self.report.add_row(Row::new(what, ours, unit));
        self.report.add_row(Row::new("the same, of the other program", ours / other, "x"));
    }
}

fn medians<const N: usize>(turns: &[[Both; N]]) -> [Both; N] {
    std::array::from_fn(|figure| [0, 1].map(|index| median(turns.iter().map(|turn| turn[figure][index]).collect())))
}

fn median_millis(latencies: &Value) -> f64 {
    number(latencies, "p50_micros") / 1e3
}
