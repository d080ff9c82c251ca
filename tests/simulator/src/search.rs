//! Plays seeds of the ordinary mix on several threads, continues after a failure, and groups the failures by their cause.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

use crate::coverage::Coverage;
use crate::cpu_time::thread_cpu;
use crate::fault::FaultKind;
use crate::planted::Bug;
use crate::simulation::{self, Report};

#[derive(Clone, Debug)]
pub struct SeedSearch {
    pub seeds: Range<u64>,
    /// If not empty, only the seeds that enable one of these faults are played.
    pub with: Vec<FaultKind>,
    pub threads: usize,
    /// The search ends after so many failures, or after this CPU time of all threads.
    pub failures_max: usize,
    pub cpu_max: Duration,
    pub planted: Option<Bug>,
    pub is_traced: bool,
}

#[derive(Debug, Default)]
pub struct SeedsSearched {
    pub coverage: Coverage,
    pub cpu: Duration,
    /// The failed seeds of each cause, in ascending order.
    pub failures: BTreeMap<String, Vec<(u64, Report)>>,
}

impl SeedSearch {
    /// Runs the search, and calls `on_report` after each seed.
    pub fn run(&self, mut on_report: impl FnMut(u64, &Report, &SeedsSearched)) -> SeedsSearched {
        let (next, is_over) = (AtomicU64::new(self.seeds.start), AtomicBool::new(false));
        let (mut searched, mut failures) = (SeedsSearched::default(), 0);
        // Without a buffer, no thread gets far ahead of the decision to end.
        let (sender, reports) = mpsc::sync_channel(0);
        std::thread::scope(|scope| {
            for sender in vec![sender; self.threads] {
                let (next, is_over) = (&next, &is_over);
                scope.spawn(move || {
                    let seeds = core::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                    let seeds = seeds.take_while(|seed| *seed < self.seeds.end && !is_over.load(Ordering::Relaxed));
                    seeds.filter(|seed| self.is_wanted(*seed)).try_for_each(|seed| sender.send(self.play(seed)).ok())
                });
            }
            for (seed, report, cpu) in reports {
                searched.coverage.add(&report.coverage);
                searched.cpu += cpu;
                on_report(seed, &report, &searched);
                if let Some(violation) = &report.violation {
                    failures += 1;
                    searched.failures.entry(violation.cause()).or_default().push((seed, report));
                }
                if self.failures_max <= failures || self.cpu_max <= searched.cpu {
                    is_over.store(true, Ordering::Relaxed);
                    break;
                }
            }
        });
        searched.failures.values_mut().for_each(|failed| failed.sort_by_key(|(seed, _)| *seed));
        searched
    }

    fn is_wanted(&self, seed: u64) -> bool {
        self.with.is_empty() || simulation::profile_of(seed).enabled().any(|kind| self.with.contains(&kind))
    }

    fn play(&self, seed: u64) -> (u64, Report, Duration) {
        let before = thread_cpu();
        let report = Bug::with(self.planted, || simulation::run_seed(seed, self.is_traced));
        (seed, report, thread_cpu() - before)
    }
}
