//! The commands of an operator who changes the ring every few seconds.

use core::time::Duration;

use rondo_protocol::now::Instant;

use crate::fault::{Fault, FaultKind, Seat};
use crate::plan::Step;
use crate::profile::Profile;
use crate::random::{Permille, Random};

pub(super) fn draw(profile: &Profile, random: &mut Random, end: Instant, script: &mut Vec<Step>) {
    let nodes = profile.shards.len();
    let joining = (nodes - profile.joining..nodes).map(Seat);
    script.extend(joining.map(|node| Step { at: Instant::from_millis(20), fault: Fault::Join { node } }));
    let gap_max = *random.pick(&[1500, 3000, 5000]);
    // The first keys are in runs before they move.
    let mut at = Instant(0) + random.millis(1000, 4000);
    while at < end {
        let node = Seat(random.index(nodes));
        if random.happens(Permille(250)) {
            // This node misses the move, and may hold it up.
            script.push(Step { at, fault: Fault::Crash { nodes: vec![node] } });
            let back_at = at + random.millis(1000, 7000);
            script.push(Step { at: back_at, fault: Fault::Start { nodes: vec![node] } });
            // Its first client comes before any peer.
            script.push(Step { at: back_at + Duration::from_micros(1), fault: Fault::ReadOne { node } });
            at = at + random.millis(1, 300);
            let new = Seat(nodes - 1 - random.index(profile.joining));
            let fault = random.pick(&[Fault::Replace { old: node, new }, Fault::Leave { node }]).clone();
            script.push(Step { at, fault });
        } else {
            script.push(Step { at, fault: draw_move(profile, random) });
        }
        let next = at + random.millis(200, gap_max);
        for fault in [Fault::Compare { node }, Fault::Pull { node }, Fault::Checkpoint { nodes: vec![node] }] {
            let at = at + random.time(Default::default(), next - at);
            script.extend(random.happens(Permille(400)).then_some(Step { at, fault }));
        }
        at = next;
    }
}

/// A command that gives some keys other replicas.
pub(super) fn draw_move(profile: &Profile, random: &mut Random) -> Fault {
    let node = Seat(random.index(profile.shards.len()));
    if profile.steps.has(&[FaultKind::NewCopies]) && random.happens(Permille(650)) {
        let keyspace = (*random.pick(&["lww", "registers", "siblings"])).to_owned();
        return Fault::Replicas { keyspace, copies: random.between(1, 4) as u8 };
    }
    match random.below(6) {
        0 => Fault::Leave { node },
        1 | 2 => Fault::Rebalance,
        _ => Fault::SetRack { node, rack: format!("r{}", random.index(profile.racks + 1)) },
    }
}
