//! The decisions of a link: the changes of the standby's own topology, and the wishes to the primary.
//!
//! All follow from the two topologies and the cursors. So any keeper can continue where another one has failed.

use super::contacts::Primary;
use crate::causality::Hlc;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::ring::TokenRange;
use crate::standby::limits::{CHECKPOINT_INTERVAL, DESCRIBE_INTERVAL, SWITCH_LAG_MAX};
use crate::standby::{RingCoverage, StandbyCursor};
use crate::topology::site::{
    Enrolment, HandOver, LinkStage, PrimaryLink, SiteChange, SitePause, SiteRole, StandbyWish, SwitchRequest,
};
use crate::topology::{Topology, TopologyChange};
use crate::watch::feed::Watermark;

#[derive(Debug)]
pub(super) struct Leader {
    /// The epoch and the time of the last proposal.
    proposed: Option<(u64, Instant)>,
    saved_at: Instant,
}

pub(super) struct LeaderContext<'a> {
    pub(super) own: &'a Topology,
    pub(super) me: NodeId,
    pub(super) link: &'a PrimaryLink,
    pub(super) primary: &'a Primary,
    pub(super) coverage: &'a RingCoverage,
    pub(super) may_pass: bool,
    pub(super) now: Now,
}

impl Leader {
    pub(super) fn new(now: Instant) -> Leader {
        Leader { proposed: None, saved_at: now }
    }

    pub(super) fn next_change(&mut self, cx: &LeaderContext<'_>) -> Option<TopologyChange> {
        let now = cx.now.instant;
        if self.proposed.is_some_and(|(epoch, at)| epoch == cx.own.epoch && now < at + DESCRIBE_INTERVAL) {
            return None;
        }
        let change = match end_of_switch(cx) {
            Some(change) => TopologyChange::Site(change),
            None if cx.may_pass => TopologyChange::Site(self.checkpoint(cx)?),
            None => TopologyChange::Mirror(Box::new(cx.primary.topology.clone())),
        };
        // Checking a change is costly, so an impossible one also waits before the next try.
        let is_possible = cx.own.amended(&change).is_ok();
        self.proposed = Some((cx.own.epoch, now));
        is_possible.then_some(change)
    }

    /// Saves the cursors now and then, at the end of the first copy, and when the primary's next sweep needs them.
    fn checkpoint(&mut self, cx: &LeaderContext<'_>) -> Option<SiteChange> {
        let LeaderContext { link, coverage, primary, .. } = *cx;
        let sweep = primary.topology.sweeps.latest.epoch;
        let is_past_sweep =
            |coverage: &RingCoverage| coverage.pieces(TokenRange::ALL).all(|(_, cursor)| sweep <= cursor.epoch);
        let is_awaited = !is_past_sweep(&link.coverage) && is_past_sweep(coverage)
            || link.coverage.as_of() == Hlc(0) && coverage.as_of() != Hlc(0);
        let is_due = self.saved_at + CHECKPOINT_INTERVAL <= cx.now.instant && link.stage == LinkStage::Following;
        (is_awaited || is_due).then(|| {
            self.saved_at = cx.now.instant;
            SiteChange::Checkpoint {
                since: link.since,
                coverage: coverage.clone().compacted(),
                learnt: primary.advertised(),
            }
        })
    }
}

/// The change that the primary's decision on a switch calls for.
fn end_of_switch(cx: &LeaderContext<'_>) -> Option<SiteChange> {
    let LeaderContext { own, link, .. } = *cx;
    let site = &cx.primary.topology.site;
    if let Some(back) = site.link().filter(|back| back.cluster_id == own.cluster_id)
        && let cursor = back.coverage.least(TokenRange::ALL)
        && link.since <= cursor.epoch
    {
        let former = Enrolment {
            cluster_id: link.cluster_id,
            address: link.addresses.first().cloned().unwrap_or_default(),
            hold_seconds: link.hold_seconds,
            confirmed: cursor.epoch,
            last_switch: 0,
        };
        return Some(SiteChange::TakeOver {
            since: link.since,
            writes_from: site.writes_from,
            former: Some(former),
            promotion: None,
        });
    }
    let LinkStage::Switching(request) = &link.stage else { return None };
    let is_over = match site.standby(own.cluster_id) {
        Some(enrolment) => request.id <= enrolment.last_switch && own_pause(cx).is_none(),
        // The primary has handed over to another standby, or can never pause for this one.
        None => own.site.term < site.term || request.until <= cx.now.wall && own_pause(cx).is_none(),
    };
    is_over.then_some(SiteChange::EndSwitch { id: request.id })
}

pub(super) fn next_wish(cx: &LeaderContext<'_>) -> Option<StandbyWish> {
    let LeaderContext { own, link, primary, .. } = *cx;
    let (site, sweep) = (&primary.topology.site, primary.topology.sweeps.latest.epoch);
    if !site.is_primary() || site.term != own.site.term || link.stage == LinkStage::Halted {
        return None;
    }
    let known = site.standby(own.cluster_id);
    if known.is_none_or(|known| known.confirmed < sweep) {
        let confirmed = link.coverage.least(TokenRange::ALL).epoch;
        if known.is_none() || sweep <= confirmed {
            let address = known.map_or_else(|| own_name(cx), |known| known.address.clone());
            let (cluster_id, hold_seconds) = (own.cluster_id, link.hold_seconds);
            return Some(StandbyWish::Enrol(Enrolment {
                cluster_id,
                address,
                hold_seconds,
                confirmed,
                last_switch: 0,
            }));
        }
    }
    let LinkStage::Switching(request) = &link.stage else { return None };
    if let Some(pause) = own_pause(cx) {
        return handover(pause, request, cx).map(|handover| StandbyWish::HandOver(Box::new(handover)));
    }
    let is_close = cx.may_pass && cx.now.wall <= cx.coverage.as_of().plus(SWITCH_LAG_MAX) && !primary.has_failing();
    match request.until <= cx.now.wall {
        true => Some(StandbyWish::Cancel((own.cluster_id, request.id))),
        false => is_close.then_some(StandbyWish::Pause((own.cluster_id, request.id))),
    }
}

fn own_pause(cx: &LeaderContext<'_>) -> Option<SitePause> {
    match cx.primary.topology.site.role {
        SiteRole::Paused(pause) if pause.standby == cx.own.cluster_id => Some(pause),
        SiteRole::Primary | SiteRole::Paused(_) | SiteRole::Fenced | SiteRole::Standby(_) => None,
    }
}

/// Names this cluster to the operators of a primary that has forgotten it.
fn own_name(cx: &LeaderContext<'_>) -> String {
    cx.own.member(cx.me).map(|member| member.peer_addr.clone()).unwrap_or_default()
}

/// The handover, once the standby has everything.
fn handover(pause: SitePause, request: &SwitchRequest, cx: &LeaderContext<'_>) -> Option<HandOver> {
    let (copied, wall) = (cx.coverage.least(TokenRange::ALL), cx.now.wall);
    let is_drained = pause.since <= copied.drained || is_planted(Planted::SwitchBeforeDrained);
    // Behind a time in the future, the new primary could not write.
    if !is_drained || !cx.may_pass || wall.plus(SWITCH_LAG_MAX) < copied.latest {
        return None;
    }
    // The former primary has all that this cluster holds, and this cluster will write only later times.
    let writes_from = if is_planted(Planted::TakeoverLacksMargin) { Hlc(0) } else { copied.latest.max(copied.as_of) };
    let cursor = StandbyCursor {
        epoch: cx.own.epoch,
        as_of: copied.as_of,
        horizon: cx.primary.topology.sweeps.horizon.time,
        others: Some(Watermark { epoch: cx.own.epoch, time: copied.as_of }),
        ..StandbyCursor::default()
    };
    let link = PrimaryLink {
        cluster_id: cx.own.cluster_id,
        addresses: request.addresses.clone(),
        learnt: Vec::new(),
        mirrored: cx.own.epoch,
        coverage: RingCoverage::new(cursor),
        stage: LinkStage::Following,
        ..cx.link.clone()
    };
    Some(HandOver { pause, writes_from, link })
}
