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
            Bug::Storage(
                StorageBug::StaleReadCached | StorageBug::PassedRecordUnchecked | StorageBug::CutLeavesGap,
            ) => {
                (profile.steps, profile.is_cold, profile.workload.keys) = (StepWeights::default(), true, 6);
                (profile.workload.default_level, profile.workload.value_bytes_max) = (Permille(0), 200);
            }
            Bug::Storage(StorageBug::PurgeUncoversOlder) => {
                (profile.steps, profile.is_cold, profile.workload.keys) = (StepWeights::default(), true, 6);
                (profile.sweep_interval, profile.workload.brief) = (MILLI * 50, Permille(400));
                (profile.workload.ttl_max, profile.workload.pause) = (MILLI * 100, MILLI * 400);
            }
            Bug::Storage(StorageBug::BackupSkipsFills) => profile.steps = StepWeights::of([(FaultKind::LostDisk, 1)]),
            // Enough keys that some are not written again after the fill.
            Bug::Storage(StorageBug::FillBypassesCatalogue) => {
                (profile.steps, profile.workload.keys) = (StepWeights::of([(FaultKind::LostDisk, 1)]), 20);
            }
            Bug::Protocol(ProtocolBug::AckBeforeDurable)
            | Bug::Storage(StorageBug::SkipSync | StorageBug::SkipDirSync) => {
                profile.steps = StepWeights::of([(FaultKind::CrashAll, 1)]);
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.disk.kept = Permille(0);
            }
            // Only values of some hundred bytes have a checksum beside them.
            Bug::Storage(StorageBug::KeptOutlivesObject) => {
                profile.steps = StepWeights::default();
                (profile.workload.default_level, profile.workload.value_bytes_max) = (Permille(0), 1000);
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
            Bug::Protocol(ProtocolBug::SecretsTold) => {
                profile.steps = StepWeights::of([(FaultKind::NewUsers, 1), (FaultKind::NewRing, 3)]);
            }
            Bug::Protocol(ProtocolBug::ContextIgnored) => {
                profile.workload.lww = Permille(0);
                profile.workload.informed = Permille(900);
            }
            Bug::Protocol(ProtocolBug::MergeNotCommutative | ProtocolBug::PullOverwrites) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.workload.lww = Permille(300);
            }
            Bug::Protocol(ProtocolBug::StaleTicketAnswered) => {
                profile.steps = StepWeights::of([(FaultKind::Stall, 1)]);
                profile.network.duplicate = Permille(200);
                profile.network.delay = Permille(300);
                profile.network.delay_max = MILLI * 900;
                profile.network.reorder = Permille(500);
                profile.workload.timeout = MILLI * 150;
                profile.workload.pause = MILLI * 2;
            }
            Bug::Protocol(ProtocolBug::CoarseClock) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.disk.latency = (MILLI / 20, MILLI / 10);
                profile.workload.default_level = Permille(0);
                profile.workload.lww = Permille(1000);
                profile.workload.writes = Permille(900);
                profile.workload.informed = Permille(0);
                profile.workload.pause = MILLI / 10;
            }
            Bug::Protocol(ProtocolBug::DeadlineIgnored) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.network.held = Permille(300);
                profile.network.late_requests = Permille(50);
                profile.network.held_max = MILLI * 3000;
                profile.workload.stray = Permille(700);
                profile.workload.timeout = MILLI * 150;
            }
            Bug::Protocol(ProtocolBug::HintCountsAsStrict) => {
                profile.shards = vec![1; 5];
                profile.steps = StepWeights::of([(FaultKind::Partition, 3), (FaultKind::Crash, 1)]);
                profile.workload.sloppy = Permille(0);
                profile.workload.stray = Permille(1000);
                profile.workload.default_level = Permille(1000);
            }
            Bug::Protocol(ProtocolBug::WoundedGivesNothing) => {
                profile.steps =
                    StepWeights::of([(FaultKind::LostDisk, 1), (FaultKind::Rot, 3), (FaultKind::Partition, 2)]);
                profile.workload.default_level = Permille(1000);
                // Only what was written to the sorted store can become corrupt.
                profile.workload.value_bytes_max = 9000;
                profile.workload.keys = 6;
            }
            Bug::Protocol(ProtocolBug::NotAskedFirst | ProtocolBug::RetryIsNew | ProtocolBug::ReadLeavesDoubt) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3), (FaultKind::Crash, 1)]);
                profile.ask_registers();
            }
            Bug::Protocol(ProtocolBug::ListSkipsKeys) => profile.steps = StepWeights::default(),
            Bug::Protocol(
                ProtocolBug::CommandsOvertake
                | ProtocolBug::TransactionUnordered
                | ProtocolBug::TransactionAbandoned
                | ProtocolBug::WriteLeavesNoTrace,
            ) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 1), (FaultKind::NewView, 3)]);
                (profile.redis_clients, profile.loses_nothing, profile.workload.operations) = (4, true, 100);
            }
            // Changes are made together only if several wait at one coordinator.
            Bug::Protocol(ProtocolBug::ToldBeforeMajority) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3), (FaultKind::Crash, 1)]);
                profile.ask_registers();
                (profile.registers.clients, profile.registers.operations) = (8, 200);
                profile.registers.edits = Permille(0);
            }
            Bug::Protocol(ProtocolBug::EditMadeTwice) => {
                profile.steps = StepWeights::of([(FaultKind::Partition, 3)]);
                profile.ask_registers();
                profile.registers.edits = Permille(900);
            }
            Bug::Protocol(ProtocolBug::ForgottenIsNew) => {
                profile.steps = StepWeights::default();
                profile.ask_registers();
                (profile.registers.clients, profile.registers.operations) = (8, 250);
                (profile.registers.new_sessions, profile.registers.late) = (Permille(1000), Permille(500));
                profile.network.delay = Permille(0);
            }
            // Its client must have asked for something else, under another name, before a try comes that was late.
            Bug::Protocol(ProtocolBug::ConflictForgotten) => {
                profile.steps = StepWeights::default();
                profile.ask_registers();
                (profile.registers.clients, profile.registers.operations) = (6, 120);
                (profile.registers.new_sessions, profile.registers.late) = (Permille(1000), Permille(500));
            }
            Bug::Protocol(ProtocolBug::ExpiredIsServed | ProtocolBug::ExpiresEarly) => {
                profile.steps = StepWeights::default();
                (profile.workload.brief, profile.workload.ttl_max) = (Permille(700), MILLI * 500);
            }
            Bug::Protocol(ProtocolBug::ExpiryNotAgreed) => {
                profile.steps = StepWeights::default();
                profile.ask_registers();
                (profile.clock_skew, profile.registers.brief) = (MILLI * 240, Permille(700));
            }
            Bug::Protocol(ProtocolBug::ReadJoinsLate) => {
                profile.steps = StepWeights::default();
                // Everybody reads one key, again and again.
                let workload = &mut profile.workload;
                (workload.clients, workload.operations, workload.keys) = (24, 1500, 1);
                (workload.writes, workload.sloppy, workload.default_level) =
                    (Permille(150), Permille(0), Permille(1000));
                workload.pause = MILLI / 10;
            }
            Bug::Protocol(ProtocolBug::RingReplacedEarly) => {
                (profile.shards, profile.joining) = (vec![1; 5], 2);
                profile.steps =
                    StepWeights::of([(FaultKind::NewRing, 4), (FaultKind::Partition, 2), (FaultKind::Crash, 1)]);
                profile.workload.default_level = Permille(1000);
                profile.workload.sloppy = Permille(0);
                profile.workload.keys = 6;
            }
            Bug::Protocol(ProtocolBug::KeeperForgetsItsPromise | ProtocolBug::ProposerIgnoresOthers) => {
                profile.steps =
                    StepWeights::of([(FaultKind::NewView, 8), (FaultKind::NewRing, 4), (FaultKind::Partition, 2)]);
                profile.step_gap = MILLI * 20;
                profile.network.drop = Permille(150);
                profile.network.delay = Permille(300);
                profile.network.delay_max = MILLI * 900;
            }
            Bug::Storage(StorageBug::DropLogEarly | StorageBug::TornManifestAccepted) => {
                profile.steps = StepWeights::of([(FaultKind::CrashAll, 1)]);
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.disk.kept = Permille(0);
                profile.workload.value_bytes_max = 4000;
                // Enough keys to fill a memtable: a checkpoint has to come.
                profile.workload.keys = 150;
                profile.workload.writes = Permille(900);
                profile.workload.operations = 500;
            }
            Bug::Storage(StorageBug::OutdatedFilterKept | StorageBug::OutdatedCatalogueCounts) => {
                profile.steps = StepWeights::of([(FaultKind::Crash, 1)]);
                // Enough large values that keys leave memtable and cache.
                profile.workload.value_bytes_max = 4000;
                profile.workload.keys = 60;
                profile.workload.operations = 500;
            }
            Bug::Storage(StorageBug::TornTailAccepted | StorageBug::SkipCrc) => {
                profile.steps = StepWeights::of([(FaultKind::Crash, 3), (FaultKind::CrashAll, 1)]);
                profile.disk.kept = Permille(500);
                profile.disk.garbled = Permille(700);
                profile.disk.piece_bytes = 512;
                profile.disk.latency = (MILLI, MILLI * 8);
                profile.workload.value_bytes_max = 700;
            }
            Bug::Protocol(ProtocolBug::TailOutlivesRestart) => {
                (profile.steps, profile.has_watchers) = (StepWeights::of([(FaultKind::CrashAll, 1)]), true);
                (profile.step_gap, profile.workload.pause) = (MILLI * 3000, MILLI * 200);
            }
            // Writes that only a minority holds for a while.
            Bug::Protocol(ProtocolBug::GetAnywhere | ProtocolBug::NoWriteBack | ProtocolBug::WriteBackCountsReads) => {
                (profile.steps, profile.has_watchers) = (StepWeights::of([(FaultKind::Partition, 1)]), true);
                (profile.network.drop, profile.workload.pause) = (Permille(200), MILLI * 200);
            }
            Bug::Protocol(ProtocolBug::FeedTailOutlivesRestart) => {
                profile.follow_rare_writes([(FaultKind::CrashAll, 1)])
            }
            // Scans of several pages, with writes between them.
            Bug::Protocol(ProtocolBug::WatermarkAtScanEnd) => {
                profile.follow_rare_writes([(FaultKind::Stall, 1)]);
                profile.shards.fill(1);
                (profile.workload.keys, profile.workload.pause, profile.workload.operations) = (150, MILLI * 60, 1200);
                (profile.workload.writes, profile.workload.lww) = (Permille(1000), Permille(1000));
            }
            Bug::Protocol(ProtocolBug::CursorBeforeEvents) => profile.follow_rare_writes([(FaultKind::Partition, 1)]),
            // Listings of several pages, of keys that are never deleted.
            Bug::Protocol(ProtocolBug::ListingCursorBeforeEvents) => {
                profile.follow_rare_writes([(FaultKind::Stall, 1)]);
                profile.shards.fill(1);
                (profile.workload.keys, profile.workload.pause, profile.workload.operations) = (40, MILLI * 900, 250);
                (profile.workload.writes, profile.workload.lww) = (Permille(1000), Permille(1000));
                (profile.workload.deletes, profile.workload.brief) = (Permille(0), Permille(0));
                (profile.workload.default_level, profile.workload.sloppy) = (Permille(1000), Permille(0));
                (profile.workload.value_bytes_max, profile.registers.operations) = (32, 0);
            }
            Bug::Protocol(ProtocolBug::NoReset) => {
                profile.follow_rare_writes([(FaultKind::Stall, 1)]);
                (profile.sweep_interval, profile.workload.deletes) = (MILLI * 50, Permille(500));
            }
            Bug::Storage(StorageBug::YoungRunsSkipped | StorageBug::MergedRunLooksOld) => profile.cover_often([]),
            Bug::Protocol(ProtocolBug::FloorForgetsRestart) => profile.cover_often([(FaultKind::Crash, 1)]),
            Bug::Protocol(ProtocolBug::FloorIgnored) => {
                profile.cover_often([]);
                (profile.network.delay, profile.network.delay_max) = (Permille(150), MILLI * 400);
                profile.network.reorder = Permille(500);
            }
            Bug::Storage(StorageBug::MergeDropsDictionary | StorageBug::DigestOfCompressedBytes) => {
                (profile.steps, profile.is_cold, profile.compresses) = (StepWeights::default(), true, true);
                (profile.workload.keys, profile.workload.value_bytes_max) = (20, 700);
            }
            Bug::Protocol(ProtocolBug::FillCursorAtLogEnd | ProtocolBug::MemtableHidesFill)
            | Bug::Storage(StorageBug::HiddenKeysUnreported) => profile.fill_often([]),
            Bug::Protocol(ProtocolBug::RejectedRecordsIgnored) => {
                profile.fill_often([(FaultKind::ClockJump, 4)]);
                profile.clock_jump = MILLI * 3000;
            }
            Bug::Protocol(ProtocolBug::InheritedCursorsLate) => profile.cover_often([]),
            Bug::Protocol(ProtocolBug::OldEpochServedAfterSplit) => {
                profile.fill_often([]);
                (profile.shards, profile.pull_gap) = (vec![2; 5], Some(MILLI * 20));
            }
            Bug::Protocol(ProtocolBug::FilledBeforeStored) => profile.fill_often([(FaultKind::LostDisk, 4)]),
            Bug::Storage(StorageBug::OmissionUnreported) => profile.fill_often([(FaultKind::Rot, 6)]),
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
