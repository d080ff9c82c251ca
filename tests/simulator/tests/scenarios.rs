//! Every file in `scenarios/` passes, with the latencies of any seed.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

use rondo_simulator::scenario::Scenario;

/// Seeds that each scenario is played with: they draw the latencies.
const SEEDS: u64 = 2;

#[test]
fn every_scenario_passes() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
    let scenarios: Vec<PathBuf> = fs::read_dir(directory)
        .expect("the scenarios are there")
        .map(|entry| entry.expect("readable").path())
        .collect();
    assert!(5 <= scenarios.len(), "only {} scenarios were found", scenarios.len());
    let (next, threads) = (AtomicUsize::new(0), thread::available_parallelism().map_or(1, usize::from));
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(path) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
                    play(path);
                }
            });
        }
    });
}

fn play(path: &Path) {
    let text = fs::read_to_string(path).expect("a scenario is text");
    let scenario = Scenario::parse(&text).unwrap_or_else(|what| panic!("{}: {what}", path.display()));
    for seed in 0..SEEDS {
        let violation = scenario.play(seed, false).violation;
        assert_eq!(violation, None, "{} with seed {seed}", path.display());
    }
}

#[test]
fn a_scenario_that_cannot_be_read_names_its_line() {
    let told = Scenario::parse("nodes 3\nat 10ms c1 put lww/k0 apple via n1\nat 20ms crash x1\n");
    assert!(told.is_err_and(|what| what.starts_with("line 3") && what.contains("x1")));
}

#[test]
fn a_scenario_with_a_wrong_expectation_fails() {
    let scenario = Scenario::parse("at 200ms c1 get lww/k0 via n1 r=one -> apple").expect("a good scenario");
    let violation = scenario.play(0, false).violation.expect("there is no apple");
    assert!(violation.what.contains("line 1"), "{violation}");
}
