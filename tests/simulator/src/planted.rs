//! Proof that the checkers bite: known bugs are planted one by one, and each must be found.
//!
//! Each bug comes with a mix that gives it room to do harm. The same seeds of the same mix are run without the bug too,
//! and must pass: a checker that barks at everything guards nothing.

use core::time::Duration;

use rondo_protocol::limits::SWEEP_INTERVAL;
use rondo_protocol::planted::{self as protocol, Planted as ProtocolBug};
use rondo_storage::planted::{self as storage, StorageBug};

use crate::checkers::Violation;
use crate::fault::FaultKind;
use crate::objective::{self, Event, Scale};
use crate::profile::{Profile, StepWeights};
use crate::random::{Permille, Random};
use crate::scenario::Scenario;
use crate::simulation::{self, Report};

/// Seeds tried before a bug counts as escaped.
pub const SEEDS_MAX: u64 = 300;
const MILLI: Duration = Duration::from_millis(1);

/// The scenario of this name.
macro_rules! story {
    ($name:literal) => {
        Some(include_str!(concat!("../scenarios/", $name, ".txt")))
    };
}

/// A bug that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    Protocol(ProtocolBug),
    Storage(StorageBug),
}

/// What came of looking for a planted bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hunt {
    /// A checker found it in the last of so many seeds.
    Caught { seeds: u64, violation: Violation },
    /// No checker did.
    Escaped { seeds: u64 },
    /// A checker complained without the bug.
    FalseAlarm { seed: u64, violation: Violation },
}

impl Bug {
    pub const ALL: [Bug; 116] = [
        Bug::Protocol(ProtocolBug::AckBeforeDurable),
        Bug::Protocol(ProtocolBug::CopyServedBeforeDurable),
        Bug::Protocol(ProtocolBug::AckOneShort),
        Bug::Protocol(ProtocolBug::DotReuseAfterRestart),
        Bug::Protocol(ProtocolBug::HlcBackwards),
        Bug::Protocol(ProtocolBug::ContextIgnored),
        Bug::Protocol(ProtocolBug::MergeNotCommutative),
        Bug::Protocol(ProtocolBug::StaleTicketAnswered),
        Bug::Protocol(ProtocolBug::DeadlineIgnored),
        Bug::Protocol(ProtocolBug::CoarseClock),
        Bug::Protocol(ProtocolBug::HintCountsAsStrict),
        Bug::Protocol(ProtocolBug::WoundedAnswers),
        Bug::Protocol(ProtocolBug::HealedAfterOne),
        Bug::Protocol(ProtocolBug::WoundedGivesNothing),
        Bug::Protocol(ProtocolBug::RefillOmitsKeys),
        Bug::Protocol(ProtocolBug::BusyWhileMemberIsDown),
        Bug::Protocol(ProtocolBug::SoleLossUnreported),
        Bug::Protocol(ProtocolBug::SoleLossMoves),
        Bug::Protocol(ProtocolBug::HintsGoEarly),
        Bug::Protocol(ProtocolBug::PulledBeforeSync),
        Bug::Protocol(ProtocolBug::FilledBeforeStored),
        Bug::Protocol(ProtocolBug::FallbackForgetsItsDots),
        Bug::Protocol(ProtocolBug::PullOverwrites),
        Bug::Protocol(ProtocolBug::CursorOutlivesWound),
        Bug::Protocol(ProtocolBug::CursorOutlivesFill),
        Bug::Protocol(ProtocolBug::CursorOutlivesRollback),
        Bug::Protocol(ProtocolBug::ReadJoinsLate),
        Bug::Protocol(ProtocolBug::BallotTwice),
        Bug::Protocol(ProtocolBug::NotAskedFirst),
        Bug::Protocol(ProtocolBug::RetryIsNew),
        Bug::Protocol(ProtocolBug::ForgottenIsNew),
        Bug::Protocol(ProtocolBug::EditMadeTwice),
        Bug::Protocol(ProtocolBug::ToldBeforeMajority),
        Bug::Protocol(ProtocolBug::ListSkipsKeys),
        Bug::Protocol(ProtocolBug::CommandsOvertake),
        Bug::Protocol(ProtocolBug::TransactionUnordered),
        Bug::Protocol(ProtocolBug::TransactionAbandoned),
        Bug::Protocol(ProtocolBug::WriteLeavesNoTrace),
        Bug::Protocol(ProtocolBug::ConflictForgotten),
        Bug::Protocol(ProtocolBug::ReadLeavesDoubt),
        Bug::Protocol(ProtocolBug::MissedChangeForgotten),
        Bug::Protocol(ProtocolBug::PromiseBeforeDurable),
        Bug::Protocol(ProtocolBug::CopyBreaksPromise),
        Bug::Protocol(ProtocolBug::RefusedCopyCounts),
        Bug::Protocol(ProtocolBug::ExpiredIsServed),
        Bug::Protocol(ProtocolBug::ExpiresEarly),
        Bug::Protocol(ProtocolBug::ExpiryNotAgreed),
        Bug::Protocol(ProtocolBug::RingReplacedEarly),
        Bug::Protocol(ProtocolBug::NextRingIgnored),
        Bug::Protocol(ProtocolBug::WoundedSourceCounts),
        Bug::Protocol(ProtocolBug::KeeperForgetsItsPromise),
        Bug::Protocol(ProtocolBug::GoneAtFirstSweep),
        Bug::Protocol(ProtocolBug::HintsHoldUpNoSweep),
        Bug::Protocol(ProtocolBug::DoubtIgnored),
        Bug::Protocol(ProtocolBug::StrangerAdmitted),
        Bug::Protocol(ProtocolBug::SecretsTold),
        Bug::Protocol(ProtocolBug::BoundIgnoresSlowDisk),
        Bug::Protocol(ProtocolBug::MissingQuorumUnreported),
        Bug::Protocol(ProtocolBug::PartitionUnreported),
        Bug::Protocol(ProtocolBug::TailOutlivesRestart),
        Bug::Protocol(ProtocolBug::GetAnywhere),
        Bug::Protocol(ProtocolBug::NoWriteBack),
        Bug::Protocol(ProtocolBug::WriteBackCountsReads),
        Bug::Protocol(ProtocolBug::CurrentAcrossEpochs),
        Bug::Protocol(ProtocolBug::FeedTailOutlivesRestart),
        Bug::Protocol(ProtocolBug::FillNeverNotifies),
        Bug::Protocol(ProtocolBug::WatermarkAtScanEnd),
        Bug::Protocol(ProtocolBug::CursorBeforeEvents),
        Bug::Protocol(ProtocolBug::CursorForgetsAbsent),
        Bug::Protocol(ProtocolBug::NoReset),
        Bug::Protocol(ProtocolBug::WatermarkNotDurable),
        Bug::Protocol(ProtocolBug::FeedCountsMembers),
        Bug::Protocol(ProtocolBug::ListingCursorBeforeEvents),
        Bug::Protocol(ProtocolBug::RestoreUnnoticed),
        Bug::Protocol(ProtocolBug::TailGapIgnored),
        Bug::Protocol(ProtocolBug::FeedTailGapIgnored),
        Bug::Protocol(ProtocolBug::NoHedge),
        Bug::Protocol(ProtocolBug::NewEpochFailsPut),
        Bug::Protocol(ProtocolBug::NoFlowControl),
        Bug::Protocol(ProtocolBug::NoReplicaLeftBehind),
        Bug::Protocol(ProtocolBug::LeftBehindWithoutNotice),
        Bug::Protocol(ProtocolBug::NoShedding),
        Bug::Protocol(ProtocolBug::EqualShares),
        Bug::Protocol(ProtocolBug::NoFairShare),
        Bug::Protocol(ProtocolBug::QuotaForEachNode),
        Bug::Protocol(ProtocolBug::DemandNotRelayed),
        Bug::Protocol(ProtocolBug::DemandOutlivesNode),
        Bug::Protocol(ProtocolBug::CursorTakenAtHedge),
        Bug::Protocol(ProtocolBug::CoverCountsWithoutOwnCopy),
        Bug::Protocol(ProtocolBug::CoverIgnoresLineage),
        Bug::Protocol(ProtocolBug::FloorIgnored),
        Bug::Protocol(ProtocolBug::FloorForgetsFill),
        Bug::Protocol(ProtocolBug::FloorForgetsRestart),
        Bug::Storage(StorageBug::TornTailAccepted),
        Bug::Storage(StorageBug::SkipSync),
        Bug::Storage(StorageBug::RetryFailedSync),
        Bug::Storage(StorageBug::SkipDirSync),
        Bug::Storage(StorageBug::SkipCrc),
        Bug::Storage(StorageBug::DropLogEarly),
        Bug::Storage(StorageBug::StaleReadCached),
        Bug::Storage(StorageBug::PassedRecordUnchecked),
        Bug::Storage(StorageBug::CutLeavesGap),
        Bug::Storage(StorageBug::PurgeUncoversOlder),
        Bug::Storage(StorageBug::InventoryIgnored),
        Bug::Storage(StorageBug::BackupSkipsFills),
        Bug::Storage(StorageBug::TornManifestAccepted),
        Bug::Storage(StorageBug::OutdatedFilterKept),
        Bug::Storage(StorageBug::KeptOutlivesObject),
        Bug::Storage(StorageBug::ReplacedIsExported),
        Bug::Storage(StorageBug::FillBypassesCatalogue),
        Bug::Storage(StorageBug::OutdatedCatalogueCounts),
        Bug::Storage(StorageBug::BackgroundUnpaced),
        Bug::Storage(StorageBug::YoungRunsSkipped),
        Bug::Storage(StorageBug::MergedRunLooksOld),
        Bug::Storage(StorageBug::MergeDropsDictionary),
        Bug::Storage(StorageBug::DigestOfCompressedBytes),
    ];

    pub fn name(self) -> String {
        match self {
            Bug::Protocol(bug) => format!("{bug:?}"),
            Bug::Storage(bug) => format!("{bug:?}"),
        }
    }

    /// The mix of a seed, with room for this bug to do harm.
    fn profile(self, seed: u64) -> Profile {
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
                // Only what was written to the sorted store can rot.
                profile.workload.value_bytes_max = 9000;
                profile.workload.keys = 6;
            }
            Bug::Protocol(
                ProtocolBug::BallotTwice
                | ProtocolBug::NotAskedFirst
                | ProtocolBug::RetryIsNew
                | ProtocolBug::ReadLeavesDoubt,
            ) => {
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
            // They have stories, or are planted elsewhere.
            Bug::Protocol(_) | Bug::Storage(_) => {}
        }
        profile
    }

    /// For races that chance seldom meets: the story in which the bug does harm.
    fn story(self) -> Option<&'static str> {
        match self {
            Bug::Protocol(ProtocolBug::WoundedAnswers | ProtocolBug::HealedAfterOne) => {
                story!("a_lost_disk_is_filled_by_the_others")
            }
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => {
                story!("a_read_shows_nothing_that_a_crash_takes_back")
            }
            Bug::Protocol(ProtocolBug::RefillOmitsKeys) => {
                story!("disks_that_are_lost_one_after_another_lose_no_write")
            }
            Bug::Protocol(ProtocolBug::BusyWhileMemberIsDown) => story!("status_promises_the_quorum_of_two_nodes"),
            Bug::Storage(StorageBug::InventoryIgnored) => story!("a_run_that_a_fill_wrote_is_missed_when_it_vanishes"),
            Bug::Protocol(ProtocolBug::SoleLossUnreported) => story!("status_knows_of_a_lost_only_copy"),
            Bug::Protocol(ProtocolBug::SoleLossMoves) => story!("a_lost_only_copy_moves_only_when_it_is_accepted"),
            Bug::Protocol(ProtocolBug::CursorOutlivesWound) => story!("a_wound_voids_the_cursors_of_its_replica"),
            Bug::Protocol(ProtocolBug::CursorOutlivesFill) => story!("a_fill_voids_the_cursors_of_other_replicas"),
            Bug::Protocol(ProtocolBug::CursorOutlivesRollback) => {
                story!("a_rollback_voids_the_cursors_of_other_replicas")
            }
            Bug::Protocol(ProtocolBug::CursorTakenAtHedge) => story!("a_hedge_carries_no_cursor"),
            Bug::Protocol(ProtocolBug::CoverCountsWithoutOwnCopy) => story!("a_covered_answer_needs_the_own_copy"),
            Bug::Protocol(ProtocolBug::CoverIgnoresLineage) => story!("a_void_cursor_covers_nothing"),
            Bug::Protocol(ProtocolBug::FloorForgetsFill) => story!("a_fill_raises_the_floor_for_overwrites"),
            Bug::Protocol(ProtocolBug::BoundIgnoresSlowDisk) => story!("one_slow_disk_delays_no_quorum"),
            Bug::Protocol(ProtocolBug::MissingQuorumUnreported) => story!("status_knows_the_quorum_of_the_next_ring"),
            Bug::Protocol(ProtocolBug::PartitionUnreported) => story!("status_knows_of_a_cut_link"),
            Bug::Protocol(ProtocolBug::HintsGoEarly) => story!("hints_stay_until_the_last_replica_has_them"),
            Bug::Protocol(ProtocolBug::PulledBeforeSync) => {
                story!("what_was_taken_over_is_on_disk_before_others_forget_it")
            }
            Bug::Protocol(ProtocolBug::FilledBeforeStored) => story!("what_fills_a_lost_disk_counts_when_it_is_on_it"),
            Bug::Protocol(ProtocolBug::FallbackForgetsItsDots) => story!("who_stands_in_twice_hides_nothing"),
            Bug::Protocol(ProtocolBug::HlcBackwards) => story!("a_clock_set_back_does_not_lose_against_its_own_past"),
            Bug::Protocol(ProtocolBug::PromiseBeforeDurable) => story!("a_promise_outlives_a_power_cut"),
            Bug::Protocol(ProtocolBug::CopyBreaksPromise) => story!("a_promise_is_kept_to_those_who_bring_copies"),
            Bug::Protocol(ProtocolBug::RefusedCopyCounts) => story!("a_copy_that_a_promise_refuses_is_agreed_on_anew"),
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => story!("who_misses_a_change_of_a_register_is_told"),
            Bug::Protocol(ProtocolBug::NextRingIgnored) => story!("a_write_waits_for_the_next_ring_too"),
            Bug::Protocol(ProtocolBug::WoundedSourceCounts) => story!("who_comes_is_filled_by_those_who_lack_nothing"),
            Bug::Protocol(ProtocolBug::CurrentAcrossEpochs) => story!("a_watch_with_an_old_topology_is_not_current"),
            Bug::Protocol(ProtocolBug::FillNeverNotifies) => story!("a_feed_gets_keys_that_came_in_bulk"),
            Bug::Protocol(ProtocolBug::CursorForgetsAbsent) => story!("a_cursor_remembers_members_that_are_behind"),
            Bug::Protocol(ProtocolBug::WatermarkNotDurable) => story!("a_cursor_survives_clocks_that_are_set_back"),
            Bug::Protocol(ProtocolBug::FeedCountsMembers) => story!("a_feed_lists_and_follows_while_a_rack_is_down"),
            Bug::Protocol(ProtocolBug::RestoreUnnoticed) => story!("a_feed_lists_again_after_a_restore"),
            Bug::Protocol(ProtocolBug::TailGapIgnored) => story!("a_watch_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::FeedTailGapIgnored) => story!("a_feed_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::GoneAtFirstSweep) => story!("one_sweep_forgets_no_delete"),
            Bug::Protocol(ProtocolBug::HintsHoldUpNoSweep) => {
                story!("nothing_deleted_goes_while_somebody_keeps_a_hint")
            }
            Bug::Protocol(ProtocolBug::DoubtIgnored) => story!("an_old_copy_of_a_directory_brings_nothing_back"),
            Bug::Storage(StorageBug::ReplacedIsExported) => story!("a_fill_brings_no_deleted_value_back"),
            Bug::Storage(StorageBug::RetryFailedSync) => story!("a_sync_that_failed_is_not_tried_again_and_believed"),
            Bug::Protocol(_) | Bug::Storage(_) => None,
        }
    }

    /// For bugs that cost time or availability: the event beside which the objective is missed.
    fn event(self) -> Option<Event> {
        let Bug::Protocol(bug) = self else {
            return (self == Bug::Storage(StorageBug::BackgroundUnpaced)).then_some(Event::Backup);
        };
        match bug {
            ProtocolBug::NoHedge => Some(Event::SlowDiskPlainClient),
            ProtocolBug::NewEpochFailsPut => Some(Event::Epochs),
            ProtocolBug::NoFlowControl => Some(Event::BulkLoad),
            ProtocolBug::NoReplicaLeftBehind | ProtocolBug::LeftBehindWithoutNotice => Some(Event::SickReplica),
            ProtocolBug::NoShedding => Some(Event::Overload),
            ProtocolBug::NoFairShare => Some(Event::Flood),
            ProtocolBug::EqualShares => Some(Event::WideFlood),
            ProtocolBug::QuotaForEachNode | ProtocolBug::DemandOutlivesNode => Some(Event::QuotaRestart),
            ProtocolBug::DemandNotRelayed => Some(Event::QuotaPartition),
            _ => None,
        }
    }

    fn run(self, seed: u64) -> Report {
        if let Some(event) = self.event() {
            return objective::run(event, Scale::QUICK, seed).1;
        }
        match self.story().map(Scenario::parse) {
            Some(Ok(story)) => story.play(seed, false),
            Some(Err(what)) => panic!("{}: {what}", self.name()),
            None => simulation::run(self.profile(seed), seed, false),
        }
    }

    /// Looks for the bug in one seed after another.
    pub fn hunt(self, seeds_max: u64) -> Hunt {
        for seed in 0..seeds_max {
            let sound = self.run(seed);
            if let Some(violation) = sound.violation {
                return Hunt::FalseAlarm { seed, violation };
            }
            let bitten = self.run_planted(seed).filter(|violation| self.is_for(violation));
            if let Some(violation) = bitten {
                return Hunt::Caught { seeds: seed + 1, violation };
            }
        }
        Hunt::Escaped { seeds: seeds_max }
    }

    /// Was it found by whom it was planted for? Most bugs do harm that several checkers see; who sees it first is chance.
    fn is_for(self, violation: &Violation) -> bool {
        match self {
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => violation.checker == "shown",
            Bug::Protocol(ProtocolBug::RefillOmitsKeys) => violation.checker == "acknowledged",
            Bug::Protocol(ProtocolBug::BusyWhileMemberIsDown) => violation.checker == "status",
            Bug::Protocol(ProtocolBug::SoleLossUnreported) => violation.checker == "status",
            Bug::Protocol(ProtocolBug::DeadlineIgnored) => violation.checker == "deadlines",
            Bug::Protocol(ProtocolBug::ExpiryNotAgreed) => violation.checker == "linearizable",
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => violation.checker == "in_sync",
            Bug::Protocol(
                ProtocolBug::TailOutlivesRestart
                | ProtocolBug::TailGapIgnored
                | ProtocolBug::GetAnywhere
                | ProtocolBug::NoWriteBack
                | ProtocolBug::WriteBackCountsReads
                | ProtocolBug::CurrentAcrossEpochs,
            ) => violation.checker == "watch",
            Bug::Protocol(
                ProtocolBug::FeedTailOutlivesRestart
                | ProtocolBug::FillNeverNotifies
                | ProtocolBug::WatermarkAtScanEnd
                | ProtocolBug::CursorBeforeEvents
                | ProtocolBug::CursorForgetsAbsent
                | ProtocolBug::WatermarkNotDurable
                | ProtocolBug::FeedCountsMembers
                | ProtocolBug::ListingCursorBeforeEvents
                | ProtocolBug::RestoreUnnoticed
                | ProtocolBug::FeedTailGapIgnored
                | ProtocolBug::NoReset,
            ) => violation.checker == "feed",
            Bug::Protocol(
                ProtocolBug::CursorTakenAtHedge
                | ProtocolBug::CoverCountsWithoutOwnCopy
                | ProtocolBug::CoverIgnoresLineage
                | ProtocolBug::FloorIgnored
                | ProtocolBug::FloorForgetsFill
                | ProtocolBug::FloorForgetsRestart,
            )
            | Bug::Storage(StorageBug::YoungRunsSkipped | StorageBug::MergedRunLooksOld) => {
                violation.checker == "shortcuts"
            }
            Bug::Protocol(_) | Bug::Storage(_) => true,
        }
    }

    /// Plants the bug for this thread.
    pub fn plant(self) {
        match self {
            Bug::Protocol(bug) => protocol::plant(Some(bug)),
            Bug::Storage(bug) => storage::plant(Some(bug)),
        }
    }

    /// Runs a seed with the bug planted.
    fn run_planted(self, seed: u64) -> Option<Violation> {
        self.plant();
        let report = self.run(seed);
        protocol::plant(None);
        storage::plant(None);
        report.violation
    }
}
