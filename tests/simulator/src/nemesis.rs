//! Generates a random fault script: the faults, their times and their recoveries.
//!
//! The whole script is generated before the run, as [`Fault`] steps, so it can be printed and turned into a scenario.
//! Each fault is followed by its recovery after a while; the run heals the remaining ones at its end.

mod churn;
mod lags;
mod outages;

use core::time::Duration;

use rondo_protocol::now::Instant;

use crate::fault::{DiskMode, Fault, FaultKind, Seat, StoredFile};
use crate::plan::Step;
use crate::profile::{Profile, StepWeights};
use crate::random::{Permille, Random};

const MILLI: Duration = Duration::from_millis(1);
/// The kinds of step that often have no effect, for example for lack of a quorum. Each has its number of early steps.
const EARLY_STEPS: [(FaultKind, usize); 5] = [
    (FaultKind::NewRack, 4),
    (FaultKind::NewRing, 3),
    (FaultKind::LostDisk, 1),
    (FaultKind::Rot, 2),
    (FaultKind::Disconnect, 1),
];
/// Early steps begin within this time.
const EARLY_TIME: Duration = Duration::from_secs(2);
/// The commands of an early replacement. They have no effect once one has succeeded.
const REPLACE_ATTEMPTS: usize = 12;

/// Generates the script of a profile up to the time `end`, sorted by time.
pub fn draw(profile: &Profile, random: &mut Random, end: Instant) -> Vec<Step> {
    let mut script = Vec::new();
    let mut at = Instant(0) + random.time(MILLI * 20, profile.step_gap);
    while at < end {
        draw_step(profile, &profile.steps, random, at, &mut script);
        at = at + random.time(MILLI * 10, profile.step_gap);
    }
    // These come last, so that they change none of the draws above.
    let mut at = Instant(0);
    while profile.loses_files && at < end {
        at = at + random.time(MILLI * 100, MILLI * 1500);
        draw_file_loss(profile, random, at, &mut script);
    }
    let mut at = Instant(0);
    while (profile.clones || profile.rolls_back) && at < end {
        at = draw_copy(profile, random, at, &mut script);
    }
    if profile.compresses {
        draw_compression(random, end, &mut script);
    }
    let mut at = Instant(0);
    while let Some(gap) = profile.pull_gap.filter(|_| at < end) {
        at = at + random.time(MILLI, gap);
        script.push(Step { at, fault: Fault::Pull { node: Seat(random.index(profile.shards.len())) } });
    }
    if profile.has_early_steps {
        draw_early_steps(profile, random, &mut script);
    }
    if profile.moves_between_faults {
        draw_moves(profile, random, end, &mut script);
    }
    if profile.steps.has(&[FaultKind::FullDisk]) {
        draw_shortages(profile, random, &mut script);
    }
    if profile.churns {
        churn::draw(profile, random, end, &mut script);
    }
    if profile.has_lags {
        lags::draw(profile, random, end, &mut script);
    }
    outages::draw(profile, random, end, &mut script);
    script.sort_by_key(|step| step.at);
    script.iter_mut().for_each(|step| step.at = Instant::from_millis(step.at.millis()));
    script.retain(|step| step.at < end);
    script
}

fn draw_step(profile: &Profile, kinds: &StepWeights, random: &mut Random, at: Instant, script: &mut Vec<Step>) {
    let nodes = profile.shards.len();
    let node = Seat(random.index(nodes));
    let recovery = at + random.time(MILLI * 5, MILLI * 1200);
    let mut add = |at: Instant, fault: Fault| script.push(Step { at, fault });
    match draw_kind(kinds, random) {
        Some(FaultKind::Partition) => {
            let (left, right) = split(random, nodes);
            add(at, Fault::Partition { left, right });
            // Some partitions last long enough for links to time out.
            let long = at + random.time(MILLI * 1000, MILLI * 6000);
            add(if random.happens(Permille(250)) { long } else { recovery }, Fault::Reconnect);
        }
        Some(FaultKind::OneWay) => {
            let to = Seat((node.0 + 1 + random.index(nodes - 1)) % nodes);
            add(at, Fault::OneWay { from: node, to });
            add(recovery, Fault::Reconnect);
        }
        Some(FaultKind::Crash) => {
            add(at, Fault::Crash { nodes: vec![node] });
            add(soon_or_later(random, at, recovery), Fault::Start { nodes: vec![node] });
        }
        Some(FaultKind::CrashAll) => {
            let all: Vec<Seat> = (0..nodes).map(Seat).collect();
            add(at, Fault::Crash { nodes: all.clone() });
            add(soon_or_later(random, at, recovery), Fault::Start { nodes: all });
        }
        Some(FaultKind::CleanRestart) => {
            add(at, Fault::Stop { nodes: vec![node] });
            add(recovery, Fault::Start { nodes: vec![node] });
        }
        Some(FaultKind::Moved) => {
            let moved = if random.happens(Permille(500)) { (0..nodes).map(Seat).collect() } else { vec![node] };
            add(at, Fault::Move { nodes: moved.clone() });
            for node in moved {
                add(soon_or_later(random, at, recovery), Fault::Start { nodes: vec![node] });
            }
        }
        Some(FaultKind::SlowDisk) => {
            add(at, Fault::SlowDisk { node, times: random.between(10, 100) as u32 });
            add(recovery, Fault::SlowDisk { node, times: 1 });
        }
        Some(FaultKind::FailedWrite) => {
            add(at, Fault::Disk { node, mode: DiskMode::Failing });
            add(recovery, Fault::Disk { node, mode: DiskMode::Healthy });
        }
        Some(FaultKind::FullDisk) => {
            add(at, Fault::Disk { node, mode: *random.pick(&[DiskMode::Full, DiskMode::FullUnseen]) });
            add(at + random.time(MILLI * 100, MILLI * 4000), Fault::Disk { node, mode: DiskMode::Healthy });
        }
        Some(FaultKind::HungDisk) => {
            add(at, Fault::Disk { node, mode: DiskMode::Hung });
            // Some hang for so long that their shard counts as stalled.
            add(at + random.time(MILLI * 100, MILLI * 3000), Fault::Disk { node, mode: DiskMode::Healthy });
        }
        Some(FaultKind::ClockJump) => {
            let reach = profile.clock_jump.as_millis() as u64;
            let millis = random.between(0, 2 * reach) as i64 - reach as i64;
            add(at, Fault::ClockJump { node, millis });
        }
        Some(FaultKind::Stall) => {
            let shard = random.index(usize::from(profile.shards[node.0])) as u16;
            add(at, Fault::Stall { node, shard, time: random.millis(1, 600) });
        }
        Some(FaultKind::Disconnect) => add(at, Fault::Disconnect { node }),
        Some(FaultKind::NewView) => add(at, Fault::NewView),
        Some(FaultKind::NewRing) => {
            let joining = (nodes - profile.joining..nodes).map(Seat);
            joining.for_each(|node| add(at, Fault::Join { node }));
            let then = at + random.time(MILLI * 20, MILLI * 900);
            if random.happens(Permille(400)) {
                add(at + random.time(MILLI, MILLI * 1500), Fault::Split);
            }
            add(then, if random.happens(Permille(400)) { Fault::Leave { node } } else { Fault::Rebalance });
            if random.happens(Permille(150)) {
                add(then + random.time(MILLI, MILLI * 600), Fault::Abort);
            }
        }
        Some(FaultKind::NewRack) => {
            let rack = format!("r{}", random.index(profile.racks + 1));
            add(at, Fault::SetRack { node, rack });
        }
        Some(FaultKind::Replaced) => {
            let (old, new) = (Seat(random.index(nodes - 1)), Seat(nodes - 1));
            add(at, Fault::Crash { nodes: vec![old] });
            add(at, Fault::Join { node: new });
            add(at + random.time(MILLI * 400, MILLI * 1500), Fault::Replace { old, new });
            // The old node restarts sometimes during its replacement and sometimes after it.
            add(at + random.time(MILLI * 1500, MILLI * 9000), Fault::Start { nodes: vec![old] });
        }
        Some(FaultKind::NewCopies) => {
            let keyspace = (*random.pick(&["lww", "registers", "siblings"])).to_owned();
            add(at, Fault::Replicas { keyspace, copies: random.between(1, 5) as u8 });
        }
        Some(FaultKind::NewKeyspace) => add(at, Fault::RenewKeyspace),
        Some(FaultKind::NewUsers) => add(at, Fault::ChangeUsers),
        Some(FaultKind::LostDisk) => {
            add(at, Fault::LoseDisk { node });
            // Replacing a directory takes more than a second.
            add(at + random.time(MILLI * 1100, MILLI * 2000), Fault::Start { nodes: vec![node] });
        }
        Some(FaultKind::Recovered) => add(at, Fault::LoseKeepers),
        Some(FaultKind::Rot) => add(at, Fault::Rot { node }),
        // The other kinds are side effects of these faults, or are injected by the network without a script.
        Some(_) | None => {}
    }
}

/// Draws a replacement and the [`EARLY_STEPS`], if enabled. Most runs end before the weights have chosen each kind.
fn draw_early_steps(profile: &Profile, random: &mut Random, script: &mut Vec<Step>) {
    let mut enabled = profile.steps.clone();
    if enabled.has(&[FaultKind::Replaced]) {
        draw_early_replacement(profile, random, script);
        // Another move would overwrite the plan of the replacement, or give keys to its new node first.
        enabled.set(FaultKind::NewRack, 0);
        enabled.set(FaultKind::NewRing, 0);
    }
    for (kind, count) in EARLY_STEPS.into_iter().filter(|(kind, _)| enabled.has(&[*kind])) {
        for _ in 0..count {
            let at = Instant(0) + random.time(MILLI * 20, EARLY_TIME);
            draw_step(profile, &StepWeights::of([(kind, 1)]), random, at, script);
        }
    }
}

/// Draws the replacement of a founder by an operator who repeats the command.
fn draw_early_replacement(profile: &Profile, random: &mut Random, script: &mut Vec<Step>) {
    let nodes = profile.shards.len();
    let (old, new) = (Seat(random.index(nodes - profile.joining)), Seat(nodes - 1));
    let mut add = |at: Instant, fault: Fault| script.push(Step { at, fault });
    add(Instant(0) + MILLI * 20, Fault::Join { node: new });
    let mut at = Instant(0) + random.time(MILLI * 100, MILLI * 1000);
    add(at, Fault::Crash { nodes: vec![old] });
    for _ in 0..REPLACE_ATTEMPTS {
        at = at + random.time(MILLI * 20, MILLI * 300);
        add(at, Fault::Replace { old, new });
    }
    add(at + random.time(MILLI, MILLI * 6000), Fault::Start { nodes: vec![old] });
}

/// Draws one move after the other. Some are split in their middle, some are aborted and commanded again, and some take a
/// detour around a node.
fn draw_moves(profile: &Profile, random: &mut Random, end: Instant, script: &mut Vec<Step>) {
    let mut at = Instant(0) + EARLY_TIME;
    while at < end {
        at = at + random.time(MILLI * 2000, MILLI * 6000);
        let node = Seat(random.index(profile.shards.len()));
        let rack = format!("r{}", random.index(profile.racks + 1));
        let command = random.pick(&[Fault::Rebalance, Fault::Leave { node }, Fault::SetRack { node, rack }]).clone();
        script.push(Step { at, fault: command.clone() });
        let begun = at;
        at = at + random.time(MILLI * 100, MILLI * 2000);
        match random.below(3) {
            0 => script.push(Step { at, fault: Fault::Split }),
            1 => {
                script.push(Step { at, fault: Fault::Abort });
                at = at + random.time(MILLI * 100, MILLI * 1000);
                script.push(Step { at, fault: command });
            }
            _ => draw_detour(profile, random, begun, script),
        }
    }
}

/// Draws a detour in the move that has `begun`. If crashes are enabled, the avoided node is down meanwhile.
fn draw_detour(profile: &Profile, random: &mut Random, begun: Instant, script: &mut Vec<Step>) {
    let node = Seat(random.index(profile.shards.len()));
    let at = begun + random.time(MILLI * 100, MILLI * 800);
    script.push(Step { at, fault: Fault::Detour { node } });
    if profile.steps.has(&[FaultKind::Crash]) {
        let back = at + random.time(MILLI * 500, MILLI * 3000);
        script.push(Step { at: begun + random.time(MILLI, MILLI * 100), fault: Fault::Crash { nodes: vec![node] } });
        script.push(Step { at: back, fault: Fault::Start { nodes: vec![node] } });
    }
}

fn draw_file_loss(profile: &Profile, random: &mut Random, at: Instant, script: &mut Vec<Step>) {
    let (node, number) = (Seat(random.index(profile.shards.len())), random.index(12));
    let file = *random.pick(&[StoredFile::Run(number), StoredFile::Segment(number)]);
    let fault = random.pick(&[Fault::LoseFile { node, file }, Fault::SwapFile { node, file }]).clone();
    script.push(Step { at, fault });
    // The bound of the clock may be lost with the log, as with a whole directory.
    let started = at + random.time(MILLI * 1100, MILLI * 2000);
    script.push(Step { at: started, fault: Fault::Start { nodes: vec![node] } });
}

/// Draws a clone or a rollback after the time `after`, and returns the time of its last step.
fn draw_copy(profile: &Profile, random: &mut Random, after: Instant, script: &mut Vec<Step>) -> Instant {
    let mut at = after + random.time(MILLI * 100, MILLI * 1000);
    let mut nodes = vec![Seat(random.index(profile.shards.len()))];
    let mut add = |at: Instant, fault: Fault| script.push(Step { at, fault });
    if profile.rolls_back && (!profile.clones || random.happens(Permille(500))) {
        let node = nodes[0];
        add(at, Fault::Crash { nodes: nodes.clone() });
        add(at, Fault::Copy { node });
        add(at + MILLI, Fault::Start { nodes: nodes.clone() });
        at = at + random.time(MILLI * 200, (MILLI * 1500).max(profile.step_gap));
        add(at, Fault::RollBack { node });
        // The bound of the clock is rolled back with the log.
        at = at + MILLI * 1100;
    } else {
        if random.happens(Permille(300)) {
            nodes = (0..profile.shards.len()).map(Seat).collect();
        }
        add(at, Fault::Clone { nodes: nodes.clone() });
    }
    at = at + random.time(MILLI, MILLI * 500);
    add(at, Fault::Start { nodes });
    at
}

/// Turns compression on early for each keyspace, and then on and off.
fn draw_compression(random: &mut Random, end: Instant, script: &mut Vec<Step>) {
    for keyspace in ["lww", "siblings", "registers", "passing"] {
        let (mut at, mut is_on) = (Instant(0) + random.time(MILLI * 20, MILLI * 400), true);
        while at < end {
            script.push(Step { at, fault: Fault::Compress { keyspace: keyspace.to_owned(), is_on } });
            (at, is_on) = (at + random.time(MILLI * 300, MILLI * 6000), random.happens(Permille(700)));
        }
    }
}

/// Lets disks run short of space during the steps of `script` that move or grow data.
fn draw_shortages(profile: &Profile, random: &mut Random, script: &mut Vec<Step>) {
    let grows_data = |step: &&Step| {
        matches!(step.fault, Fault::Rebalance | Fault::Leave { .. } | Fault::Replace { .. } | Fault::SetRack { .. })
            || matches!(step.fault, Fault::Replicas { .. } | Fault::Compress { is_on: false, .. })
    };
    for start in script.iter().filter(grows_data).map(|step| step.at).collect::<Vec<_>>() {
        if random.happens(Permille(500)) {
            let (node, at) = (Seat(random.index(profile.shards.len())), start + random.time(MILLI, MILLI * 200));
            let mode = *random.pick(&[DiskMode::Tight, DiskMode::Tight, DiskMode::NearlyFull]);
            script.push(Step { at, fault: Fault::Disk { node, mode } });
            let at = at + random.time(MILLI * 100, MILLI * 4000);
            script.push(Step { at, fault: Fault::Disk { node, mode: DiskMode::Healthy } });
        }
    }
}

fn draw_kind(weights: &StepWeights, random: &mut Random) -> Option<FaultKind> {
    let kinds = weights.by_kind();
    let total: u64 = kinds.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let mut drawn = if total == 0 { return None } else { random.below(total) };
    kinds.into_iter().find_map(|(kind, weight)| {
        let hit = drawn < u64::from(weight);
        drawn = drawn.saturating_sub(u64::from(weight));
        hit.then_some(kind)
    })
}

/// Picks two non-empty groups of nodes. Some nodes may be in neither, which makes the partition partial.
fn split(random: &mut Random, nodes: usize) -> (Vec<Seat>, Vec<Seat>) {
    let first = random.index(nodes);
    let second = (first + 1 + random.index(nodes - 1)) % nodes;
    let (mut left, mut right) = (vec![Seat(first)], vec![Seat(second)]);
    for other in (0..nodes).filter(|other| *other != first && *other != second) {
        match random.below(5) {
            0 => {}
            1 | 2 => left.push(Seat(other)),
            _ => right.push(Seat(other)),
        }
    }
    (left, right)
}

/// Picks a restart time. Half of all restarts are immediate, while replies to the previous process are still in flight.
fn soon_or_later(random: &mut Random, at: Instant, later: Instant) -> Instant {
    if random.happens(Permille(500)) { at + random.time(MILLI, MILLI * 4) } else { later }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(seed: u64) -> Vec<Step> {
        let mut random = Random::from_seed(seed);
        let mut profile = Profile::draw(&mut random);
        profile.steps.set(FaultKind::Crash, 1);
        draw(&profile, &mut random, Instant(0) + MILLI * 5000)
    }

    #[test]
    fn a_seed_that_enables_replacements_or_racks_orders_one_early() {
        for seed in 0..200 {
            let profile = crate::simulation::profile_of(seed);
            if profile.churns {
                continue;
            }
            let script = draw(&profile, &mut Random::from_seed(seed), Instant(0) + EARLY_TIME);
            let mut faults = script.iter().map(|step| &step.fault);
            if profile.steps.has(&[FaultKind::Replaced]) {
                assert!(faults.any(|fault| matches!(fault, Fault::Replace { .. })), "seed {seed}");
            } else if profile.steps.has(&[FaultKind::NewRack]) {
                assert!(faults.any(|fault| matches!(fault, Fault::SetRack { .. })), "seed {seed}");
            }
        }
    }

    #[test]
    fn scripts_are_in_order_and_end_in_time() {
        for seed in 0..50 {
            let script = check(seed);
            assert!(script.is_sorted_by_key(|step| step.at));
            assert!(script.iter().all(|step| step.at < Instant(0) + MILLI * 5000));
        }
    }
}
