//! Reports tests that cannot run on this machine, and tests that repeat a step after a failure.

use std::io::Write;

/// Prints that a test is skipped. Bypasses the harness's output capture, so that CI can count the skips.
pub fn skip(why: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "SKIPPED {why}");
}

/// Prints that the current test repeats a step after a failure, as one line. Bypasses the harness's output capture, so
/// that CI can list the repeats. Call it on the test's own thread, which the harness names after the test.
fn repeated(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let why = why.replace(['\r', '\n'], " ");
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "REPEATED {test}: {why}");
}

/// Returns the first success of up to `attempts_max` calls of `attempt`. An error says why the attempt has failed, and
/// is printed.
///
/// # Panics
/// The last attempt fails too.
#[track_caller]
pub fn repeat_on_failure<T>(attempts_max: u32, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    for _ in 1..attempts_max {
        match attempt() {
            Ok(value) => return value,
            Err(why) => repeated(&why),
        }
    }
    match attempt() {
        Ok(value) => value,
        Err(why) => panic!("all {attempts_max} attempts have failed, the last because {why}"),
    }
}
