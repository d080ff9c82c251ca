//! Counts the instructions and allocations per request and compares them with those of the releases.
//!
//! The duration of a request depends on other load on the machine. The instruction counts of `tests/instructions` do
//! not, so every change can be checked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use serde::Deserialize;
use tempfile::NamedTempFile;

use crate::proc::{cargo, output, release};

/// The measured cases, as named by `rondo-instructions`.
const CASES: [&str; 9] =
    ["get", "put", "quorum-get", "quorum-put", "cold-get", "lone-get", "lone-cold-get", "lone-put", "register-get"];
/// A case with needless work, and the same case without it. The check must detect the difference.
const PLANTED: (&str, &str) = ("planted-get", "get");
/// The allowed ratio of a case's instructions to those of the best release.
const GROWTH_MAX: f64 = 1.03;
/// The allocations of a request that are allowed beyond those of the best release. Most counts are too small for a ratio.
const ALLOCATIONS_MORE_MAX: f64 = 0.25;
/// The name under which `kept.toml` has the limits of the version in development.
const UNRELEASED: &str = "unreleased";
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
    #[serde(default)]
    allocations: BTreeMap<String, f64>,
}

/// The work of one request.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Work {
    instructions: u64,
    allocations: f64,
}

impl Kept {
    /// Returns an error message if `found` is too far above the lowest count of the releases that are a limit.
    fn judge(&self, case: &str, found: u64) -> Option<String> {
        let counts = self.limits().filter_map(|release| Some((*release.instructions.get(case)?, release)));
        let Some((best, release)) = counts.min_by_key(|(count, _)| *count) else {
            return Some(format!("no release from {} on has a count of {case}", self.limits_from));
        };
        grown(case, best, found).map(|trouble| format!("{trouble} of {} ({})", release.version, release.rustc))
    }

    /// Like [`Kept::judge`], for allocations.
    fn judge_allocations(&self, case: &str, found: f64) -> Option<String> {
        match self.limits().filter_map(|release| release.allocations.get(case).copied()).min_by(f64::total_cmp) {
            Some(best) => allocates_more(case, best, found),
            None => Some(format!("no release from {} on has the allocations of {case}", self.limits_from)),
        }
    }

    fn limits(&self) -> impl Iterator<Item = &ReleaseCounts> {
        self.release.iter().skip_while(|release| release.version != self.limits_from)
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
    let found = found.into_iter().collect::<Result<BTreeMap<String, Work>, String>>()?;
    let (planted, original) = PLANTED;
    let (usual, more) = (found[original], count(planted)?);
    if grown(original, usual.instructions, more.instructions).is_none()
        || allocates_more(original, usual.allocations, more.allocations).is_none()
    {
        return Err(format!("{planted} does more than {original}, and it was not noticed"));
    }
    let rustc = String::from_utf8_lossy(&output(Command::new("rustc").arg("--version"))?).trim().to_owned();
    let mut troubles = Vec::new();
    for (case, &Work { instructions, allocations }) in &found {
        let ratios = kept.ratios(case, instructions);
        println!("{case}: {allocations:.2} allocations, {instructions} instructions, {ratios}");
        troubles.extend(kept.judge(case, instructions).into_iter().chain(kept.judge_allocations(case, allocations)));
    }
    if !troubles.is_empty() {
        return Err(format!("with {rustc}, {}: find the cause with callgrind, and remove it", troubles.join(", ")));
    }
    if options.record {
        let table = |name: &str, value: fn(&Work) -> String| {
            let lines: Vec<String> = found.iter().map(|(case, work)| format!("{case} = {}\n", value(work))).collect();
            format!("\n[release.{name}]\n{}", lines.concat())
        };
        let instructions = table("instructions", |work| work.instructions.to_string());
        let allocations = table("allocations", |work| format!("{:.2}", work.allocations));
        let entry = format!("[[release]]\nversion = {VERSION:?}\nrustc = {rustc:?}\n{instructions}{allocations}");
        let released = text.split(&format!("\n[[release]]\nversion = {UNRELEASED:?}")).next().unwrap_or_default();
        std::fs::write(path(), format!("{released}\n{entry}"))
            .map_err(|error| format!("{}: {error}", path().display()))?;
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

fn allocates_more(case: &str, kept: f64, found: f64) -> Option<String> {
    (kept + ALLOCATIONS_MORE_MAX < found).then(|| format!("{case} takes {found:.2} allocations instead of {kept:.2}"))
}

/// Counts the work per request of a case.
fn count(case: &str) -> Result<Work, String> {
    let profile = NamedTempFile::new().map_err(|error| format!("cannot create a file for callgrind: {error}"))?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--toggle-collect=*measured*", "--compress-strings=no"]);
    valgrind.arg(format!("--callgrind-out-file={}", profile.path().display()));
    // `--log-fd=1` sends valgrind's own messages to stdout too.
    valgrind.arg("--log-fd=1");
    // Valgrind runs one thread at a time. By default, a thread of the store that spins can keep the others waiting.
    valgrind.arg("--fair-sched=yes");
    let printed = output(valgrind.arg(release("rondo-instructions")).arg(case).env("GLIBC_TUNABLES", COPYING))?;
    let printed = String::from_utf8_lossy(&printed);
    let profile = std::fs::read_to_string(profile.path()).map_err(|error| format!("callgrind's output: {error}"))?;
    let requests = printed.lines().find_map(|line| line.strip_suffix(" requests")?.parse::<u64>().ok());
    let collected = printed.lines().find_map(|line| line.rsplit_once("Collected : ")?.1.trim().parse::<u64>().ok());
    match requests.zip(collected) {
        Some((requests @ 1.., collected @ 1..)) => Ok(Work {
            instructions: collected / requests,
            allocations: allocations_in(&profile) as f64 / requests as f64,
        }),
        _ => Err(format!("callgrind has counted nothing for {case}:\n{printed}")),
    }
}

/// The allocations in callgrind's output. Its counts of calls include those outside the measured region, but each entry
/// point of Rust's allocator is a single jump, so the instructions in them are the calls.
fn allocations_in(profile: &str) -> u64 {
    let (mut sum, mut is_allocator, mut is_cost_of_call) = (0, false, false);
    for line in profile.lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            is_allocator =
                ["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"].iter().any(|end| name.ends_with(end));
        } else if line.starts_with("calls=") {
            is_cost_of_call = true;
        } else if line.starts_with(|first: char| first.is_ascii_digit() || "+-*".contains(first))
            && !core::mem::take(&mut is_cost_of_call)
            && is_allocator
        {
            sum += line.split(' ').nth(1).and_then(|cost| cost.parse::<u64>().ok()).unwrap_or(0);
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(limits_from: &str, gets: [u64; 3]) -> Kept {
        let release = |(index, get): (usize, u64)| ReleaseCounts {
            version: format!("0.{index}.0"),
            rustc: "rustc".to_owned(),
            instructions: BTreeMap::from([("get".to_owned(), get)]),
            allocations: BTreeMap::from([("get".to_owned(), get as f64 / 1000.0)]),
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
        assert_eq!(CASES.map(|case| kept.judge_allocations(case, 0.0)), [const { None }; CASES.len()]);
    }

    #[test]
    fn one_more_allocation_in_every_second_request_fails() {
        let kept = kept("0.0.0", [2000, 1000, 1200]);
        assert_eq!(kept.judge_allocations("get", 1.2), None);
        assert_eq!(kept.judge_allocations("get", 1.5).as_deref(), Some("get takes 1.50 allocations instead of 1.00"));
    }

    #[test]
    fn allocations_are_the_own_instructions_of_the_allocators_entry_points() {
        let profile = "fn=__rustc::__rust_alloc\n0 7\ncfn=__rustc::__rdl_alloc\ncalls=900 0\n* 420\n\n\
                       fn=malloc\n0 400\n\nfn=__rustc::__rust_realloc\n0 2\n\ntotals: 829\n";
        assert_eq!(allocations_in(profile), 9);
    }
}
