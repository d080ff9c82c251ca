//! The topology changes that a site makes by itself: those that limit what a standby costs its primary, the correction
//! of a promotion under a wrong clock, and the sweeps of a standby.

use core::time::Duration;

use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::{CLOCK_LEAD_MAX, CLOCK_REWIND_MIN};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::standby::limits::{CLOCK_WAIT_MAX, HOLD_WHEN_SHORT, LEASE_AHEAD, PAUSE_MAX};
use rondo_protocol::topology::site::{LinkStage, SiteChange, SitePause, SiteRole};
use rondo_protocol::topology::{Release, Topology};

#[derive(Debug, Default)]
pub(super) struct SiteDuties {
    /// The current pause, and when this node learnt of it.
    pause: Option<(SitePause, Instant)>,
    /// The epoch of the latest sweep, and when this node learnt of it.
    sweep: Option<(u64, Instant)>,
    /// The current term, and when this node learnt of it.
    term: Option<(u16, Instant)>,
}

impl SiteDuties {
    /// Ends a pause that has lasted too long, sets back a start of the term that is far ahead, or gives up a standby
    /// whose hold is over. `time` is one that most clocks have reached.
    pub(super) fn next_change(&mut self, topology: &Topology, time: Option<Hlc>, now: Now) -> Option<SiteChange> {
        self.note_pause(&topology.site.role, now.instant);
        // The node measures the pause with its own monotonic clock, so a wrong wall clock cannot prolong it.
        if let Some((pause, since)) = self.pause
            && since + PAUSE_MAX <= now.instant
        {
            return Some(SiteChange::Resume(pause));
        }
        if let Some(retraction) = self.retraction(topology, time, now) {
            return Some(retraction);
        }
        // A hold lasts for days and across restarts, so it needs the wall clock. Without `time`, no hold ends.
        let overdue = topology.overdue_standby(time?)?;
        Some(SiteChange::Release { cluster_id: overdue.cluster_id, release: Release::Lost })
    }

    /// Gives up a standby that delays the sweep which a member with little free space waits for.
    pub(super) fn relief(&mut self, topology: &Topology, needs_sweep: bool, now: Instant) -> Option<SiteChange> {
        let epoch = topology.sweeps.latest.epoch;
        let since = known_since(&mut self.sweep, epoch, now);
        let standby =
            topology.site.unconfirmed(epoch).next().filter(|_| needs_sweep && since + HOLD_WHEN_SHORT <= now)?;
        Some(SiteChange::Release { cluster_id: standby.cluster_id, release: Release::Lost })
    }

    /// A promotion waits for the latest lease of any keeper, also of one whose clock was a day ahead.
    fn retraction(&mut self, topology: &Topology, time: Option<Hlc>, now: Now) -> Option<SiteChange> {
        let site = &topology.site;
        let since = known_since(&mut self.term, site.term, now.instant);
        // By then each lease that a correct clock has granted is over, whatever the clocks show now.
        let are_leases_over = since + LEASE_AHEAD + CLOCK_LEAD_MAX <= now.instant;
        let time = time?.max(now.wall);
        let is_wrong = site.promotion.is_some() && time.plus(CLOCK_WAIT_MAX + CLOCK_REWIND_MIN) < site.writes_from;
        let is_due = is_wrong && are_leases_over;
        is_due.then_some(SiteChange::RetractStart { term: site.term, time })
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
        // The time of a standby's sweep is far in the past, so the interval counts from when this node learnt of it.
        let since = known_since(&mut self.sweep, topology.sweeps.latest.epoch, now);
        let horizon = link.coverage.least(TokenRange::ALL).horizon;
        (since + interval <= now && topology.sweeps.horizon.time < horizon).then_some(horizon)
    }
}

/// Records that `current` is known, and returns since when.
fn known_since<T: Copy + PartialEq>(known: &mut Option<(T, Instant)>, current: T, now: Instant) -> Instant {
    let since = known.filter(|(known, _)| *known == current).map_or(now, |(_, since)| since);
    *known = Some((current, since));
    since
}
