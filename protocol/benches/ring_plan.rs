//! What changes of a ring cost, and how well they end: `cargo bench -p rondo-protocol --bench ring_plan`.
//!
//! *moves* are copies moved over the least that must, *held* and *owned* the fullest node over what it is to have, *shard* the fullest
//! shard over its share, with eight shards a node.

use core::num::NonZeroU16;
use std::time::Instant as Clock;

use rondo_protocol::ring::{RingNode, RingPlan, VNodeBits};

const COPIES: u8 = 3;
const SHARDS: NonZeroU16 = NonZeroU16::new(8).expect("not 0");

/// Name, b, nodes in each rack, and the nodes that are members before and after: all but the last so many of each rack.
type Change = (&'static str, u8, &'static [usize], &'static [usize], &'static [usize]);

const CHANGES: [Change; 23] = [
    ("1 to 3", 10, &[3], &[2], &[0]),
    ("1 to 5", 10, &[5], &[4], &[0]),
    ("3 to 4", 10, &[4], &[1], &[0]),
    ("4 to 3", 10, &[4], &[0], &[1]),
    ("5 to 3", 10, &[5], &[0], &[2]),
    ("10 to 11", 10, &[11], &[1], &[0]),
    ("50 to 51", 10, &[51], &[1], &[0]),
    ("99 to 100", 10, &[100], &[1], &[0]),
    ("100 to 99", 10, &[100], &[0], &[1]),
    ("99 to 100", 11, &[100], &[1], &[0]),
    ("100 to 99", 11, &[100], &[0], &[1]),
    ("50 to 100", 12, &[100], &[50], &[0]),
    ("100 to 50", 12, &[100], &[0], &[50]),
    ("2+2+2 to 3+2+2", 10, &[3, 2, 2], &[1, 0, 0], &[0, 0, 0]),
    ("2+2+2 to 3+3+3", 10, &[3, 3, 3], &[1, 1, 1], &[0, 0, 0]),
    ("2+2 to 2+2+1", 10, &[2, 2, 1], &[0, 0, 1], &[0, 0, 0]),
    ("2+2 to 2+2+2", 10, &[2, 2, 2], &[0, 0, 2], &[0, 0, 0]),
    ("2+4 to 2+5", 10, &[2, 5], &[0, 1], &[0, 0]),
    ("2+2+2+2 to 3+2+2+2", 10, &[3, 2, 2, 2], &[1, 0, 0, 0], &[0, 0, 0, 0]),
    ("2+2+2+2 to 3+3+3+3", 10, &[3, 3, 3, 3], &[1, 1, 1, 1], &[0, 0, 0, 0]),
    ("999 to 1,000", 16, &[334, 333, 333], &[1, 0, 0], &[0, 0, 0]),
    ("1,000 to 999", 16, &[334, 333, 333], &[0, 0, 0], &[1, 0, 0]),
    ("1,000 to 1,000", 16, &[1000], &[0], &[0]),
];

fn main() {
    println!("{:20} vnodes  steps  moves   held  owned  shard    time", "");
    for (name, bits, racks, absent_before, absent_after) in CHANGES {
        let bits = VNodeBits::new(bits).expect("valid");
        let nodes: Vec<RingNode> = (0..racks.len())
            .flat_map(|rack| {
                (0..racks[rack]).map(move |node| RingNode::new(&format!("{rack}-{node:04}"), &format!("{rack}")))
            })
            .collect();
        let weights = |absent: &[usize]| -> Vec<u16> {
            let rack_weights = |(count, absent): (&usize, &usize)| {
                let present = count - absent;
                (0..*count).map(move |node| u16::from(node < present))
            };
            racks.iter().zip(absent).flat_map(rack_weights).collect()
        };
        let before = plan(bits, &nodes, &weights(absent_before), &[]).steps.pop().expect("a new ring");
        report(name, bits, &nodes, &weights(absent_after), &before);
    }
    let nodes: Vec<RingNode> = (0..6).map(|node| RingNode::new(&format!("{node}"), "0")).collect();
    let before = plan(VNodeBits::DEFAULT, &nodes, &[1; 6], &[]).steps.pop().expect("a new ring");
    report("weights to 1:2", VNodeBits::DEFAULT, &nodes, &[1, 2, 1, 2, 1, 2], &before);
    report("weights to 1:2:4", VNodeBits::DEFAULT, &nodes, &[1, 2, 4, 1, 2, 4], &before);
}

fn report(name: &str, bits: VNodeBits, nodes: &[RingNode], weights: &[u16], before: &[u16]) {
    let began = Clock::now();
    let plan = plan(bits, nodes, weights, before);
    let millis = began.elapsed().as_secs_f64() * 1e3;
    let lacks = plan.shares.iter().map(|share| share.held_possible.saturating_sub(share.held_before)).sum::<usize>();
    let gives = plan.shares.iter().map(|share| share.held_before.saturating_sub(share.held_possible)).sum::<usize>();
    let moves = plan.moves.len() as f64 / lacks.max(gives).max(1) as f64;
    let held = plan.shares.iter().map(|share| share.held_after as f64 / share.held_possible.max(1) as f64);
    let weight: usize = weights.iter().map(|weight| usize::from(*weight)).sum();
    let owned = plan.shares.iter().zip(weights).filter(|(_, weight)| **weight > 0).map(|(share, part)| {
        share.owned_after as f64 * weight as f64 / usize::from(*part) as f64 / bits.count() as f64
    });
    let shard = plan.fullest_shard_permille as f64 / 1000.0;
    println!(
        "{name:20} {:6} {:6} {moves:6.3} {:6.3} {:6.3} {shard:6.2} {millis:7.0} ms",
        bits.count(),
        plan.steps.len(),
        held.fold(0.0, f64::max),
        owned.fold(0.0, f64::max),
    );
}

fn plan(bits: VNodeBits, nodes: &[RingNode], weights: &[u16], before: &[u16]) -> RingPlan {
    rondo_protocol::ring::plan(bits, nodes, weights, &vec![SHARDS; nodes.len()], before, COPIES)
}
