//! The start of a pull without a cursor: finds the cheapest way to get what the source has.
//!
//! ```text
//! WANT_START ──► the group needs a fill ──► surveying own objects ──few, and none imported──► fill
//!     │  ╰─────► the source's base applies ──► pull by cursor from there          ╰──► comparing
//!     ╰──old source, or neither──► comparing
//! ```

use super::change_pull::ChangePull;
use super::operation::{Opening, Pull, PullStage};
use super::{fail, go_on, postpone, pull_from};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::limits::{HEAR_WHOLE_AFTER, HINTS_FETCHED_MAX, PULL_AGAIN_AFTER, WOUNDED_FETCHED_MAX};
use crate::node::{NodeId, PeerShard};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::messages::{RepairCursor, SourceState, StartOffer};
use crate::repair::scheduler::{PullPosition, PullTask, Urgency};
use crate::repair::store_scan::operation::Survey;
use crate::repair::tree_node::TreeNode;
use crate::ring::ReplicaGroup;
use crate::ticket::Ticket;

/// True if `task` may import records without merging them: no request relies on this replica for its group. That holds
/// for a replica of the next ring alone, and for one that has lost the whole virtual node.
pub(super) fn may_fill(task: &PullTask, cx: &Context<'_>) -> bool {
    let view = cx.members.view();
    let bits = view.ring.bits();
    task.may_fill
        && (!view.is_present(task.group) || cx.state.repair.wounds.cover(bits, &bits.tokens(task.group.vnode)))
}

pub(crate) fn on_start(
    ticket: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    offer: StartOffer,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(pull) = pull_from(from, ticket, operations) else { return };
    let PullStage::Starting = pull.stage else { return };
    if !pull.accept_answer(epoch, source_state) {
        return fail(ticket, operations, cx);
    }
    let task = pull.task;
    pull.opening = Opening::Done;
    pull.has_pages = true;
    pull.relayed = offer.cursors;
    let is_wounded = cx.state.repair.wounds.touch(task.group.vnode);
    let start = offer
        .base
        .zip(source_state.cursor)
        .and_then(|(base, cursor)| Some((base, cursor.at(cx.state.repair.scheduler.start_from(task, base, cursor)?))));
    if pull.lane.is_some() && source_state.cursor.is_some() {
        pull.opening = Opening::Survey;
    } else if let Some((base, cursor)) = start.filter(|_| !is_wounded && !task.must_compare) {
        match base.imported.filter(|(origin, upto)| !has_merged(task.group, *origin, *upto, cx)) {
            None => {
                probe::reach(Probe::BaseUsed);
                let tokens = cx.members.view().ring.bits().tokens(task.group.vnode);
                let position = PullPosition { cursor, own: task.since };
                pull.changes = Some(ChangePull::new(position, tokens));
            }
            Some((origin, _)) if cx.state.repair.scheduler.pull_first(task, origin, cx.now.instant) => {
                return postpone(ticket, cx.now.instant + PULL_AGAIN_AFTER, operations, cx);
            }
            Some(_) => pull.compare_all(),
        }
    } else if !source_state.is_whole && !is_wounded && task.urgency == Urgency::Round {
        // Nothing is known to be missing, and the source offers a base once it is filled.
        return postpone(ticket, cx.now.instant + HEAR_WHOLE_AFTER, operations, cx);
    } else {
        // A source that has lost its disk has only the few writes since then.
        pull.blind_max = pull.blind_max.or((!source_state.is_whole && !is_wounded).then_some(WOUNDED_FETCHED_MAX));
        pull.compare_all();
    }
    go_on(ticket, operations, cx);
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
        return go_on(ticket, operations, cx);
    }
    if survey.is_unfit {
        pull.compare_all();
    } else {
        pull.parts.clear();
        pull.filling = Some(cx.members.view().ring.bits().tokens(group.vnode));
        pull.is_whole_fill = true;
        cx.state.repair.begin_fill(pull.task, Some(survey.before.map_or(pull.own, |before| before.min(pull.own))));
    }
    go_on(ticket, operations, cx);
}

impl Pull {
    pub(super) fn compare_all(&mut self) {
        self.parts = vec![TreeNode::WHOLE];
    }
}

/// The most objects that the pull `task` fetches without comparing them with its own.
pub(super) fn blind_max(task: &PullTask) -> Option<u32> {
    (task.urgency == Urgency::Hints).then(|| probe::small(HINTS_FETCHED_MAX) as u32)
}
