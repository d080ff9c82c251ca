//! The primary's wall clock, as a member of a standby reads it from the pages.
//!
//! A page states the clock of its shard at some moment between the request and the reply. That gives two bounds, which
//! the member's monotonic clock carries forward. A slow link widens them, so it never looks like a wrong clock.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::causality::Hlc;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::standby::limits::{CLOCK_READINGS_APART_MAX, SITE_CLOCKS_APART};

/// The site whose clock is ahead, and by how much at least.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockLead {
    Primary(Duration),
    Standby(Duration),
}

#[derive(Debug, Default)]
pub(super) struct PrimaryClock(BTreeMap<NodeId, ClockReading>);

#[derive(Clone, Copy, Debug)]
pub(super) struct ClockReading {
    pub(super) wall: Hlc,
    pub(super) asked_at: Instant,
    pub(super) heard_at: Instant,
}

impl PrimaryClock {
    /// Takes a reading of the member `node`. One that knows its clock to be wrong states 0.
    pub(super) fn add(&mut self, node: NodeId, reading: ClockReading) {
        if reading.wall != Hlc(0) {
            self.0.insert(node, reading);
            self.0.retain(|_, known| reading.heard_at <= known.heard_at + CLOCK_READINGS_APART_MAX);
        }
    }

    /// A time that the clocks of most members have reached; `None` before the first page.
    pub(super) fn earliest(&self, now: Instant) -> Option<Hlc> {
        let times = self.sorted(|reading| reading.wall.plus(now - reading.heard_at));
        times.get(times.len().saturating_sub(1) / 2).copied()
    }

    /// `None` if the clocks of the sites agree within [`SITE_CLOCKS_APART`], or may do so.
    pub(super) fn lead(&self, now: Now) -> Option<ClockLead> {
        let latest = self.sorted(|reading| reading.wall.plus(now.instant - reading.asked_at));
        let latest = *latest.get(latest.len() / 2)?;
        let gap = |earlier: Hlc, later: Hlc| {
            Some(Duration::from_millis(later.millis().saturating_sub(earlier.millis())))
                .filter(|gap| SITE_CLOCKS_APART < *gap)
        };
        let of_primary = gap(now.wall, self.earliest(now.instant)?).map(ClockLead::Primary);
        of_primary.or(gap(latest, now.wall).map(ClockLead::Standby))
    }

    fn sorted(&self, time_of: impl Fn(&ClockReading) -> Hlc) -> Vec<Hlc> {
        let mut times: Vec<Hlc> = self.0.values().map(time_of).collect();
        times.sort_unstable();
        times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lead at second 100, if the members have stated `walls` at second 90 in answer to a request of `asked_at`.
    fn lead(walls: &[u64], asked_at: u64) -> Option<ClockLead> {
        let mut clock = PrimaryClock::default();
        for (node, wall) in (0..).zip(walls) {
            let reading = ClockReading {
                wall: Hlc::from_millis(wall * 1000),
                asked_at: Instant::from_millis(asked_at * 1000),
                heard_at: Instant::from_millis(90_000),
            };
            clock.add(NodeId(node), reading);
        }
        clock.lead(Now { instant: Instant::from_millis(100_000), wall: Hlc::from_millis(100_000) })
    }

    #[test]
    fn most_members_decide_which_site_is_ahead() {
        assert_eq!(lead(&[95, 95, 90], 90), Some(ClockLead::Primary(Duration::from_secs(5))));
        assert_eq!(lead(&[80, 80, 90], 90), Some(ClockLead::Standby(Duration::from_secs(10))));
        assert_eq!([lead(&[9000, 90, 90], 90), lead(&[1, 90, 90], 90), lead(&[0], 90)], [None; 3]);
    }

    #[test]
    fn a_page_that_took_a_minute_does_not_look_like_a_wrong_clock() {
        assert_eq!(lead(&[30], 30), None);
    }
}
