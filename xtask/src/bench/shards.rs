//! Compares two shards with one, and measures the cost of sending requests to the wrong shard.

use super::report::{Figure, Report};
use super::rondo::HOT_KEYS;
use super::{BenchOptions, DEPTHS, cluster, fill, load, median, say};
use crate::servers::Cluster;

/// The number of turns per case.
const ROUNDS: usize = 5;
/// Seconds of a turn.
const TURN_SECONDS: u64 = 2;
/// A shard and a thread of the load generator for each of two cores.
const LOAD: &str = "--reads 1 -r one --connections 48 --threads 2 --cpus 0,1";
/// The limit on the CPU ratio of a get from a client that does not know the ring to one from a client that does.
const UNROUTED_MAX: f64 = 1.3;

/// Reports gets on one shard, and on two shards with and without client-side routing.
pub fn measure(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let (one, two) = (cluster(1, &[])?, cluster(1, &["--shards=2"])?);
    for cluster in [&one, &two] {
        fill(cluster, HOT_KEYS, "")?;
    }
    let ways: [(&str, &Cluster, &str); 3] = [
        ("get, one shard", &one, ""),
        ("get, two shards, clients that know the ring", &two, ""),
        ("get, two shards, clients that do not", &two, "--unrouted"),
    ];
    let (rounds, seconds) = if options.quick { (1, 1) } else { (ROUNDS, TURN_SECONDS) };
    for depth in DEPTHS {
        say(&format!("one shard and two, depth {depth}"));
        let mut turns: [Vec<Figure>; 3] = Default::default();
        for _ in 0..rounds {
            for ((name, cluster, routing), turns) in ways.iter().zip(&mut turns) {
                let result = load(cluster, seconds, &format!("{LOAD} --keys {HOT_KEYS} --depth {depth} {routing}"))?;
                turns.push(Figure::of_load(name, depth, &result, "get")?);
            }
        }
        let middle = |turns: &[Figure]| median(turns.iter().map(|turn| turn.cpu_micros).collect());
        let [_, routed, unrouted] = turns.each_ref().map(|turns| middle(turns));
        for mut turns in turns {
            turns.sort_by(|a, b| a.cpu_micros.total_cmp(&b.cpu_micros));
            report.add(turns.swap_remove(turns.len() / 2));
        }
        let what = format!("two shards, depth {depth}: clients that do not know the ring x those that do");
        report.add_amount(what, unrouted / routed, "", Some(UNROUTED_MAX));
    }
    Ok(())
}
