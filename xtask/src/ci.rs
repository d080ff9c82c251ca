//! Runs the checks that a change must pass, and prints their times and the count of tests.
//!
//! A step that fails does not hide the later ones: all run, and the exit status says whether any failed.

mod base_tools;
mod count;
mod planted_features;
mod python_module;
mod steps;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::proc::{cargo, release};
use count::Count;
use steps::{Action, STEPS, Step};

/// Options of `cargo xtask ci`.
#[derive(Args)]
pub struct CiOptions {
    /// Run only these steps, and those that build their programs.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = step_names())]
    only: Vec<String>,
    /// Leave these steps out.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = step_names(), hide_possible_values = true)]
    skip: Vec<String>,
    /// The number of seeds that the simulator runs.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
}

fn step_names() -> PossibleValuesParser {
    PossibleValuesParser::new(STEPS.iter().map(|step| step.name))
}

/// Runs the chosen steps. `Err` names the ones that failed.
pub fn run(options: &CiOptions) -> Result<(), String> {
    let (began, mut count) = (Instant::now(), Count::default());
    let (mut failures, mut summary) = (Vec::new(), Vec::new());
    for step in chosen(&options.only, &options.skip) {
        println!("\n=== {}", step.name);
        let (start, failed_before, others_before) = (Instant::now(), count.failed, count.passed + count.skipped);
        let outcome = perform(step, options, &mut count);
        // A step without a test harness counts as one test, as does a step that fails before its harness reports.
        if let Err(why) = &outcome {
            println!("{why}");
            count.failed = count.failed.max(failed_before + 1);
            failures.push(step.name);
        } else if count.passed + count.skipped == others_before {
            count.passed += 1;
        }
        let verdict = if outcome.is_ok() { "ok" } else { "FAILED" };
        let line = format!("{:<16}{:>5} s  {verdict}", step.name, start.elapsed().as_secs());
        println!("=== {line}");
        summary.push(line);
    }
    // Repeated at the end, so that the last lines of a long log show the reason.
    println!("\n{}\n{:<16}{:>5} s", summary.join("\n"), "total", began.elapsed().as_secs());
    count.failed_tests.iter().for_each(|test| println!("FAILED: {test}"));
    println!("\n{} passed, {} failed, {} skipped", count.passed, count.failed, count.skipped);
    if failures.is_empty() { Ok(()) } else { Err(format!("failed: {}", failures.join(", "))) }
}

fn chosen(only: &[String], skip: &[String]) -> Vec<&'static Step> {
    let is_in = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
    let is_named = |step: &Step| (only.is_empty() || is_in(only, step)) && !is_in(skip, step);
    let is_needed = |step: &Step| STEPS.iter().any(|other| is_named(other) && other.needs().contains(&step.name));
    STEPS.iter().filter(|step| is_named(step) || is_needed(step) && !is_in(skip, step)).collect()
}

fn perform(step: &Step, options: &CiOptions, count: &mut Count) -> Result<(), String> {
    match step.action {
        Action::Cargo(arguments)
            if arguments.contains("rocksdb") && !Path::new("/usr/include/rocksdb/c.h").exists() =>
        {
            println!("SKIPPED {}: librocksdb-dev is not installed", step.name);
            count.skipped += 1;
            Ok(())
        }
        Action::Cargo(arguments) => execute(cargo().args(arguments.split_whitespace()), count),
        Action::CargoWithoutTools(arguments) => {
            let runner = base_tools::runner().map_err(|error| format!("cannot link the base tools: {error}"))?;
            execute(cargo().args(["--config", &runner]).args(arguments.split_whitespace()), count)
        }
        Action::Release(command) => {
            let command =
                command.replace("SEEDS", &options.seeds.to_string()).replace("FROM", &options.from.to_string());
            let mut words = command.split_whitespace();
            execute(Command::new(release(words.next().unwrap_or_default())).args(words), count)
        }
        Action::Call(check) => check(),
    }
}

/// Runs a program, shows its output and counts the tests in it.
fn execute(command: &mut Command, count: &mut Count) -> Result<(), String> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let shown = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    println!("{shown}");
    let failed = |error| format!("{shown}: {error}");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(failed)?;
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n') {
        let line = line.map_err(failed)?;
        let line = String::from_utf8_lossy(&line);
        count.add_line(&line);
        println!("{line}");
    }
    let status = child.wait().map_err(failed)?;
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(only: &[&str], skip: &[&str]) -> Vec<&'static str> {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        chosen(&owned(only), &owned(skip)).iter().map(|step| step.name).collect()
    }

    #[test]
    fn chosen_steps_run_in_order_behind_their_builds() {
        assert_eq!(names(&["clippy", "format"], &[]), ["format", "clippy"]);
        assert_eq!(names(&["power-cuts"], &[]), ["build", "release", "power-cuts"]);
        assert_eq!(names(&["seeds"], &["release"]), ["seeds"]);
        assert_eq!(names(&[], &["doc"]).len(), STEPS.len() - 1);
    }
}
