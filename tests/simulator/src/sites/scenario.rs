//! Scenarios that random faults seldom produce. Each replaces the operator's commands and the link's outages.

use core::time::Duration;

use rondo_protocol::now::Instant;

use super::link::Outage;
use super::plan::{OperatorCommand, SiteScenario};
use super::{FAULT_TIME, Sites};
use crate::fault::{DiskMode, Fault, Seat};
use crate::random::Permille;

/// A step of the wall clocks of the first `nodes` nodes of a site.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockStep {
    pub(super) at: Instant,
    pub(super) site: usize,
    pub(super) nodes: usize,
    pub(super) millis: i64,
}

impl SiteScenario {
    pub(super) fn arrange(self, sites: &mut Sites) {
        let at = |seconds| Instant(0) + Duration::from_secs(seconds);
        let (hold_seconds, down_from, script) = match self {
            SiteScenario::LongOutage => (1, Some(4), Vec::new()),
            SiteScenario::UnseenRenewal => {
                (3600, Some(9), [13, 10, 2].map(|time| (at(time), OperatorCommand::RenewKeyspace)).into())
            }
            SiteScenario::UnheardPromotion => {
                (3600, None, vec![(at(7), OperatorCommand::Promote(sites.random.index(3)))])
            }
            SiteScenario::LostCopies => {
                let standby = &mut sites.worlds[1];
                let keepers = standby.cluster.founded().keepers();
                let most = &keepers[..=keepers.len() / 2];
                for node in standby.cluster.seats() {
                    if !most.contains(&standby.cluster.id(node)) {
                        standby.plan_fault(at(5), Fault::Disk { node, mode: DiskMode::Full });
                    }
                }
                standby.plan_fault(at(11), Fault::LoseKeepers);
                (3600, None, Vec::new())
            }
            SiteScenario::RemovedUser => {
                sites.worlds[0].plan_fault(at(3), Fault::ChangeUsers);
                sites.worlds[0].plan_fault(at(11), Fault::ChangeUsers);
                (3600, Some(10), Vec::new())
            }
            SiteScenario::ReturningPrimary => {
                sites.link.asks_standbys = true;
                (3600, Some(5), vec![(at(8), OperatorCommand::Promote(usize::MAX))])
            }
            SiteScenario::WrongKeeperClock => {
                sites.clock_steps = ClockStep::there_and_back((at(4), at(5)), (1, 1), 86_400_000);
                (3600, None, vec![(at(9), OperatorCommand::Promote(usize::MAX))])
            }
            SiteScenario::FutureWrites => {
                let (from, until, millis) = (at(5), at(8), 30_000);
                sites.clock_steps = ClockStep::there_and_back((from, until), (0, usize::MAX), millis);
                if sites.worlds[0].profile.sweep_interval <= until - from {
                    sites.lasting_jump = Duration::from_millis(millis.unsigned_abs());
                }
                (3600, None, Vec::new())
            }
            SiteScenario::LoneStartInFuture => {
                sites.clock_steps = ClockStep::there_and_back((at(5), at(12)), (0, 1), 86_400_000);
                let primary = &mut sites.worlds[0];
                let members = primary.cluster.members();
                primary.plan_fault(at(4), Fault::Crash { nodes: members.clone() });
                primary.plan_fault(at(6), Fault::Start { nodes: vec![Seat(0)] });
                primary.plan_fault(at(11), Fault::Crash { nodes: vec![Seat(0)] });
                primary.plan_fault(at(13), Fault::Start { nodes: members });
                (3600, None, Vec::new())
            }
            SiteScenario::InterruptedCopy => (3600, None, Vec::new()),
            SiteScenario::ExpiringValues | SiteScenario::JumpBesideExpiry => {
                sites.writes.expiring = Permille(700);
                if self == SiteScenario::JumpBesideExpiry {
                    let times = (at(9), at(9) + Duration::from_millis(800));
                    sites.clock_steps = ClockStep::there_and_back(times, (0, usize::MAX), 10_000);
                }
                (3600, Some(3), Vec::new())
            }
        };
        let outage = down_from.map(|from| Outage { from: at(from), until: Instant(0) + FAULT_TIME, nodes: u64::MAX });
        sites.link.outages = outage.into_iter().collect();
        let operator = &mut sites.operator;
        (operator.script, operator.hold_seconds, operator.follow_at) = (script, hold_seconds, Instant(0));
        // A later write of a key would hide what is wrong with it.
        sites.writes.rate = Permille(40);
        if self == SiteScenario::InterruptedCopy {
            (sites.operator.follow_at, sites.writes.rate, sites.interrupts_copy) = (at(6), Permille(300), true);
        }
    }
}

impl Sites {
    /// Plans the faults of [`SiteScenario::InterruptedCopy`] once the copy has begun.
    pub(super) fn interrupt_copy(&mut self) {
        let Some(now) = self.link.first_pull.filter(|_| self.interrupts_copy) else { return };
        self.interrupts_copy = false;
        if Instant(0) + FAULT_TIME < now + Duration::from_secs(4) {
            return;
        }
        let from = now + self.random.time(Duration::ZERO, self.link.latency.1 * 6);
        self.link.outages.push(Outage { from, until: from + Duration::from_millis(1200), nodes: u64::MAX });
        let standby = &mut self.worlds[1];
        let (left, right) = standby.cluster.seats().partition(|seat| seat.0 == 0);
        standby.plan_fault(standby.now(), Fault::Partition { left, right });
        standby.plan_fault(now + Duration::from_secs(4), Fault::Reconnect);
        self.writes.rate = Permille(60);
    }
}

impl ClockStep {
    fn there_and_back((from, until): (Instant, Instant), (site, nodes): (usize, usize), millis: i64) -> Vec<ClockStep> {
        vec![ClockStep { at: until, site, nodes, millis: -millis }, ClockStep { at: from, site, nodes, millis }]
    }
}
