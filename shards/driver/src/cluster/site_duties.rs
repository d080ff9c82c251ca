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
        self.pause = match topology.site.role {
            SiteRole::Paused(pause) => self.pause.filter(|(known, _)| *known == pause).or(Some((pause, now))),
            SiteRole::Primary | SiteRole::Fenced | SiteRole::Standby(_) => None,
        };
        let resume =
            self.pause.filter(|(_, since)| *since + PAUSE_MAX <= now).map(|(pause, _)| SiteChange::Resume(pause));
        let overdue = time.and_then(|time| topology.overdue_standby(time));
        resume.or(overdue.map(|standby| SiteChange::Forget { cluster_id: standby.cluster_id }))
    }

    /// The time for the next sweep of a standby, if one is due. It is the horizon of the primary.
    pub(super) fn standby_sweep(&mut self, topology: &Topology, interval: Duration, now: Instant) -> Option<Hlc> {
        let link = topology.site.link().filter(|link| link.stage == LinkStage::Following)?;
        let (epoch, horizon) = (topology.sweeps.latest.epoch, link.coverage.least(TokenRange::ALL).horizon);
        let (_, since) = *self.sweep.insert(self.sweep.filter(|(known, _)| *known == epoch).unwrap_or((epoch, now)));
        (since + interval <= now && topology.sweeps.horizon.time < horizon).then_some(horizon)
    }
}
