//! The faults that produce rare orders on purpose: late hand-overs between threads, a failing disk under the runs, and
//! faults that a probe triggers.
//!
//! A seed chooses a few kinds of each, and repeats them, so that it tries one combination at many moments.

use core::time::Duration;

use clap::ValueEnum;
use rondo_protocol::now::Instant;
use rondo_protocol::probe::Probe;

use super::churn::draw_move;
use crate::fault::{Fault, FaultKind, RunsMode, Seat, time_text};
use crate::handover::Handover;
use crate::plan::Step;
use crate::profile::Profile;
use crate::random::{Permille, Random};

/// The longest lag in milliseconds. Faults that last longer would outlast the checkers' patience.
const LAG_MAX: u64 = 3000;

/// The share of the seeds with a changing ring whose traps split it in one of the [`WINDOWS_OF_VNODES`].
const SPLITS_UNDER_STORE: Permille = Permille(300);
/// The windows in which the store works on a virtual node.
const WINDOWS_OF_VNODES: [Probe; 3] = [Probe::DigestPageRequested, Probe::PlacementBegun, Probe::DropBegun];

/// The fault that a probe triggers.
#[derive(Clone, Copy, Debug)]
enum Reaction {
    Split,
    Move,
    Abort,
    NewView,
    Crash,
    Damage,
    Checkpoint,
    Compare,
    Read,
}

pub(super) fn draw(profile: &Profile, random: &mut Random, end: Instant, script: &mut Vec<Step>) {
    let handovers = random.subset(Handover::value_variants());
    let mut probes = random.subset(&Probe::WINDOWS);
    probes.extend([*random.pick(Probe::ALL), *random.pick(Probe::ALL)]);
    let (mut reactions, modes) = (random.subset(&Reaction::allowed(profile)), random.subset(&runs_modes(profile)));
    // Half of the seeds spend all their traps on one window and one reaction.
    if random.happens(Permille(500)) {
        (probes, reactions) = (vec![*random.pick(&Probe::WINDOWS)], vec![*random.pick(&reactions)]);
    }
    // A split renumbers the virtual nodes under all work that the store has in progress.
    if profile.churns && random.happens(SPLITS_UNDER_STORE) {
        (probes, reactions) = (vec![*random.pick(&WINDOWS_OF_VNODES)], vec![Reaction::Split]);
    }
    let gap_max = if profile.churns { 1000 } else { profile.step_gap.as_millis().max(300) as u64 };
    let mut at = Instant(0);
    while at < end {
        at = at + random.millis(1, gap_max);
        let node = Seat(random.index(profile.shards.len()));
        let (handover, time) = (*random.pick(&handovers), draw_lag(random));
        let fault = match random.below(10) {
            0 => {
                script.push(Step { at: at + time, fault: Fault::Runs { node, mode: RunsMode::Healthy } });
                Fault::Runs { node, mode: *random.pick(&modes) }
            }
            1 | 2 => Fault::Lag { node, handover, time },
            _ => {
                let probe = *random.pick(&probes);
                let holding = handovers_that_end(probe).filter(|_| random.happens(Permille(750)));
                let handover = holding.map_or(handover, |holding| *random.pick(&holding));
                let mut steps = vec![(Duration::ZERO, format!("lag here {handover} {}", time_text(time)))];
                steps.retain(|_| random.happens(Permille(750)));
                steps.extend(random.pick(&reactions).draw(profile, random));
                Fault::When { probe, reactions: steps }
            }
        };
        script.push(Step { at, fault });
    }
}

/// The hand-overs whose lag keeps the window of `probe` open.
fn handovers_that_end(probe: Probe) -> Option<[Handover; 2]> {
    match probe {
        Probe::CheckpointBegun | Probe::ImportStepBegun | Probe::PlacementBegun | Probe::DropBegun => {
            Some([Handover::Flush, Handover::Flushed])
        }
        Probe::DigestPageRequested | Probe::ObjectPageRequested => Some([Handover::Request, Handover::Answer]),
        Probe::TopologyAccepted => Some([Handover::Topology, Handover::View]),
        _ => None,
    }
}

fn draw_lag(random: &mut Random) -> Duration {
    let longest = *random.pick(&[100, 1000, LAG_MAX]);
    random.millis(longest / 4, longest)
}

fn runs_modes(profile: &Profile) -> Vec<RunsMode> {
    let modes = [RunsMode::Slow, RunsMode::Full, RunsMode::Unreadable, RunsMode::Denied].into_iter();
    modes.filter(|mode| !mode.fails_reads() || profile.steps.has(&[FaultKind::Rot])).collect()
}

impl Reaction {
    /// The checkers rely on the kinds of fault that a profile disables, so no reaction may be of such a kind.
    fn allowed(profile: &Profile) -> Vec<Reaction> {
        let needs = [
            (Reaction::Split, FaultKind::NewRing),
            (Reaction::Move, FaultKind::NewRing),
            (Reaction::Abort, FaultKind::NewRing),
            (Reaction::Crash, FaultKind::Crash),
            (Reaction::Damage, FaultKind::Rot),
        ];
        let enabled = needs.into_iter().filter(|(_, kind)| profile.steps.has(&[*kind])).map(|(reaction, _)| reaction);
        [Reaction::NewView, Reaction::Checkpoint, Reaction::Compare, Reaction::Read]
            .into_iter()
            .chain(enabled)
            .collect()
    }

    fn draw(self, profile: &Profile, random: &mut Random) -> Vec<(Duration, String)> {
        let after = if random.happens(Permille(600)) { Duration::ZERO } else { random.millis(1, 50) };
        let text = match self {
            Reaction::Split => "split",
            Reaction::Move => return vec![(after, draw_move(profile, random).to_string())],
            Reaction::Abort => "abort",
            Reaction::NewView => "new-view",
            Reaction::Crash => {
                return vec![
                    (after, "crash here".to_owned()),
                    (after + random.millis(1, 800), "start here".to_owned()),
                ];
            }
            Reaction::Damage => "rot here",
            Reaction::Checkpoint => "checkpoint here",
            Reaction::Compare => "compare here",
            Reaction::Read => "read-one here",
        };
        vec![(after, text.to_owned())]
    }
}
