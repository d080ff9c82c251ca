//! The configuration of one run, derived from its seed.
//!
//! Swarm testing: each run disables about half of the kinds of fault. The remaining ones then occur in combinations
//! that a run with all faults would rarely reach.

mod churn;
mod faults;
mod outages;
mod settings;
mod workloads;

use core::num::NonZeroU64;
use core::time::Duration;

use rondo_protocol::limits::{NODE_FILL_BYTES_A_SECOND, SWEEP_INTERVAL};

use crate::fault::FaultKind;
use crate::random::{Permille, Random};
use crate::store_cost::PageSize;

pub use faults::{DiskMix, NetworkMix, StepWeights};
pub use outages::Outages;
pub use workloads::{RegisterMix, WorkloadMix};

/// The parameters that a seed determines before the run begins.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The ID of the cluster if it is one of two [`crate::sites`].
    pub site: Option<u64>,
    /// Shards of each node; its length is the number of nodes.
    pub shards: Vec<u16>,
    /// The number of nodes, counted from the last, that are not founders and join only on a fault step.
    pub joining: usize,
    /// The number of racks. Nodes are assigned to them round-robin.
    pub racks: usize,
    /// The ring has 2^`vnode_bits` virtual nodes: few, so that keys share virtual nodes and shards.
    pub vnode_bits: u8,
    /// Whether the nodes start with complete directories and never lose data. Set in half of all runs to keep registers
    /// busy, because a replica that lacks data does not take part in their consensus.
    pub loses_nothing: bool,
    /// Whether stored data is destroyed only when the cluster must survive it. The checkers then excuse nothing.
    pub survives_losses: bool,
    /// Whether single runs and log segments vanish or are replaced.
    pub loses_files: bool,
    /// Whether nodes continue on copies of their directories.
    pub clones: bool,
    /// Whether one node continues on an earlier state of its directory.
    pub rolls_back: bool,
    pub outages: Outages,
    pub network: NetworkMix,
    pub disk: DiskMix,
    /// Each node's wall clock is off by up to this much from the start.
    pub clock_skew: Duration,
    /// The maximum size of a wall clock jump.
    pub clock_jump: Duration,
    /// Whether the nodes start with `rewind-clock`.
    pub rewinds_clocks: bool,
    /// True if the scenario retimes versions. A dot then does not identify a write, so the scenario states each reply.
    pub retimes: bool,
    pub steps: StepWeights,
    /// The maximum time between two fault steps.
    pub step_gap: Duration,
    pub workload: WorkloadMix,
    pub registers: RegisterMix,
    /// The number of Redis clients.
    pub redis_clients: usize,
    /// Whether a watcher follows some keys of each keyspace.
    pub has_watchers: bool,
    /// Whether a consumer follows the feed of each keyspace.
    pub has_feeds: bool,
    pub sweep_interval: Duration,
    /// Whether checkpoints are frequent, so that compaction runs constantly and many gets read sorted runs, some
    /// slowly.
    pub is_cold: bool,
    /// Whether to check the verdict of `rondo status` before the faults are healed.
    pub checks_status: bool,
    /// Whether each replica is [checked at each step](crate::checkers::replicas).
    pub checks_replicas: bool,
    /// Whether cores and disks take time, so that latencies mean something: see [`crate::costs`].
    pub has_costs: bool,
    /// Whether each start of a node draws the highest version of the peer protocol that it speaks.
    pub has_old_peers: bool,
    pub small_limits: Option<SmallLimits>,
    /// The size of a page, if the stores are large: see [`crate::store_cost`].
    pub page: Option<PageSize>,
    /// The ceiling of each shard for fills.
    pub fill_bytes_a_second: NonZeroU64,
    /// Whether the compression of keyspaces is turned on and off.
    pub compresses: bool,
    /// The maximum time between two early pulls of some node. Without them, few cursors cover a write of the run.
    pub pull_gap: Option<Duration>,
    /// Whether the script begins with extra steps of the enabled faults that seldom have an effect.
    pub has_early_steps: bool,
    /// Whether the faults leave gaps in which the steps of moves can end.
    pub moves_between_faults: bool,
    /// Whether hand-overs between threads are delayed, probes trigger faults, and the disk of the runs fails.
    pub has_lags: bool,
    /// Whether an operator changes the ring without a pause: see [`Profile::churn`].
    pub churns: bool,
}

/// Limits that the few keys of a run can reach.
#[derive(Clone, Copy, Debug)]
pub struct SmallLimits {
    /// The most entries in a page of a scan, and objects in an answer of repair: see [`rondo_protocol::probe::small`].
    pub count_max: usize,
    pub hint_bytes_max: u64,
    /// The bytes that may wait for the log before the store is overloaded.
    pub pending_bytes_max: usize,
    pub segment_bytes: u64,
}

const MILLI: Duration = Duration::from_millis(1);

impl Default for Profile {
    fn default() -> Profile {
        Profile::calm(3, 1)
    }
}

impl SmallLimits {
    pub(crate) fn draw(random: &mut Random) -> SmallLimits {
        SmallLimits {
            count_max: *random.pick(&[1, 2, 4]),
            hint_bytes_max: *random.pick(&[16 << 10, 256 << 10]),
            pending_bytes_max: *random.pick(&[8 << 10, 64 << 10]),
            segment_bytes: *random.pick(&[32 << 10, 64 << 10]),
        }
    }
}

impl Profile {
    /// Generates a random profile.
    pub fn draw(random: &mut Random) -> Profile {
        let (founders, joining) = (random.between(3, 5) as usize, random.below(3) as usize);
        let mut profile = Profile {
            site: None,
            redis_clients: 0,
            has_watchers: false,
            has_feeds: false,
            shards: (0..founders + joining).map(|_| random.between(1, 3) as u16).collect(),
            joining,
            racks: random.between(1, 3) as usize,
            vnode_bits: random.between(3, 6) as u8,
            network: NetworkMix::draw(random),
            disk: DiskMix::draw(random),
            clock_skew: *random.pick(&[Duration::ZERO, MILLI * 5, MILLI * 100, MILLI * 240]),
            clock_jump: *random.pick(&[MILLI * 50, MILLI * 400, MILLI * 2000]),
            steps: StepWeights::draw(random),
            step_gap: random.time(MILLI * 60, MILLI * 700),
            workload: WorkloadMix::draw(random),
            registers: RegisterMix::draw(random),
            loses_nothing: false,
            survives_losses: false,
            loses_files: false,
            clones: false,
            rolls_back: false,
            outages: Outages::None,
            sweep_interval: SWEEP_INTERVAL,
            is_cold: false,
            rewinds_clocks: false,
            retimes: false,
            checks_status: false,
            checks_replicas: false,
            has_costs: false,
            has_old_peers: false,
            small_limits: None,
            page: None,
            fill_bytes_a_second: NODE_FILL_BYTES_A_SECOND,
            compresses: false,
            pull_gap: None,
            has_early_steps: false,
            moves_between_faults: false,
            has_lags: false,
            churns: false,
        };
        if joining == 0 {
            profile.steps.set(FaultKind::Replaced, 0);
        }
        if random.happens(Permille(500)) {
            profile.loses_nothing = true;
            profile.steps.lose_nothing();
        }
        if random.happens(Permille(200)) {
            profile.change_copies();
        }
        profile.sweep_interval = *random.pick(&[SWEEP_INTERVAL, SWEEP_INTERVAL, MILLI * 50, MILLI * 1000]);
        if random.happens(Permille(150)) {
            profile.change_epochs();
        }
        profile.is_cold = random.happens(Permille(500));
        profile
    }

    /// Makes the choices that only seeds have, and not the searches for planted bugs. `random` is a stream of their own.
    pub fn vary(&mut self, random: &mut Random) {
        // The loss of most keepers takes several disks at once.
        self.survives_losses = random.happens(Permille(750)) && !self.steps.has(&[FaultKind::Recovered]);
        self.has_old_peers = random.happens(Permille(150));
        self.small_limits = random.happens(Permille(150)).then(|| SmallLimits::draw(random));
        // A lost run may uncover deleted values. Repair removes them only with the help of an intact replica.
        self.loses_files = random.happens(Permille(300)) && self.survives_losses && !self.loses_nothing;
        // Copies that also have new addresses need an operator to restore their votes.
        self.clones = random.happens(Permille(300)) && self.survives_losses && !self.steps.has(&[FaultKind::Moved]);
        self.rolls_back = random.happens(Permille(200)) && self.survives_losses && !self.loses_nothing;
        // Earlier versions cannot read a topology with compression.
        self.compresses = random.happens(Permille(400));
        // The other runs have none, because pulls could hide mistakes of hints and read repair.
        self.pull_gap = random.happens(Permille(if self.is_cold { 500 } else { 100 })).then_some(MILLI * 150);
        if random.happens(Permille(600)) && self.steps.has(&[FaultKind::NewRing]) {
            self.move_between_faults();
        }
    }

    /// Spreads the faults and the requests over 20 s or more. A step of a move needs a second or two without a fault.
    fn move_between_faults(&mut self) {
        self.moves_between_faults = true;
        self.step_gap = MILLI * 3000;
        self.workload.spread_over(Duration::from_secs(20));
    }

    /// Makes the rollbacks so long that sweeps pass between a copy and its return, while many keys are deleted for good.
    pub fn outlive_deletes(&mut self) {
        (self.step_gap, self.sweep_interval, self.clones) = (MILLI * 8000, MILLI * 50, false);
        self.network = NetworkMix { latency: self.network.latency, ..NetworkMix::default() };
        let workload = &mut self.workload;
        (workload.single_writes, workload.writes, workload.deletes) = (Permille(800), Permille(800), Permille(450));
        workload.spread_over(Duration::from_secs(20));
    }

    /// Allows the loss of most keepers, and disables the faults that need a cluster which survives its losses.
    pub fn lose_keepers(&mut self) {
        self.steps.set(FaultKind::NewCopies, 0);
        self.loses_nothing = false;
        self.survives_losses = false;
        self.loses_files = false;
        self.clones = false;
        self.rolls_back = false;
    }

    /// Makes epoch changes frequent, by altering a keyspace without moving keys, while many registers are changed.
    pub fn change_epochs(&mut self) {
        self.steps.set(FaultKind::NewView, 30);
        self.step_gap = MILLI * 60;
        (self.registers.operations, self.registers.keys) = (250, 12);
    }

    /// Adds feeds, and spreads the writes over many keys, so that a missed change is seldom replaced by a later one.
    pub fn follow_rare_writes<const N: usize>(&mut self, steps: [(FaultKind, u16); N]) {
        (self.steps, self.has_feeds, self.step_gap) = (StepWeights::of(steps), true, MILLI * 3000);
        (self.workload.keys, self.workload.pause) = (40, MILLI * 500);
    }

    /// Makes covered answers frequent: cold keys, early pulls, and lost messages, so that replicas differ.
    pub fn cover_often<const N: usize>(&mut self, steps: [(FaultKind, u16); N]) {
        (self.steps, self.is_cold, self.pull_gap) = (StepWeights::of(steps), true, Some(MILLI * 60));
        (self.shards, self.joining, self.network.drop) = (vec![1; 3], 0, Permille(150));
        let workload = &mut self.workload;
        (workload.keys, workload.operations, workload.value_bytes_max) = (12, 1200, 2000);
        (workload.writes, workload.default_level, workload.stray) = (Permille(250), Permille(1000), Permille(1000));
        self.registers.operations = 0;
    }

    /// Enables changes of N. All clients then use majority quorums, because the meaning of a fixed count changes with
    /// N. Data loss is disabled, because N may be 1.
    pub fn change_copies(&mut self) {
        self.steps.set(FaultKind::NewCopies, 3);
        self.workload.default_level = Permille(1000);
        self.loses_nothing = true;
        self.steps.lose_nothing();
    }

    /// A profile without random faults, which scenarios start from.
    pub fn calm(nodes: usize, shards: u16) -> Profile {
        Profile {
            site: None,
            redis_clients: 0,
            has_watchers: false,
            has_feeds: false,
            shards: vec![shards; nodes],
            joining: 0,
            racks: nodes,
            vnode_bits: 4,
            loses_nothing: false,
            survives_losses: false,
            loses_files: false,
            clones: false,
            rolls_back: false,
            outages: Outages::None,
            network: NetworkMix { latency: (MILLI / 10, MILLI), held_max: MILLI * 3000, ..NetworkMix::default() },
            disk: DiskMix { latency: (MILLI / 10, MILLI), kept: Permille(0), garbled: Permille(0), piece_bytes: 4096 },
            clock_skew: Duration::ZERO,
            clock_jump: Duration::ZERO,
            steps: StepWeights::default(),
            step_gap: Duration::from_secs(1),
            workload: WorkloadMix { operations: 0, ..WorkloadMix::draw(&mut Random::from_seed(0)) },
            registers: RegisterMix {
                clients: 5,
                operations: 0,
                keys: 3,
                late: Permille(0),
                lost: Permille(0),
                tries_max: 1,
                ..RegisterMix::draw(&mut Random::from_seed(0))
            },
            sweep_interval: SWEEP_INTERVAL,
            is_cold: false,
            rewinds_clocks: false,
            retimes: false,
            checks_status: false,
            checks_replicas: false,
            has_costs: false,
            has_old_peers: false,
            small_limits: None,
            page: None,
            fill_bytes_a_second: NODE_FILL_BYTES_A_SECOND,
            compresses: false,
            pull_gap: None,
            has_early_steps: false,
            moves_between_faults: false,
            has_lags: false,
            churns: false,
        }
    }

    /// The maximum difference between two wall clocks.
    pub fn clock_difference(&self) -> Duration {
        let jump = if self.steps.has(&[FaultKind::ClockJump]) { self.clock_jump } else { Duration::ZERO };
        jump.max(self.clock_skew) * 2 + MILLI
    }

    /// Concentrates the workload on one register and adds message delays.
    pub fn ask_registers(&mut self) {
        self.workload.operations = 10;
        let (new_sessions, late) = (Permille(0), Permille(100));
        self.registers =
            RegisterMix { clients: 5, operations: 80, keys: 1, new_sessions, late, looks: false, ..self.registers };
        self.loses_nothing = !self.steps.has(&[FaultKind::LostDisk, FaultKind::Recovered, FaultKind::Rot]);
        (self.network.delay, self.network.delay_max) = (Permille(150), MILLI * 200);
    }

    /// The kinds of fault that this profile enables.
    pub fn enabled(&self) -> impl Iterator<Item = FaultKind> {
        self.switches().filter(|(_, is_on)| *is_on).map(|(kind, _)| kind)
    }

    /// All kinds of fault, and whether each is enabled.
    fn switches(&self) -> impl Iterator<Item = (FaultKind, bool)> {
        let Profile { network, disk, steps, .. } = self;
        let crashes = steps.has(&[FaultKind::Crash, FaultKind::CrashAll]);
        let beside_steps = [
            (FaultKind::Drop, network.drop.0 > 0),
            (FaultKind::Duplicate, network.duplicate.0 > 0),
            (FaultKind::Reorder, network.reorder.0 > 0),
            (FaultKind::Delay, network.delay.0 > 0),
            (FaultKind::HeldBack, network.held.0 > 0 && steps.has(&[FaultKind::Partition, FaultKind::OneWay])),
            (FaultKind::LateRequest, network.late_requests.0 > 0),
            (FaultKind::LostBytes, crashes),
            (FaultKind::TornWrite, crashes && disk.kept.0 + disk.garbled.0 > 0),
            (FaultKind::FailedSync, steps.has(&[FaultKind::FailedWrite])),
            (FaultKind::LostFile, self.loses_files),
            (FaultKind::Cloned, self.clones),
            (FaultKind::RolledBack, self.rolls_back),
            (FaultKind::Reverted, self.outages == Outages::Reverts),
            (FaultKind::LostRack, self.outages == Outages::Racks),
            (FaultKind::Compression, self.compresses),
            (FaultKind::OldPeer, self.has_old_peers),
            (FaultKind::Lag, self.has_lags),
            (FaultKind::Trap, self.has_lags),
            (FaultKind::SmallLimits, self.small_limits.is_some()),
        ];
        steps.by_kind().map(|(kind, weight)| (kind, weight > 0)).into_iter().chain(beside_steps)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_hundred_seeds_switch_every_fault_on_and_off() {
        let drawn = (0..100).map(|seed| crate::simulation::profile_of(seed).switches().collect());
        let drawn: Vec<BTreeMap<FaultKind, bool>> = drawn.collect();
        for kind in drawn[0].keys() {
            assert!(drawn.iter().any(|switches| switches[kind]), "{kind:?} is never on");
            assert!(drawn.iter().any(|switches| !switches[kind]), "{kind:?} is never off");
        }
    }

    #[test]
    fn a_calm_mix_has_no_fault_but_lost_bytes() {
        assert_eq!(Profile::calm(3, 1).enabled().collect::<Vec<_>>(), []);
    }
}
