//! Runs the README's first command as it is written, and the README's load on the cluster that it starts.

use std::fs;
use std::path::absolute;
use std::process::Command;

use crate::proc::{output, target};

/// Gives the cluster the default ports to itself, and ends all its processes with the script.
const UNSHARE: [&str; 5] = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
/// Enough for a whole build on a slow machine.
const SECONDS_MAX: &str = "1800";

pub fn check() -> Result<(), String> {
    if output(Command::new("unshare").args(UNSHARE).args(["ip", "-V"])).is_err() {
        println!("SKIPPED the README's first command: needs root, namespaces and ip");
        return Ok(());
    }
    let failed = |error: std::io::Error| format!("the README's first command: {error}");
    let readme = fs::read_to_string("README.md").map_err(failed)?;
    let command = first_cargo_command(&readme).ok_or("README.md has no line that begins with `cargo run`")?;
    // Inside the checkout, where cargo finds the manifest, but apart from a developer's own `rondo-dev`.
    let directory = fs::create_dir_all("target").and_then(|()| tempfile::tempdir_in("target")).map_err(failed)?;
    println!("{command}");
    let mut script = Command::new("timeout");
    script.args(["--signal=KILL", SECONDS_MAX, "unshare"]).args(UNSHARE).args(["bash", "-eux"]);
    script.arg(absolute("tests/e2e/artifacts/source.sh").map_err(failed)?).args(command.split_whitespace());
    script.env("CARGO_TARGET_DIR", absolute(target()).map_err(failed)?).env("VERSION", env!("CARGO_PKG_VERSION"));
    script.env("README", absolute("README.md").map_err(failed)?);
    print!("{}", String::from_utf8_lossy(&output(script.current_dir(&directory))?));
    Ok(())
}

fn first_cargo_command(readme: &str) -> Option<&str> {
    readme.lines().find(|line| line.starts_with("cargo run"))?.split('#').next().map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_begins_with_the_build_that_the_step_quick_prepares() {
        assert_eq!(first_cargo_command(include_str!("../../../README.md")), Some("cargo run --profile quick -- dev"));
    }
}
