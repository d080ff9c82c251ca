//! Counts the instructions per request and fails if they have grown too far above the stored baseline.
//!
//! The duration of a request depends on other load on the machine. The instruction counts of `tests/instructions` do
//! not, so every change can be checked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use serde::{Deserialize, Serialize};

use crate::proc::{cargo, output, release};

/// The measured cases, as named by `rondo-instructions`.
const CASES: [&str; 4] = ["get", "put", "quorum-get", "quorum-put"];
/// A case with needless work, and the same case without it. The check must detect the difference.
const PLANTED: (&str, &str) = ("planted-get", "get");
/// The allowed ratio of a case's instructions to its baseline.
const GROWTH_MAX: f64 = 1.15;

/// Makes glibc copy large buffers in a loop on every processor. Callgrind would count one instruction per byte of
/// `rep movsb`.
const COPYING: &str = "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

#[derive(Args)]
pub struct InstructionsOptions {
    /// Store the current counts as the new baseline instead of comparing with it.
    #[arg(long)]
    renew: bool,
}

/// The content of `kept.toml`.
#[derive(Serialize, Deserialize)]
struct Kept {
    /// The compiler version that produced these counts.
    rustc: String,
    instructions: BTreeMap<String, u64>,
}

fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/instructions/kept.toml")
}

/// Compares the instructions of each case with the baseline.
pub fn check() -> Result<(), String> {
    run(&InstructionsOptions { renew: false })
}

/// Compares the instructions of each case with the baseline, or renews the baseline.
pub fn run(options: &InstructionsOptions) -> Result<(), String> {
    let has_valgrind = Command::new("valgrind").arg("--version").output().is_ok();
    let obstacle = match cfg!(target_arch = "x86_64") {
        true if has_valgrind => None,
        true => Some("valgrind is not installed (apt-get install valgrind)"),
        false => Some("the kept ones are of x86-64"),
    };
    if let Some(obstacle) = obstacle {
        println!("SKIPPED the instructions of a request: {obstacle}");
        return Ok(());
    }
    build()?;
    let found = CASES.map(|case| count(case).map(|count| (case.to_owned(), count)));
    let found = found.into_iter().collect::<Result<BTreeMap<String, u64>, String>>()?;
    let (planted, original) = PLANTED;
    if grown(original, found[original], count(planted)?).is_none() {
        return Err(format!("{planted} does more than {original}, and it was not noticed"));
    }
    let rustc = String::from_utf8_lossy(&output(Command::new("rustc").arg("--version"))?).trim().to_owned();
    if options.renew {
        let text = toml::to_string(&Kept { rustc, instructions: found }).map_err(|error| error.to_string())?;
        let text = format!("# Instructions of a request. Renewed by: cargo xtask instructions --renew\n{text}");
        return std::fs::write(path(), text).map_err(|error| format!("{}: {error}", path().display()));
    }
    let text = std::fs::read_to_string(path()).map_err(|error| format!("{}: {error}", path().display()))?;
    let kept: Kept = toml::from_str(&text).map_err(|error| format!("{}: {error}", path().display()))?;
    let mut troubles = Vec::new();
    for (case, count) in &found {
        let before = *kept.instructions.get(case).ok_or_else(|| format!("{} lacks {case}", path().display()))?;
        println!("{case}: {count} instructions, {:.2} times the kept {before}", *count as f64 / before as f64);
        troubles.extend(grown(case, before, *count));
    }
    if troubles.is_empty() {
        return Ok(());
    }
    let remedy = "make them cheaper, or say in the commit why they cost more and run cargo xtask instructions --renew";
    let compiler = if kept.rustc == rustc { String::new() } else { format!(" ({}, kept with {})", rustc, kept.rustc) };
    Err(format!("{}{compiler}: {remedy}", troubles.join(", ")))
}

/// Builds the measured program, with the same optimisation on every machine.
fn build() -> Result<(), String> {
    let mut cargo = cargo();
    cargo.args(["build", "--release", "--quiet", "--package=rondo-instructions", "--bin=rondo-instructions"]);
    // With the features that these packages choose, the measured crates are those that the node is linked from.
    cargo.args(["--package=rondo", "--package=rondo-loadgen"]);
    // Incremental builds inline less, which changes the counts by a fifth.
    output(cargo.env("CARGO_INCREMENTAL", "0")).map(|_| ())
}

/// Returns an error message if a case's count exceeds the allowed growth.
fn grown(case: &str, kept: u64, found: u64) -> Option<String> {
    let growth = found as f64 / kept as f64;
    (GROWTH_MAX < growth).then(|| format!("{case} takes {found} instructions, {growth:.2} times the kept {kept}"))
}

/// Counts the instructions per request of a case.
fn count(case: &str) -> Result<u64, String> {
    let mut valgrind = Command::new("valgrind");
    // `--log-fd=1` sends valgrind's own messages to stdout too.
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*measured*", "--log-fd=1"]);
    // Valgrind runs one thread at a time. By default, a thread of the store that spins can keep the others waiting.
    valgrind.arg("--fair-sched=yes");
    let printed = output(valgrind.arg(release("rondo-instructions")).arg(case).env("GLIBC_TUNABLES", COPYING))?;
    let printed = String::from_utf8_lossy(&printed);
    let requests = printed.lines().find_map(|line| line.strip_suffix(" requests")?.parse::<u64>().ok());
    let collected = printed.lines().find_map(|line| line.rsplit_once("Collected : ")?.1.trim().parse::<u64>().ok());
    match requests.zip(collected) {
        Some((requests @ 1.., collected @ 1..)) => Ok(collected / requests),
        _ => Err(format!("callgrind has counted nothing for {case}:\n{printed}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sixth_more_is_noticed_and_a_tenth_is_not() {
        assert_eq!(grown("get", 1000, 1100), None);
        assert_eq!(grown("get", 1000, 500), None);
        let trouble = grown("get", 1000, 1167).expect("too much");
        assert!(trouble.contains("get takes 1167 instructions, 1.17 times"), "{trouble}");
    }
}
