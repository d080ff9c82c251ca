//! The topology changes that limit what a standby costs its primary, and the sweeps of a standby.

use core::time::Duration;

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::standby::limits::PAUSE_MAX;
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::site::{LinkStage, SiteChange, SitePause, SiteRole};

#[derive(Debug, Default)]
pub(super) struct SiteDuties {
    /// The current pause, and when this node learnt of it.
    pause: Option<(SitePause, Instant)>,
    /// The epoch of the latest sweep, and when this node learnt of it.
    sweep: Option<(u64, Instant)>,
}

impl SiteDuties {
    /// Ends a pause that has lasted too long, or forgets a standby that has delayed a sweep for too long. `time` is one
    /// that most clocks have reached.
    pub(super) fn next_change(&mut self, topology: &Topology, time: Option<Hlc>, now: Instant) -> Option<SiteChange> {
        self.note_pause(&topology.site.role, now);
        // The node measures the pause with its own monotonic clock, so a wrong wall clock cannot prolong it.
        if let Some((pause, since)) = self.pause
            && since + PAUSE_MAX <= now
        {
            return Some(SiteChange::Resume(pause));
        }
        // A hold lasts for days and across restarts, so it needs the wall clock. Without `time`, no hold ends.
        let overdue = topology.overdue_standby(time?)?;
        Some(SiteChange::Forget { cluster_id: overdue.cluster_id })
    }

    fn note_pause(&mut self, role: &SiteRole, now: Instant) {
        self.pause = match *role {
            SiteRole::Paused(pause) => self.pause.filter(|(known, _)| *known == pause).or(Some((pause, now))),
            SiteRole::Primary | SiteRole::Fenced | SiteRole::Standby(_) => None,
        };
    }

    /// The time for the next sweep of a standby, if one is due. It is the horizon of the primary.
    pub(super) fn standby_sweep(&mut self, topology: &Topology, interval: Duration, now: Instant) -> Option<Hlc> {
        let link = topology.site.link().filter(|link| link.stage == LinkStage::Following)?;
        let epoch = topology.sweeps.latest.epoch;
        // The time of a standby's sweep is far in the past, so the interval counts from when this node learnt of it.
        let since = self.sweep.filter(|(known, _)| *known == epoch).map_or(now, |(_, since)| since);
        self.sweep = Some((epoch, since));
        let horizon = link.coverage.least(TokenRange::ALL).horizon;
        (since + interval <= now && topology.sweeps.horizon.time < horizon).then_some(horizon)
    }
}
