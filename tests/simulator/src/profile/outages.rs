//! The seeds with long faults of whole machines and racks. The short ones of the other seeds seldom let a write have
//! stand-ins, because that takes two replicas which are away for longer than a lease.

use core::time::Duration;

use clap::ValueEnum;

use super::{NetworkMix, Profile, StepWeights};
use crate::fault::FaultKind;
use crate::random::{Permille, Random};

/// The kind of the long faults of a seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Outages {
    None,
    /// Two nodes stop or pause, and return while the others do so. The network has no fault.
    Restarts,
    /// Two nodes are cut off from some or all others, in one direction or in both.
    Partitions,
    /// A rack is cut off, or most others are down, and then it loses its disks.
    Racks,
    /// A machine is reverted to a snapshot.
    Reverts,
}

impl Profile {
    /// Whether the keyspaces allow stand-ins by default. Each request still names its own kind of quorum.
    pub fn has_sloppy_keyspaces(&self) -> bool {
        self.workload.sloppy != Permille(0)
    }

    /// Makes the seed one with long faults, on a ring at rest.
    pub fn add_outages(&mut self, random: &mut Random) {
        self.outages = *random.pick(&Outages::value_variants()[1..]);
        let fewest = if self.outages == Outages::Reverts { 3 } else { 4 };
        self.shards = (0..random.between(fewest, 7)).map(|_| *random.pick(&[1, 1, 2])).collect();
        self.joining = 0;
        self.loses_nothing = matches!(self.outages, Outages::Restarts | Outages::Partitions);
        self.survives_losses = true;
        self.loses_files = false;
        self.clones = false;
        self.rolls_back = false;
        self.has_old_peers = false;
        self.has_lags = false;
        self.moves_between_faults = false;
        self.has_early_steps = false;
        self.redis_clients = 0;
        self.step_gap = Duration::from_secs(3);
        let kept = [FaultKind::NewView, FaultKind::SlowDisk, FaultKind::ClockJump];
        self.steps = StepWeights::of(kept.map(|kind| (kind, u16::from(self.steps.has(&[kind])))));
        if self.outages != Outages::Partitions {
            let NetworkMix { latency, held_max, .. } = self.network;
            self.network = NetworkMix { latency, held_max, ..NetworkMix::default() };
        }
        match self.outages {
            Outages::Racks => self.racks = 3,
            // Until it meets a peer, a reverted node answers alone from its old state.
            Outages::Reverts => self.workload.default_level = Permille(1000),
            Outages::None | Outages::Restarts | Outages::Partitions => {}
        }
        let workload = &mut self.workload;
        workload.sloppy = Permille(900);
        workload.keys = workload.keys.max(4);
        workload.timeout = workload.timeout.max(Duration::from_millis(1800));
        workload.spread_over(Duration::from_secs(15));
    }
}
