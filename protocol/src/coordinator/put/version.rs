//! Turns a write into a version: checks that the write is allowed, assigns its dot, and builds the key's new object.

use super::operation::{Put, PutStage};
use crate::causality::{ClockError, Dot, Hlc, VersionVector};
use crate::coordinator::plan::Plan;
use crate::event::LoadResult;
use crate::limits::SIBLINGS_WARN;
use crate::object::{EncodedObject, SiblingKind};
use crate::rollback;
use crate::shard_state::context::Context;
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;

/// Checks the preconditions of a write that can change while it waits: disk, clock, reachable replicas and deadline.
pub(super) fn check_possible(plan: &Plan, is_tombstone: bool, cx: &Context<'_>) -> Result<(), Refusal> {
    cx.state.check_write(is_tombstone, cx.now)?;
    if !plan.is_write_possible(cx) {
        return Err(Refusal::NotEnoughReplicas);
    }
    if plan.deadline <= cx.now.instant {
        return Err(Refusal::DeadlinePassed);
    }
    Ok(())
}

/// The causal context `seen` as the corrections of the time leave it.
#[inline]
pub(super) fn retimed_context(seen: VersionVector, cx: &Context<'_>) -> VersionVector {
    match &cx.members.view().corrections {
        Some(corrections) => corrections.context(seen),
        None => seen,
    }
}

/// The earliest time that a write may get which replaces the versions `seen`.
#[cold]
fn earliest_time_after(seen: &VersionVector, cx: &Context<'_>) -> Hlc {
    let view = cx.members.view();
    Hlc(seen.latest().max(view.time_floor()).max(view.sweeps.latest.time).0.saturating_add(1))
}

impl Put {
    /// Assigns the write its dot and builds the key's new object. Returns `None` if the write must wait: until
    /// a higher bound of the clock is on disk, or until the peers have confirmed the shard's actor.
    pub(super) fn make(
        &self,
        current: Option<&LoadResult>,
        cx: &mut Context<'_>,
    ) -> Result<Option<EncodedObject>, Refusal> {
        let Some((seen, value)) = self.next_version() else { return Ok(None) };
        check_possible(&self.plan, value.is_none(), cx)?;
        let before = match current {
            Some(LoadResult::Lost | LoadResult::Unreadable) if self.needs_load(seen) => {
                return Err(Refusal::Unreadable);
            }
            Some(LoadResult::Object { object, .. }) => Some(object),
            Some(LoadResult::Lost | LoadResult::Unreadable | LoadResult::Nothing) | None => None,
        };
        if let Some(before) = before
            && cx.observe(before.latest()).is_err()
        {
            cx.state.future_keys.on_met(before.latest());
            return Err(Refusal::ClockSkew);
        }
        if self.plan.policy == ConflictPolicy::Siblings && !rollback::confirm_actor(cx) {
            return Ok(None);
        }
        if !self.plan.is_by_replica() {
            cx.state.clock.stand_in(cx.now);
        }
        match cx.state.clock.next_dot(cx.now) {
            Ok(mut dot) => {
                if self.plan.options.is_backdated && self.plan.policy == ConflictPolicy::Lww {
                    dot.hlc = dot.hlc.min(earliest_time_after(seen, cx));
                }
                debug_assert!(
                    cx.members.view().sweeps.latest.time < dot.hlc,
                    "invariant 3 of sweeps: {dot:?} is not later than the latest sweep"
                );
                let expiry = match self.stage {
                    PutStage::Repeating { expiry, .. } => expiry,
                    PutStage::Waiting { .. } | PutStage::Storing { .. } | PutStage::Replied => self.plan.expiry(cx.now),
                };
                let kind = match (value.as_deref(), expiry) {
                    (Some(value), Some(expiry)) => SiblingKind::Expiring(value, expiry),
                    (Some(value), None) => SiblingKind::Value(value),
                    (None, _) => SiblingKind::Tombstone,
                };
                self.write(before, dot, seen, kind, cx).map(Some).ok_or(Refusal::TooManySiblings)
            }
            Err(ClockError::TooFarAhead) => Err(Refusal::ClockSkew),
            Err(ClockError::BoundReached) => {
                cx.raise_bound();
                Ok(None)
            }
        }
    }

    /// Builds the object that results from applying this write to `before`. `None` if it would exceed the object
    /// limits.
    fn write(
        &self,
        before: Option<&EncodedObject>,
        dot: Dot,
        seen: &VersionVector,
        kind: SiblingKind<'_>,
        cx: &mut Context<'_>,
    ) -> Option<EncodedObject> {
        let policy = self.plan.policy;
        // A delete without a causal context deletes all versions that this replica has.
        let deletes_all = kind == SiblingKind::Tombstone && seen.is_empty() && policy == ConflictPolicy::Siblings;
        let seen_here = deletes_all.then(|| before.map(EncodedObject::seen)).flatten();
        let seen = seen_here.as_ref().unwrap_or(seen);
        let mut outcome = match cx.members.view().corrections.as_deref() {
            None => EncodedObject::put(before, policy, dot, seen, kind, &mut cx.state.arena).ok()?,
            // The correction may have come while the write waited.
            Some(corrections) => {
                EncodedObject::put(before, policy, dot, &corrections.context(seen.clone()), kind, &mut cx.state.arena)
                    .ok()?
            }
        };
        if let Some(corrections) = &cx.members.view().corrections {
            outcome.object =
                Some(outcome.object.marked(corrections.mark())).filter(|marked| marked.check_limits().is_ok())?;
        }
        cx.state.write_counters.lww_discarded += outcome.discarded as u64;
        if policy == ConflictPolicy::Siblings {
            let is_crowded = SIBLINGS_WARN < outcome.object.siblings().count();
            cx.state.write_counters.siblings_warned += u64::from(is_crowded);
        }
        Some(outcome.object)
    }
}
