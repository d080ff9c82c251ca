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
    pub const ALL: [Bug; 42] = [
        Bug::Protocol(ProtocolBug::AckBeforeDurable),
        Bug::Protocol(ProtocolBug::CopyServedBeforeDurable),
        Bug::Protocol(ProtocolBug::AckOneShort),
        Bug::Protocol(ProtocolBug::DotReuseAfterRestart),
        Bug::Protocol(ProtocolBug::HlcBackwards),
        Bug::Protocol(ProtocolBug::ContextIgnored),
        Bug::Protocol(ProtocolBug::MergeNotCommutative),
        Bug::Protocol(ProtocolBug::DeadlineIgnored),
        Bug::Protocol(ProtocolBug::PullOverwrites),
        Bug::Protocol(ProtocolBug::RetryIsNew),
        Bug::Protocol(ProtocolBug::ListSkipsKeys),
        Bug::Protocol(ProtocolBug::CommandsOvertake),
        Bug::Protocol(ProtocolBug::MissedChangeForgotten),
        Bug::Protocol(ProtocolBug::ExpiresEarly),
        Bug::Protocol(ProtocolBug::RingReplacedEarly),
        Bug::Protocol(ProtocolBug::KeeperForgetsItsPromise),
        Bug::Protocol(ProtocolBug::GoneAtFirstSweep),
        Bug::Protocol(ProtocolBug::RetimeForgetsOrder),
        Bug::Protocol(ProtocolBug::StrangerAdmitted),
        Bug::Protocol(ProtocolBug::MissingQuorumUnreported),
        Bug::Protocol(ProtocolBug::NoWriteBack),
        Bug::Protocol(ProtocolBug::NoReset),
        Bug::Protocol(ProtocolBug::NoHedge),
        Bug::Protocol(ProtocolBug::StoppingPeerStillChosen),
        Bug::Protocol(ProtocolBug::QuotaForEachNode),
        Bug::Protocol(ProtocolBug::FloorIgnored),
        Bug::Storage(StorageBug::SkipSync),
        Bug::Storage(StorageBug::SkipCrc),
        Bug::Storage(StorageBug::PurgeUncoversOlder),
        Bug::Storage(StorageBug::FillBypassesCatalogue),
        Bug::Protocol(ProtocolBug::FillCursorAtLogEnd),
        Bug::Protocol(ProtocolBug::InheritedCursorsLate),
        Bug::Protocol(ProtocolBug::WriteKeepsLeaf),
        Bug::Protocol(ProtocolBug::ChangesDiscarded),
        Bug::Protocol(ProtocolBug::ComparisonStartsOver),
        Bug::Protocol(ProtocolBug::FailedCopyCounts),
        Bug::Protocol(ProtocolBug::CopyHasNoWindow),
        Bug::Protocol(ProtocolBug::ReplacedPrimaryWrites),
        Bug::Protocol(ProtocolBug::RejoinTrustsAbsence),
        Bug::Protocol(ProtocolBug::TermUnreported),
        Bug::Protocol(ProtocolBug::IncompleteCopyBackedUp),
        Bug::Protocol(ProtocolBug::ExpiredValuesKept),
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
        if let Bug::Protocol(ProtocolBug::RetimeForgetsOrder) = self {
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
            Bug::Protocol(
                ProtocolBug::ReplacedPrimaryWrites | ProtocolBug::RejoinTrustsAbsence | ProtocolBug::TermUnreported,
            ) => Some(SiteScenario::ReturningPrimary),
            Bug::Protocol(ProtocolBug::ExpiredValuesKept) => Some(SiteScenario::ExpiringValues),
            _ => None,
        }
    }

    fn copy_scenario(self) -> Option<CopyScenario> {
        match self {
            Bug::Protocol(ProtocolBug::CopyHasNoWindow) => Some(CopyScenario::ManyShards),
            _ => None,
        }
    }

    fn needs_two_sites(self) -> bool {
        matches!(self, Bug::Protocol(ProtocolBug::FailedCopyCounts | ProtocolBug::IncompleteCopyBackedUp))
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
            Bug::Protocol(ProtocolBug::ExpiredValuesKept) => violation.checker == "trims",
            Bug::Protocol(ProtocolBug::DeadlineIgnored) => violation.checker == "deadlines",
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => violation.checker == "in_sync",
            Bug::Protocol(ProtocolBug::NoWriteBack) => violation.checker == "watch",
            Bug::Protocol(ProtocolBug::NoReset) => violation.checker == "feed",
            Bug::Protocol(ProtocolBug::FloorIgnored) => violation.checker == "shortcuts",
            Bug::Protocol(ProtocolBug::ComparisonStartsOver) => violation.checker == "progress",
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
