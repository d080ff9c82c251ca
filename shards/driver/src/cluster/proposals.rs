//! Finds the topology changes that a node proposes without a command, such as the end of a ring change or a tombstone
//! sweep; see [`rondo_protocol::topology::sweeps`].

use core::time::Duration;

use rondo_protocol::ShardCore;
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::Gossip;
use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::limits::{CLOCK_REWIND_MIN, CLOCK_SKEW_MAX};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::{Agreement, Member, TopologyChange};

use super::introduction::Introduction;
use super::rest_timer::RestTimer;
use super::site_duties::SiteDuties;
use super::suspension_timer::{MoveActivity, SuspensionTimer};
use super::sweep_blockers::{is_away, is_paused};
use crate::limits::{CONCLUDE_AFTER, CONCLUDE_LOOK_INTERVAL, SWEEP_INTERVAL_FULL};

/// The state of a node's own disk, as far as it makes sweeps urgent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskPressure {
    pub(crate) is_full: bool,
    /// True if the free space is below the reserve, and a sweep would free some.
    pub(crate) needs_sweep: bool,
}

/// Tracks which topology change is due, and since when.
#[derive(Debug)]
pub(crate) struct Proposals {
    /// When the pending ring change was last checked for completion.
    looked: Instant,
    ready_since: Option<Instant>,
    sweep_interval: Duration,
    /// The time since which a tombstone sweep has been due. The sweep starts once all members report that they are
    /// ready for it.
    sweep_due_since: Option<Instant>,
    rest: RestTimer,
    suspension: SuspensionTimer,
    /// Until then this node proposes the end of no step and of no rest.
    held_until: Instant,
    site: SiteDuties,
}

impl Proposals {
    pub(crate) fn new(sweep_interval: Duration, now: Instant) -> Proposals {
        let site = SiteDuties::default();
        Proposals {
            looked: now,
            ready_since: None,
            sweep_interval,
            sweep_due_since: None,
            rest: RestTimer::default(),
            suspension: SuspensionTimer::default(),
            held_until: now,
            site,
        }
    }

    /// See [`Shard::hold_move`](crate::Shard::hold_move).
    pub(crate) fn hold_move(&mut self, until: Instant) {
        self.held_until = until;
    }

    /// Returns the next topology change that is due, which is one of these:
    /// - announce this node's new data directory, TLS key or address;
    /// - give up a standby because this node's disk runs low;
    /// - retract a sweep whose time is in the future;
    /// - end a pause for a standby, or give up an absent one;
    /// - switch to the new ring once all data has moved to it;
    /// - free the names of dropped keyspaces;
    /// - remove a member that has left the ring and handed over its data;
    /// - purge tombstones, and suspend a paused move for that.
    ///
    /// Any member may propose the first two kinds; only voting members propose the others. To avoid collisions, each voter
    /// waits [`CONCLUDE_AFTER`] longer than the one ranked before it.
    pub(crate) fn next_change(
        &mut self,
        now: Now,
        core: &ShardCore,
        introduction: &Introduction,
        disk_pressure: DiskPressure,
        agreement: &Agreement,
        gossip: &Gossip,
    ) -> Option<TopologyChange> {
        if now.instant - self.looked < CONCLUDE_LOOK_INTERVAL || agreement.is_busy() {
            return None;
        }
        self.looked = now.instant;
        let (topology, view) = (agreement.topology(), core.view());
        let (own, disk) = (topology.member(view.me), agreement.disk());
        let peer_addr = introduction.addresses.own.as_deref();
        let key = introduction.key.filter(|_| topology.has_keys());
        let is_news = |own: &&Member| {
            own.disk != disk || own.key != key || peer_addr.is_some_and(|address| own.peer_addr != address)
        };
        if let Some(own) = own.filter(is_news).filter(|_| topology.epoch == view.epoch) {
            let peer_addr = peer_addr.unwrap_or(&own.peer_addr).to_owned();
            return Some(TopologyChange::Join(Member { disk, peer_addr, key, ..own.clone() }));
        }
        let said = |node| gossip.said_by(node);
        let is_settled = |member: &Member| said(member.id()).is_some_and(|said| said.settled == view.epoch);
        // Sweeps limit how many objects a standby reads again after a move, and end a correction of the time.
        let has_dead = topology.site.enrolled().next().is_some()
            || view.corrections.is_some()
            || topology.members.iter().any(|member| said(member.id()).is_some_and(|said| 0 < said.dead_objects));
        // A standby that was given up has left a backlog, which takes three sweeps.
        let is_urgent = disk_pressure.is_full
            || disk_pressure.needs_sweep && !topology.site.standbys.is_empty()
            || topology.is_suspended();
        let interval = self.sweep_interval.min(if is_urgent { SWEEP_INTERVAL_FULL } else { Duration::MAX });
        let is_alone = topology.members.len() == 1;
        let agreed_time = if is_alone { Some(now.wall) } else { core.majority_time(now) };
        let standby_sweep = self.site.standby_sweep(topology, interval, now.instant);
        let is_time = match view.sweeps.latest.time {
            _ if !topology.site.is_primary() => standby_sweep.is_some(),
            // No tombstone sweep has run yet: the first is due one interval after this node's start.
            Hlc(0) => Instant(0) + interval <= now.instant,
            // A node that hears no peer proposes nothing, but it still reports that the sweep is blocked.
            latest => latest <= agreed_time.unwrap_or(now.wall).minus(interval),
        };
        let (is_resting, is_sweep_wanted) = (topology.is_resting(), has_dead && is_time);
        let is_sweep_due = is_sweep_wanted && (topology.next.is_none() || is_resting);
        self.rest.observe(topology.steps_left(), is_resting, now.instant);
        let is_paused = topology.members.iter().any(|member| is_paused(gossip, member.id()));
        self.suspension.observe(MoveActivity::of(topology, is_paused), now.instant);
        let has_dropped = !topology.dropped.is_empty();
        // A member that is away blocks sweeps and dropped names, so the move does not wait for them.
        let is_alive = |member: MemberView| member.node == view.me || !is_away(&member);
        let is_confirmed = topology.site.unconfirmed(topology.sweeps.latest.epoch).next().is_none();
        let is_rest_useful = |for_sweep: bool| (for_sweep || has_dropped) && gossip.members(now.instant).all(is_alive);
        let rest_lasts = match topology.options.move_suspended_in {
            Some(epoch) => {
                let lacks_sweeps = has_dead && topology.sweeps.horizon.epoch < epoch;
                self.suspension.may_last(now.instant) && is_rest_useful(lacks_sweeps)
            }
            None => self.rest.lasts(now.instant, || is_rest_useful(is_sweep_due && is_confirmed)),
        };
        let is_held = now.instant < self.held_until;
        let may_finish = !is_held && !rest_lasts;
        self.sweep_due_since = is_sweep_wanted.then(|| self.sweep_due_since.unwrap_or(now.instant));
        if let Some(change) = self.site.relief(topology, is_sweep_due && disk_pressure.needs_sweep, now.instant) {
            return Some(TopologyChange::Site(change));
        }
        let rank = topology.keepers().iter().position(|keeper| *keeper == view.me)?;
        let has_left = |place: usize| {
            let member = &topology.members[place];
            member.weight == 0
                && topology.next.is_none()
                && is_settled(member)
                && !topology.owners.iter().any(|owner| usize::from(*owner) == place)
        };
        // The margin keeps a sweep in the past of the nodes whose clocks are slightly behind.
        let sweep_time = agreed_time.map(|time| time.minus(CLOCK_SKEW_MAX));
        let retracts = |time: &Hlc| {
            now.wall.max(*time).plus(CLOCK_REWIND_MIN) < view.sweeps.latest.time
                && view.sweeps.retracted(*time).is_some()
        };
        let change = if topology.epoch != view.epoch {
            None
        } else if let Some(change) = self.site.next_change(topology, agreed_time, now) {
            Some(TopologyChange::Site(change))
        } else if let Some(time) = sweep_time.filter(retracts) {
            Some(TopologyChange::RetractSweep { epoch: view.epoch, time })
        } else if may_finish && view.may_replace_ring(|node| said(node).is_some_and(|said| said.complete == view.epoch))
        {
            // A node that serves a feed reports dead objects too.
            let epoch = view.epoch;
            Some(if (has_dead || has_dropped) && !is_resting {
                TopologyChange::FinishAndRest { epoch }
            } else {
                TopologyChange::Finish { epoch }
            })
        } else if !is_held && self.suspension.is_due(now.instant) && is_rest_useful(is_sweep_wanted && is_confirmed) {
            Some(TopologyChange::SuspendMove { epoch: view.epoch })
        } else if has_dropped && topology.members.iter().all(is_settled) {
            sweep_time.map(|time| TopologyChange::FreeNames { epoch: view.epoch, time })
        } else {
            let left = (0..topology.members.len()).find(|place| has_left(*place));
            let remove = left.map(|place| TopologyChange::Remove { name: topology.members[place].name.clone() });
            let may_sweep = is_sweep_due && is_confirmed && topology.members.iter().all(is_settled);
            let time = standby_sweep.or(sweep_time).filter(|_| may_sweep);
            remove.or(time.map(|time| TopologyChange::Sweep { epoch: view.epoch, time }))
        };
        let Some(change) = change else {
            self.ready_since = None;
            return None;
        };
        let since = *self.ready_since.get_or_insert(now.instant);
        // The time of a freed name must pass the last writes of a clock that is ahead.
        let margin =
            if matches!(change, TopologyChange::FreeNames { .. }) { CLOCK_SKEW_MAX * 2 } else { Duration::ZERO };
        if since + margin + CONCLUDE_AFTER * rank as u32 <= now.instant {
            self.ready_since = None;
            if let TopologyChange::SuspendMove { .. } = change {
                self.suspension.defer(now.instant);
            }
            return Some(change);
        }
        None
    }

    pub(crate) fn sweep_due_since(&self) -> Option<Instant> {
        self.sweep_due_since
    }
}
