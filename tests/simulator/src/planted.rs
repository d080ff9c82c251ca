//! Tests the checkers: known bugs are planted one by one, and each must be found.
//!
//! Each bug has a mix of faults that can trigger it. The same seeds also run without the bug and must pass, because a
//! checker that always fails proves nothing.

mod profiles;
mod scenarios;

use rondo_protocol::planted::{self as protocol, Planted as ProtocolBug};
use rondo_storage::planted::{self as storage, StorageBug};

use crate::availability;
use crate::checkers::Violation;
use crate::objective::{self, Scale};
use crate::scenario::Scenario;
use crate::simulation::{self, Report};
use crate::sites::backlog::CopyScenario;
use crate::sites::{self, SiteScenario};

/// Seeds tried before a bug counts as escaped.
pub const SEEDS_MAX: u64 = 300;

/// A bug that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    Protocol(ProtocolBug),
    Storage(StorageBug),
}

/// The result of a search for a planted bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Detection {
    /// A checker has found it in the last of these seeds.
    Caught { seeds: u64, violation: Violation },
    /// No checker did.
    Escaped { seeds: u64 },
    /// A checker has failed without the bug.
    FalseAlarm { seed: u64, violation: Violation },
}

impl Bug {
    pub const ALL: [Bug; 173] = [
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
        Bug::Protocol(ProtocolBug::MoveIgnoresReserve),
        Bug::Protocol(ProtocolBug::PausedMoveStopsSweeps),
        Bug::Protocol(ProtocolBug::FullDiskBlocksMove),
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
        Bug::Protocol(ProtocolBug::SweepTrustsOneClock),
        Bug::Protocol(ProtocolBug::ClockStepIsBelieved),
        Bug::Protocol(ProtocolBug::QueueTakenForOffset),
        Bug::Protocol(ProtocolBug::RetractedSweepBinds),
        Bug::Protocol(ProtocolBug::RewoundClockWritesBlindly),
        Bug::Protocol(ProtocolBug::RetimeForgetsOrder),
        Bug::Protocol(ProtocolBug::WriteLacksCorrectionMark),
        Bug::Protocol(ProtocolBug::CorrectionNotStored),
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
        Bug::Protocol(ProtocolBug::WriteWaitsForOwnDisk),
        Bug::Protocol(ProtocolBug::StoppingPeerStillChosen),
        Bug::Protocol(ProtocolBug::NewEpochFailsPut),
        Bug::Protocol(ProtocolBug::NoFlowControl),
        Bug::Protocol(ProtocolBug::NoReplicaLeftBehind),
        Bug::Protocol(ProtocolBug::LeftBehindWithoutNotice),
        Bug::Protocol(ProtocolBug::NoShedding),
        Bug::Protocol(ProtocolBug::EqualShares),
        Bug::Protocol(ProtocolBug::NoFairShare),
        Bug::Protocol(ProtocolBug::NoBulkShare),
        Bug::Protocol(ProtocolBug::BusyDiskIsBypassed),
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
        Bug::Protocol(ProtocolBug::FillCursorAtLogEnd),
        Bug::Protocol(ProtocolBug::RejectedRecordsIgnored),
        Bug::Protocol(ProtocolBug::MemtableHidesFill),
        Bug::Protocol(ProtocolBug::InheritedCursorsLate),
        Bug::Protocol(ProtocolBug::WriteKeepsLeaf),
        Bug::Protocol(ProtocolBug::ChangesDiscarded),
        Bug::Protocol(ProtocolBug::BaseTakenUnmerged),
        Bug::Protocol(ProtocolBug::SplitForgetsHalf),
        Bug::Protocol(ProtocolBug::OldEpochServedAfterSplit),
        Bug::Protocol(ProtocolBug::FillCursorSavedFirst),
        Bug::Protocol(ProtocolBug::FillSpansSweeps),
        Bug::Protocol(ProtocolBug::ComparisonStartsOver),
        Bug::Protocol(ProtocolBug::HintsReadNeighbours),
        Bug::Protocol(ProtocolBug::LatePageEndsFill),
        Bug::Protocol(ProtocolBug::LatePageSentAgain),
        Bug::Protocol(ProtocolBug::RefusedObjectStopsPull),
        Bug::Storage(StorageBug::OmissionUnreported),
        Bug::Storage(StorageBug::HiddenKeysUnreported),
        Bug::Protocol(ProtocolBug::MarksIgnored),
        Bug::Protocol(ProtocolBug::ClaimNeedsNoMajority),
        Bug::Protocol(ProtocolBug::CursorBeforeCopies),
        Bug::Protocol(ProtocolBug::FailedCopyCounts),
        Bug::Protocol(ProtocolBug::CopyStaysHidden),
        Bug::Protocol(ProtocolBug::CursorOutlivesCopy),
        Bug::Protocol(ProtocolBug::FirstCopyUnsaved),
        Bug::Protocol(ProtocolBug::CopyHasNoWindow),
        Bug::Protocol(ProtocolBug::ExpiredStandbyFollows),
        Bug::Protocol(ProtocolBug::KeyspaceIdsIgnored),
        Bug::Protocol(ProtocolBug::RecoveredStandbyFollows),
        Bug::Protocol(ProtocolBug::StandbyKeepsUsers),
        Bug::Protocol(ProtocolBug::SwitchBeforeDrained),
        Bug::Protocol(ProtocolBug::TakeoverLacksMargin),
        Bug::Protocol(ProtocolBug::TakeoverKeepsBallots),
        Bug::Protocol(ProtocolBug::CopyNeedsNoLease),
        Bug::Protocol(ProtocolBug::ReplacedPrimaryWrites),
        Bug::Protocol(ProtocolBug::WrongClockDelaysTerm),
        Bug::Protocol(ProtocolBug::DeferredObjectForgotten),
        Bug::Protocol(ProtocolBug::RejoinTrustsAbsence),
        Bug::Protocol(ProtocolBug::TermUnreported),
        Bug::Protocol(ProtocolBug::IncompleteCopyBackedUp),
        Bug::Protocol(ProtocolBug::ExpiredValuesKept),
        Bug::Protocol(ProtocolBug::TrimTrustsOneMoment),
    ];

    /// The bugs that no seed searches for. A file in `failures` or a test of repair shows each.
    const OF_SCENARIO_FILES: [Bug; 6] = [
        Bug::Protocol(ProtocolBug::OutdatedPageCached),
        Bug::Protocol(ProtocolBug::OldPieceCredited),
        Bug::Protocol(ProtocolBug::FormerCursorProves),
        Bug::Protocol(ProtocolBug::FirstContactSkipped),
        Bug::Protocol(ProtocolBug::ChangesDiscarded),
        Bug::Storage(StorageBug::WriteKeepsCacheEntry),
    ];

    pub fn name(self) -> String {
        match self {
            Bug::Protocol(bug) => format!("{bug:?}"),
            Bug::Storage(bug) => format!("{bug:?}"),
        }
    }

    /// Plays one seed of the bug's mix. It does not plant the bug.
    pub fn run(self, seed: u64, trace: bool) -> Report {
        if let Some(event) = self.event() {
            return objective::run(event, Scale::QUICK, seed).1;
        }
        if let Some(fault) = self.node_fault() {
            return availability::run(Some(fault), seed, trace);
        }
        if let Some(scenario) = self.site_scenario() {
            return sites::run_calm(seed, scenario);
        }
        if let Some(scenario) = self.copy_scenario() {
            return scenario.run(seed, trace);
        }
        if self.needs_two_sites() {
            return sites::run(seed, trace);
        }
        if let Bug::Protocol(
            ProtocolBug::RetimeForgetsOrder | ProtocolBug::WriteLacksCorrectionMark | ProtocolBug::CorrectionNotStored,
        ) = self
        {
            return crate::retiming::run(seed, trace);
        }
        match self.scenario().map(Scenario::parse) {
            Some(Ok(scenario)) => scenario.play(seed, trace),
            Some(Err(what)) => panic!("{}: {what}", self.name()),
            None => simulation::run(self.profile(seed), seed, trace),
        }
    }

    fn site_scenario(self) -> Option<SiteScenario> {
        match self {
            Bug::Protocol(ProtocolBug::ExpiredStandbyFollows) => Some(SiteScenario::LongOutage),
            Bug::Protocol(ProtocolBug::CopyStaysHidden) => Some(SiteScenario::InterruptedCopy),
            Bug::Protocol(ProtocolBug::KeyspaceIdsIgnored) => Some(SiteScenario::UnseenRenewal),
            Bug::Protocol(ProtocolBug::RecoveredStandbyFollows) => Some(SiteScenario::LostCopies),
            Bug::Protocol(ProtocolBug::StandbyKeepsUsers) => Some(SiteScenario::RemovedUser),
            Bug::Protocol(ProtocolBug::CopyNeedsNoLease) => Some(SiteScenario::UnheardPromotion),
            Bug::Protocol(
                ProtocolBug::ReplacedPrimaryWrites | ProtocolBug::RejoinTrustsAbsence | ProtocolBug::TermUnreported,
            ) => Some(SiteScenario::ReturningPrimary),
            Bug::Protocol(ProtocolBug::WrongClockDelaysTerm) => Some(SiteScenario::WrongKeeperClock),
            Bug::Protocol(ProtocolBug::DeferredObjectForgotten) => Some(SiteScenario::FutureWrites),
            Bug::Protocol(ProtocolBug::ExpiredValuesKept) => Some(SiteScenario::ExpiringValues),
            Bug::Protocol(ProtocolBug::TrimTrustsOneMoment) => Some(SiteScenario::JumpBesideExpiry),
            _ => None,
        }
    }

    fn copy_scenario(self) -> Option<CopyScenario> {
        match self {
            Bug::Protocol(ProtocolBug::CopyHasNoWindow) => Some(CopyScenario::ManyShards),
            Bug::Protocol(ProtocolBug::CursorOutlivesCopy) => Some(CopyScenario::AbsentMember),
            Bug::Protocol(ProtocolBug::FirstCopyUnsaved) => Some(CopyScenario::Restarts),
            _ => None,
        }
    }

    fn needs_two_sites(self) -> bool {
        matches!(
            self,
            Bug::Protocol(
                ProtocolBug::MarksIgnored
                    | ProtocolBug::ClaimNeedsNoMajority
                    | ProtocolBug::CursorBeforeCopies
                    | ProtocolBug::FailedCopyCounts
                    | ProtocolBug::SwitchBeforeDrained
                    | ProtocolBug::TakeoverLacksMargin
                    | ProtocolBug::TakeoverKeepsBallots
                    | ProtocolBug::IncompleteCopyBackedUp
            )
        )
    }

    /// Looks for the bug in one seed after another.
    pub fn detect(self, seeds_max: u64) -> Detection {
        for seed in 0..seeds_max {
            let clean = self.run(seed, false);
            if let Some(violation) = clean.violation {
                return Detection::FalseAlarm { seed, violation };
            }
            let found =
                Bug::with(Some(self), || self.run(seed, false)).violation.filter(|violation| self.is_for(violation));
            if let Some(violation) = found {
                return Detection::Caught { seeds: seed + 1, violation };
            }
        }
        Detection::Escaped { seeds: seeds_max }
    }

    /// True if the checker of `violation` counts for this bug. For most bugs any checker does, because several see the harm.
    fn is_for(self, violation: &Violation) -> bool {
        match self {
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => violation.checker == "shown",
            Bug::Protocol(ProtocolBug::RejoinTrustsAbsence) => violation.checker == "rejoin",
            Bug::Protocol(ProtocolBug::WriteKeepsLeaf) => violation.checker == "self-checks",
            Bug::Protocol(ProtocolBug::TermUnreported) => violation.checker == "following",
            Bug::Protocol(ProtocolBug::IncompleteCopyBackedUp) => violation.checker == "standby-backup",
            Bug::Protocol(ProtocolBug::ExpiredValuesKept | ProtocolBug::TrimTrustsOneMoment) => {
                violation.checker == "trims"
            }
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
            Bug::Protocol(
                ProtocolBug::ComparisonStartsOver
                | ProtocolBug::HintsReadNeighbours
                | ProtocolBug::LatePageEndsFill
                | ProtocolBug::LatePageSentAgain
                | ProtocolBug::RefusedObjectStopsPull
                | ProtocolBug::QueueTakenForOffset,
            ) => violation.checker == "progress",
            Bug::Protocol(_) | Bug::Storage(_) => true,
        }
    }

    /// Calls `work` while `bug` is planted for this thread.
    pub fn with<T>(bug: Option<Bug>, work: impl FnOnce() -> T) -> T {
        match bug {
            Some(Bug::Protocol(bug)) => protocol::plant(Some(bug)),
            Some(Bug::Storage(bug)) => storage::plant(Some(bug)),
            None => {}
        }
        let outcome = work();
        protocol::plant(None);
        storage::plant(None);
        outcome
    }
}

impl core::str::FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Bug, String> {
        let mut known = Bug::ALL.into_iter().chain(Bug::OF_SCENARIO_FILES);
        known
            .find(|bug| bug.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| format!("no planted bug has the name {name}"))
    }
}
