//! Measures the effect of repair on request latency, and the CPU of an idle cluster.
//!
//! The same load, half of the cluster's capacity, runs alternately alone and while a lost disk is rebuilt. On a shared
//! machine only the ratio of the two is meaningful. A node that lost its disk does not answer until it is repaired, so
//! the others do its work. That cost is measured separately, with repair throttled to almost nothing.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::report::Report;
use super::{BenchOptions, CONNECTIONS, VALUE_BYTES, cluster, fill, load, median, number, say};
use crate::proc::cpu_seconds;
use crate::servers::Cluster;

/// Enough keys that, at the configured repair rate, the rebuild outlasts the load.
const KEYS: u64 = 30_000;
/// The number of keys that the load accesses.
const HOT_KEYS: u64 = 10_000;
/// The number of rounds. The median is reported.
const ROUNDS: usize = 3;

/// The reported latencies. The median shows repair's CPU share even when other tenants dominate the tail.
const CASES: [(&str, &str); 4] = [("get", "p50"), ("get", "p99"), ("put", "p50"), ("put", "p99")];

/// Reports the latency of quorum operations during a disk rebuild, as a multiple of the normal latency.
pub fn measure_load_beside_it(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let pace = tempfile::NamedTempFile::new().map_err(|error| error.to_string())?;
    let set_pace = |line: &str| std::fs::write(pace.path(), line).map_err(|error| error.to_string());
    let mut cluster = cluster(3, &[&format!("--config={}", pace.path().display())])?;
    say("healing: filling three disks");
    fill(&cluster, KEYS, &format!("--connections {CONNECTIONS} --depth 16"))?;
    let run = |cluster: &Cluster, more: &str| {
        let arguments = format!("--reads 0.5 -r quorum -w quorum --keys {HOT_KEYS} --connections {CONNECTIONS} {more}");
        load(cluster, options.seconds().div_ceil(2), &arguments)
    };
    let most = run(&cluster, "--depth 1")?;
    let rate = (number(&most["get"], "per_second") + number(&most["put"], "per_second")) / 2.0;
    let mut ratios = CASES.map(|_| [Vec::new(), Vec::new()]);
    for round in 0..ROUNDS {
        say(&format!("healing: {rate:.0} operations a second, without it and beside it, {} of {ROUNDS}", round + 1));
        cluster.wait_until_in_sync()?;
        let calm = run(&cluster, &format!("--rate {rate}"))?;
        let lost = round % cluster.nodes.len();
        set_pace("repair-mib-per-second = 1\n")?;
        cluster.lose_disk(lost)?;
        let silent = run(&cluster, &format!("--rate {rate}"))?;
        set_pace("")?;
        cluster.lose_disk(lost)?;
        let beside = run(&cluster, &format!("--rate {rate}"))?;
        if cluster.is_in_sync() {
            report.note("a disk was full again before the load beside it ended: its figures flatter");
        }
        for ((kind, percentile), [silent_ratios, beside_ratios]) in CASES.into_iter().zip(&mut ratios) {
            let figure = |result: &Value| number(&result[kind], &format!("{percentile}_micros"));
            let [calm, silent, beside] = [&calm, &silent, &beside].map(figure);
            say(&format!(
                "healing: {percentile} of {kind}s {calm:.0} us, {silent:.0} beside a silent node, {beside:.0} beside it"
            ));
            silent_ratios.push(silent / calm);
            beside_ratios.push(beside / calm);
        }
    }
    for ((kind, percentile), ratios) in CASES.into_iter().zip(ratios) {
        let budget = (percentile == "p99").then_some(1.5);
        let whens = [("while a node is silent", None), ("while a lost disk is filled again", budget)];
        for ((when, budget), ratios) in whens.into_iter().zip(ratios) {
            let what = format!("{percentile} of quorum {kind}s at half load ({rate:.0}/s) {when}");
            report.add_amount(what, median(ratios), "x that without", budget);
        }
    }
    say("healing: the time until the last disk is whole again");
    let took = cluster.wait_until_in_sync()?;
    report.note(&format!(
        "The last of these disks, of {} MB, was whole {:.1} s after the load beside it.",
        KEYS * VALUE_BYTES as u64 / 1_000_000,
        took.as_secs_f64()
    ));
    Ok(())
}

/// Reports the CPU of an idle, in-sync cluster. With `--beside`, measures the other version's at the same time.
pub fn measure_idle(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    say("an idle cluster of three");
    let ours = cluster(3, &[])?;
    ours.wait_until_in_sync()?;
    let other = options.beside.as_deref().map(|program: &Path| Cluster::start(program, 3, &[])).transpose()?;
    let clusters: Vec<&Cluster> = [&ours].into_iter().chain(&other).collect();
    let spent = |cluster: &&Cluster| cluster.nodes.iter().map(|node| cpu_seconds(node.pid())).sum::<Result<f64, _>>();
    let spent_by_all = || clusters.iter().map(spent).collect::<Result<Vec<_>, _>>();
    let before = spent_by_all()?;
    std::thread::sleep(Duration::from_secs(2 * options.seconds()));
    let percent: Vec<f64> = spent_by_all()?
        .iter()
        .zip(before)
        .map(|(after, before)| (after - before) * 100.0 / (2 * options.seconds()) as f64)
        .collect();
    let what = "CPU of three idle nodes that are in sync, 1 shard each";
    report.add_amount(what, percent[0], "% of a core", percent.get(1).copied());
    Ok(())
}
