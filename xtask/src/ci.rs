//! Runs the gate that each change must pass, or all checks, and prints their times and the count of tests.
//!
//! A step that fails does not hide the later ones: all run, and the exit status says whether any failed.

mod advisories;
mod background;
mod base_tools;
mod count;
mod first_command;
mod machines;
mod planted_features;
mod python_module;
mod second_tier;
mod seed;
mod slowest;
mod steps;

use std::cell::LazyCell;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::proc::{cargo, command_line, release, target};
use background::Background;
use count::Count;
use second_tier::Group;
use slowest::TestTimes;
use steps::{Action, STEPS, Scheduling, Scope, Step};

/// The seeds that the simulator runs by default. Those of the gate run in the build of the tests, which is slower.
const GATE_SEEDS: u64 = 30;
const FULL_SEEDS: u64 = 1000;
/// A longer command line is cut in the log: it names many tests.
const SHOWN_CHARS_MAX: usize = 300;

/// Options of `cargo xtask ci`.
#[derive(Args)]
pub struct CiOptions {
    /// Run all checks instead of the gate.
    #[arg(long)]
    full: bool,
    /// Run only these steps, and those that build their programs.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = step_names())]
    only: Vec<String>,
    /// Leave these steps out.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = step_names(), hide_possible_values = true)]
    skip: Vec<String>,
    /// The number of seeds that the simulator runs [default: 30, or 500 with --full].
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed of the simulator. It also seeds the fault lab, and chooses the slow tests of the gate [default:
    /// derived from the commit].
    #[arg(long)]
    from: Option<u64>,
    /// Run one step at a time. By default, builds and simulations run at low priority beside the tests.
    #[arg(long)]
    serial: bool,
    /// Fail a step in which a test is skipped, unless it lacks something that cannot be installed.
    #[arg(long)]
    deny_skips: bool,
}

/// The choices that hold for all steps of one run.
#[derive(Clone, Copy)]
struct Plan {
    scope: Scope,
    first_seed: u64,
    seed_count: u64,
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
    let began = Instant::now();
    let scope = if options.full { Scope::Full } else { Scope::Gate };
    let steps = chosen(scope, &options.only, &options.skip);
    let plan = Plan {
        scope,
        first_seed: options.from.unwrap_or_else(seed::of_commit),
        seed_count: options.seeds.unwrap_or(if options.full { FULL_SEEDS } else { GATE_SEEDS }),
    };
    let repeat = format!("to repeat the seeds of this run: --from {} --seeds {}", plan.first_seed, plan.seed_count);
    println!("{repeat}");
    let overlaps = !options.serial && steps.iter().any(|step| step.scheduling == Scheduling::Waiting);
    let runs_ahead = |step: &Step| overlaps && step.scheduling == Scheduling::Background;
    let ahead = steps.iter().filter(|step| runs_ahead(step));
    let background = LazyCell::new(|| Background::start(ahead.map(|step| command(step, plan)).collect()));
    let (mut count, mut failures, mut summary) = (Count::default(), Vec::new(), Vec::new());
    for step in &steps {
        println!("\n=== {}", step.name);
        let (turn, mut own) = (Instant::now(), Count::default());
        let mut on_line = |line: &str| {
            // Cargo has released its lock on the build when the tests print. The background may take it from then on.
            if step.scheduling == Scheduling::Waiting {
                LazyCell::force(&background);
            }
            own.add_line(line);
            print_blocking(line);
        };
        let Outcome { result, duration } = if runs_ahead(step) {
            background.wait_for_next(&mut on_line)
        } else {
            let result = command(step, plan).and_then(|mut command| execute(&mut command, &mut on_line));
            Outcome { result, duration: turn.elapsed() }
        };
        let result = result.and_then(|()| own.require_releases(scope));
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
    count.repeats.iter().for_each(|repeat| println!("REPEATED {repeat}"));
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
        Some(
            Action::Cargo(_)
            | Action::CargoWithoutTools(_)
            | Action::Ignored(_)
            | Action::TestBuild(..)
            | Action::Release(..),
        )
        | None => Err(format!("{name} is not a function of xtask: use `cargo xtask ci --only STEP`")),
    }
}

/// `only` may name any step, also one that the scope leaves out.
fn chosen(scope: Scope, only: &[String], skip: &[String]) -> Vec<&'static Step> {
    let is_in = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
    let is_in_scope = |step: &Step| step.only_in.is_none_or(|only_in| only_in == scope);
    let is_named = |step: &Step| (only.is_empty() && is_in_scope(step) || is_in(only, step)) && !is_in(skip, step);
    let is_needed = |step: &Step| STEPS.iter().any(|other| is_named(other) && other.needs.contains(&step.name));
    STEPS.iter().filter(|step| is_named(step) || is_needed(step) && !is_in(skip, step)).collect()
}

/// The process of a step. A function of xtask gets one too, so that its output is counted and its priority can be set.
fn command(step: &Step, plan: Plan) -> Result<Command, String> {
    let with = |mut command: Command, arguments: &str| {
        let arguments = arguments.replace("SEEDS", &plan.seed_count.to_string());
        command.args(arguments.replace("FROM", &plan.first_seed.to_string()).split_whitespace());
        command
    };
    Ok(match step.action {
        Action::Cargo(arguments)
            if arguments.contains("rocksdb") && !Path::new("/usr/include/rocksdb/c.h").exists() =>
        {
            with(Command::new("echo"), &format!("SKIPPED {}: librocksdb-dev is not installed", step.name))
        }
        Action::Cargo(arguments) => with(cargo(), arguments),
        Action::CargoWithoutTools(arguments) => with(cargo_without_tools(&[])?, arguments),
        Action::Ignored(group) => ignored_tests(group, plan)?,
        Action::TestBuild(program, arguments) => with(Command::new(target().join("debug").join(program)), arguments),
        Action::Release(program, arguments) => with(Command::new(release(program)), arguments),
        // This path stays valid when a build replaces the program's file.
        Action::Call(_) => {
            with(Command::new(format!("/proc/{}/exe", std::process::id())), &format!("call {}", step.name))
        }
    })
}

/// The gate installs no optional programs for the groups that it runs, so these groups never see any.
fn ignored_tests(group: Group, plan: Plan) -> Result<Command, String> {
    let mut command = match group {
        Group::Released | Group::Slow => cargo_without_tools(base_tools::OF_SLOW_TESTS)?,
        Group::Linters | Group::Troubles | Group::WithTools => cargo(),
    };
    command.args(["test", "--workspace", "--no-fail-fast", "--tests", "--", "--ignored", "--exact"]);
    if group == Group::Troubles {
        command.arg("--test-threads=1");
    }
    let tests = group.tests()?;
    let is_shared = group == Group::Slow && plan.scope == Scope::Gate;
    command.args(if is_shared { second_tier::part(tests, plan.first_seed) } else { tests });
    Ok(command)
}

fn cargo_without_tools(further: &[&str]) -> Result<Command, String> {
    let runner = base_tools::runner(further).map_err(|error| format!("cannot link the base tools: {error}"))?;
    let mut cargo = cargo();
    cargo.args(["--config", &runner]);
    Ok(cargo)
}

/// Runs a program, and passes on each line of its output as it appears. Then prints its slowest tests.
fn execute(command: &mut Command, on_line: &mut impl FnMut(&str)) -> Result<(), String> {
    let shown = format!("{:.SHOWN_CHARS_MAX$}", command_line(command));
    println!("{shown}");
    let times = TestTimes::of(command)?;
    let failed = |error| format!("{shown}: {error}");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(failed)?;
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n') {
        on_line(&String::from_utf8_lossy(&line.map_err(failed)?));
    }
    let status = child.wait().map_err(failed)?;
    let slowest = times.slowest()?;
    if !slowest.is_empty() {
        print_blocking(&format!("the slowest tests:\n{}", slowest.join("\n")));
    }
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(scope: Scope, only: &[&str], skip: &[&str]) -> Vec<&'static str> {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        chosen(scope, &owned(only), &owned(skip)).iter().map(|step| step.name).collect()
    }

    #[test]
    fn chosen_steps_run_in_order_behind_their_builds() {
        assert_eq!(names(Scope::Gate, &["clippy", "format"], &[]), ["format", "clippy"]);
        assert_eq!(names(Scope::Gate, &["power-cuts"], &[]), ["build", "checked", "power-cuts"]);
        assert_eq!(names(Scope::Full, &["seeds"], &["checked"]), ["seeds"]);
        assert!(!names(Scope::Full, &[], &["doc"]).contains(&"doc"));
    }

    #[test]
    fn the_gate_makes_no_release_build_and_the_full_run_lacks_only_its_few_seeds() {
        let gate = names(Scope::Gate, &[], &[]);
        assert!(
            ["release", "quick", "dist", "checked", "instructions"].iter().all(|name| !gate.contains(name)),
            "{gate:?}"
        );
        for name in ["format", "linters", "released", "slow-tests", "tests", "few-seeds", "clippy"] {
            assert!(gate.contains(&name), "{name}");
        }
        let full = names(Scope::Full, &[], &[]);
        let lacking: Vec<_> = STEPS.iter().map(|step| step.name).filter(|name| !full.contains(name)).collect();
        assert_eq!(lacking, ["few-seeds"]);
    }

    #[test]
    fn a_step_needs_only_earlier_ones_and_in_the_background_none_that_may_still_wait_for_its_turn() {
        let first_waiting =
            STEPS.iter().position(|step| step.scheduling == Scheduling::Waiting).expect("the tests wait");
        for (index, step) in STEPS.iter().enumerate() {
            for name in step.needs {
                let needed = STEPS[..index].iter().position(|earlier| earlier.name == *name);
                let needed = needed.unwrap_or_else(|| panic!("{name} does not come before {}", step.name));
                let has_ended = needed < first_waiting || STEPS[needed].scheduling == Scheduling::Background;
                assert!(step.scheduling != Scheduling::Background || has_ended, "{}", step.name);
            }
        }
    }

    #[test]
    fn the_manual_names_every_step() {
        let manual = include_str!("../../docs/testing.md");
        for step in STEPS {
            assert!(manual.contains(&format!("`{}`", step.name)), "docs/testing.md lacks the step {}", step.name);
        }
    }
}
