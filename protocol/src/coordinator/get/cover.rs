//! Covered answers: a second replica confirms the local copy without reading its own.
//!
//! A repair cursor proves that this shard has merged everything that another replica had up to one record of its log.
//! A get sends the cursor along. If the replica's filters rule out a later record of the key, it answers `Covered`.
//! Merging its copy into the local one would then change nothing, so the answer counts like an equal digest.
//! `docs/adr/0052` has the proof.
//!
//! Invariants:
//!
//! 1. A cursor is not later than the load of the local copy. A later one could cover an object that the load has
//!    missed. So only the fetches that are sent together with that load have a cursor.
//! 2. `Covered` counts only together with the local copy. If that is late or fails, the replica is asked again.
//! 3. Gets that need equal copies send no cursor: those of registers and watches, and those that ask for all replicas.
//!    Neither do fallbacks, nor gets of a group that moves.
//!
//! One get in [`COVERS_PER_CHECK`] asks for the object behind a covered answer, and compares it with the local copy.

use super::operation::Get;
use crate::coordinator::counted_cover::CountedCover;
use crate::limits::COVERS_PER_CHECK;
use crate::object::EncodedObject;
use crate::probe::{self, Probe};
use crate::repair::SelfCheck;
use crate::ring::TokenRange;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::wire::peer::CoverAsk;
use crate::wire::request::Level;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Covers {
    /// True during the event in which the get starts.
    pub(super) is_starting: bool,
    /// True once the get has withdrawn its cursors.
    pub(super) is_withdrawn: bool,
    /// The replicas that were asked with a cursor that is not withdrawn.
    pub(super) asked: ReplicaSet,
    /// The replicas that have answered `Covered`.
    pub(super) answered: ReplicaSet,
    /// The replicas that have answered `Checked`.
    pub(super) checked: ReplicaSet,
}

impl Get {
    /// Returns the cursor for a fetch of a digest from the replica at `place`, if the get may send one.
    pub(super) fn cover_for(&mut self, place: usize, cx: &mut Context<'_>) -> Option<CoverAsk> {
        let (plan, state) = (&self.plan, &mut *cx.state);
        let has_own = plan.me.map(usize::from).is_some_and(|me| self.asked.has(me) && plan.is_replica(me));
        let needs_equal_copies =
            plan.policy == ConflictPolicy::Register || self.requester.is_watcher() || plan.options.level == Level::All;
        if !self.covers.is_starting || !has_own || needs_equal_copies || cx.members.view().moves(plan.group) {
            return None;
        }
        let cursor = state.local_replica().cursor(plan.group, plan.nodes(cx.members.view())[place])?;
        self.covers.asked.set(place);
        state.read_counters.reads_with_cursor += 1;
        let is_checked = state.read_counters.reads_with_cursor.is_multiple_of(probe::small(COVERS_PER_CHECK) as u64);
        Some(CoverAsk { cursor, is_checked })
    }

    /// Counts the covered answers if the local copy has counted, and withdraws the cursors if it has failed.
    #[inline]
    pub(super) fn count_covers(&mut self) {
        if self.covers.asked.or(self.covers.answered).is_empty() {
            return;
        }
        let me = self.plan.me.map_or(0, usize::from);
        if !self.is_merging && self.whole.has(me) {
            self.covers.answered.places().for_each(|place| self.plan.quorum.record_answer(place));
        } else if self.plan.quorum.failed().has(me) {
            self.withdraw_covers();
        }
    }

    /// Lets the replicas that got a cursor be asked again, unless the local copy has arrived or they have counted.
    pub(super) fn withdraw_covers(&mut self) {
        if self.covers.asked.is_empty() || self.plan.me.is_some_and(|me| self.whole.has(me.into())) {
            return;
        }
        probe::reach(Probe::CoverWithdrawn);
        self.covers.is_withdrawn = true;
        self.asked = self.asked.without(self.plan.quorum.silent(core::mem::take(&mut self.covers.asked)));
    }

    /// Counts the covered answers of a get that has reached its quorum, and judges the checked ones. Call it before
    /// `told` is taken.
    #[inline]
    pub(super) fn note_covers(&self, ticket: Ticket, cx: &mut Context<'_>) {
        for place in self.covers.answered.without(self.whole).places() {
            if self.plan.quorum.has_answered(place) {
                cx.state.read_counters.reads_covered += 1;
                if let Some(counted) = &mut cx.state.counted_covers {
                    let (replica, policy) = (self.plan.nodes(cx.members.view())[place], self.plan.policy);
                    counted.push(CountedCover { ticket, replica, policy, object: self.object.clone() });
                }
            }
        }
        self.covers.checked.places().for_each(|place| self.judge(place, cx));
    }

    /// Counts a miss if the checked object of the replica at `place` would change the local copy. The cursor is then
    /// wrong, which is a failed self-check.
    fn judge(&self, place: usize, cx: &mut Context<'_>) {
        let Some(me) = self.plan.me.map(usize::from).filter(|me| self.whole.has(*me)) else { return };
        cx.state.read_counters.covers_checked += 1;
        // `told` is empty if all answers are equal.
        let held_by = |wanted: usize| self.told.iter().find(|(place, _)| *place == wanted)?.1.as_ref();
        // A correction of the time may have set the horizon back, after this replica had purged the object.
        let is_revived = |theirs: &EncodedObject| theirs.purge_at().is_some() && cx.members.view().is_retiming();
        let Some(theirs) = held_by(place).filter(|theirs| !is_revived(theirs)) else { return };
        if held_by(me).is_none_or(|own| own.merge(theirs, self.plan.policy, &mut cx.state.arena) != *own) {
            cx.state.read_counters.cover_misses += 1;
            cx.report_failed_check(SelfCheck::Cover, TokenRange::single(self.key.token()));
        }
    }
}
