//! The checks of the project, one after the other, and one count at the end.
//!
//! A step that fails does not hide the ones after it: all run, all are reported, and the exit status says whether any
//! failed. Test counts are read from the closing lines of the test harness, so nothing is counted that did not run.

use clap::Args;
use std::env;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::proc::release;

/// Options of `cargo xtask ci`.
#[derive(Args)]
pub struct CiOptions {
    /// Seeds that the simulator runs.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
}

/// What the closing lines of the test harness add up to.
#[derive(Default)]
struct Count {
    passed: u64,
    failed: u64,
    skipped: u64,
    /// The harness's lines about tests that failed, and where they panicked.
    failed_tests: Vec<String>,
}

/// Runs all steps. `Err` names the ones that failed.
pub fn run(options: &CiOptions) -> Result<(), String> {
    let seeds = format!("rondo-simulator run --seeds {} --from {}", options.seeds, options.from);
    let steps = [
        ("tests (the README's command)", "cargo test --workspace --no-fail-fast"),
        // The tests of the catalogue run on each engine of the build.
        ("rocksdb as an engine", "cargo test -p rondo-storage --features rocksdb --lib catalogue::"),
        ("formatting", "cargo fmt --all --check"),
        ("clippy", "cargo clippy --workspace --all-targets -q -- -D warnings"),
        ("documentation", "cargo doc --workspace --no-deps -q --config build.rustdocflags=[\"-Dwarnings\"]"),
        // Without the tests' own dependencies, which may switch on what the programs lack.
        ("the programs alone", "cargo check -q -p rondo -p rondo-loadgen"),
        // In one go, so that what they share is built once.
        ("release build", "cargo build --release -q -p rondo-simulator -p rondo-faults"),
        ("instructions of a request", "cargo run -q -p xtask -- instructions"),
        ("simulator: seeds", &seeds),
        ("simulator: planted bugs", "rondo-simulator planted"),
        ("faults: damage", "rondo-faults damage --faults 500 --engine both"),
        ("faults: power cuts", "rondo-faults power-cuts --cuts 5 --engine both --rondo target/debug/rondo"),
        ("faults: planted bugs", "rondo-faults planted"),
    ];
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    let (mut failures, mut failed_tests) = (Vec::new(), Vec::new());
    for (name, command) in steps {
        println!("\n=== {name}: {command}");
        let (start, mut count) = (Instant::now(), Count::default());
        let performed = match lacks(command) {
            None => perform(command, &mut count),
            Some(package) => {
                println!("SKIPPED {name}: {package} is not installed");
                count.skipped = 1;
                Ok(true)
            }
        };
        let succeeded = performed.unwrap_or_else(|why| {
            println!("{why}");
            false
        });
        let outcome = if succeeded { "ok" } else { "FAILED" };
        println!("=== {name}: {outcome} in {:.0} s", start.elapsed().as_secs_f64());
        // A step without a harness counts as one test, and so does one that broke before its harness could count.
        if !succeeded {
            count.failed = count.failed.max(1);
            failures.push(name);
        } else if count.passed + count.skipped == 0 {
            count.passed = 1;
        }
        failed_tests.append(&mut count.failed_tests);
        (passed, failed, skipped) = (passed + count.passed, failed + count.failed, skipped + count.skipped);
    }
    // Once more at the end: whoever reads only the last lines of a long log finds the reason.
    failed_tests.iter().for_each(|test| println!("FAILED: {test}"));
    println!("\n{passed} passed, {failed} failed, {skipped} skipped");
    if failures.is_empty() { Ok(()) } else { Err(format!("failed: {}", failures.join(", "))) }
}

/// The Debian package that a step needs and this machine lacks.
fn lacks(command: &str) -> Option<&'static str> {
    let has_rocksdb = Path::new("/usr/include/rocksdb/c.h").exists();
    (command.contains("rocksdb") && !has_rocksdb).then_some("librocksdb-dev")
}

/// Runs cargo, or a release binary of this workspace, with its output shown; counts the harness's closing lines and the loud skips.
/// True if it succeeded.
fn perform(command: &str, count: &mut Count) -> Result<bool, String> {
    let mut words = command.split_whitespace();
    let program = match words.next().unwrap_or_default() {
        "cargo" => env::var_os("CARGO").map_or_else(|| "cargo".into(), Into::into),
        name => release(name),
    };
    let mut child = Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot start {command}: {error}"))?;
    let output = child.stdout.take().expect("stdout was asked to be piped");
    for line in BufReader::new(output).lines() {
        let line = line.map_err(|error| format!("cannot read what {command} prints: {error}"))?;
        count.add_line(&line);
        println!("{line}");
    }
    let status = child.wait().map_err(|error| format!("cannot wait for {command}: {error}"))?;
    Ok(status.success())
}

impl Count {
    /// `test result: ok. 12 passed; 0 failed; 1 ignored; …`, and `SKIPPED` where a test says that it could not run here.
    fn add_line(&mut self, line: &str) {
        if line.starts_with("SKIPPED") {
            self.skipped += 1;
        }
        if line.starts_with("test ") && line.ends_with("... FAILED") || line.starts_with("thread '") {
            self.failed_tests.push(line.to_owned());
        }
        let Some(counts) = line.strip_prefix("test result: ") else { return };
        for part in counts.split([';', '.']) {
            let mut words = part.split_whitespace();
            let Some(Ok(number)) = words.next().map(str::parse::<u64>) else { continue };
            match words.next() {
                Some("passed") => self.passed += number,
                Some("failed") => self.failed += number,
                Some("ignored") => self.skipped += number,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Count;

    #[test]
    fn closing_lines_of_the_harness_are_added_up() {
        let mut count = Count::default();
        count
            .add_line("test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 3 filtered out; finished in 0.10s");
        count.add_line(
            "test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.00s",
        );
        count.add_line("test something ... ok");
        count.add_line("SKIPPED network namespaces: not root");
        count.add_line("test something_else ... FAILED");
        assert_eq!((count.passed, count.failed, count.skipped), (14, 1, 2));
        assert_eq!(count.failed_tests, ["test something_else ... FAILED"]);
    }
}
