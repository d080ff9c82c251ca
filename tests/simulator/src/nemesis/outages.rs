//! Draws the long faults of machines and racks: see [`Outages`].

use core::time::Duration;

use rondo_protocol::now::Instant;

use crate::fault::{Fault, Seat};
use crate::plan::Step;
use crate::profile::{Outages, Profile};
use crate::random::{Permille, Random};

/// A script under construction, with the time of its next step.
struct Script<'a> {
    profile: &'a Profile,
    random: &'a mut Random,
    steps: &'a mut Vec<Step>,
    at: Instant,
}

pub(super) fn draw(profile: &Profile, random: &mut Random, end: Instant, steps: &mut Vec<Step>) {
    let draw_one: fn(&mut Script<'_>) = match profile.outages {
        Outages::None => return,
        Outages::Restarts => restarts,
        Outages::Partitions => partitions,
        Outages::Racks => lost_rack,
        Outages::Reverts => revert,
    };
    let mut script = Script { profile, random, steps, at: Instant(0) };
    while script.at < end {
        script.wait(300, 1500);
        draw_one(&mut script);
    }
}

fn restarts(script: &mut Script<'_>) {
    let (first, others) = script.two_nodes();
    let away = script.random.millis(2500, 4000);
    script.take_away(&first, away);
    // The nodes with the writes leave just before the replicas return.
    script.at = script.at + (away - Duration::from_millis(1));
    if script.random.happens(Permille(700)) {
        let second: Vec<Seat> = others.into_iter().filter(|_| script.random.happens(Permille(700))).collect();
        let away = script.random.millis(500, 4000);
        script.take_away(&second, away);
        script.at = script.at + away;
    }
}

fn partitions(script: &mut Script<'_>) {
    let (left, others) = script.two_nodes();
    let right: Vec<Seat> = others.into_iter().filter(|_| script.random.happens(Permille(850))).collect();
    if script.random.happens(Permille(300)) {
        for from in left {
            right.iter().for_each(|to| script.add(Fault::OneWay { from, to: *to }));
        }
    } else if !right.is_empty() {
        script.add(Fault::Partition { left, right });
    }
    script.wait(2500, 5000);
    script.add(Fault::Reconnect);
}

fn lost_rack(script: &mut Script<'_>) {
    let (racks, node) = (script.profile.racks, script.any_node());
    let (rack, others): (Vec<Seat>, Vec<Seat>) = script.seats().partition(|seat| seat.0 % racks == node.0 % racks);
    if script.random.happens(Permille(500)) {
        script.add(Fault::Partition { left: rack, right: others });
    } else {
        let nodes = others.into_iter().filter(|_| script.random.happens(Permille(700))).collect();
        script.crash(nodes);
    }
    script.wait(2500, 4500);
    script.add(Fault::LoseRack { node });
    script.add(Fault::Reconnect);
    // Replacing a directory takes more than a second.
    script.wait(1100, 2000);
    script.add(Fault::Start { nodes: script.seats().collect() });
    script.wait(2000, 3000);
}

fn revert(script: &mut Script<'_>) {
    let node = script.any_node();
    if script.random.happens(Permille(700)) {
        script.add(Fault::Stop { nodes: vec![node] });
        script.wait(500, 800);
    } else {
        script.crash(vec![node]);
    }
    script.add(Fault::Copy { node });
    script.add(Fault::Start { nodes: vec![node] });
    script.wait(2000, 4000);
    script.add(Fault::Revert { node });
    // The peers must remember across their own restart what they have seen.
    if script.random.happens(Permille(300)) {
        script.add(Fault::Stop { nodes: script.seats().filter(|other| *other != node).collect() });
    }
    // The bound of the clock is reverted with the log.
    script.wait(1100, 1500);
    script.add(Fault::Start { nodes: script.seats().collect() });
    script.wait(3000, 4000);
}

impl Script<'_> {
    fn add(&mut self, fault: Fault) {
        self.steps.push(Step { at: self.at, fault });
    }

    fn crash(&mut self, nodes: Vec<Seat>) {
        if !nodes.is_empty() {
            self.add(Fault::Crash { nodes });
        }
    }

    fn wait(&mut self, millis_min: u64, millis_max: u64) {
        self.at = self.at + self.random.millis(millis_min, millis_max);
    }

    /// Crashes, stops or pauses each of `nodes` for `time`.
    fn take_away(&mut self, nodes: &[Seat], time: Duration) {
        for &node in nodes {
            match self.random.below(3) {
                0 => self.crash(vec![node]),
                1 => self.add(Fault::Stop { nodes: vec![node] }),
                _ => (0..self.profile.shards[node.0]).for_each(|shard| self.add(Fault::Stall { node, shard, time })),
            }
            self.steps.push(Step { at: self.at + time, fault: Fault::Start { nodes: vec![node] } });
        }
    }

    fn seats(&self) -> impl Iterator<Item = Seat> + use<> {
        (0..self.profile.shards.len()).map(Seat)
    }

    fn any_node(&mut self) -> Seat {
        Seat(self.random.index(self.profile.shards.len()))
    }

    /// Two different nodes, and all others.
    fn two_nodes(&mut self) -> (Vec<Seat>, Vec<Seat>) {
        let mut others: Vec<Seat> = self.seats().collect();
        let two = (0..2).map(|_| others.remove(self.random.index(others.len()))).collect();
        (two, others)
    }
}
