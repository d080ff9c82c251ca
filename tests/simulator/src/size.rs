//! Runs with large stores and slow links. Each has one piece of background work, which the checker
//! [`progress`](crate::checkers::progress) follows.
//!
//! A seed gives the text of a scenario, so a run that fails can be saved as a file and changed. The data has one of two
//! shapes: many small values, of which a virtual node takes minutes to read, or large ones, which fill the links.

use crate::checkers::progress::WorkKind;
use crate::random::{Permille, Random};
use crate::scenario::Scenario;
use crate::simulation::Report;

/// The brief faults that recur during the work. A stall of 1.5 s makes a node suspected, and one of 3.5 s breaks its
/// links.
const INTERRUPTIONS: [&str; 5] =
    ["stall n1 0 1500ms", "stall n2 0 3500ms", "stall n3 0 1500ms", "partition n1 | n2", "new-view"];

/// Plays the scenario of a seed.
pub fn run(seed: u64, readable: bool) -> Report {
    let script = script(seed);
    let scenario = Scenario::parse(&script.join("\n")).expect("the script has only known steps");
    Report { script, ..scenario.play(seed, readable) }
}

/// The lines of a seed's scenario.
fn script(seed: u64) -> Vec<String> {
    let mut random = Random::from_seed(seed ^ 0x512e_57e2);
    let kind = *random.pick(&WorkKind::ALL);
    let (data, page, cost, kbits) = match random.happens(Permille(500)) {
        true => {
            let page = format!("{} names 1024 bytes", random.pick(&[1, 2]));
            ("800 50", page, "600ms/name 1000ms/KiB", *random.pick(&[256, 1000, 4000]))
        }
        false => {
            let page = format!("4 names {} bytes", random.pick(&[16_000, 32_000]));
            ("100 16000", page, "100ms/name 10ms/KiB", *random.pick(&[128, 256, 1000]))
        }
    };
    let mut lines = vec!["vnode-bits 2".into(), format!("pages {page}")];
    lines.extend(scenario(kind, &mut random).lines().map(|line| line.trim().replace("DATA", data)));
    // The replicas have pulled from each other since the load, and it is in their runs.
    lines.extend(["n1", "n2", "n3"].map(|node| format!("at 16s pull {node}")));
    lines.push("at 19s checkpoint n1 n2 n3".into());
    lines.extend([format!("at 30s store-cost {cost}"), format!("at 30s bandwidth {kbits}kbit/s")]);
    let interruption = match random.happens(Permille(650)) {
        true => format!(" every {}s {}", random.between(15, 40), random.pick(&INTERRUPTIONS)),
        false => String::new(),
    };
    lines.push(format!("at 31s progress {}{interruption}", kind.name()));
    lines
}

/// The steps that load `DATA`, and cause work of this kind at 31 s.
fn scenario(kind: WorkKind, random: &mut Random) -> String {
    // With four virtual nodes, each of three nodes is the only replica of some keys of the small keyspace.
    let beside_small = "at 1s replicas siblings 1\nat 8s load lww DATA via n1";
    let loaded = "at 8s load lww DATA via n1";
    let missed = "at 5s crash n3\nat 8s load lww DATA via n1\nat 31s start n3";
    match kind {
        // The restart empties the caches of fingerprints.
        WorkKind::Comparison => format!("{loaded}\nat 21s stop n1 n2 n3\nat 22s start n1 n2 n3\nat 31s compare n2"),
        WorkKind::Pull => missed.into(),
        WorkKind::Hints => {
            // The limits cover the hints alone. Routine pulls would read other new keys too, once they are in runs.
            let how = if random.happens(Permille(500)) { "hints\nat 28s checkpoint n1 n3" } else { "sloppy" };
            format!("{beside_small}\nat 21s crash n2\nat 25s load siblings 20 32 via n1 {how}\nat 31s start n2")
        }
        WorkKind::Fill => format!("{loaded}\nat 29s lose-disk n3\nat 31s start n3"),
        WorkKind::Move => {
            let command = random.pick(&["rebalance", "leave n3"]);
            format!("nodes 4\njoining 1\nat 1s join n4\nat 8s load lww DATA via n1\nat 31s {command}")
        }
        WorkKind::Copies => {
            let (before, after) = random.pick(&[(1, 2), (2, 3), (1, 3)]);
            format!("{loaded}\nat 1s replicas lww {before}\nat 31s replicas lww {after}")
        }
        WorkKind::Sweep => format!("sweeps 5s\n{missed}\nat 22s c1 delete lww/k1 via n1 -> done"),
        WorkKind::Start => format!("{beside_small}\nat 25s stop n2\nat 31s start n2"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hundred_seeds_are_scenarios_with_each_kind_of_work() {
        let scripts: Vec<String> = (0..100).map(|seed| script(seed).join("\n")).collect();
        scripts.iter().for_each(|script| assert!(Scenario::parse(script).is_ok(), "{script}"));
        for kind in WorkKind::ALL {
            assert!(scripts.iter().any(|script| script.contains(&format!("progress {}", kind.name()))), "{kind:?}");
        }
    }
}
