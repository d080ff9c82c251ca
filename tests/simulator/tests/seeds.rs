//! A few seeds keep every promise, and a seed means the same run every time.

use rondo_simulator::retiming;
use rondo_simulator::simulation::run_seed;

fn check(seed: u64) {
    let report = run_seed(seed, false);
    assert_eq!(report.violation, None, "seed {seed}: cargo simulate run --seeds 1 --from {seed} --trace");
}

#[test]
fn a_few_seeds_keep_every_promise() {
    (0..4).for_each(check);
}

#[test]
#[ignore = "second tier: slow"]
fn a_seed_means_the_same_run_every_time() {
    for seed in [3, 14] {
        let (first, second) = (run_seed(seed, false), run_seed(seed, false));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.coverage, second.coverage, "seed {seed}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_readable_run_is_the_same_run() {
    let (silent, readable) = (run_seed(5, false), run_seed(5, true));
    assert_eq!(silent.hash, readable.hash);
    assert!(silent.tail.is_empty() && !readable.tail.is_empty());
}

#[test]
fn retimed_keys_keep_their_values() {
    // In the last one, a get meets a change of the epoch.
    for seed in [1, 5, 394_761_255] {
        assert_eq!(retiming::run(seed, false).violation, None, "seed {seed}");
    }
}

#[test]
fn two_seeds_are_two_runs() {
    assert_ne!(run_seed(1, false).hash, run_seed(2, false).hash);
}
