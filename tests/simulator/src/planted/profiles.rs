//! The profile of faults and workload in which each planted bug does harm.

use core::time::Duration;

use rondo_protocol::limits::SWEEP_INTERVAL;
use rondo_protocol::planted::Planted as ProtocolBug;
use rondo_storage::planted::StorageBug;

use super::Bug;
use crate::fault::FaultKind;
use crate::profile::{Profile, StepWeights};
use crate::random::{Permille, Random};

const MILLI: Duration = Duration::from_millis(1);

impl Bug {
    /// The mix of a seed, which can trigger this bug.
    pub(super) fn profile(self, seed: u64) -> Profile {
        let mut profile = Profile::draw(&mut Random::from_seed(seed));
        profile.network.drop = Permille(0);
        profile.clock_skew = Duration::ZERO;
        profile.workload.clients = 6;
        profile.workload.operations = 300;
        profile.workload.keys = 2;
        profile.workload.timeout = MILLI * 600;
        profile.workload.pause = MILLI * 15;
        profile.step_gap = MILLI * 300;
        (profile.sweep_interval, profile.is_cold) = (SWEEP_INTERVAL, false);
        match self {
            Bug::Storage(StorageBug::PurgeUncoversOlder) => {
                (profile.steps, profile.is_cold, profile.workload.keys) = (StepWeights::default(), true, 6);
                (profile.sweep_interval, profile.workload.brief) = (MILLI * 50, Permille(400));
                (profile.workload.ttl_max, profile.workload.pause) = (MILLI * 100, MILLI * 400);
            }
            // Enough keys that some are not written again after the fill.
            Bug::Storage(StorageBug::FillBypassesCatalogue) => {
                (profile.steps, profile.workload.keys) = (StepWeights::of([(FaultKind::LostDisk, 1)]), 20);
            }
            Bug::Protocol(ProtocolBug::AckBeforeDurable) | Bug::Storage(StorageBug::SkipSync) => {
                profile.steps = StepWeights::of([(FaultKind::CrashAll, 1)]);
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.disk.kept = Permille(0);
            }
            Bug::Protocol(ProtocolBug::AckOneShort) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3), (FaultKind::Crash, 1)]);
                profile.network.drop = Permille(150);
                profile.workload.default_level = Permille(1000);
            }
            Bug::Protocol(ProtocolBug::DotReuseAfterRestart) => {
                profile.steps = StepWeights::of([(FaultKind::Crash, 4), (FaultKind::CrashAll, 1)]);
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.disk.kept = Permille(0);
            }
            Bug::Protocol(ProtocolBug::StrangerAdmitted) => {
                profile.steps = StepWeights::of([(FaultKind::NewUsers, 1)]);
            }
            Bug::Protocol(ProtocolBug::ContextIgnored) => {
                profile.workload.lww = Permille(0);
                profile.workload.informed = Permille(900);
            }
            Bug::Protocol(ProtocolBug::MergeNotCommutative | ProtocolBug::PullOverwrites) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.workload.lww = Permille(300);
            }
            Bug::Protocol(ProtocolBug::DeadlineIgnored) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.network.held = Permille(300);
                profile.network.late_requests = Permille(50);
                profile.network.held_max = MILLI * 3000;
                profile.workload.stray = Permille(700);
                profile.workload.timeout = MILLI * 150;
            }
            Bug::Protocol(ProtocolBug::RetryIsNew) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3), (FaultKind::Crash, 1)]);
                profile.ask_registers();
            }
            Bug::Protocol(ProtocolBug::ListSkipsKeys) => profile.steps = StepWeights::default(),
            Bug::Protocol(ProtocolBug::CommandsOvertake) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 1), (FaultKind::NewView, 3)]);
                (profile.redis_clients, profile.loses_nothing, profile.workload.operations) = (4, true, 100);
            }
            Bug::Protocol(ProtocolBug::ExpiresEarly) => {
                profile.steps = StepWeights::default();
                (profile.workload.brief, profile.workload.ttl_max) = (Permille(700), MILLI * 500);
            }
            Bug::Protocol(ProtocolBug::RingReplacedEarly) => {
                (profile.shards, profile.joining) = (vec![1; 5], 2);
                profile.steps =
                    StepWeights::of([(FaultKind::NewRing, 4), (FaultKind::Partition, 2), (FaultKind::Crash, 1)]);
                profile.workload.default_level = Permille(1000);
                profile.workload.sloppy = Permille(0);
                profile.workload.keys = 6;
            }
            Bug::Protocol(ProtocolBug::KeeperForgetsItsPromise) => {
                profile.steps =
                    StepWeights::of([(FaultKind::NewView, 8), (FaultKind::NewRing, 4), (FaultKind::Partition, 2)]);
                profile.step_gap = MILLI * 20;
                profile.network.drop = Permille(150);
                profile.network.delay = Permille(300);
                profile.network.delay_max = MILLI * 900;
            }
            Bug::Storage(StorageBug::SkipCrc) => {
                profile.steps = StepWeights::of([(FaultKind::Crash, 3), (FaultKind::CrashAll, 1)]);
                profile.disk.kept = Permille(500);
                profile.disk.garbled = Permille(700);
                profile.disk.piece_bytes = 512;
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.workload.value_bytes_max = 700;
            }
            // Writes that only a minority holds for a while.
            Bug::Protocol(ProtocolBug::NoWriteBack) => {
                (profile.steps, profile.has_watchers) = (StepWeights::of([(FaultKind::Partition, 1)]), true);
                (profile.network.drop, profile.workload.pause) = (Permille(200), MILLI * 200);
            }
            Bug::Protocol(ProtocolBug::NoReset) => {
                profile.follow_rare_writes([(FaultKind::Stall, 1)]);
                (profile.sweep_interval, profile.workload.deletes) = (MILLI * 50, Permille(500));
            }
            Bug::Protocol(ProtocolBug::FloorIgnored) => {
                profile.cover_often([]);
                (profile.network.delay, profile.network.delay_max) = (Permille(150), MILLI * 400);
                profile.network.reorder = Permille(500);
            }
            Bug::Protocol(ProtocolBug::FillCursorAtLogEnd) => profile.fill_often([]),
            Bug::Protocol(ProtocolBug::InheritedCursorsLate) => profile.cover_often([]),
            // They have scenarios, or are planted elsewhere.
            Bug::Protocol(_) | Bug::Storage(_) => {}
        }
        profile
    }
}

impl Profile {
    /// Many moves among five nodes, with many keys in memtables and in runs, and with these further `faults`.
    fn fill_often<const N: usize>(&mut self, faults: [(FaultKind, u16); N]) {
        (self.shards, self.joining, self.has_old_peers) = (vec![1; 5], 2, false);
        self.steps = StepWeights::of(faults);
        self.steps.set(FaultKind::NewRing, 4);
        (self.workload.keys, self.workload.operations, self.workload.value_bytes_max) = (30, 400, 4000);
        (self.workload.writes, self.workload.pause) = (Permille(900), MILLI * 40);
        (self.workload.lww, self.workload.informed) = (Permille(300), Permille(500));
    }
}
