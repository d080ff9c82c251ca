//! Reports tests that cannot run on this machine.

use std::io::Write;

/// Prints that a test is skipped. Bypasses the harness's output capture, so that CI can count the skips.
pub fn skip(why: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "SKIPPED {why}");
}
