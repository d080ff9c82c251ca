//! The progress that pulls leave to later ones: of passes that were interrupted, of audits, and of single keys.
//!
//! It outlasts failures, epochs and splits, but not a restart. Invariants, for one group and one source:
//!
//! 1. This replica has all objects of the source up to `position`, except those of the tokens in `owed`.
//! 2. For the tokens before `pass.next`, the same holds up to `pass.reached`.
//! 3. Only the pair's proof is saved, passed on or used by gets. It changes when a pull succeeds, so no other code
//!    has to know these exceptions.
//!
//! A long pass also notes the source's later cursors on its way, as *milestones*. If it began at record 100, and the source
//! was at record 900 when it reached the middle, the next pass asks for the second half only from record 900 on. Otherwise
//! it would list again all that the source has gained ahead of the first pass.
//!
//! All these positions are cursors, which the source validates at each use. A loss at this replica removes them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Pair, PullTask, RepairScheduler, Urgency};
use crate::limits::{MILESTONES_MAX, PULL_AGAIN_AFTER};
use crate::node::NodeId;
use crate::now::Instant;
use crate::repair::cursors::{KnownCursor, PullPosition};
use crate::repair::view_change::ViewChange;
use crate::ring::{ReplicaGroup, Token, TokenRange, VNode};

#[derive(Clone, Debug, Default)]
pub(crate) struct PullProgress {
    /// If set, the next pass starts from here instead of the pair's proof.
    pub(crate) position: Option<PullPosition>,
    /// The milestones of the pass that has led to `position`, in ascending order.
    pub(crate) milestones: Vec<Milestone>,
    pub(crate) pass: Option<Pass>,
    /// Those of `pass`. They count once it has ended.
    pub(crate) new_milestones: Vec<Milestone>,
    /// The tokens of objects that this replica has refused, or whose imported records are hidden.
    pub(crate) owed: BTreeSet<Token>,
    /// True if a pull since the last loss has merged everything except `owed`.
    pub(crate) lacks_only_owed: bool,
    /// True if `position` is that of a fill.
    pub(crate) ends_fill: bool,
    pub(crate) audit: Audit,
    /// True if the last pull has advanced the audit, so that an urgent one can leave it out.
    pub(crate) has_audited: bool,
    pub(crate) pace: WalkPace,
}

/// The size of slices that a comparison has found to fit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WalkPace {
    /// The estimated number of keys in the virtual node; 0 without an estimate.
    pub(crate) estimate: u64,
    /// The number of keys that a slice should have.
    pub(crate) objects: Option<u64>,
}

/// A pass that has not reached the end of its virtual node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pass {
    pub(crate) next: Token,
    /// The source's cursor at the first answer of the pass.
    pub(crate) reached: PullPosition,
}

/// A pass has read all tokens from `first` on after the source had `reached` this position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Milestone {
    pub(crate) first: Token,
    pub(crate) reached: PullPosition,
}

/// How far a group has been compared since an operator requested that.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Audit {
    #[default]
    Unbegun,
    At(Token),
    Done,
}

impl Audit {
    /// The next token to compare, in a virtual node that begins at `first`.
    pub(crate) fn next(self, first: Token) -> Option<Token> {
        match self {
            Audit::Unbegun => Some(first),
            Audit::At(next) => Some(next),
            Audit::Done => None,
        }
    }
}

impl PullProgress {
    /// Records that a pull has advanced the pass through `vnode`. `resumed` is the pass as that pull has found it.
    pub(crate) fn note_milestone(&mut self, resumed: Option<Pass>, reached: PullPosition, vnode: TokenRange) {
        let Some(Pass { next: first, .. }) = resumed else { return self.new_milestones.clear() };
        let last = self.new_milestones.last().map_or(vnode.first, |milestone| milestone.first);
        if (vnode.last.0 - vnode.first.0) / MILESTONES_MAX <= first.0.saturating_sub(last.0) {
            self.new_milestones.push(Milestone { first, reached });
        }
    }

    fn without_cursors(&self) -> PullProgress {
        PullProgress { audit: self.audit, has_audited: self.has_audited, pace: self.pace, ..PullProgress::default() }
    }

    /// The progress within `tokens`, which are those of a group of the new view.
    fn carried(&self, tokens: TokenRange, change: &ViewChange<'_>) -> PullProgress {
        let carry = |position: PullPosition| PullPosition { cursor: change.carried(position.cursor), ..position };
        let pass = self.pass.map(|pass| Pass { reached: carry(pass.reached), ..pass });
        let ended = pass.filter(|pass| tokens.last < pass.next).map(|pass| pass.reached);
        PullProgress {
            position: ended.or(self.position.map(carry)),
            pass: pass.filter(|pass| tokens.first < pass.next && pass.next <= tokens.last),
            milestones: Vec::new(),
            new_milestones: Vec::new(),
            owed: self.owed.range(tokens.first..=tokens.last).copied().collect(),
            audit: match self.audit {
                Audit::At(next) if next <= tokens.first => Audit::Unbegun,
                Audit::At(next) if tokens.last < next => Audit::Done,
                audit => audit,
            },
            pace: WalkPace { estimate: self.pace.estimate >> change.split, ..self.pace },
            ..*self
        }
    }
}

impl RepairScheduler {
    pub(crate) fn progress(&self, task: PullTask) -> Option<&PullProgress> {
        self.progress.get(&(task.group, task.source))
    }

    pub(crate) fn progress_mut(&mut self, task: PullTask) -> &mut PullProgress {
        self.progress.entry((task.group, task.source)).or_default()
    }

    /// Lets the next pull after the exact fill of `task` start from `position`, and fetch the keys of `hidden`.
    pub(crate) fn continue_fill(&mut self, task: PullTask, position: PullPosition, hidden: Vec<Token>) {
        let progress = self.progress_mut(task);
        let owed = hidden.into_iter().collect();
        *progress = PullProgress { position: Some(position), owed, ends_fill: true, ..progress.without_cursors() };
    }

    /// Removes the owed tokens for which this replica and the source of `task` have `equal` objects.
    pub(crate) fn settle_owed(&mut self, task: PullTask, equal: impl FnOnce() -> Vec<Token>) {
        let progress = self.progress.get_mut(&(task.group, task.source));
        let Some(progress) = progress.filter(|progress| !progress.owed.is_empty()) else { return };
        for token in equal() {
            progress.owed.remove(&token);
        }
    }

    /// Records that the pull `task` has succeeded, and has `reached` that cursor. Returns true if that ends a fill.
    pub(crate) fn commit(&mut self, task: PullTask, reached: Option<KnownCursor>) -> bool {
        match reached {
            Some(KnownCursor::Replica(proof)) => self.set_proof(task.group, task.source, Some(proof)),
            Some(KnownCursor::Holder(cursor)) => self.set_holder_cursor(task.group, task.source, Some(cursor)),
            None => {}
        }
        let Some(progress) = self.progress.remove(&(task.group, task.source)) else { return false };
        let ends_fill = progress.ends_fill && reached.is_some();
        // A pull without a cursor proves nothing to the next one.
        if reached.is_none() && (progress.position.is_some() || progress.pass.is_some()) {
            self.progress.insert((task.group, task.source), progress);
        } else if let Audit::At(_) = progress.audit {
            self.progress.insert((task.group, task.source), progress.without_cursors());
        }
        ends_fill
    }

    /// Discards all positions of the pair of `task`, because its source does not accept them.
    pub(crate) fn give_up_cursor(&mut self, task: PullTask) {
        self.set_proof(task.group, task.source, None);
        self.set_holder_cursor(task.group, task.source, None);
        self.forget_progress(|group, source| (group, source) == (task.group, task.source), task.group.vnode);
    }

    /// Discards the progress in `vnode` that `is_meant` selects by group and source. Audits claim nothing, and go on.
    pub(crate) fn forget_progress(&mut self, is_meant: impl Fn(ReplicaGroup, NodeId) -> bool, vnode: VNode) {
        for (_, progress) in self.progress_of(vnode).filter(|((group, source), _)| is_meant(*group, *source)) {
            *progress = progress.without_cursors();
        }
    }

    pub(super) fn progress_of(
        &mut self,
        vnode: VNode,
    ) -> impl Iterator<Item = (&(ReplicaGroup, NodeId), &mut PullProgress)> {
        let first = (ReplicaGroup { vnode, copies: Default::default() }, NodeId(0));
        self.progress.range_mut(first..).take_while(move |((group, _), _)| group.vnode == vnode)
    }

    /// The tokens that the wounded `vnode` is known to lack, and whether it lacks no others.
    pub(crate) fn owed_tokens(&self, vnode: VNode) -> (Vec<Token>, bool) {
        let (mut tokens, mut is_all) = (Vec::new(), true);
        for pair in self.pairs[self.places_of(vnode)].iter().filter(|pair| pair.is_owed()) {
            match self.progress.get(&(pair.group, pair.source)).filter(|progress| progress.lacks_only_owed) {
                Some(progress) => tokens.extend(&progress.owed),
                None => is_all = false,
            }
        }
        (tokens, is_all)
    }

    /// Keeps the progress of the groups that have the keys of one former group, and the same relation to the source.
    pub(super) fn adopt_progress(&mut self, change: &ViewChange<'_>) {
        let (before, view) = (change.before, change.view);
        let mut carried = BTreeMap::new();
        for ((was, source), progress) in core::mem::take(&mut self.progress) {
            let was_replica = before.replicas(was).any(|replica| replica == source);
            let is_kept = |group: &ReplicaGroup| {
                change.origins(*group).count() == 1
                    && view.is_replica(*group)
                    && view.ring.node(source).is_some()
                    && view.replicas(*group).any(|replica| replica == source) == was_replica
            };
            for group in change.successors(was).filter(is_kept) {
                carried.insert((group, source), progress.carried(view.ring.bits().tokens(group.vnode), change));
            }
        }
        self.progress = carried;
    }

    /// True if the comparison that `task` was to make is still wanted, and was not requested again since.
    pub(crate) fn is_still_asked(&self, task: PullTask) -> bool {
        let pair = self.place(task.group, task.source).map(|place| &self.pairs[place]);
        task.is_asked && pair.is_some_and(|pair| pair.is_asked && pair.asks == task.asks)
    }

    /// True if work waits for the running pull `task`: the round or a pull of at least `urgency` for a place, or a pull
    /// of its own group that is more urgent than `task`.
    pub(crate) fn holds_up(&self, task: PullTask, urgency: Urgency, now: Instant) -> bool {
        let firsts =
            Urgency::ALL.into_iter().filter(|other| *other <= urgency).filter_map(|other| self.first_of(other));
        let mut due = firsts.map(|(_, at, _)| at).chain(self.next_cursor_round());
        let mut of_group = self.pairs_of(task.group).filter_map(|pair| pair.queued());
        due.any(|at| at < now) || of_group.any(|(other, at)| other < task.urgency && at <= now + PULL_AGAIN_AFTER)
    }

    /// How far the pass of an advancing pair has come. A second pass is further than any first one.
    pub(super) fn lead(&self, pair: &Pair) -> Option<(bool, Option<Token>)> {
        let progress = pair.is_advancing.then(|| self.progress.get(&(pair.group, pair.source)))??;
        Some((progress.position.is_some(), progress.pass.map(|pass| pass.next)))
    }

    /// Keeps the group of the failed pull `task` with its source, if the next pull can continue its pass, or has only
    /// the second pass left. Another source would begin at the first token.
    pub(crate) fn keep_source(&mut self, task: PullTask) {
        if let Some(place) = self.place_of_task(task) {
            let has_lead = |progress: &PullProgress| progress.pass.is_some() || progress.position.is_some();
            self.pairs[place].is_advancing = self.progress(task).is_some_and(has_lead);
        }
    }

    /// Queues a pull that has yielded behind the others of its urgency.
    pub(crate) fn suspend(&mut self, task: PullTask, now: Instant) {
        self.postpone(task, now);
        match self.place(task.group, task.source) {
            Some(place) => self.pairs[place].is_advancing = true,
            None => self.offer_at(task.group, task.source, now),
        }
    }
}
