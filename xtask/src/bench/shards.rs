//! Compares two shards with one, and measures the cost of sending requests to the wrong shard.

use super::case::DEPTHS;
use super::harness::load_generator::LoadGenerator;
use super::harness::statistics::median_by;
use super::harness::{Harness, say};
use super::report::{Figure, Report};
use super::rondo::HOT_KEYS;

/// The number of turns per case.
const ROUNDS: usize = 5;
/// Seconds of a turn.
const TURN_SECONDS: u64 = 2;
/// A shard and a thread of the load generator for each of two cores.
const LOAD: &str = "--reads 1 -r one --connections 48 --threads 2 --cpus 0,1";
/// The limit on the CPU ratio of a get from a client that does not know the ring to one from a client that does.
const UNROUTED_MAX: f64 = 1.3;

/// Reports gets on one shard, and on two shards with and without client-side routing.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let (one, two) = (harness.cluster(1, &[])?, harness.cluster(1, &["--shards=2"])?);
    let [on_one, on_two] = [&one, &two].map(|it| harness.load_generator(it, HOT_KEYS).watching(it.pids()));
    on_one.fill("")?;
    on_two.fill("")?;
    let ways: [(&str, &LoadGenerator, &str); 3] = [
        ("get, one shard", &on_one, ""),
        ("get, two shards, clients that know the ring", &on_two, ""),
        ("get, two shards, clients that do not", &on_two, "--unrouted"),
    ];
    let (rounds, seconds) = if harness.is_quick { (1, 1) } else { (ROUNDS, TURN_SECONDS) };
    for depth in DEPTHS {
        say(&format!("one shard and two, depth {depth}"));
        let mut turns: [Vec<Figure>; 3] = Default::default();
        for _ in 0..rounds {
            for ((name, generator, routing), turns) in ways.iter().zip(&mut turns) {
                let result = generator.measure(seconds, &format!("{LOAD} --depth {depth} {routing}"))?;
                turns.push(Figure::of_load(name, depth, &result, "get")?);
            }
        }
        let medians = turns.map(|turns| median_by(turns, |turn| turn.cpu_micros).expect("there is at least one round"));
        let [_, routed, unrouted] = medians.each_ref().map(|figure| figure.cpu_micros);
        medians.into_iter().for_each(|figure| report.add(figure));
        let what = format!("two shards, depth {depth}: clients that do not know the ring x those that do");
        report.add_amount(what, unrouted / routed, "", Some(UNROUTED_MAX));
    }
    Ok(())
}
