//! Puts load on a rondo cluster, measures it, and reports whether the objectives were met.
//!
//! The command line is parsed into a plan. `measure` runs the plan on worker threads and adds up their results, which
//! are reported as a table and as JSON. The exit status is 0 if the objectives were met, 1 if they were not, and 2 if
//! the command line, an address or a file was invalid. An interrupted run publishes its result so far, and then
//! terminates by the same signal.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod cli;
mod file_error;
mod interrupt;
mod limits;
mod plan;
mod random;
mod record;
mod report;
mod results;
mod run;
mod transport;
mod worker;
mod workload;

use std::io::{self, Write};
use std::path::Path;

use serde_json::{Value, json};

use crate::cli::{Cli, Command, CommonArguments, TimedArguments};
use crate::file_error::of_file;
use crate::plan::Plan;
use crate::run::find_peak::{self, Peak};
use crate::run::measure::measure;
use crate::run::step::{self, Step};

/// The exit status when the objectives were met.
const MET: i32 = 0;
const NOT_MET: i32 = 1;
const USAGE: i32 = 2;

fn main() {
    let status = match perform(rondo_command_line::parse::<Cli>().command) {
        Ok(true) => MET,
        Ok(false) => NOT_MET,
        Err(error) => {
            eprintln!("rondo-loadgen: {error}");
            USAGE
        }
    };
    interrupt::end_process();
    std::process::exit(status);
}

/// Runs the subcommand. Returns true if all latency and error objectives were met and no data is missing.
fn perform(command: Command) -> io::Result<bool> {
    match command {
        Command::Run(timed) => once(Plan::of_run(timed)?),
        Command::FindPeak(timed) => find_peak(&timed),
        Command::Step { timed, factors } => step(&timed, &factors),
        Command::Report { results, output } => report::html::write(&results, &output).map(|()| true),
        Command::Load { common, values } => once(Plan::of_load(common, values)?),
        Command::Verify { common, record } => once(Plan::of_verify(common, record.as_deref())?),
    }
}

fn once(plan: Plan) -> io::Result<bool> {
    let measured = measure(plan)?;
    publish(&measured.plan.common, &report::as_text(&measured), report::as_json(&measured))?;
    Ok(measured.is_good())
}

impl TimedArguments {
    /// Builds the plan for a run at `rate` requests per second. With `None`, requests are sent as fast as replies
    /// arrive (closed loop).
    fn plan(&self, rate: Option<f64>) -> io::Result<Plan> {
        let mut timed = self.clone();
        timed.run.rate = rate;
        Plan::of_run(timed)
    }

    /// The first rate of a peak search: `--rate`, or else the throughput of a closed-loop run.
    fn first_rate(&self) -> io::Result<f64> {
        if let Some(rate) = self.run.rate {
            return Ok(rate);
        }
        let mut plan = self.plan(None)?;
        plan.common.depth = plan.common.depth.or(Some(limits::PROBE_DEPTH));
        let measured = measure(plan)?;
        let rate = measured.result.per_second(measured.result.measured.done_total());
        eprintln!("{rate:>10.0}/s closed-loop throughput");
        Ok(rate)
    }
}

fn find_peak(timed: &TimedArguments) -> io::Result<bool> {
    if timed.run.slo.is_empty() {
        return Err(io::Error::other(
            "--slo is missing: specify the objectives that a rate must meet, as in --slo p99=10ms --slo errors=0.1%",
        ));
    }
    let measure = |rate| measure(timed.plan(Some(rate))?);
    let Peak { rate, best, trials } = find_peak::find(timed.first_rate()?, measure, find_peak::judge)?;
    let is_interrupted = interrupt::is_interrupted();
    let (Some(rate), Some(measured)) = (rate, best) else {
        let document = json!({ "peak_per_second": Value::Null, "trials": trials, "is_interrupted": is_interrupted });
        let found = if is_interrupted {
            "interrupted before any rate met the objectives"
        } else {
            "no rate meets the objectives given with --slo"
        };
        publish(&timed.common, &format!("{found}\n"), document)?;
        return Ok(false);
    };
    let mut document = report::as_json(&measured);
    document["peak_per_second"] = json!(rate);
    document["trials"] = json!(trials);
    document["is_interrupted"] = json!(is_interrupted);
    let word = if is_interrupted { "interrupted; highest rate sustained so far" } else { "peak" };
    publish(&timed.common, &format!("{}{word}: {rate:.0}/s\n", report::as_text(&measured)), document)?;
    Ok(true)
}

fn step(timed: &TimedArguments, factors: &[f64]) -> io::Result<bool> {
    let measure = |rate| {
        let mut plan = timed.plan(Some(rate))?;
        plan.callers_leave = true;
        measure(plan)
    };
    let mut trials = Vec::new();
    let peak = match timed.run.rate {
        Some(rate) => Some(rate),
        None => {
            eprintln!(
                "searching for the peak rate first, with trials of {:?}; pass --rate to skip this",
                timed.run.duration
            );
            let found = find_peak::find(timed.first_rate()?, measure, step::judge)?;
            trials = found.trials;
            found.rate
        }
    };
    let mut steps = Vec::new();
    for factor in factors {
        let Some(peak) = peak.filter(|_| !interrupt::is_interrupted()) else { break };
        let offered = peak * factor;
        let measured = measure(offered)?;
        if measured.plan.is_interrupted() {
            break;
        }
        let step = Step::of(*factor, offered, timed.common.timeout, &measured.result);
        eprintln!("{offered:>10.0}/s asked, {:.0}/s answered in time", step.good_per_second);
        steps.push(step);
    }
    let is_interrupted = interrupt::is_interrupted();
    let text = match peak {
        _ if is_interrupted && steps.is_empty() => "interrupted before the first step\n".to_owned(),
        Some(_) => step::as_text(&steps, timed.common.client),
        None => "cannot find the peak throughput: requests timed out at every rate\n".to_owned(),
    };
    let document = json!({
        "peak_per_second": peak,
        "trials": trials,
        "steps": steps,
        "is_interrupted": is_interrupted,
        "through_client": timed.common.client,
    });
    publish(&timed.common, &text, document)?;
    Ok(peak.is_some())
}

/// Prints the table and writes the JSON result. With `--json -`, the JSON goes to stdout and the table to stderr.
fn publish(common: &CommonArguments, text: &str, mut document: Value) -> io::Result<()> {
    let Some(path) = &common.json else { return io::stdout().write_all(text.as_bytes()) };
    report::add_circumstances(&mut document);
    let document = format!("{document:#}\n");
    if path == Path::new("-") {
        io::stderr().write_all(text.as_bytes())?;
        return io::stdout().write_all(document.as_bytes());
    }
    io::stdout().write_all(text.as_bytes())?;
    std::fs::write(path, document).map_err(|error| of_file(path, &error))
}
