//! Puts load on a rondo cluster, measures it, and reports whether the objectives were met.
//!
//! The command line is parsed into a plan. `measure` runs the plan on worker threads and adds up their results, which
//! are reported as a table and as JSON. The exit status is 0 if the objectives were met, 1 if they were not, and 2 if
//! there is no verdict, or the command line, an address or a file was invalid. An interrupted run publishes its result
//! so far, and then terminates by the same signal.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod cli;
mod console;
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
mod units;
mod worker;
mod workload;

use std::io;

use crate::cli::{Cli, Command, ValueArguments};
use crate::plan::Plan;
use crate::report::{Conclusion, Findings};
use crate::run::measure::measure;
use crate::run::{find_peak, open_files, step};

/// The exit status when the objectives were met.
const MET: i32 = 0;
const NOT_MET: i32 = 1;
const USAGE: i32 = 2;

fn main() {
    let status = match perform(rondo_command_line::parse::<Cli>().command) {
        Ok(Conclusion::Met) => MET,
        Ok(Conclusion::Missed) => NOT_MET,
        Ok(Conclusion::Undecided) => USAGE,
        Err(error) => {
            console::say(&format!("rondo-loadgen: {error}"));
            USAGE
        }
    };
    interrupt::end_process();
    std::process::exit(status);
}

/// Runs the subcommand.
fn perform(command: Command) -> io::Result<Conclusion> {
    let json = match &command {
        Command::Report(arguments) => &arguments.json,
        Command::Run(timed) | Command::FindPeak(timed) | Command::Step { timed, .. } => &timed.common.json,
        Command::Load { common, .. } | Command::Verify { common, .. } => &common.json,
    }
    .clone();
    open_files::raise_limit();
    let is_measured = !matches!(command, Command::Report(_));
    if is_measured {
        interrupt::survive_hangup()?;
    }
    // The output of `report` may replace one of its inputs.
    if let Some(path) = json.as_deref().filter(|_| is_measured) {
        report::clear_result(path)?;
    }
    let once = |plan| measure(plan).map(|summary| Findings::of(&summary));
    let findings = match command {
        Command::Run(timed) => once(Plan::of_run(timed)?),
        Command::FindPeak(timed) => find_peak::perform(&timed),
        Command::Step { timed, factors } => step::perform(&timed, &factors),
        Command::Report(arguments) => report::command::perform(&arguments),
        Command::Load { common, values, resume } => once(Plan::of_load(common, values, resume)?),
        Command::Verify { common, record, sample, value_size, ttl } => {
            let values = ValueArguments { value_size, kind: None, ttl, record: None };
            once(match record {
                Some(path) => Plan::of_record(common, values, &path, sample)?,
                None => Plan::of_verify(common, values, sample)?,
            })
        }
    };
    findings?.publish(json.as_deref(), is_measured)
}
