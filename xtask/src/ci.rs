//! Runs the checks that a change must pass, and prints their times and the count of tests.
//!
//! A step that fails does not hide the later ones: all run, and the exit status says whether any failed.

mod background;
mod base_tools;
mod count;
mod first_command;
mod planted_features;
mod python_module;
mod seed;
mod steps;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::proc::{cargo, command_line, release};
use background::Background;
use count::Count;
use steps::{Action, Lane, STEPS, Step};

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
    /// The first seed of the simulator, and the seed of the fault lab [default: derived from the commit].
    #[arg(long)]
    from: Option<u64>,
    /// Run one step at a time. By default, builds and simulations run at low priority beside the tests.
    #[arg(long)]
    serial: bool,
    /// Fail a step in which a test is skipped, unless it lacks something that cannot be installed.
    #[arg(long)]
    deny_skips: bool,
}

/// The seeds of one run.
#[derive(Clone, Copy)]
struct Seeds {
    first: u64,
    count: u64,
}

/// The result of a step, and how long it ran.
struct Outcome {
    result: Result<(), String>,
    duration: Duration,
}

fn step_names() -> PossibleValuesParser {
    PossibleValuesParser::new(STEPS.iter().map(|step| step.name))
}

/// Runs the chosen steps. `Err` names the ones that failed.
pub fn run(options: &CiOptions) -> Result<(), String> {
    let (began, steps) = (Instant::now(), chosen(&options.only, &options.skip));
    let seeds = Seeds { first: options.from.unwrap_or_else(seed::of_commit), count: options.seeds };
    let repeat = format!("to repeat the seeds of this run: --from {} --seeds {}", seeds.first, seeds.count);
    println!("{repeat}");
    let overlaps = !options.serial && steps.iter().any(|step| step.lane == Lane::Waiting);
    let runs_ahead = |step: &Step| overlaps && step.lane == Lane::Background;
    let background =
        Background::start(steps.iter().filter(|step| runs_ahead(step)).map(|step| command(step, seeds)).collect());
    let (mut count, mut failures, mut summary) = (Count::default(), Vec::new(), Vec::new());
    for step in steps {
        println!("\n=== {}", step.name);
        let (turn, mut own) = (Instant::now(), Count::default());
        let mut on_line = |line: &str| {
            own.add_line(line);
            print_blocking(line);
        };
        let Outcome { result, duration } = if runs_ahead(step) {
            background.wait_for_next(&mut on_line)
        } else {
            let result = command(step, seeds).and_then(|mut command| execute(&mut command, &mut on_line));
            Outcome { result, duration: turn.elapsed() }
        };
        let result = result.and_then(|()| if options.deny_skips { own.deny_skips() } else { Ok(()) });
        if let Err(why) = &result {
            println!("{why}");
            failures.push(step.name);
        }
        count.add_step(own, result.is_ok());
        let verdict = if result.is_ok() { "ok" } else { "FAILED" };
        let ahead = if runs_ahead(step) { format!(" ({} s in the background)", duration.as_secs()) } else { "".into() };
        let line = format!("{:<16}{:>5} s  {verdict}{ahead}", step.name, turn.elapsed().as_secs());
        println!("=== {line}");
        summary.push(line);
    }
    // Repeated at the end, so that the last lines of a long log show the reason.
    println!("\n{}\n{:<16}{:>5} s\n{repeat}", summary.join("\n"), "total", began.elapsed().as_secs());
    count.skips.iter().for_each(|skip| println!("SKIPPED {skip}"));
    count.failed_tests.iter().for_each(|test| println!("FAILED: {test}"));
    println!("\n{} passed, {} failed, {} skipped", count.passed, count.failed, count.skips.len());
    if failures.is_empty() { Ok(()) } else { Err(format!("failed: {}", failures.join(", "))) }
}

/// Prints a line, also if the reader is slow. A child such as Node.js may have made the shared pipe non-blocking, and
/// `println!` panics when such a pipe is full.
fn print_blocking(line: &str) {
    // This fails only for an output that cannot be non-blocking.
    let _ = rustix::io::ioctl_fionbio(std::io::stdout(), false);
    println!("{line}");
}

/// Runs the function of the step `name` in this process.
pub fn call(name: &str) -> Result<(), String> {
    match STEPS.iter().find(|step| step.name == name).map(|step| &step.action) {
        Some(Action::Call(function)) => function(),
        Some(Action::Cargo(_) | Action::CargoWithoutTools(_) | Action::Release(..)) | None => {
            Err(format!("{name} is not a function of xtask: use `cargo xtask ci --only STEP`"))
        }
    }
}

fn chosen(only: &[String], skip: &[String]) -> Vec<&'static Step> {
    let is_in = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
    let is_named = |step: &Step| (only.is_empty() || is_in(only, step)) && !is_in(skip, step);
    let is_needed = |step: &Step| STEPS.iter().any(|other| is_named(other) && other.needs.contains(&step.name));
    STEPS.iter().filter(|step| is_named(step) || is_needed(step) && !is_in(skip, step)).collect()
}

/// The process of a step. A function of xtask gets one too, so that its output is counted and its priority can be set.
fn command(step: &Step, seeds: Seeds) -> Result<Command, String> {
    let with = |mut command: Command, arguments: &str| {
        command.args(arguments.split_whitespace());
        command
    };
    Ok(match step.action {
        Action::Cargo(arguments)
            if arguments.contains("rocksdb") && !Path::new("/usr/include/rocksdb/c.h").exists() =>
        {
            with(Command::new("echo"), &format!("SKIPPED {}: librocksdb-dev is not installed", step.name))
        }
        Action::Cargo(arguments) => with(cargo(), arguments),
        Action::CargoWithoutTools(arguments) => {
            let runner = base_tools::runner().map_err(|error| format!("cannot link the base tools: {error}"))?;
            let mut cargo = cargo();
            cargo.args(["--config", &runner]);
            with(cargo, arguments)
        }
        Action::Release(program, arguments) => with(
            Command::new(release(program)),
            &arguments.replace("SEEDS", &seeds.count.to_string()).replace("FROM", &seeds.first.to_string()),
        ),
        // This path stays valid when a build replaces the program's file.
        Action::Call(_) => {
            with(Command::new(format!("/proc/{}/exe", std::process::id())), &format!("call {}", step.name))
        }
    })
}

/// Runs a program, and passes on each line of its output as it appears.
fn execute(command: &mut Command, on_line: &mut impl FnMut(&str)) -> Result<(), String> {
    let shown = command_line(command);
    println!("{shown}");
    let failed = |error| format!("{shown}: {error}");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(failed)?;
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n') {
        on_line(&String::from_utf8_lossy(&line.map_err(failed)?));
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
        assert_eq!(names(&["power-cuts"], &[]), ["build", "checked", "power-cuts"]);
        assert_eq!(names(&["seeds"], &["checked"]), ["seeds"]);
        assert_eq!(names(&[], &["doc"]).len(), STEPS.len() - 1);
    }

    #[test]
    fn a_step_needs_only_earlier_ones_and_in_the_background_only_those_of_the_background() {
        for (index, step) in STEPS.iter().enumerate() {
            for name in step.needs {
                let needed = STEPS[..index].iter().find(|earlier| earlier.name == *name);
                let needed = needed.unwrap_or_else(|| panic!("{name} does not come before {}", step.name));
                assert!(step.lane != Lane::Background || needed.lane == Lane::Background, "{}", step.name);
            }
        }
    }
}
