//! The start of a pull without a cursor: finds the cheapest way to get what the source has.
//!
//! ```text
//! WANT_START ──► the group needs a fill ──► surveying own objects ──few, and none imported──► fill
//!     │  ╰─────► the source's base applies ──► pull by cursor from there          ╰──► comparing
//!     ╰──old source, or neither──► comparing
//! ```
//! A fill that has failed goes on at its token, from any source. A comparison with a wounded source begins again when
//! that is intact.

use super::operation::{Phase, Pull, PullStage};
use super::{fail, go_on, postpone, waiting};
use crate::limits::{
    HEAR_WHOLE_AFTER, HINTS_FETCHED_MAX, PULL_AGAIN_AFTER, WOUNDED_FETCHED_BYTES_MAX, WOUNDED_FETCHED_MAX,
};
use crate::node::{NodeId, PeerShard};
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::ingest::fill::FillRest;
use crate::repair::messages::{CursorBase, RepairCursor, SourceState, StartOffer};
use crate::repair::scheduler::{PullPosition, PullTask, Urgency};
use crate::repair::store_scan::operation::Survey;
use crate::repair::wounds;
use crate::ring::{ReplicaGroup, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};

/// True if `task` may import records without merging them: no request relies on this replica for its group. That holds
/// for a replica of the next ring alone, and for one that has lost the whole virtual node.
pub(super) fn may_fill(task: &PullTask, cx: &Context<'_>) -> bool {
    task.may_fill && (!cx.members.view().is_present(task.group) || wounds::has_lost_all(task.group.vnode, cx))
}

pub(crate) fn on_start(
    step: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    offer: StartOffer,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some((ticket, pull)) = waiting::take_answer(from, step, 0, operations, cx) else { return };
    if !matches!(pull.stage, PullStage::Starting) || !pull.accept_answer(epoch, source_state) {
        return fail(ticket, operations, cx);
    }
    let task = pull.task;
    (pull.has_opened, pull.has_pages, pull.relayed) = (true, true, offer.cursors);
    if pull.resumed.zip(source_state.cursor).is_some_and(|(pass, now)| pass.reached.cursor.lineage != now.lineage) {
        pull.give_up_cursor(cx);
    }
    let repair = &cx.state.repair;
    let is_wounded = repair.wounds.touch(task.group.vnode);
    // The hints of a holder do not depend on what this replica has.
    let is_of_hints =
        |base: &CursorBase| task.urgency == Urgency::Hints && base.imported.is_none() && base.older.is_none();
    let may_use =
        |base: &CursorBase| is_of_hints(base) || !repair.wounds.is_wide(task.group.vnode) && !task.must_compare;
    let start = offer
        .base
        .filter(may_use)
        .filter(|base| base.imported.is_none_or(|(origin, _)| may_rely_on(task.group, origin, cx)))
        .zip(source_state.cursor)
        .and_then(|(base, cursor)| Some((base, cursor.at(repair.scheduler.start_from(task, base, cursor)?))));
    let is_coming = repair.incomplete.has(task.group)
        && !cx.members.view().is_present(task.group)
        && !is_planted(Planted::WoundedSourceCounts);
    if pull.slot.is_some() && source_state.cursor.is_some() {
        pull.choose_fill(cx);
    } else if let Some((base, cursor)) = start {
        match base.imported.filter(|(origin, upto)| !has_merged(task.group, *origin, *upto, cx)) {
            None => {
                probe::reach(Probe::BaseUsed);
                let own = if is_of_hints(&base) { Lsn(u64::MAX) } else { task.since };
                pull.begin_changes(PullPosition { cursor, own }, cx);
            }
            Some((origin, _)) if cx.state.repair.scheduler.pull_first(task, origin, cx.now.instant) => {
                return postpone(ticket, cx.now.instant + PULL_AGAIN_AFTER, operations, cx);
            }
            Some(_) => pull.begin_comparison(cx),
        }
    } else if !source_state.is_whole && !is_wounded && (task.urgency == Urgency::Round || is_coming) {
        // Nothing is known to be missing, or a pull from this source would not count. It offers more once it is intact.
        return postpone(ticket, cx.now.instant + HEAR_WHOLE_AFTER, operations, cx);
    } else {
        // A source that has lost its disk has only the few writes since then.
        pull.blind_max = pull.blind_max.or((!source_state.is_whole && !is_wounded).then_some(WOUNDED_FETCHED_MAX));
        pull.begin_comparison(cx);
    }
    go_on(ticket, operations, cx);
}

/// True if a cursor for `origin` proves that this replica has the objects before it.
///
/// A former replica may have dropped its objects, and a pull from it leaves out the old ones. The current replicas have
/// those objects anyway, but one that is still being filled does not.
fn may_rely_on(group: ReplicaGroup, origin: NodeId, cx: &Context<'_>) -> bool {
    let view = cx.members.view();
    view.is_present(group) || view.is_present_at(group, origin) || is_planted(Planted::FormerCursorProves)
}

/// True if this replica has all that `origin` had in `group` up to the cursor `upto`.
fn has_merged(group: ReplicaGroup, origin: NodeId, upto: RepairCursor, cx: &Context<'_>) -> bool {
    let (view, repair) = (cx.members.view(), &cx.state.repair);
    let reached = match origin == view.me {
        true => repair.merged_upto(view, group, upto).map(|shared| upto.at(shared)),
        false => repair.scheduler.position(group, origin).map(|position| position.cursor),
    };
    reached.is_some_and(|reached| reached.covers(upto)) || is_planted(Planted::BaseTakenUnmerged)
}

/// Continues a pull with the survey of its own objects.
pub(super) fn on_survey(ticket: Ticket, survey: Survey, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let group = pull.task.group;
    let is_wounded = cx.state.repair.wounds.touch(group.vnode);
    if is_wounded && is_planted(Planted::RefillOmitsKeys) {
        pull.phase = Phase::Done;
    } else if survey.is_unfit {
        pull.begin_comparison(cx);
    } else {
        (pull.phase, pull.filling) = (Phase::Fill, Some(cx.members.view().ring.bits().tokens(group.vnode)));
        cx.state.repair.begin_fill(pull.task, Some(survey.before.map_or(pull.own, |before| before.min(pull.own))));
    }
    go_on(ticket, operations, cx);
}

impl Pull {
    /// Continues the fill or the comparison that an earlier pull has begun, or else surveys the group.
    fn choose_fill(&mut self, cx: &mut Context<'_>) {
        let Some(&FillRest { next, is_compared }) = cx.state.repair.ingest.unfinished.get(&self.task.group) else {
            return if self.resumed.is_some() { self.begin_comparison(cx) } else { self.phase = Phase::Survey };
        };
        probe::reach(Probe::FillResumed);
        if is_compared {
            self.phase = Phase::Comparison(self.walk_from(next, cx));
        } else {
            let tokens = cx.members.view().ring.bits().tokens(self.task.group.vnode);
            (self.phase, self.filling) = (Phase::Fill, Some(TokenRange { first: next, ..tokens }));
        }
        // This pull leaves out the first tokens, so it must not succeed. The one after a fill compares them all.
        cx.state.repair.begin_fill(self.task, None);
    }

    /// True if the source had lost its data when this pull began, and is intact in the answer with `source_state`. It
    /// then has all objects, not the few that the pull has expected. A new pull can start from its base, and gets a
    /// cursor.
    pub(super) fn has_source_healed(&self, source_state: SourceState) -> bool {
        let had_lost = self.source_state.is_some_and(|first| !first.is_whole);
        had_lost && source_state.is_whole && self.task.urgency != Urgency::Hints
    }

    /// True if the pull fetches the objects of a wounded source without comparing them with its own.
    pub(super) fn fetches_all_of_wounded(&self) -> bool {
        self.blind_max.is_some() && self.task.urgency != Urgency::Hints
    }

    /// Repeats the current slice with the local digests, once a wounded source has sent many bytes without them.
    pub(super) fn compare_if_costly(&mut self) {
        if !self.fetches_all_of_wounded() || self.bytes <= WOUNDED_FETCHED_BYTES_MAX {
            return;
        }
        let Some(walk) = self.walk() else { return };
        walk.repeat(walk.pace().estimate);
        (self.blind_max, self.begun) = (None, None);
        self.parts.clear();
        self.wanted_nodes.clear();
    }
}

/// The most objects that the pull `task` fetches without comparing them with its own.
pub(super) fn blind_max(task: &PullTask) -> Option<u32> {
    (task.urgency == Urgency::Hints).then(|| probe::small(HINTS_FETCHED_MAX) as u32)
}
