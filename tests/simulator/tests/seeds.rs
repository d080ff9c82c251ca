//! A few seeds keep every promise, and a seed means the same run every time.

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
fn seeds_that_once_failed_keep_every_promise() {
    // In 78802 the ring is replaced after a sweep has removed a key from all replicas. In 8100010977 a pull refuses an object for its
    // time, and takes it later. In 8100001532 and 8100011112 clocks and a cut link prevent a quorum. In 8100016485
    // N changes while a pulled object waits for the disk. In 8100019828 only a former replica still has a key. In 8200004307
    // two replicas with slow disks apply backpressure. In 8200009527 a replica loses the hints that it has pulled. In 8500009542
    // a read hangs, and a put waits behind it.
    for seed in [
        78_802,
        8_100_001_532,
        8_100_002_048,
        8_100_010_977,
        8_100_011_112,
        8_100_016_485,
        8_100_019_828,
        8_200_004_307,
        8_200_009_527,
        8_500_009_542,
    ] {
        check(seed);
    }
}

#[test]
fn a_seed_means_the_same_run_every_time() {
    for seed in [3, 14] {
        let (first, second) = (run_seed(seed, false), run_seed(seed, false));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.coverage, second.coverage, "seed {seed}");
    }
}

#[test]
fn a_readable_run_is_the_same_run() {
    let (silent, readable) = (run_seed(5, false), run_seed(5, true));
    assert_eq!(silent.hash, readable.hash);
    assert!(silent.tail.is_empty() && !readable.tail.is_empty());
}

#[test]
fn two_seeds_are_two_runs() {
    assert_ne!(run_seed(1, false).hash, run_seed(2, false).hash);
}
