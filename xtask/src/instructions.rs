//! Counts the instructions per request and compares them with those of the releases.
//!
//! The duration of a request depends on other load on the machine. The instruction counts of `tests/instructions` do
//! not, so every change can be checked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use serde::Deserialize;

use crate::proc::{cargo, output, release};

/// The measured cases, as named by `rondo-instructions`.
const CASES: [&str; 4] = ["get", "put", "quorum-get", "quorum-put"];
/// A case with needless work, and the same case without it. The check must detect the difference.
const PLANTED: (&str, &str) = ("planted-get", "get");
/// The allowed ratio of a case's instructions to those of the best release.
const GROWTH_MAX: f64 = 1.03;
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Makes glibc copy large buffers in a loop on every processor. Callgrind would count one instruction per byte of
/// `rep movsb`.
const COPYING: &str = "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

#[derive(Args)]
pub struct InstructionsOptions {
    /// If the counts pass, add them to kept.toml as those of this version. The counts of a release never change.
    #[arg(long)]
    record: bool,
}

/// The content of `kept.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Kept {
    /// The earliest release whose counts are a limit.
    limits_from: String,
    /// Oldest first.
    release: Vec<ReleaseCounts>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReleaseCounts {
    version: String,
    /// The compiler version that produced these counts.
    rustc: String,
    instructions: BTreeMap<String, u64>,
}

impl Kept {
    /// Returns an error message if `found` is too far above the lowest count of the releases that are a limit.
    fn judge(&self, case: &str, found: u64) -> Option<String> {
        let limits = self.release.iter().skip_while(|release| release.version != self.limits_from);
        let counts = limits.filter_map(|release| Some((*release.instructions.get(case)?, release)));
        let Some((best, release)) = counts.min_by_key(|(count, _)| *count) else {
            return Some(format!("no release from {} on has a count of {case}", self.limits_from));
        };
        grown(case, best, found).map(|trouble| format!("{trouble} of {} ({})", release.version, release.rustc))
    }

    /// The ratio of `found` to the count of each release.
    fn ratios(&self, case: &str, found: u64) -> String {
        let ratio = |release: &ReleaseCounts| {
            let kept = *release.instructions.get(case)?;
            Some(format!("{:.3} of {}", found as f64 / kept as f64, release.version))
        };
        self.release.iter().filter_map(ratio).collect::<Vec<_>>().join(", ")
    }
}

fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/instructions/kept.toml")
}

/// Compares the instructions of each case with those of the releases.
pub fn check() -> Result<(), String> {
    run(&InstructionsOptions { record: false })
}

/// Like [`check`]. May then record the counts.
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
    let text = std::fs::read_to_string(path()).map_err(|error| format!("{}: {error}", path().display()))?;
    let kept: Kept = toml::from_str(&text).map_err(|error| format!("{}: {error}", path().display()))?;
    if options.record && kept.release.iter().any(|release| release.version == VERSION) {
        return Err(format!("the counts of {VERSION} are recorded already: --record is for a new version"));
    }
    build()?;
    let found = CASES.map(|case| count(case).map(|count| (case.to_owned(), count)));
    let found = found.into_iter().collect::<Result<BTreeMap<String, u64>, String>>()?;
    let (planted, original) = PLANTED;
    if grown(original, found[original], count(planted)?).is_none() {
        return Err(format!("{planted} does more than {original}, and it was not noticed"));
    }
    let rustc = String::from_utf8_lossy(&output(Command::new("rustc").arg("--version"))?).trim().to_owned();
    let mut troubles = Vec::new();
    for (case, count) in &found {
        println!("{case}: {count} instructions, {}", kept.ratios(case, *count));
        troubles.extend(kept.judge(case, *count));
    }
    if !troubles.is_empty() {
        return Err(format!("with {rustc}, {}: find the cause with callgrind, and remove it", troubles.join(", ")));
    }
    if options.record {
        let counts: Vec<String> = found.iter().map(|(case, count)| format!("{case} = {count}")).collect();
        let counts = counts.join(", ");
        let entry = format!("[[release]]\nversion = {VERSION:?}\nrustc = {rustc:?}\ninstructions = {{ {counts} }}\n");
        std::fs::write(path(), format!("{text}\n{entry}")).map_err(|error| format!("{}: {error}", path().display()))?;
    }
    Ok(())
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
    (GROWTH_MAX < growth).then(|| format!("{case} takes {found} instructions, {growth:.3} times the {kept}"))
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

    fn kept(limits_from: &str, gets: [u64; 3]) -> Kept {
        let release = |(index, get): (usize, u64)| ReleaseCounts {
            version: format!("0.{index}.0"),
            rustc: "rustc".to_owned(),
            instructions: BTreeMap::from([("get".to_owned(), get)]),
        };
        Kept { limits_from: limits_from.to_owned(), release: gets.into_iter().enumerate().map(release).collect() }
    }

    #[test]
    fn small_increases_do_not_add_up_over_releases() {
        let kept = kept("0.0.0", [1000, 1020, 1029]);
        assert_eq!(kept.judge("get", 1029), None);
        let trouble = kept.judge("get", 1040).expect("too much");
        assert!(trouble.contains("get takes 1040 instructions, 1.040 times the 1000 of 0.0.0"), "{trouble}");
    }

    #[test]
    fn releases_before_the_first_limit_are_only_shown() {
        let kept = kept("0.1.0", [500, 1000, 1020]);
        assert_eq!(kept.judge("get", 1020), None);
        assert_eq!(kept.ratios("get", 1020), "2.040 of 0.0.0, 1.020 of 0.1.0, 1.000 of 0.2.0");
    }

    #[test]
    fn a_case_without_a_limit_fails() {
        assert!(kept("0.0.0", [1; 3]).judge("put", 1).is_some());
        assert!(kept("misspelt", [1; 3]).judge("get", 1).is_some());
    }

    #[test]
    fn every_case_has_a_limit_in_the_kept_file() {
        let kept: Kept = toml::from_str(&std::fs::read_to_string(path()).expect("it is there")).expect("it is valid");
        assert_eq!(CASES.map(|case| kept.judge(case, 1)), [const { None }; CASES.len()]);
    }
}
