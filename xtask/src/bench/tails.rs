//! Measures the effect of checkpoints and merges on the tail latency of gets.
//!
//! Puts delay gets even without a checkpoint: on small machines both load generators share a core, and virtual cores
//! stall while their disk is busy. So gets during puts of new keys are also compared with gets during equally many puts
//! that stay in memory. The report includes the stall (steal) time; `TMPDIR=/dev/shm` keeps the data off the disk.

use super::report::Report;
use super::rondo::HOT_KEYS;
use super::{BenchOptions, cluster, fill, load, median, number, say};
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

/// The background loads: a name and the key arguments of the puts.
const LOADS: [(&str, Option<&str>); 3] = [
    ("alone", None),
    ("beside puts that stay in memory", Some("--keys 100 --prefix same-")),
    ("beside puts of new keys, with checkpoints and merges", Some("--keys 1000000000 --prefix new-")),
];

/// Adds the P99.9 of cached gets under each load.
pub fn measure(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let cluster = cluster(1, &[])?;
    fill(&cluster, if options.quick { HOT_KEYS } else { STORED_KEYS }, "--prefix old-")?;
    fill(&cluster, HOT_KEYS, "")?;
    let checkpoints = || cluster.metric(r#"rondo_checkpoints_total{shard="0"}"#);
    let before = checkpoints();
    let (mut tails, mut stolen) = (LOADS.map(|_| Vec::new()), LOADS.map(|_| Vec::new()));
    for _ in 0..if options.quick { 1 } else { ROUNDS } {
        for (((name, keys), tails), stolen) in LOADS.into_iter().zip(&mut tails).zip(&mut stolen) {
            say(&format!("the slowest gets, {name}"));
            let stolen_before = stolen_seconds()?;
            tails.push(tail_beside(&cluster, options.seconds(), keys)?);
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
fn tail_beside(cluster: &Cluster, seconds: u64, put_keys: Option<&str>) -> Result<f64, String> {
    let run = |what: String| load(cluster, seconds, &format!("{what} --connections 16 -r one -w one --cpus 1"));
    let gets = std::thread::scope(|scope| {
        let puts = put_keys.map(|keys| scope.spawn(move || run(format!("--reads 0 --rate {PUTS_PER_SECOND} {keys}"))));
        let gets = run(format!("--reads 1 --rate 5000 --keys {HOT_KEYS}"));
        puts.map(|puts| puts.join().expect("a load does not panic")).transpose().and(gets)
    })?;
    Ok(number(&gets["get"], "p99.9_micros") / 1e3)
}
