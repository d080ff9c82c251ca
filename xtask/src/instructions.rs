//! Counts the instructions that a request takes, and fails if they are many more than the kept ones.
//!
//! The time of a request depends on what else the machine does. The instructions of `tests/instructions` do not, so each change is compared.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use serde::{Deserialize, Serialize};

use crate::proc::{cargo, output, release};

/// The requests that are counted, as `rondo-instructions` calls them.
const CASES: [&str; 4] = ["get", "put", "quorum-get", "quorum-put"];
/// A case with superfluous work, and the same without. If the difference is not found, the check is worthless.
const PLANTED: (&str, &str) = ("planted-get", "get");
/// A case may take this many times the kept instructions.
const GROWTH_MAX: f64 = 1.15;

/// Makes the C library copy large buffers in a loop on every processor. Callgrind would count an instruction for each byte of `rep movsb`.
const COPYING: &str = "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

#[derive(Args)]
pub struct InstructionsOptions {
    /// Keep the present figures instead of comparing with the kept ones.
    #[arg(long)]
    renew: bool,
}

/// The content of `kept.toml`.
#[derive(Serialize, Deserialize)]
struct Kept {
    /// The compiler of these figures.
    rustc: String,
    instructions: BTreeMap<String, u64>,
}

fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/instructions/kept.toml")
}

/// Compares the instructions of each case with the kept ones.
pub fn check() -> Result<(), String> {
    run(&InstructionsOptions { renew: false })
}

/// Compares the instructions of each case with the kept ones, or keeps them.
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

/// Builds the program that is counted, with the same optimisation wherever it is built.
fn build() -> Result<(), String> {
    let mut cargo = cargo();
    cargo.args(["build", "--release", "--quiet", "--package", "rondo-instructions"]);
    // Incremental builds inline less, which makes a fifth of difference.
    output(cargo.env("CARGO_INCREMENTAL", "0")).map(|_| ())
}

/// What is wrong with the figure of a case, if it is too much.
fn grown(case: &str, kept: u64, found: u64) -> Option<String> {
    let growth = found as f64 / kept as f64;
    (GROWTH_MAX < growth).then(|| format!("{case} takes {found} instructions, {growth:.2} times the kept {kept}"))
}

/// The instructions of one request of a case.
fn count(case: &str) -> Result<u64, String> {
    let mut valgrind = Command::new("valgrind");
    // Its own words go to the standard output, too.
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*measured*", "--log-fd=1"]);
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
