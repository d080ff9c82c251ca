//! Decides when other nodes stand in for the replicas of a request, and which of them make a quorum.
//!
//! A stand-in counts only for a replica that is unreachable. One that is slow or refuses could answer a get without
//! knowing that it lacks the write. A write has two more rules:
//!
//! 1. It waits until the absent replicas hold no [lease](crate::leases), and needs all other replicas.
//! 2. Its quorum is not within one rack, which could be lost before the hints are delivered.

use super::plan::Plan;
use super::quorum::Quorum;
use crate::leases;
use crate::now::Instant;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;

/// The replicas for which a write needs stand-ins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absence {
    pub(crate) replicas: ReplicaSet,
    /// The time at which their leases have lapsed.
    pub(crate) from: Instant,
}

impl Plan {
    /// True if a read can reach its quorum, with stand-ins if need be.
    #[inline]
    pub(crate) fn is_possible(&self, cx: &Context<'_>) -> bool {
        let missing = self.quorum.missing();
        missing == 0 || missing <= self.free_stand_ins(cx).count()
    }

    /// True if a write can reach its quorum before its deadline, with stand-ins if need be.
    #[inline]
    pub(crate) fn is_write_possible(&self, cx: &Context<'_>) -> bool {
        self.quorum.failed().is_empty()
            || self.quorum.replicas_suffice(self.quorum.hoped())
            || !self.is_recovering && self.absence(cx).is_some_and(|absence| absence.from < self.deadline)
    }

    /// `None` if the reachable replicas suffice for a write, or if stand-ins do not help.
    #[cold]
    pub(crate) fn absence(&self, cx: &Context<'_>) -> Option<Absence> {
        let present = self.reachable(self.quorum.replicas(), cx);
        if !self.is_sloppy || self.quorum.replicas_suffice(present) {
            return None;
        }
        let stand_ins = self.reachable(cx.members.view().stand_ins(self.group), cx);
        let mut widest = self.quorum.anew();
        stand_ins.places().for_each(|place| widest.add_fallback(place));
        let replicas = self.quorum.replicas().without(present);
        self.holds_with_stand_ins(&widest, present.or(stand_ins), replicas, cx)
            .then(|| Absence { replicas, from: leases::lapse_of(self.group, replicas, cx) })
    }

    /// True if a write is stored once the nodes in `answers` have it. It has named the replicas `absent` to them.
    #[inline]
    pub(crate) fn holds_write(&self, answers: ReplicaSet, absent: ReplicaSet, cx: &Context<'_>) -> bool {
        if self.quorum.fallbacks().is_empty() {
            return self.quorum.suffice(answers);
        }
        self.quorum.replicas_suffice(answers) || self.holds_with_stand_ins(&self.quorum, answers, absent, cx)
    }

    #[cold]
    fn holds_with_stand_ins(&self, quorum: &Quorum, answers: ReplicaSet, absent: ReplicaSet, cx: &Context<'_>) -> bool {
        let view = cx.members.view();
        let holders = answers.places().map(|place| self.nodes(view)[place]);
        quorum.suffice(answers)
            && quorum.replicas().without(absent).is_subset(answers)
            && (quorum.required() == 1 || view.outlasts_rack(holders))
    }

    /// Adds a reachable stand-in to the quorum, if there is one. It prefers one in another rack.
    pub(crate) fn add_fallback(&mut self, cx: &Context<'_>) -> Option<usize> {
        let (view, free) = (cx.members.view(), self.free_stand_ins(cx));
        let is_elsewhere = |place: &usize| view.is_in_other_rack(self.nodes(view)[*place]);
        let place = free.places().find(is_elsewhere).or_else(|| free.places().next())?;
        self.quorum.add_fallback(place);
        if self.nodes(view)[place] == view.me {
            self.me = u8::try_from(place).ok();
        }
        Some(place)
    }

    /// Lets this node's copy count as that of a stand-in. Returns false if it is none.
    pub(crate) fn stand_in_here(&mut self, cx: &Context<'_>) -> bool {
        let view = cx.members.view();
        let Some(place) = self.place(view.me, cx) else { return false };
        let is_stand_in = self.is_sloppy && view.stand_ins(self.group).has(place);
        if is_stand_in {
            self.quorum.add_fallback(place);
            self.me = u8::try_from(place).ok();
        }
        is_stand_in
    }

    /// The reachable nodes among `places`, which may include this one.
    pub(crate) fn reachable(&self, places: ReplicaSet, cx: &Context<'_>) -> ReplicaSet {
        let nodes = self.nodes(cx.members.view());
        places.places().filter(|place| cx.members.is_reachable(nodes[*place], self.group.vnode)).collect()
    }

    /// The reachable stand-ins that were not asked yet. There are none if a reachable replica has failed.
    #[cold]
    fn free_stand_ins(&self, cx: &Context<'_>) -> ReplicaSet {
        let failed = self.quorum.failed().and(self.quorum.replicas());
        if !self.is_sloppy || !self.reachable(failed, cx).is_empty() {
            return ReplicaSet::NONE;
        }
        self.reachable(cx.members.view().stand_ins(self.group).without(self.quorum.fallbacks()), cx)
    }
}
