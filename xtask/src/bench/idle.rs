//! Measures the CPU of an idle cluster.

use std::time::Duration;

use super::harness::{Harness, say};
use super::report::Report;
use crate::proc::cpu_seconds;
use crate::servers::Cluster;

/// Reports the CPU of an idle, in-sync cluster. With `--beside`, measures the other version's at the same time.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    say("an idle cluster of three");
    let ours = harness.cluster(3, "")?;
    ours.wait_until_in_sync()?;
    let other = harness.other_cluster(3)?;
    let clusters: Vec<&Cluster> = [&ours].into_iter().chain(&other).collect();
    let spent = |cluster: &&Cluster| cluster.nodes.iter().map(|node| cpu_seconds(node.pid())).sum::<Result<f64, _>>();
    let spent_by_all = || clusters.iter().map(spent).collect::<Result<Vec<_>, _>>();
    let before = spent_by_all()?;
    std::thread::sleep(Duration::from_secs(2 * harness.seconds()));
    let percent: Vec<f64> = spent_by_all()?
        .iter()
        .zip(before)
        .map(|(after, before)| (after - before) * 100.0 / (2 * harness.seconds()) as f64)
        .collect();
    let what = "CPU of three idle nodes that are in sync, 1 shard each";
    report.add_amount(what, percent[0], "% of a core", percent.get(1).copied());
    Ok(())
}
