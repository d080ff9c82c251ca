//! Selects the replicas that a get asks, and which of them send the full object.
//!
//! A get asks only as many replicas as the quorum needs; overdue replicas come last. One of them is asked for the full
//! object. The get asks more replicas if one fails, if hedging is due, or if the answers differ and full objects are
//! needed. Fallback nodes are asked last and always send full objects.
//!
//! The full object is the local one whenever possible, because only then can the peers answer without reading their
//! disks ([`super::cover`]). Such answers never make a peer overdue, so under load the local disk always looks like the
//! latest one. Bypassing it for that reason alone would double the reads just when capacity runs out.
//!
//! A get has several sets of indexes into the preference list of its plan. It never changes its plan: after a change of
//! the topology a new get starts, with empty sets. Invariants, which `assert_sets` checks:
//!
//! 1. `asked`, `asked_whole` and `whole` hold only replicas and fallbacks of the quorum. `other_epoch` holds only
//!    replicas.
//! 2. `asked_whole` is a subset of `asked` until the get withdraws its cursors. That removes the silent replicas with a
//!    cursor from `asked` alone, even if they have since been asked for the full object.
//! 3. Every fallback is in `asked_whole`. So is the local copy, if it is in `asked`.
//! 4. Every node in `whole` has answered in the quorum. While the get merges, no other node has.
//! 5. `covers.asked` holds only replicas in `asked`, and `covers.checked` is a subset of `whole`.
//!
//! `whole` is not a subset of `asked_whole`: a replica that is asked for a digest may answer `Nothing` or `Checked`.
//! Nor is it a subset of `asked`, because that answer may arrive after the cursors are withdrawn.

use super::operation::{Get, Hedge};
use crate::coordinator::late_replicas::LateRank;
use crate::deadline::Deadline;
use crate::event::OwnCopy;
use crate::limits::EPOCH_RETRY_AFTER;
use crate::operations::progress::Progress;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

impl Get {
    /// Asks the first replicas. `own` is the local copy, if it is known already.
    #[inline]
    pub(super) fn begin_asking(&mut self, own: Option<OwnCopy>, ticket: Ticket, cx: &mut Context<'_>) {
        self.covers.is_starting = true;
        if let Some(me) = self.plan.me.map(usize::from) {
            if let Some(doubt) = cx.state.doubt(self.plan.group, cx.members, cx.now.instant) {
                self.note_doubt(me, doubt);
            }
            if let Some(own) = own {
                self.asked.set(me);
                self.asked_whole.set(me);
                self.on_own_copy(own, ticket, cx);
            } else if self.reads_own_disk(me, cx) {
                self.ask(me, true, ticket, cx);
            } else {
                self.bypasses_own = true;
            }
        }
        self.ask_enough(ticket, cx);
        self.covers.is_starting = false;
        self.assert_sets();
    }

    /// True if the get loads the local copy, which has the index `me` in the preference list.
    #[inline]
    fn reads_own_disk(&self, me: usize, cx: &mut Context<'_>) -> bool {
        let now = cx.now.instant;
        cx.state.late.forget_old_loads(now);
        if cx.state.late.rank_of_own(now) == LateRank::IN_TIME {
            return true;
        }
        let (quorum, mut least_late) = (&self.plan.quorum, ReplicaSet::NONE);
        while let Some(place) = self.first_reachable(quorum.wanted(least_late).without(least_late), cx) {
            least_late.set(place);
        }
        least_late.has(me) || !quorum.is_of_one() && !cx.state.late.may_bypass_own_disk(now)
    }

    /// Sends read requests to more nodes until a quorum is possible. At least one node is asked for the full object
    /// rather than a digest.
    pub(super) fn ask_enough(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        while !self.plan.quorum.suffice(self.candidates()) {
            let wanted = self.plan.quorum.wanted(self.candidates());
            let Some(place) = self.next_to_ask(wanted, cx).or_else(|| self.plan.add_fallback(cx)) else { return };
            self.ask(place, !self.is_whole_coming(), ticket, cx);
        }
        // If the replica that was asked for the full object has failed, only digests can still arrive. Ask another
        // replica for the object.
        if !self.is_whole_coming()
            && let Some(place) = self.next_to_tell_whole(self.plan.quorum.replicas(), cx)
        {
            self.ask(place, true, ticket, cx);
        }
        // A get hedges only once, so a later merge asks all replicas: any that it would count on may be hung.
        while self.is_merging
            && self.hedge == Hedge::Sent
            && let Some(place) = self.next_to_tell_whole(self.plan.quorum.replicas(), cx)
        {
            self.ask(place, true, ticket, cx);
        }
    }

    /// Counts an answer from another epoch as a failure. If the get goes on, it asks that replica again after a pause:
    /// the epochs are soon equal, whereas the replica that it waits for instead may be dead.
    pub(super) fn on_other_epoch(&mut self, place: usize, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.on_refusal(place, Refusal::EpochTooOld);
        match self.advance(ticket, cx) {
            Progress::Waits if self.plan.is_replica(place) => {
                self.other_epoch.set(place);
                let now = cx.now.instant;
                Progress::WaitsUntil(self.plan.deadline.min(now + EPOCH_RETRY_AFTER.max(now - self.begun)))
            }
            progress => progress,
        }
    }

    /// Asks the reachable replicas that have answered in another epoch for their full objects.
    pub(super) fn ask_again_in_epoch(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        for place in core::mem::take(&mut self.other_epoch).without(self.whole).places() {
            if cx.members.is_reachable(self.plan.nodes(cx.members.view())[place], self.plan.group.vnode) {
                let mut again = ReplicaSet::NONE;
                again.set(place);
                self.plan.quorum.ask_again(again);
                self.ask(place, true, ticket, cx);
            }
        }
    }

    /// The replicas whose answer counts, or may still count, towards the quorum.
    fn candidates(&self) -> ReplicaSet {
        let asked = if self.is_merging { self.asked_whole } else { self.asked };
        asked.without(self.plan.quorum.failed())
    }

    fn is_whole_coming(&self) -> bool {
        !self.whole.is_empty() || !self.asked_whole.without(self.plan.quorum.failed()).is_empty()
    }

    /// Selects the next reachable replica in `among` for the get to ask. A replica is normally asked only once. If the
    /// answers differ, a replica that was asked only for a digest can be selected again, for the full object.
    pub(super) fn next_to_ask(&self, among: ReplicaSet, cx: &Context<'_>) -> Option<usize> {
        match self.is_merging {
            true => self.next_to_tell_whole(among, cx),
            false => self.first_reachable(among.without(self.asked), cx),
        }
    }

    /// The next replica in `among` to ask for the full object. Prefers replicas that were already asked for a digest.
    fn next_to_tell_whole(&self, among: ReplicaSet, cx: &Context<'_>) -> Option<usize> {
        let rest = among.without(self.asked_whole);
        self.first_reachable(rest.and(self.asked), cx).or_else(|| self.first_reachable(rest, cx))
    }

    /// The least late reachable replica in `among` that has not failed. A get for a watch needs the local copy, however
    /// late it is.
    fn first_reachable(&self, among: ReplicaSet, cx: &Context<'_>) -> Option<usize> {
        let among = among.without(self.plan.quorum.failed());
        let needed = self.plan.me.map(usize::from).filter(|me| self.requester.is_watcher() && among.has(*me));
        needed.or_else(|| cx.least_late(&self.plan, among))
    }

    pub(super) fn ask(&mut self, place: usize, whole: bool, ticket: Ticket, cx: &mut Context<'_>) {
        let is_mine = self.plan.me.map(usize::from) == Some(place);
        let whole = whole || is_mine || self.is_merging || !self.plan.is_replica(place);
        self.asked.set(place);
        if whole {
            self.asked_whole.set(place);
        }
        if is_mine {
            self.own_at = None;
            return cx.load(ticket, &self.key);
        }
        let cover = if whole { None } else { self.cover_for(place, cx) };
        let deadline = Deadline::at(self.plan.deadline);
        let message = PeerMessage::Fetch { ticket, key: self.key.clone(), digest_only: !whole, cover, deadline };
        cx.send(&self.plan, place, message);
    }

    /// Asserts the invariants of this module in debug builds. They hold for any answers of the peers.
    #[inline]
    pub(super) fn assert_sets(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let Get { asked, asked_whole, whole, covers, .. } = *self;
        let quorum = &self.plan.quorum;
        let nodes = quorum.replicas().or(quorum.fallbacks());
        debug_assert!(asked.or(asked_whole).or(whole).is_subset(nodes), "invariant 1: a node outside the quorum");
        debug_assert!(self.other_epoch.is_subset(quorum.replicas()), "invariant 1: a fallback is to be asked again");
        debug_assert!(covers.is_withdrawn || asked_whole.is_subset(asked), "invariant 2: a fetch is forgotten");
        debug_assert!(quorum.fallbacks().is_subset(asked_whole), "invariant 3: a fallback sends no full object");
        debug_assert!(
            self.plan.me.map(usize::from).is_none_or(|me| asked.has(me) == asked_whole.has(me)),
            "invariant 3: the local copy is asked for a digest"
        );
        debug_assert!(whole.places().all(|place| quorum.has_answered(place)), "invariant 4: an object does not count");
        debug_assert!(
            !self.is_merging || !nodes.without(whole).places().any(|place| quorum.has_answered(place)),
            "invariant 4: a digest or a covered answer counts in a merge"
        );
        debug_assert!(covers.asked.is_subset(asked.and(quorum.replicas())), "invariant 5: a cursor without a fetch");
        debug_assert!(covers.checked.is_subset(whole), "invariant 5: a checked answer without its object");
    }
}
