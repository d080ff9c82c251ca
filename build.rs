//! Sets `RONDO_REVISION` to the commit of this checkout, unless the variable is already set in the environment. Sets
//! `RONDO_PROFILE` to `release` or `debug`, after the profile from which the build inherits.
//!
//! This is the build script of `rondo-common`, and runs in `src/common`.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=RONDO_REVISION");
    let revision = std::env::var("RONDO_REVISION").ok().filter(|given| !given.is_empty()).or_else(commit);
    println!("cargo::rustc-env=RONDO_REVISION={}", revision.as_deref().unwrap_or("unknown"));
    println!("cargo::rustc-env=RONDO_PROFILE={}", std::env::var("PROFILE").unwrap_or_default());
}

fn commit() -> Option<String> {
    // Without a `.git` of its own, this source tree may be unpacked inside another repository, whose commit git would
    // report.
    if !Path::new("../../.git").exists() {
        return None;
    }
    // Builds watch the reflog, which changes with each commit and checkout. Only those in `target/debug` keep the
    // revision of their first build, so that a commit does not rebuild the tests.
    let is_for_tests = std::env::var("OUT_DIR").is_ok_and(|directory| directory.contains("/debug/build/"));
    let watched = ["HEAD", "logs/HEAD"].into_iter().filter_map(|file| git(&["rev-parse", "--git-path", file]));
    for file in watched.filter(|file| !is_for_tests && Path::new(file).exists()) {
        println!("cargo::rerun-if-changed={file}");
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
