//! The mix of one run, drawn from its seed.
//!
//! Swarm testing: each run turns off about half of the kinds of faults. The remaining ones then meet in combinations that a run with all
//! faults would rarely reach.

use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::limits::SWEEP_INTERVAL;

use crate::fault::FaultKind;
use crate::random::{Permille, Random};

/// All that a seed decides before the run begins.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Shards of each node; its length is the number of nodes.
    pub shards: Vec<u16>,
    /// Of these, the last ones become members only when somebody wants it.
    pub joining: usize,
    /// Racks; nodes are dealt to them in turn.
    pub racks: usize,
    /// b of the ring: small, so that keys share vnodes and shards.
    pub vnode_bits: u8,
    /// Do the nodes begin with directories in which nothing is missing? Then nothing is lost later either: whoever lacks something takes
    /// no part in what is agreed on registers, and in half of all runs they shall be busy.
    pub loses_nothing: bool,
    pub network: NetworkMix,
    pub disk: DiskMix,
    /// Each node's wall clock is off by up to this much from the start.
    pub clock_skew: Duration,
    /// A wall clock jumps by up to this much.
    pub clock_jump: Duration,
    pub steps: StepWeights,
    /// Time between two fault steps, at most.
    pub step_gap: Duration,
    pub workload: WorkloadMix,
    /// What the clients of registers do.
    pub registers: RegisterMix,
    /// Clients that speak the Redis protocol.
    pub redis_clients: usize,
    pub sweep_interval: Duration,
    /// Checkpoints are frequent, so that runs are merged all the time and many gets read from them, some of them late.
    pub is_cold: bool,
    /// The verdict of `rondo status` is checked before the faults are healed.
    pub checks_status: bool,
}

/// What may happen to a message on its way.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkMix {
    /// Quickest and usual slowest way.
    pub latency: (Duration, Duration),
    pub drop: Permille,
    pub duplicate: Permille,
    /// Messages that may be overtaken.
    pub reorder: Permille,
    /// Messages that take up to `delay_max` longer.
    pub delay: Permille,
    /// See `delay`.
    pub delay_max: Duration,
    /// Messages that meet a partition and come up to `held_max` later.
    pub held: Permille,
    /// Requests of clients that come up to `held_max` later.
    pub late_requests: Permille,
    /// See `held` and `late_requests`.
    pub held_max: Duration,
}

/// How fast disks are and what they do in a crash.
#[derive(Clone, Copy, Debug)]
pub struct DiskMix {
    pub latency: (Duration, Duration),
    /// Unsynced pieces that a crash keeps; the others are lost or garbled.
    pub kept: Permille,
    /// Of the pieces not kept, those that are garbled rather than lost.
    pub garbled: Permille,
    /// The largest piece that is kept or lost as one: 512 or 4,096 bytes.
    pub piece_bytes: usize,
}

/// How often each kind of step is drawn, against the others.
#[derive(Clone, Debug, Default)]
pub struct StepWeights(BTreeMap<FaultKind, u16>);

/// What the clients of registers do.
#[derive(Clone, Copy, Debug)]
pub struct RegisterMix {
    /// How many clients, each with one operation at a time.
    pub clients: usize,
    /// Operations of all of them together, before the faults end.
    pub operations: usize,
    /// Registers: few, so that they meet.
    pub keys: usize,
    /// Of the changes, those whose value expires, within half a second.
    pub brief: Permille,
    /// Of the changes, those that are edits. Their clients ask only once.
    pub edits: Permille,
    /// The share of operations before which a client begins a new session.
    pub new_sessions: Permille,
    /// Requests, and answers, that come up to a second late.
    pub late: Permille,
    /// Requests, and answers, that are lost.
    pub lost: Permille,
    /// Tries of one operation; after them its client gives it up.
    pub tries_max: u32,
    /// Some reads ask for any one copy.
    pub looks: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct WorkloadMix {
    /// How many clients, each with one request (or batch) at a time.
    pub clients: usize,
    /// Operations of all clients together, before the faults end.
    pub operations: usize,
    /// Keys of each keyspace: few, so that writers meet.
    pub keys: usize,
    /// Of all operations, the writes.
    pub writes: Permille,
    /// Of the writes, the deletes.
    pub deletes: Permille,
    /// Of the puts, those whose value expires.
    pub brief: Permille,
    /// The longest time that it is to stay.
    pub ttl_max: Duration,
    /// Of the writes, those that carry the context of a get before them.
    pub informed: Permille,
    /// Of all requests, the batches.
    pub batches: Permille,
    /// Of all requests, those sent to a node that need not own the key.
    pub stray: Permille,
    /// Of the levels, those that are the keyspace's default (quorum); the others are any.
    pub default_level: Permille,
    /// Of all requests, those whose quorum may be sloppy.
    pub sloppy: Permille,
    /// Keyspaces: of all keys, those of the last-write-wins one.
    pub lww: Permille,
    pub value_bytes_max: usize,
    /// A client pauses up to this long between two operations.
    pub pause: Duration,
    /// The timeout that requests carry.
    pub timeout: Duration,
}

const MILLI: Duration = Duration::from_millis(1);

impl Profile {
    /// The mix of a seed.
    pub fn draw(random: &mut Random) -> Profile {
        let (founders, joining) = (random.between(3, 5) as usize, random.below(3) as usize);
        let mut profile = Profile {
            redis_clients: 0,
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
            sweep_interval: SWEEP_INTERVAL,
            is_cold: false,
            checks_status: false,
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

    /// A keyspace is altered again and again, which moves no keys, while many registers are changed.
    pub fn change_epochs(&mut self) {
        self.steps.set(FaultKind::NewView, 30);
        self.step_gap = MILLI * 60;
        (self.registers.operations, self.registers.keys) = (250, 12);
    }

    /// Keyspaces get another N now and then. What a number of replicas is worth changes with it, so everybody asks for majorities; and
    /// where N may be 1, nothing is lost.
    pub fn change_copies(&mut self) {
        self.steps.set(FaultKind::NewCopies, 3);
        self.workload.default_level = Permille(1000);
        self.loses_nothing = true;
        self.steps.lose_nothing();
    }

    /// A mix in which nothing goes wrong unless somebody says so: what scenarios start from.
    pub fn calm(nodes: usize, shards: u16) -> Profile {
        Profile {
            redis_clients: 0,
            shards: vec![shards; nodes],
            joining: 0,
            racks: nodes,
            vnode_bits: 4,
            loses_nothing: false,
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
        }
    }

    /// How far two wall clocks are apart at most.
    pub fn clock_difference(&self) -> Duration {
        let jump = if self.steps.has(&[FaultKind::ClockJump]) { self.clock_jump } else { Duration::ZERO };
        jump.max(self.clock_skew) * 2 + MILLI
    }

    /// Most of what is asked concerns one register, and messages take their time.
    pub fn ask_registers(&mut self) {
        self.workload.operations = 10;
        let (new_sessions, late) = (Permille(0), Permille(100));
        self.registers =
            RegisterMix { clients: 5, operations: 80, keys: 1, new_sessions, late, looks: false, ..self.registers };
        self.loses_nothing = !self.steps.has(&[FaultKind::LostDisk, FaultKind::Recovered, FaultKind::Rot]);
        (self.network.delay, self.network.delay_max) = (Permille(150), MILLI * 200);
    }

    /// The kinds of fault that this mix switches on.
    pub fn enabled(&self) -> impl Iterator<Item = FaultKind> {
        self.switches().filter(|(_, is_on)| *is_on).map(|(kind, _)| kind)
    }

    /// All kinds of fault, and whether they are switched on.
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

/// What a run may meet by steps, in the order in which [`StepWeights::by_kind`] has them; and the weights that each has, where it is on.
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
    /// These, and nothing else.
    pub fn of<const N: usize>(weights: [(FaultKind, u16); N]) -> StepWeights {
        StepWeights(weights.into())
    }

    /// Zero switches a kind off.
    pub fn set(&mut self, kind: FaultKind, weight: u16) {
        self.0.insert(kind, weight);
    }

    /// Is any of these switched on?
    pub fn has(&self, kinds: &[FaultKind]) -> bool {
        kinds.iter().any(|kind| self.0.get(kind).is_some_and(|weight| 0 < *weight))
    }

    /// Each weight with what a run meets of such steps.
    pub fn by_kind(&self) -> [(FaultKind, u16); STEPS.len()] {
        STEPS.map(|(kind, _)| (kind, self.0.get(&kind).copied().unwrap_or_default()))
    }

    fn lose_nothing(&mut self) {
        [FaultKind::LostDisk, FaultKind::Recovered, FaultKind::Rot].into_iter().for_each(|kind| self.set(kind, 0));
    }

    fn draw(random: &mut Random) -> StepWeights {
        let mut weights = StepWeights::default();
        // Moves draw last: the order of the draws is what a seed means.
        let (last, first): (Vec<_>, Vec<_>) = STEPS.into_iter().partition(|(kind, _)| *kind == FaultKind::Moved);
        for (kind, choices) in first.into_iter().chain(last) {
            weights.set(
                kind,
                match kind {
                    FaultKind::NewCopies => 0,
                    // Seldom: what most replicas have lost excuses much.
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

/// Nothing in half of all runs, one of `choices` in the others.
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
        let drawn = (0..100).map(|seed| Profile::draw(&mut Random::from_seed(seed)).switches().collect());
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
