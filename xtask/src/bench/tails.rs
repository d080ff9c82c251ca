//! Measures the effect of checkpoints and merges on the tail latency of gets.
//!
//! Puts delay gets even without a checkpoint: on small machines both load generators share a core, and virtual cores
//! stall while their disk is busy. So gets during puts of new keys are also compared with gets during equally many puts
//! that stay in memory. The report includes the stall (steal) time; `TMPDIR=/dev/shm` keeps the data off the disk.

use super::harness::load_generator::number;
use super::harness::statistics::median;
use super::harness::{Harness, say};
use super::report::Report;
use super::rondo::HOT_KEYS;
use crate::proc::stolen_seconds;
use crate::servers::Cluster;

/// The number of turns per load. The median is reported.
const ROUNDS: usize = 5;
/// The number of keys loaded first, so that there are runs to merge.
const STORED_KEYS: u64 = 200_000;
/// Enough for a checkpoint every few seconds, if the keys are new.
const PUTS_PER_SECOND: u64 = 4000;
/// The limit on the factor by which checkpoints and merges may increase the tail latency.
const RATIO_MAX: f64 = 2.0;

/// The background loads: a name, and the number and the prefix of the keys of the puts.
const LOADS: [(&str, Option<(u64, &str)>); 3] = [
    ("alone", None),
    ("beside puts that stay in memory", Some((100, "same-"))),
    ("beside puts of new keys, with checkpoints and merges", Some((1_000_000_000, "new-"))),
];

/// Adds the P99.9 of cached gets under each load.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let cluster = harness.cluster(1, &[])?;
    harness.load_generator(&cluster, if harness.is_quick { HOT_KEYS } else { STORED_KEYS }).fill("--prefix old-")?;
    harness.load_generator(&cluster, HOT_KEYS).fill("")?;
    let checkpoints = || cluster.metric(r#"rondo_checkpoints_total{shard="0"}"#);
    let before = checkpoints();
    let (mut tails, mut stolen) = (LOADS.map(|_| Vec::new()), LOADS.map(|_| Vec::new()));
    for _ in 0..if harness.is_quick { 1 } else { ROUNDS } {
        for (((name, keys), tails), stolen) in LOADS.into_iter().zip(&mut tails).zip(&mut stolen) {
            say(&format!("the slowest gets, {name}"));
            let stolen_before = stolen_seconds()?;
            tails.push(tail_beside(harness, &cluster, keys)?);
            stolen.push((stolen_seconds()? - stolen_before) * 1e3);
        }
    }
    for (((name, _), tails), stolen) in LOADS.iter().zip(&tails).zip(&stolen) {
        report.add_amount(format!("p99.9 of 5,000 cached gets a second, {name}"), median(tails.clone()), "ms", None);
        report.note(&format!("Each turn {name}, in ms: {tails:.1?}; the host withheld a core for {stolen:.0?}"));
    }
    let [alone, in_memory, new_keys] = tails.map(median);
    report.add_amount("beside new keys x alone", new_keys / alone, "", Some(RATIO_MAX));
    report.add_amount("beside new keys x beside puts that stay in memory", new_keys / in_memory, "", Some(RATIO_MAX));
    report.note(&format!("{:.0} checkpoints were made meanwhile.", checkpoints() - before));
    Ok(())
}

/// The P99.9 of gets in milliseconds, while puts write `put_keys`.
fn tail_beside(harness: &Harness, cluster: &Cluster, put_keys: Option<(u64, &str)>) -> Result<f64, String> {
    let run = |keys: u64, what: String| {
        let generator = harness.load_generator(cluster, keys).watching(cluster.pids());
        generator.measure(harness.seconds(), &format!("{what} --connections 16 -r one -w one --cpus 1"))
    };
    let gets = std::thread::scope(|scope| {
        let puts = put_keys.map(|(keys, prefix)| {
            scope.spawn(move || run(keys, format!("--reads 0 --rate {PUTS_PER_SECOND} --prefix {prefix}")))
        });
        let gets = run(HOT_KEYS, "--reads 1 --rate 5000".to_owned());
        puts.map(|puts| puts.join().expect("a load does not panic")).transpose().and(gets)
    })?;
    Ok(number(&gets["get"], "p99.9_micros") / 1e3)
}
