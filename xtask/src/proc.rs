//! Helpers for other processes: the paths of the workspace's binaries, their output, and their statistics in `/proc`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Runs a program to completion. Returns its stdout, or an error with its stderr.
pub fn output(command: &mut Command) -> Result<Vec<u8>, String> {
    let name = command.get_program().display().to_string();
    let output = command.output().map_err(|error| format!("cannot start {name}: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr)))
}

/// The program and the arguments of a command, for messages.
pub fn command_line(command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// The cargo that runs this program.
pub fn cargo() -> Command {
    Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Like [`output`], for a program that prints JSON.
pub fn json(command: &mut Command) -> Result<serde_json::Value, String> {
    serde_json::from_slice(&output(command)?).map_err(|error| format!("{command:?} prints no JSON: {error}"))
}

/// The CPU seconds (user and kernel) that the live threads of process `pid` have used so far.
pub fn cpu_seconds(pid: u32) -> Result<f64, String> {
    let path = format!("/proc/{pid}/task");
    let threads = fs::read_dir(&path).map_err(|error| format!("{path}: {error}"))?;
    // A thread may end meanwhile.
    let nanos = threads.filter_map(|thread| {
        let stat = fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        stat.split_whitespace().next()?.parse::<u64>().ok()
    });
    Ok(nanos.sum::<u64>() as f64 / 1e9)
}

/// Resident memory of process `pid`, in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64, String> {
    number(pid, "status", "VmRSS:").map(|kib| kib * 1024)
}

/// Reads the number that follows `name` in `/proc/PID/FILE`.
pub fn number(pid: u32, file: &str, name: &str) -> Result<u64, String> {
    let path = format!("/proc/{pid}/{file}");
    let text = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let found = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    found.ok_or_else(|| format!("{path} has no {name}"))
}

/// A binary of this workspace, built with `--release`.
pub fn release(name: &str) -> PathBuf {
    built("release", name)
}

/// A binary of this workspace, built with `--profile dist` as packages are.
pub fn dist(name: &str) -> PathBuf {
    built("dist", name)
}

fn built(profile: &str, name: &str) -> PathBuf {
    target().join(profile).join(name)
}

/// Cargo's target directory.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from)
}
