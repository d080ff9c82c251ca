//! The decisions of a link: the changes of the standby's own topology, and the link requests to the primary.
//!
//! All follow from the two topologies and the cursors. So any keeper can continue where another one has failed.
//!
//! During a switch, the leader takes these steps. `topology/site_changes.rs` has the transitions and an example.
//!
//! | The primary | The standby | The leader |
//! |---|---|---|
//! | takes writes | is at most [`SWITCH_LAG_MAX`] behind | asks the primary for `Pause` |
//! | takes writes | has not come so close in time | asks the primary for `Cancel` |
//! | is paused | has copied everything | asks the primary for `HandOver` |
//! | follows the standby | | proposes `TakeOver` |
//! | has resumed, or cancelled | | proposes `EndSwitch` |

use super::contacts::Primary;
use crate::causality::Hlc;
use crate::limits::FEED_OVERLAP;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::ring::TokenRange;
use crate::standby::limits::{CHECKPOINT_INTERVAL, DESCRIBE_INTERVAL, SWITCH_LAG_MAX};
use crate::standby::{RingCoverage, StandbyCursor};
use crate::topology::site::{
    Enrolment, HandOver, LinkRequest, LinkStage, PrimaryLink, SiteChange, SitePause, SiteRole, Succession,
    SwitchRequest,
};
use crate::topology::{Topology, TopologyChange};
use crate::watch::feed::Watermark;
use crate::wire::site_fields::FeedHandover;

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

    /// The change of the standby's own topology that is due.
    pub(super) fn next_change(&mut self, cx: &LeaderContext<'_>) -> Option<TopologyChange> {
        let now = cx.now.instant;
        if self.proposed.is_some_and(|(epoch, at)| epoch == cx.own.epoch && now < at + DESCRIBE_INTERVAL) {
            return None;
        }
        let change = match end_of_switch(cx) {
            Some(change) => TopologyChange::Site(change),
            None if cx.may_pass => TopologyChange::Site(self.checkpoint(cx)?),
            // New settings of the primary are the only obstacle that the standby can remove itself.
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
        // The standby confirms only saved cursors to the primary, because it may lose the others in a restart.
        let unblocks_sweep = !is_past_sweep(&link.coverage) && is_past_sweep(coverage);
        // The standby serves reads once its topology says that the first copy has ended.
        let ends_first_copy = link.coverage.as_of() == Hlc(0) && coverage.as_of() != Hlc(0);
        // A new epoch aborts the passes, which would delay a switch.
        let is_due = self.saved_at + CHECKPOINT_INTERVAL <= cx.now.instant && link.stage == LinkStage::Following;
        if !(unblocks_sweep || ends_first_copy || is_due) {
            return None;
        }
        self.saved_at = cx.now.instant;
        let coverage = coverage.clone().compacted();
        Some(SiteChange::Checkpoint { since: link.since, coverage, learnt: primary.advertised() })
    }
}

/// The change that the primary's decision on a switch calls for.
fn end_of_switch(cx: &LeaderContext<'_>) -> Option<SiteChange> {
    if let Some(takeover) = takeover(cx) {
        return Some(takeover);
    }
    let LinkStage::Switching(request) = &cx.link.stage else { return None };
    let site = &cx.primary.topology.site;
    let is_paused = own_pause(cx).is_some();
    let is_over = match site.standby(cx.own.cluster_id) {
        // The primary refuses all steps of the switch, also its cancellation.
        Some(_) if !cx.primary.lets_switch(cx.link) => request.until <= cx.now.wall && !is_paused,
        // The standby's clock does not decide: until the primary has recorded the switch, a late `Pause` may stop it.
        Some(enrolment) => request.id <= enrolment.last_switch && !is_paused,
        // The primary has handed over to another standby, or can never pause for this one.
        None => cx.own.site.term < site.term || (request.is_overdue(cx.now.wall) && !is_paused),
    };
    is_over.then_some(SiteChange::EndSwitch { id: request.id })
}

/// The change that makes this cluster the primary, if the primary has handed over to it.
fn takeover(cx: &LeaderContext<'_>) -> Option<SiteChange> {
    let LeaderContext { own, link, .. } = *cx;
    let site = &cx.primary.topology.site;
    let link_back = site.link().filter(|back| back.cluster_id == own.cluster_id)?;
    // `handover` has put an epoch of this cluster into the cursor. One from before this link belongs to an earlier
    // switch.
    let confirmed = link_back.coverage.least(TokenRange::ALL).epoch;
    if confirmed < link.since {
        return None;
    }
    let former = Enrolment {
        cluster_id: link.cluster_id,
        address: link.addresses.first().cloned().unwrap_or_default(),
        hold_seconds: link.hold_seconds,
        confirmed,
        last_switch: 0,
    };
    // The cursor of a feed is as old as its keyspace at most, and expires with the second sweep after it.
    let created = site.keyspace_ids.iter().map(|(_, id)| id.saturating_sub(site.ballot_base)).max().unwrap_or(0);
    let swept = cx.primary.topology.sweeps.swept.time;
    let time_min = if swept == Hlc(0) { swept } else { swept.plus(FEED_OVERLAP) };
    let feeds = FeedHandover { former: link.cluster_id, epoch_min: created, time_min, epoch: 0 };
    let succession = Succession::Switch { former, feeds };
    Some(SiteChange::TakeOver { since: link.since, writes_from: site.writes_from, succession })
}

/// The change to ask of the primary. It is sent until the primary's topology shows its effect.
pub(super) fn next_link_request(cx: &LeaderContext<'_>) -> Option<LinkRequest> {
    let LeaderContext { own, link, primary, .. } = *cx;
    let site = &primary.topology.site;
    if !site.is_primary() || site.term != own.site.term || link.stage == LinkStage::Halted {
        return None;
    }
    if let Some(enrolment) = due_enrolment(cx) {
        return Some(LinkRequest::Enrol(enrolment));
    }
    let LinkStage::Switching(request) = &link.stage else { return None };
    if !primary.lets_switch(link) {
        return None;
    }
    if let Some(pause) = own_pause(cx) {
        return handover(pause, request, cx).map(|handover| LinkRequest::HandOver(Box::new(handover)));
    }
    if request.is_overdue(cx.now.wall) {
        return Some(LinkRequest::Cancel((own.cluster_id, request.id)));
    }
    // A handover needs all members of the primary (invariant 7), so a pause with a failing one would be in vain.
    let is_close = cx.may_pass && cx.now.wall <= cx.coverage.as_of().plus(SWITCH_LAG_MAX) && !primary.has_failing();
    let mut is_in_vain = has_future_time(cx);
    if is_planted(Planted::PauseIgnoresFutureTime) {
        is_in_vain = false;
    }
    (is_close && !is_in_vain).then_some(LinkRequest::Pause((own.cluster_id, request.id)))
}

/// True if the primary has used a time in the future. A new primary could not write until then, so there is no handover.
fn has_future_time(cx: &LeaderContext<'_>) -> bool {
    let latest = cx.coverage.least(TokenRange::ALL).latest.max(cx.primary.topology.sweeps.latest.time);
    cx.now.wall.plus(SWITCH_LAG_MAX) < latest
}

/// The enrolment to send, if the primary does not know this standby, or does not know that it has copied the last
/// sweep.
fn due_enrolment(cx: &LeaderContext<'_>) -> Option<Enrolment> {
    let LeaderContext { own, link, primary, .. } = *cx;
    let sweep = primary.topology.sweeps.latest.epoch;
    let known = primary.topology.site.standby(own.cluster_id);
    if known.is_some_and(|known| sweep <= known.confirmed) {
        return None;
    }
    let confirmed = link.coverage.least(TokenRange::ALL).epoch;
    if known.is_some() && confirmed < sweep {
        return None;
    }
    let address = known.map_or_else(|| own_name(cx), |known| known.address.clone());
    Some(Enrolment { cluster_id: own.cluster_id, address, hold_seconds: link.hold_seconds, confirmed, last_switch: 0 })
}

/// The pause of the primary, if it is for this standby.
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
    let copied = cx.coverage.least(TokenRange::ALL);
    let is_drained = pause.since <= copied.drained;
    if !is_drained || !cx.may_pass || has_future_time(cx) {
        return None;
    }
    let writes_from = copied.latest.max(copied.as_of);
    let cursors = || cx.coverage.pieces(TokenRange::ALL).map(|(_, cursor)| cursor);
    debug_assert!(
        cursors().all(|cursor| pause.since <= cursor.drained),
        "invariant 7: a handover before all tokens were read twice during this pause"
    );
    debug_assert!(
        cursors().all(|cursor| cursor.latest <= writes_from),
        "invariant 8: the new primary could write before a time that it has copied"
    );
    // The former primary needs no first copy: it has all that this cluster holds, and this cluster will write only
    // later times.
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
