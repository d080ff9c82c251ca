//! The checks for other machines that are quick enough for the full run. docs/machines.md has the slow ones.

use std::process::Command;

use crate::proc::{cargo, command_line, target};

/// Runs the models of atomics and their lints. Their crate is outside the workspace.
pub fn loom() -> Result<(), String> {
    let manifest = "--manifest-path=tests/loom/Cargo.toml";
    let commands = [
        &["fmt", "--check", manifest][..],
        &["clippy", "--quiet", "--locked", "--all-targets", manifest, "--", "-Dwarnings"],
        &["test", "--locked", manifest],
    ];
    commands.iter().try_for_each(|words| run(cargo().args(*words).env("CARGO_TARGET_DIR", target().join("loom"))))
}

/// Compiles the clients for macOS and Windows.
pub fn foreign_clients() -> Result<(), String> {
    if !succeeds(&["go", "version"]) || !(has_conda() || succeeds(&["rustup", "--version"])) {
        println!("SKIPPED the clients for macOS and Windows: needs Go, and rustup or micromamba");
        return Ok(());
    }
    run(&mut Command::new("tests/machines/clients"))
}

/// Checks the Helm chart against an API server.
pub fn chart() -> Result<(), String> {
    if !has_conda() || !succeeds(&["unshare", "--map-root-user", "--net", "ip", "-V"]) {
        println!("SKIPPED the Helm chart: needs micromamba, namespaces and ip");
        return Ok(());
    }
    run(Command::new("tests/machines/kubernetes/check-chart").arg(target().join("debug/rondo")))
}

fn has_conda() -> bool {
    succeeds(&["micromamba", "--version"])
}

fn succeeds(words: &[&str]) -> bool {
    Command::new(words[0]).args(&words[1..]).output().is_ok_and(|output| output.status.success())
}

/// Runs a command that prints to the log of the run.
fn run(command: &mut Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("`{}` has failed: {status}", command_line(command))),
        Err(error) => Err(format!("cannot start `{}`: {error}", command_line(command))),
    }
}
