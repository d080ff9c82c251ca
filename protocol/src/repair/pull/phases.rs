//! The order of a pull's phases, and the progress that the pull leaves behind in each.
//!
//! ```text
//! start ─► survey ─► fill ─────────────────────────────────────────────────────────┐
//!   ├────► comparison ─┬─ it has filled parts ─────────────────────────────────────┤
//!   ▼                  ▼                                                           ▼
//! changes ──────► the pass has ended ─► single keys ─► audit, if it is asked for ─► done
//!   ▲                  │ it was resumed
//!   ╰──────────────────╯
//! ```
//! A *pass* goes through the virtual node in token order. Whenever all that it has fetched is merged, it notes its token in
//! the scheduler's [`PullProgress`]. A pull that fails or yields therefore loses one slice at most. The next pull completes
//! the pass, and then fetches by cursor what was written since the pass began. Only that second pass lets the pull succeed,
//! so a success always means: this replica has all that the source had at the first answer to *this* pull.
//!
//! Each such round takes less time than the one before, as long as pulls are faster than writes.

use super::change_pull::ChangePull;
use super::operation::{Passes, Phase, Pull};
use super::requests::{Step, parts_at};
use super::walk::Walk;
use crate::limits::{PULL_TIME_MAX, PULL_TURN_MAX, PULL_TURN_MIN, WANTED_OBJECTS};
use crate::probe::{self, Probe};
use crate::repair::cursors::PullPosition;
use crate::repair::scheduler::{Audit, Pass, PullProgress, Urgency};
use crate::ring::{Token, TokenRange};
use crate::shard_state::context::Context;

impl Pull {
    /// Chooses the next step. `has_filled` is true if the pull has begun a fill.
    pub(super) fn next(&mut self, has_filled: bool, cx: &mut Context<'_>) -> Step {
        loop {
            if let Some(step) = self.next_of_slice(cx) {
                return step;
            }
            if self.note_progress(has_filled, cx) && self.must_yield(cx) {
                probe::reach(Probe::PullYields);
                // The pass before an audit has ended, so the pull succeeds.
                let Phase::Audit(_) = self.phase else { return Step::Yield };
                self.phase = Phase::Done;
            }
            if let Some(step) = self.next_of_phase(has_filled, cx) {
                return step;
            }
        }
    }

    /// Begins the next slice of the current phase, or else the next phase. `None` if that takes no step of its own.
    fn next_of_phase(&mut self, has_filled: bool, cx: &mut Context<'_>) -> Option<Step> {
        match &mut self.phase {
            Phase::Start => return Some(Step::Start),
            Phase::Survey => return Some(Step::Survey),
            Phase::Fill | Phase::Done => return Some(if has_filled { Step::Leave } else { Step::Settle }),
            Phase::Changes(changes) if changes.rest().is_some() => {
                let bytes_max = cx.state.repair.sources.answer_bytes(self.source);
                let scan = changes.naming(cx).map(Box::new);
                return scan.map(Step::Name).or_else(|| changes.ask(bytes_max).map(Step::FetchChanges));
            }
            Phase::Changes(_) => self.end_pass(true, cx),
            Phase::Comparison(walk) => match walk.begin_slice(cx.now.instant) {
                Some(parts) => return Some(Step::Compare { parts, is_slice: true }),
                None if has_filled => self.phase = Phase::Done,
                None => self.end_pass(false, cx),
            },
            Phase::Keys { left, .. } if left.is_empty() => {
                self.phase = self.audit(cx).map_or(Phase::Done, Phase::Audit)
            }
            Phase::Keys { left, batch } => {
                *batch = left.split_off(left.len().saturating_sub(WANTED_OBJECTS as usize));
                self.wanted_nodes = parts_at(batch.iter().copied(), cx.members.view().ring.bits());
            }
            Phase::Audit(walk) => {
                let is_asked = cx.state.repair.scheduler.is_still_asked(self.task);
                match walk.begin_slice(cx.now.instant) {
                    Some(parts) if is_asked => return Some(Step::Compare { parts, is_slice: true }),
                    Some(_) | None => self.phase = Phase::Done,
                }
            }
        }
        None
    }

    /// The tokens that the pass of this pull has to cover.
    fn rest_of_pass(&self, cx: &Context<'_>) -> TokenRange {
        let tokens = cx.members.view().ring.bits().tokens(self.task.group.vnode);
        TokenRange { first: self.resumed().map_or(tokens.first, |pass| pass.next), ..tokens }
    }

    pub(super) fn begin_changes(&mut self, position: PullPosition, cx: &Context<'_>) {
        let milestones = cx.state.repair.scheduler.progress(self.task).map_or(&[][..], |progress| &progress.milestones);
        self.phase = Phase::Changes(ChangePull::new(position, milestones, self.rest_of_pass(cx)));
    }

    pub(super) fn begin_comparison(&mut self, cx: &Context<'_>) {
        self.phase = Phase::Comparison(self.walk_from(self.rest_of_pass(cx).first, cx));
    }

    pub(super) fn walk_from(&self, first: Token, cx: &Context<'_>) -> Walk {
        let repair = &cx.state.repair;
        let pace = repair.scheduler.progress(self.task).map(|progress| progress.pace).unwrap_or_default();
        Walk::new(first, cx.members.view().ring.bits(), pace, repair.slice_objects)
    }

    fn end_pass(&mut self, is_by_cursor: bool, cx: &mut Context<'_>) {
        let resumed = self.resumed();
        if let Some(reached) = self.reached() {
            let vnode = cx.members.view().ring.bits().tokens(self.task.group.vnode);
            let progress = self.progress(cx);
            progress.note_milestone(resumed, reached, vnode);
            progress.milestones = core::mem::take(&mut progress.new_milestones);
            progress.position = Some(resumed.map_or(reached, |pass| pass.reached));
            progress.pass = None;
        }
        if let Some(pass) = resumed {
            probe::reach(Probe::PassResumed);
            self.passes = Passes::CatchingUp;
            self.has_advanced = true;
            return self.begin_changes(pass.reached, cx);
        }
        self.passes = if is_by_cursor { Passes::CaughtUp } else { Passes::First };
        let repair = &cx.state.repair;
        // No comparison finds a damaged object, because its digest is stored apart from it and stays correct.
        let damaged = repair.wounds.single_tokens(self.task.group.vnode);
        let mut left: Vec<Token> = damaged.collect();
        left.extend(repair.scheduler.progress(self.task).into_iter().flat_map(|progress| &progress.owed));
        left.retain(|token| !self.refused.contains(token));
        left.sort_unstable_by(|one, other| other.cmp(one));
        left.dedup();
        self.phase = Phase::Keys { left, batch: Vec::new() };
    }

    /// The rest of the requested comparison, if there is one. An urgent pull ends without it, but not twice in a row.
    fn audit(&self, cx: &mut Context<'_>) -> Option<Walk> {
        if !cx.state.repair.scheduler.is_still_asked(self.task) {
            return None;
        }
        let first = cx.members.view().ring.bits().tokens(self.task.group.vnode).first;
        let progress = self.progress(cx);
        let is_left_out = core::mem::take(&mut progress.has_audited) && self.task.urgency < Urgency::Asked;
        if is_left_out {
            return None;
        }
        let next = progress.audit.next(first)?;
        Some(self.walk_from(next, cx))
    }

    /// Notes how far the pull has come. All that it has fetched must be merged. Returns true if a later pull could go on
    /// from here, and has less to do than this one had.
    fn note_progress(&mut self, has_filled: bool, cx: &mut Context<'_>) -> bool {
        debug_assert!(self.unmerged.is_empty() && self.refusal.is_none(), "progress is noted before it is merged");
        let (reached, tokens) = (self.reached(), self.rest_of_pass(cx));
        let (next, is_pass) = match &mut self.phase {
            Phase::Start | Phase::Survey | Phase::Fill | Phase::Done => return false,
            Phase::Changes(changes) => match changes.take_advance() {
                true => (changes.rest().map(|rest| rest.first), true),
                false => return false,
            },
            Phase::Keys { batch, .. } => {
                let fetched = core::mem::take(batch).into_iter().filter(|token| !self.refused.contains(token));
                if reached.is_some() {
                    for token in fetched {
                        self.has_advanced |= cx.state.repair.scheduler.progress_mut(self.task).owed.remove(&token);
                    }
                }
                return false;
            }
            Phase::Comparison(walk) | Phase::Audit(walk) => {
                let Some(first) = walk.end_slice() else { return false };
                let (next, pace) = (walk.position(), walk.pace());
                let is_asked = cx.state.repair.scheduler.is_still_asked(self.task) && !has_filled;
                let start = cx.members.view().ring.bits().tokens(self.task.group.vnode).first;
                let progress = self.progress(cx);
                progress.pace = pace;
                if is_asked
                    && progress.audit.next(start).is_some_and(|due| first <= due && next.is_none_or(|next| due < next))
                {
                    progress.audit = next.map_or(Audit::Done, Audit::At);
                    progress.has_audited = true;
                }
                (next, matches!(self.phase, Phase::Comparison(_)))
            }
        };
        self.end = cx.now.instant + PULL_TIME_MAX;
        let Some((next, reached)) = next.filter(|next| tokens.first < *next || !is_pass).zip(reached) else {
            return false;
        };
        if is_pass && !has_filled {
            let vnode = cx.members.view().ring.bits().tokens(self.task.group.vnode);
            self.progress(cx).note_milestone(self.resumed(), reached, vnode);
            let reached = self.resumed().map_or(reached, |pass| pass.reached);
            self.progress(cx).pass = Some(Pass { next, reached });
            cx.state.repair.wounds.on_pulled(self.task.group.vnode, true, self.has_objects);
        }
        self.has_advanced = true;
        !has_filled
    }

    /// True if the pull has had its turn. A pull in a slot takes no place from others.
    fn must_yield(&self, cx: &Context<'_>) -> bool {
        let (now, scheduler) = (cx.now.instant, &cx.state.repair.scheduler);
        let turn = now - self.task.begun;
        // If the pass that catches up yielded as readily, it might become a resumed one each time, and the pull never succeed.
        let is_awaited = || match self.phase {
            Phase::Audit(_) => self.task.urgency < Urgency::Asked || scheduler.holds_up(self.task, Urgency::Hints, now),
            _ => !matches!(self.passes, Passes::CatchingUp) && scheduler.holds_up(self.task, self.task.urgency, now),
        };
        self.slot.is_none() && (PULL_TURN_MAX <= turn || PULL_TURN_MIN <= turn && is_awaited())
    }

    pub(super) fn progress<'a>(&self, cx: &'a mut Context<'_>) -> &'a mut PullProgress {
        cx.state.repair.scheduler.progress_mut(self.task)
    }

    /// Discards the position in the source's log, and all progress that relies on it. The pull continues without a cursor.
    pub(super) fn give_up_cursor(&mut self, cx: &mut Context<'_>) {
        cx.state.repair.scheduler.give_up_cursor(self.task);
        self.passes = Passes::First;
        if self.has_offer { self.begin_comparison(cx) } else { self.phase = Phase::Start }
    }

    /// Leaves out those single keys that the `matches` of an answer show to be equal. A put during a fill hides the
    /// imported record of its key, but usually the source has that put too.
    pub(super) fn settle_matched(&self, matches: &[u8], cx: &mut Context<'_>) {
        if let Phase::Changes(changes) = &self.phase {
            cx.state.repair.scheduler.settle_owed(self.task, || changes.matched_tokens(matches));
        }
    }
}
