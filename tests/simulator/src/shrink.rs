//! Reduces the scenario of a failed run to the lines that its failure needs.
//!
//! Without a line, all later events happen in another order. So each candidate gets several seeds, and counts if one of
//! them fails with the same cause. The result therefore fails because of its faults, and not because of one lucky order.

use core::time::Duration;

use rondo_protocol::now::Instant;

use crate::checkers::Violation;
use crate::cpu_time::thread_cpu;
use crate::fault;
use crate::planted::Bug;
use crate::replay::Replay;
use crate::simulation::Report;

/// The seeds with which a candidate is played.
const CANDIDATE_SEEDS: u64 = 4;
/// The seeds with which the result's rate of failure is measured.
const MEASURED_SEEDS: u64 = 24;
/// The result has so many tries that they all miss the fault with this probability.
const MISS_CHANCE: f64 = 0.001;
/// The settings without which no checker would expect too much.
const OPTIONAL_SETTINGS: [&str; 11] = [
    "network.",
    "clock_skew",
    "redis_clients",
    "has_watchers",
    "has_feeds",
    "has_old_peers",
    "small_limits",
    "registers.operations",
    "workload.brief",
    "workload.batches",
    "checks_status",
];
/// These checkers judge a run by what its lines promise, so any line can be needed for the promise.
const UNSHRINKABLE: [&str; 3] = ["scenario", "progress", "coverage"];

struct Shrinker {
    lines: Vec<String>,
    /// A seed with which the lines fail.
    seed: u64,
    cause: String,
    planted: Option<Bug>,
    cpu_until: Duration,
}

/// Returns the text of a [`Replay`] for the failed run of `seed`. The search takes about `cpu_max`.
pub fn shrink(seed: u64, report: &Report, violation: &Violation, planted: Option<Bug>, cpu_max: Duration) -> String {
    let (lines, cause) = (report.script.clone(), violation.cause());
    let mut shrinker = Shrinker { lines, seed, cause, planted, cpu_until: thread_cpu() + cpu_max };
    let mut tries = 1;
    if !UNSHRINKABLE.contains(&violation.checker) {
        shrinker.try_without(|_, line| time_of(line).is_some_and(|at| report.faults_until < at));
        shrinker.remove_lines();
        tries = shrinker.count_tries();
    }
    let first_line = violation.to_string().lines().next().unwrap_or_default().chars().take(200).collect::<String>();
    let mut head = vec![format!("# {first_line}"), format!("seed {}", shrinker.seed), format!("tries {tries}")];
    head.extend(planted.map(|bug| format!("shows {} to {}", bug.name(), violation.checker)));
    head.into_iter().chain(shrinker.lines).map(|line| line + "\n").collect()
}

fn time_of(line: &str) -> Option<Instant> {
    Some(Instant(0) + fault::time(line.strip_prefix("at ")?.split(' ').next()?).ok()?)
}

fn is_optional(line: &str) -> bool {
    let setting = line.strip_prefix("set ");
    time_of(line).is_some() || setting.is_some_and(|name| OPTIONAL_SETTINGS.iter().any(|start| name.starts_with(start)))
}

impl Shrinker {
    /// Tries to remove ever smaller groups of lines, and single lines until none can be removed.
    fn remove_lines(&mut self) {
        let mut size = self.lines.len().next_power_of_two();
        while thread_cpu() < self.cpu_until {
            size = (size / 2).max(1);
            let (before, mut kept) = (self.lines.len(), 0);
            while thread_cpu() < self.cpu_until {
                let optional = self.lines.iter().enumerate().filter(|(_, line)| is_optional(line));
                let group: Vec<usize> = optional.map(|(index, _)| index).skip(kept).take(size).collect();
                if group.is_empty() {
                    break;
                }
                if !self.try_without(|index, _| group.contains(&index)) {
                    kept += group.len();
                }
            }
            if size == 1 && self.lines.len() == before {
                return;
            }
        }
    }

    /// Removes the lines that `is_removed` selects, if the others still fail.
    fn try_without(&mut self, is_removed: impl Fn(usize, &str) -> bool) -> bool {
        let kept = self.lines.iter().enumerate().filter(|(index, line)| !is_removed(*index, line));
        let lines: Vec<String> = kept.map(|(_, line)| line.clone()).collect();
        let Ok(replay) = Replay::parse(&lines.join("\n")) else { return false };
        let Some(seed) = (self.seed..self.seed + CANDIDATE_SEEDS).find(|seed| self.fails(&replay, *seed)) else {
            return false;
        };
        (self.lines, self.seed) = (lines, seed);
        true
    }

    fn fails(&self, replay: &Replay, seed: u64) -> bool {
        let violation = Bug::with(self.planted, || replay.play(seed, false)).violation;
        violation.is_some_and(|violation| violation.cause() == self.cause)
    }

    fn count_tries(&self) -> u64 {
        let Ok(replay) = Replay::parse(&self.lines.join("\n")) else { return 1 };
        let hits = (self.seed + 1..=self.seed + MEASURED_SEEDS).filter(|seed| self.fails(&replay, *seed)).count();
        // Laplace's rule, so that neither no hit nor all hits count as certain.
        let rate = (hits + 1) as f64 / (MEASURED_SEEDS + 2) as f64;
        MISS_CHANCE.log(1.0 - rate).ceil() as u64
    }
}
