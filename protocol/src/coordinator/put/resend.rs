//! Sends a write to replicas that its quorum needs after all: those that have answered in another epoch or were
//! overloaded, those whose link has just broken, and those whose copy [flow control](crate::coordinator::flow) has
//! withheld. So a write does not end as unknown long before its deadline while it could still succeed.
//!
//! A new epoch reaches the nodes one after the other. Meanwhile a coordinator and a replica may be in different epochs,
//! and the replica's answer does not count. Either side learns of the newer epoch from the other's message, and adopts
//! it within milliseconds. So a write that needs such a replica waits for that, and does not end as unknown.
//!
//! If the coordinator is the one that is behind, [`super::next_round`] sends the write in the new epoch.

use super::operation::{Put, PutStage};
use crate::limits::{BROKEN_LINK_AWAITED_FOR, EPOCH_RETRIES_MAX, EPOCH_RETRY_AFTER, FALLBACK_AFTER, WINDOW_BUSY_PAUSE};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(super) struct Resend {
    /// The nodes whose last answer came from another epoch.
    other_epoch: ReplicaSet,
    /// The nodes whose last answer was that they are busy, or that their disk has taken too long.
    overloaded: ReplicaSet,
    /// The nodes whose link has broken since the write began, and until when it waits for them.
    cut_off: ReplicaSet,
    cut_off_until: Instant,
    /// The pauses so far, counted up to [`EPOCH_RETRIES_MAX`].
    retries: u8,
    /// The replicas that have got no copy, because they are left behind.
    withheld: ReplicaSet,
    /// Set while the write's timer is set for the next retry.
    pause: Option<Pause>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Pause {
    BeforeResend,
    /// Other replicas are absent than the write has named, or their leases have not lapsed.
    BeforeRound,
}

impl Resend {
    pub(super) fn note_other_epoch(&mut self, place: usize) {
        self.other_epoch.set(place);
    }

    pub(super) fn note_overloaded(&mut self, place: usize) {
        self.overloaded.set(place);
    }

    pub(super) fn note_cut_off(&mut self, place: usize, now: Instant) {
        self.cut_off.set(place);
        self.cut_off_until = now + BROKEN_LINK_AWAITED_FOR;
    }

    fn forget_cut_off(&mut self, now: Instant) {
        if self.cut_off_until <= now {
            self.cut_off = ReplicaSet::NONE;
        }
    }

    pub(super) fn take_pause(&mut self) -> Option<Pause> {
        self.pause.take()
    }

    pub(super) fn withhold(&mut self, place: usize) {
        self.withheld.set(place);
    }

    /// True if a node that counts as failed could still take the write, in place of one that stays silent.
    pub(super) fn has_reserve(&self) -> bool {
        !self.withheld.or(self.other_epoch).or(self.overloaded).is_empty()
    }

    pub(super) fn withheld_count(&self) -> u8 {
        self.withheld.count()
    }
}

impl Put {
    /// Returns the time at which to send the write again, if the nodes that may be asked again could complete its
    /// quorum, or if a round with other stand-ins could.
    pub(super) fn begin_pause(&mut self, cx: &Context<'_>) -> Option<Instant> {
        let now = cx.now.instant;
        self.resend.forget_cut_off(now);
        let Resend { other_epoch, overloaded, cut_off, cut_off_until, retries, .. } = self.resend;
        let suffice = |asked_again| self.plan.holds_write(self.plan.quorum.hoped().or(asked_again), self.absent, cx);
        let awaits_epoch = retries < EPOCH_RETRIES_MAX && suffice(other_epoch);
        let pause = EPOCH_RETRY_AFTER * (1 << retries.min(EPOCH_RETRIES_MAX - 1));
        let at = now + if awaits_epoch { pause } else { pause.max(WINDOW_BUSY_PAUSE) };
        let at = if cut_off.is_empty() { at } else { at.min(cut_off_until) };
        let absence = self.plan.absence(cx);
        let needs_round = absence.map_or(ReplicaSet::NONE, |absence| absence.replicas) != self.absent;
        let (pause, at) = if needs_round {
            // The replicas may return before their leases lapse.
            (Pause::BeforeRound, absence.map_or(now, |absence| absence.from.clamp(now, now + FALLBACK_AFTER)))
        } else if suffice(other_epoch.or(overloaded).or(cut_off)) {
            (Pause::BeforeResend, at)
        } else {
            return None;
        };
        self.resend.pause = Some(pause);
        (at < self.plan.deadline).then_some(at)
    }

    /// Sends the write again after a [`Pause::BeforeResend`].
    pub(super) fn resend_after_pause(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        let resend = &mut self.resend;
        resend.retries = EPOCH_RETRIES_MAX.min(resend.retries + 1);
        let places = core::mem::take(&mut resend.other_epoch).or(core::mem::take(&mut resend.overloaded));
        let places = places.or(resend.cut_off.and(self.plan.quorum.failed()));
        self.send_again(places, ticket, cx);
    }

    /// Sends the write again to the nodes that have refused it for a passing reason, because the others are slow: they
    /// may be hung. Overloaded nodes are spared if fallbacks have been asked.
    pub(super) fn resend_beside_silent(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        let overloaded = core::mem::take(&mut self.resend.overloaded);
        let mut places = core::mem::take(&mut self.resend.other_epoch);
        if self.plan.quorum.fallbacks().is_empty() {
            places = places.or(overloaded);
        }
        self.send_again(places, ticket, cx);
    }

    /// Sends the write again to the nodes that have answered in another epoch.
    pub(super) fn resend_in_epoch(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        let places = core::mem::take(&mut self.resend.other_epoch);
        self.send_again(places, ticket, cx);
    }

    /// Sends the write again to `peer`, if it still waits for that shard's answer.
    pub(crate) fn resend_to(&self, peer: PeerShard, ticket: Ticket, cx: &mut Context<'_>) {
        let Some(place) = self.plan.place_asked(peer.node, cx) else { return };
        let is_silent = !self.plan.quorum.has_answered(place) && !self.plan.quorum.failed().has(place);
        if is_silent && cx.peer_at(&self.plan, place) == Some(peer) {
            self.push(place, ticket, cx);
        }
    }

    /// Sends the withheld copies, because another replica has failed or is slow.
    pub(super) fn send_withheld(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        if matches!(self.stage, PutStage::Storing { .. }) {
            let places = core::mem::take(&mut self.resend.withheld);
            self.send_again(places, ticket, cx);
        }
    }

    /// Sends the write to the nodes in `places`, unless it has replied already.
    fn send_again(&mut self, places: ReplicaSet, ticket: Ticket, cx: &mut Context<'_>) {
        if !matches!(self.stage, PutStage::Storing { .. }) {
            return;
        }
        self.plan.quorum.ask_again(places);
        for place in places.places() {
            if !self.push(place, ticket, cx) {
                self.plan.quorum.record_failure(place);
            }
        }
    }
}
