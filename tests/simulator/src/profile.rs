//! The configuration of one run, derived from its seed.
//!
//! Swarm testing: each run disables about half of the kinds of fault. The remaining ones then occur in combinations
//! that a run with all faults would rarely reach.

use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::limits::SWEEP_INTERVAL;

use crate::fault::FaultKind;
use crate::random::{Permille, Random};

/// The parameters that a seed determines before the run begins.
#[derive(Clone, Debug)]
pub struct Profile {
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
    pub network: NetworkMix,
    pub disk: DiskMix,
    /// Each node's wall clock is off by up to this much from the start.
    pub clock_skew: Duration,
    /// The maximum size of a wall clock jump.
    pub clock_jump: Duration,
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
    /// Whether cores and disks take time, so that latencies mean something: see [`crate::costs`].
    pub has_costs: bool,
    /// Whether each start of a node draws the highest version of the peer protocol that it speaks.
    pub has_old_peers: bool,
    pub small_limits: Option<SmallLimits>,
    /// Whether the compression of keyspaces is turned on and off.
    pub compresses: bool,
    /// The maximum time between two early pulls of some node. Without them, few cursors cover a write of the run.
    pub pull_gap: Option<Duration>,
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

/// The workload of the register clients.
#[derive(Clone, Copy, Debug)]
pub struct RegisterMix {
    /// The number of clients, each with one operation at a time.
    pub clients: usize,
    /// The total number of operations before the faults end.
    pub operations: usize,
    /// The number of registers: few, so that clients contend.
    pub keys: usize,
    /// The share of changes with a TTL, which is at most half a second.
    pub brief: Permille,
    /// The share of changes sent as edits. An edit with an unknown outcome is not retried.
    pub edits: Permille,
    /// The share of operations before which a client begins a new session.
    pub new_sessions: Permille,
    /// The share of requests and replies that are delayed by up to a second.
    pub late: Permille,
    /// The share of requests and replies that are lost.
    pub lost: Permille,
    /// The maximum number of attempts per operation.
    pub tries_max: u32,
    /// Whether some reads ask for any single copy.
    pub looks: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct WorkloadMix {
    /// The number of clients, each with one request (or batch) at a time.
    pub clients: usize,
    /// The total number of operations before the faults end.
    pub operations: usize,
    /// The number of keys per keyspace: few, so that writers conflict.
    pub keys: usize,
    /// The share of operations that are writes.
    pub writes: Permille,
    /// The share of writes that are deletes.
    pub deletes: Permille,
    /// The share of puts with a TTL.
    pub brief: Permille,
    /// The maximum TTL.
    pub ttl_max: Duration,
    /// The share of writes that carry the context of a preceding get.
    pub informed: Permille,
    /// The share of requests that are batches.
    pub batches: Permille,
    /// The share of requests sent to a random node, which need not own the key.
    pub stray: Permille,
    /// The share of requests that use the keyspace's default level (quorum). The others use a random level.
    pub default_level: Permille,
    /// The share of requests that allow a sloppy quorum.
    pub sloppy: Permille,
    /// The share of keys drawn from the last-write-wins keyspace.
    pub lww: Permille,
    pub value_bytes_max: usize,
    /// A client pauses up to this long between two operations.
    pub pause: Duration,
    /// The timeout that requests carry.
    pub timeout: Duration,
}

const MILLI: Duration = Duration::from_millis(1);

impl Profile {
    /// Generates a random profile.
    pub fn draw(random: &mut Random) -> Profile {
        let (founders, joining) = (random.between(3, 5) as usize, random.below(3) as usize);
        let mut profile = Profile {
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
            sweep_interval: SWEEP_INTERVAL,
            is_cold: false,
            checks_status: false,
            has_costs: false,
            has_old_peers: false,
            small_limits: None,
            compresses: false,
            pull_gap: None,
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

    /// Makes the choices that only seeds have, and not the hunts for planted bugs. `random` is a stream of their own.
    pub fn vary(&mut self, random: &mut Random) {
        // The loss of most keepers takes several disks at once.
        self.survives_losses = random.happens(Permille(750)) && !self.steps.has(&[FaultKind::Recovered]);
        self.has_old_peers = random.happens(Permille(150));
        self.small_limits = random.happens(Permille(150)).then(|| SmallLimits {
            count_max: *random.pick(&[1, 2, 4]),
            hint_bytes_max: *random.pick(&[16 << 10, 256 << 10]),
            pending_bytes_max: *random.pick(&[8 << 10, 64 << 10]),
            segment_bytes: *random.pick(&[32 << 10, 64 << 10]),
        });
        // A lost run may uncover deleted values. Repair removes them only with the help of an intact replica.
        self.loses_files = random.happens(Permille(300)) && self.survives_losses && !self.loses_nothing;
        // Copies that also have new addresses need an operator to restore their votes.
        self.clones = random.happens(Permille(300)) && self.survives_losses && !self.steps.has(&[FaultKind::Moved]);
        if random.happens(Permille(200)) && self.survives_losses && !self.loses_nothing {
            self.roll_back();
        }
        // Earlier versions cannot read a topology with compression.
        self.compresses = random.happens(Permille(400)) && !self.has_old_peers;
        // The other runs have none, because pulls could hide mistakes of hints and read repair.
        self.pull_gap = random.happens(Permille(if self.is_cold { 500 } else { 100 })).then_some(MILLI * 150);
    }

    /// Rolls one directory back. Until that replica has caught up, a majority may lack a write. So no keys move, and no
    /// watcher runs.
    fn roll_back(&mut self) {
        (self.rolls_back, self.has_watchers, self.has_feeds) = (true, false, false);
        [FaultKind::NewRing, FaultKind::NewRack, FaultKind::Replaced]
            .into_iter()
            .for_each(|kind| self.steps.set(kind, 0));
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
            checks_status: false,
            has_costs: false,
            has_old_peers: false,
            small_limits: None,
            compresses: false,
            pull_gap: None,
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
            (FaultKind::Compression, self.compresses),
            (FaultKind::OldPeer, self.has_old_peers),
            (FaultKind::SmallLimits, self.small_limits.is_some()),
        ];
        steps.by_kind().map(|(kind, weight)| (kind, weight > 0)).into_iter().chain(beside_steps)
    }
}

impl NetworkMix {
    fn draw(random: &mut Random) -> NetworkMix {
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
    fn draw(random: &mut Random) -> DiskMix {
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

    fn lose_nothing(&mut self) {
        [FaultKind::LostDisk, FaultKind::Recovered, FaultKind::Rot].into_iter().for_each(|kind| self.set(kind, 0));
    }

    fn draw(random: &mut Random) -> StepWeights {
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

impl WorkloadMix {
    fn draw(random: &mut Random) -> WorkloadMix {
        WorkloadMix {
            clients: random.between(3, 8) as usize,
            operations: random.between(150, 400) as usize,
            keys: random.between(1, 6) as usize,
            writes: Permille(random.between(300, 700) as u16),
            deletes: *random.pick(&[Permille(0), Permille(100), Permille(300)]),
            brief: perhaps(random, &[100, 500]),
            ttl_max: *random.pick(&[MILLI * 50, MILLI * 1000, MILLI * 5000]),
            informed: *random.pick(&[Permille(200), Permille(700), Permille(950)]),
            batches: perhaps(random, &[50, 300]),
            stray: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            default_level: *random.pick(&[Permille(300), Permille(800)]),
            sloppy: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            lww: *random.pick(&[Permille(200), Permille(500), Permille(800)]),
            value_bytes_max: *random.pick(&[32, 700, 9000]),
            pause: *random.pick(&[MILLI * 2, MILLI * 15, MILLI * 60]),
            timeout: *random.pick(&[MILLI * 150, MILLI * 600, MILLI * 2000]),
        }
    }
}

impl RegisterMix {
    fn draw(random: &mut Random) -> RegisterMix {
        RegisterMix {
            clients: random.between(2, 5) as usize,
            operations: random.between(40, 90) as usize,
            keys: random.between(1, 3) as usize,
            new_sessions: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            late: *random.pick(&[Permille(20), Permille(200)]),
            lost: Permille(80),
            tries_max: 60,
            brief: perhaps(random, &[100, 500]),
            edits: Permille(300),
            looks: true,
        }
    }
}

/// Zero in half of all runs, otherwise one of `choices`.
fn perhaps(random: &mut Random, choices: &[u16]) -> Permille {
    match random.happens(Permille(500)) {
        true => Permille(*random.pick(choices)),
        false => Permille(0),
    }
}

#[cfg(test)]
mod tests {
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
