//! The faults of a run: their rates in the network and on disks, and the weights of the fault steps.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::fault::FaultKind;
use crate::random::{Permille, Random, perhaps};

const MILLI: Duration = Duration::from_millis(1);

/// The latency and the fault rates of the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkMix {
    /// The minimum and maximum latency without faults.
    pub latency: (Duration, Duration),
    pub drop: Permille,
    pub duplicate: Permille,
    /// The share of messages that may be reordered.
    pub reorder: Permille,
    /// The share of messages that are delayed by up to `delay_max`.
    pub delay: Permille,
    /// The maximum extra delay of a delayed message.
    pub delay_max: Duration,
    /// The share of messages blocked by a partition that are delivered up to `held_max` later.
    pub held: Permille,
    /// The share of client requests that are delayed by up to `held_max`.
    pub late_requests: Permille,
    /// The maximum delay for `held` and `late_requests`.
    pub held_max: Duration,
}

/// The latency of disks and their behaviour in a crash.
#[derive(Clone, Copy, Debug)]
pub struct DiskMix {
    pub latency: (Duration, Duration),
    /// The share of unsynced pieces that survive a crash; the others are lost or garbled.
    pub kept: Permille,
    /// Of the pieces not kept, those that are garbled rather than lost.
    pub garbled: Permille,
    /// The size of the pieces that a crash keeps or loses as a whole: 512 or 4,096 bytes.
    pub piece_bytes: usize,
}

/// The relative frequency of each kind of fault step.
#[derive(Clone, Debug, Default)]
pub struct StepWeights(BTreeMap<FaultKind, u16>);

impl NetworkMix {
    pub(super) fn draw(random: &mut Random) -> NetworkMix {
        NetworkMix {
            latency: (MILLI / 20, *random.pick(&[MILLI / 5, MILLI, MILLI * 5])),
            drop: perhaps(random, &[5, 30, 150]),
            duplicate: perhaps(random, &[5, 50, 200]),
            reorder: perhaps(random, &[20, 200, 500]),
            delay: perhaps(random, &[5, 50, 150]),
            delay_max: *random.pick(&[MILLI * 30, MILLI * 200, MILLI * 900]),
            held: perhaps(random, &[50, 500]),
            late_requests: perhaps(random, &[5, 50]),
            held_max: *random.pick(&[MILLI * 800, MILLI * 3000]),
        }
    }
}

impl DiskMix {
    pub(super) fn draw(random: &mut Random) -> DiskMix {
        DiskMix {
            latency: (MILLI / 20, *random.pick(&[MILLI / 5, MILLI * 2, MILLI * 8])),
            kept: *random.pick(&[Permille(0), Permille(300), Permille(700), Permille(950)]),
            garbled: *random.pick(&[Permille(0), Permille(200), Permille(800)]),
            piece_bytes: *random.pick(&[512, 4096]),
        }
    }
}

/// The kinds of fault step, in the order of [`StepWeights::by_kind`], each with its possible weights when enabled.
const STEPS: [(FaultKind, &[u16]); 23] = [
    (FaultKind::Partition, &[1, 3]),
    (FaultKind::OneWay, &[1, 3]),
    (FaultKind::Crash, &[1, 4]),
    (FaultKind::CrashAll, &[1, 2]),
    (FaultKind::CleanRestart, &[1, 2]),
    (FaultKind::Moved, &[1, 3]),
    (FaultKind::SlowDisk, &[1, 2]),
    (FaultKind::FailedWrite, &[1, 3]),
    (FaultKind::FullDisk, &[1, 3]),
    (FaultKind::HungDisk, &[1, 2]),
    (FaultKind::ClockJump, &[1, 3]),
    (FaultKind::Stall, &[1, 2]),
    (FaultKind::Disconnect, &[1]),
    (FaultKind::NewView, &[1, 3]),
    (FaultKind::NewRing, &[1, 3]),
    (FaultKind::NewRack, &[1]),
    (FaultKind::Replaced, &[1, 3]),
    (FaultKind::NewCopies, &[]),
    (FaultKind::NewKeyspace, &[1, 3]),
    (FaultKind::LostDisk, &[1]),
    (FaultKind::Recovered, &[1]),
    (FaultKind::Rot, &[1]),
    (FaultKind::NewUsers, &[1, 3]),
];

impl StepWeights {
    /// Enables only these kinds, with these weights.
    pub fn of<const N: usize>(weights: [(FaultKind, u16); N]) -> StepWeights {
        StepWeights(weights.into())
    }

    /// Sets the weight of a kind. Zero disables it.
    pub fn set(&mut self, kind: FaultKind, weight: u16) {
        self.0.insert(kind, weight);
    }

    /// Whether any of these kinds is enabled.
    pub fn has(&self, kinds: &[FaultKind]) -> bool {
        kinds.iter().any(|kind| self.0.get(kind).is_some_and(|weight| 0 < *weight))
    }

    /// Each kind of fault step with its weight.
    pub fn by_kind(&self) -> [(FaultKind, u16); STEPS.len()] {
        STEPS.map(|(kind, _)| (kind, self.0.get(&kind).copied().unwrap_or_default()))
    }

    pub(super) fn lose_nothing(&mut self) {
        [FaultKind::LostDisk, FaultKind::Recovered, FaultKind::Rot].into_iter().for_each(|kind| self.set(kind, 0));
    }

    pub(super) fn draw(random: &mut Random) -> StepWeights {
        let mut weights = StepWeights::default();
        // `Moved` is drawn last: changing the order of the draws would change the run of every seed.
        let (last, first): (Vec<_>, Vec<_>) = STEPS.into_iter().partition(|(kind, _)| *kind == FaultKind::Moved);
        for (kind, choices) in first.into_iter().chain(last) {
            weights.set(
                kind,
                match kind {
                    FaultKind::NewCopies => 0,
                    // Rare, because data loss on a majority of replicas disables many checks.
                    FaultKind::Recovered => u16::from(random.happens(Permille(100))),
                    _ => perhaps(random, choices).0,
                },
            );
        }
        weights
    }
}
