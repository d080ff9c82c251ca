//! The start of a pull without a cursor: finds the cheapest way to get what the source has.
//!
//! ```text
//! WANT_START ──► the group needs a fill ──► surveying own objects ──few, and none imported──► fill
//!     │  ╰─────► the source's base applies ──► pull by cursor from there          ╰──► comparing
//!     ╰──neither──► comparing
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
use crate::repair::cursors::{HolderCursor, KnownCursor, Naming, PullPosition, RelayedCursors};
use crate::repair::ingest::fill::FillRest;
use crate::repair::messages::{CursorBase, RepairCursor, SourceState, StartOffer};
use crate::repair::scheduler::{PullTask, Urgency};
use crate::repair::store_scan::operation::Survey;
use crate::repair::wounds;
use crate::ring::TokenRange;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

/// True if `task` may import records without merging them: no request relies on this replica for its group. That holds
/// for a replica of the next ring alone, and for one that has lost the whole virtual node.
pub(super) fn may_fill(task: &PullTask, cx: &Context<'_>) -> bool {
    task.may_fill && (!cx.members.view().is_present(task.group) || wounds::has_lost_all(task.group.vnode, cx))
}

/// The way in which a pull without a cursor continues after its source's offer.
enum Route {
    Fill,
    /// A pass by cursor, from the source's base.
    FromBase(PullPosition),
    /// The source was filled from this node, whose objects this replica must merge before it can use the base.
    AfterOrigin(NodeId),
    /// Nothing is known to be missing, or a pull from this wounded source would not count. It offers more once it is intact.
    AwaitSource,
    /// The source has lost its disk, and has only the few writes since then.
    FetchAll,
    Compare,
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
    pull.has_offer = true;
    pull.relayed = RelayedCursors::from_wire(offer.cursors, cx.members.view().me);
    if pull.resumed().zip(source_state.cursor).is_some_and(|(pass, now)| pass.reached.cursor.lineage != now.lineage) {
        pull.give_up_cursor(cx);
    }
    let now = cx.now.instant;
    match pull.route(source_state, offer.base, cx) {
        Route::Fill => pull.choose_fill(cx),
        Route::FromBase(position) => {
            probe::reach(Probe::BaseUsed);
            pull.begin_changes(position, cx);
        }
        Route::AfterOrigin(origin) if cx.state.repair.scheduler.pull_first(pull.task, origin, now) => {
            return postpone(ticket, now + PULL_AGAIN_AFTER, operations, cx);
        }
        Route::AwaitSource => return postpone(ticket, now + HEAR_WHOLE_AFTER, operations, cx),
        Route::FetchAll => {
            pull.blind_max.get_or_insert(WOUNDED_FETCHED_MAX);
            pull.begin_comparison(cx);
        }
        Route::AfterOrigin(_) | Route::Compare => pull.begin_comparison(cx),
    }
    go_on(ticket, operations, cx);
}

/// The route of `task` by the source's `base`, given its current `cursor`. `None` if this replica cannot use the base.
fn route_by_base(task: PullTask, base: CursorBase, cursor: RepairCursor, cx: &Context<'_>) -> Option<Route> {
    let (view, repair, group) = (cx.members.view(), &cx.state.repair, task.group);
    // The hints of a holder do not depend on what this replica has.
    if task.urgency == Urgency::Hints && base.imported.is_none() && base.older.is_none() {
        return Some(Route::FromBase(PullPosition { cursor: cursor.at(base.upto), naming: Naming::Nothing }));
    }
    if repair.wounds.is_wide(group.vnode) || task.must_compare {
        return None;
    }
    let cursor = cursor.at(repair.scheduler.start_from(task, base, cursor)?);
    let from_base = Route::FromBase(PullPosition { cursor, naming: Naming::After(task.since) });
    let Some((origin, imported)) = base.imported else { return Some(from_base) };
    let merged = match repair.scheduler.known_cursor(group, origin) {
        Some(KnownCursor::Replica(proof)) => Some(proof.cursor),
        Some(KnownCursor::Holder(HolderCursor(position))) if is_planted(Planted::FormerCursorProves) => {
            Some(position.cursor)
        }
        Some(KnownCursor::Holder(_)) if !view.is_present(group) => return None,
        Some(KnownCursor::Holder(HolderCursor(position))) => Some(position.cursor),
        None if origin == view.me => repair.merged_upto(view, group, imported).map(|shared| imported.at(shared)),
        None => None,
    };
    let has_merged = merged.is_some_and(|merged| merged.covers(imported));
    Some(if has_merged { from_base } else { Route::AfterOrigin(origin) })
}

/// Continues a pull with the survey of its own objects.
pub(super) fn on_survey(ticket: Ticket, survey: Survey, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let group = pull.task.group;
    if survey.is_unfit {
        pull.begin_comparison(cx);
    } else {
        pull.phase = Phase::Fill;
        pull.filling = Some(cx.members.view().ring.bits().tokens(group.vnode));
        cx.state.repair.begin_fill(pull.task, Some(survey.before.map_or(pull.own, |before| before.min(pull.own))));
    }
    go_on(ticket, operations, cx);
}

impl Pull {
    fn route(&self, source: SourceState, base: Option<CursorBase>, cx: &Context<'_>) -> Route {
        let (task, repair) = (self.task, &cx.state.repair);
        if self.slot.is_some() && source.cursor.is_some() {
            return Route::Fill;
        }
        if let Some(route) = base.zip(source.cursor).and_then(|(base, cursor)| route_by_base(task, base, cursor, cx)) {
            return route;
        }
        if source.is_whole || repair.wounds.touch(task.group.vnode) {
            return Route::Compare;
        }
        let is_coming = repair.incomplete.has(task.group) && !cx.members.view().is_present(task.group);
        if task.urgency == Urgency::Round || is_coming { Route::AwaitSource } else { Route::FetchAll }
    }

    /// Continues the fill or the comparison that an earlier pull has begun, or else surveys the group.
    fn choose_fill(&mut self, cx: &mut Context<'_>) {
        let Some(&FillRest { next, is_compared }) = cx.state.repair.ingest.unfinished.get(&self.task.group) else {
            return if self.resumed().is_some() { self.begin_comparison(cx) } else { self.phase = Phase::Survey };
        };
        probe::reach(Probe::FillResumed);
        if is_compared {
            self.phase = Phase::Comparison(self.walk_from(next, cx));
        } else {
            let tokens = cx.members.view().ring.bits().tokens(self.task.group.vnode);
            self.phase = Phase::Fill;
            self.filling = Some(TokenRange { first: next, ..tokens });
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
        if !self.fetches_all_of_wounded() || self.bytes <= probe::small(WOUNDED_FETCHED_BYTES_MAX as usize) as u64 {
            return;
        }
        let Some(walk) = self.walk() else { return };
        walk.repeat(walk.pace().estimate);
        self.blind_max = None;
        self.begun = None;
        self.parts.clear();
        self.wanted_nodes.clear();
    }
}

/// The most objects that the pull `task` fetches without comparing them with its own.
pub(super) fn blind_max(task: &PullTask) -> Option<u32> {
    (task.urgency == Urgency::Hints).then(|| probe::small(HINTS_FETCHED_MAX) as u32)
}
