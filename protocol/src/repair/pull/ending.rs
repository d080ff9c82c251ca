//! The ends of a pull, and what each tells the scheduler, the wounds and the source.
//!
//! | The pull | Afterwards |
//! |---|---|
//! | has merged everything | the pair has a new cursor, and is in sync |
//! | has merged all but some objects that this replica refuses | the next pull fetches only these and what is new |
//! | has fetched all pages of a fill | it runs again when they are placed |
//! | yields, or fails | the next pull goes on at its token |

use core::time::Duration;

use super::operation::{Passes, Phase, Pull, PullStage};
use crate::limits::{FULL_DISK_PAUSE, REFUSED_KEYS_MAX, REFUSED_PAUSES};
use crate::now::Instant;
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::ended_pull::EndedPull;
use crate::repair::ingest::fill::FillRest;
use crate::repair::messages::SourceState;
use crate::repair::scheduler::{Audit, PullTask, Urgency, WalkPace};
use crate::repair::stalls::Stall;
use crate::repair::wounds;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::trouble::Trouble;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// Removes a pull, and frees its slot.
pub(super) fn take(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) -> Option<Box<Pull>> {
    let Some(Operation::Pull(pull)) = operations.remove(ticket) else { return None };
    let repair = &mut cx.state.repair;
    repair.pulls -= 1;
    if let Some(slot) = pull.slot {
        repair.ingest.slots.release(slot, matches!(pull.phase, Phase::Fill) && pull.filling.is_none());
    }
    if pull.has_advanced && pull.refused.is_empty() {
        repair.stalls.forget(pull.task.group, pull.task.source);
    }
    Some(pull)
}

/// Ends a pull that has begun no fill, and queues it again for `until` without counting it as failed.
pub(super) fn postpone(ticket: Ticket, until: Instant, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(pull) = take(ticket, operations, cx) {
        cx.state.repair.scheduler.postpone(pull.task, until);
    }
}

/// Ends a pull that has had its turn.
pub(super) fn suspend(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(pull) = take(ticket, operations, cx) {
        cx.state.repair.scheduler.suspend(pull.task, cx.now.instant);
    }
}

/// Ends a pull that has fetched all pages of its fill.
pub(super) fn leave(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(pull) = take(ticket, operations, cx) else { return };
    cx.state.repair.ingest.end_pages(pull.task.group);
    crate::repair::proceed(operations, cx);
}

/// Ends a pull as soon as all that it has merged, or found to be equal, is durable.
pub(super) fn settle(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    pull.stage = PullStage::Settling;
    let (deadline, vnode) = (cx.now.instant + pull.patience(), pull.task.group.vnode);
    operations.wake_at(ticket, deadline);
    wounds::replace_lost_bound(vnode, cx);
    if cx.await_all_durable(ticket) {
        end(ticket, operations, cx);
    }
}

/// Completes a pull. Called once everything that the pull has merged is durable.
pub(super) fn end(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(pull) = take(ticket, operations, cx) else { return };
    let repair = &mut cx.state.repair;
    let is_audited = repair.scheduler.progress(pull.task).is_some_and(|progress| progress.audit == Audit::Done);
    let task = PullTask { is_asked: pull.task.is_asked && is_audited, ..pull.task };
    let SourceState { is_whole, hints, .. } = pull.source_state.unwrap_or_default();
    if task.urgency != Urgency::Hints {
        repair.wounds.on_pulled(task.group.vnode, is_whole, pull.has_objects);
    }
    if !pull.refused.is_empty() {
        return end_with_refusals(&pull, task, cx);
    }
    repair.stalls.forget(task.group, task.source);
    repair.pulls_done[task.urgency as usize] += 1;
    let ends_fill = repair.scheduler.commit(task, pull.result());
    if task.urgency == Urgency::Hints {
        repair.scheduler.hints_ended(task, true, cx.now.instant);
        return cx.send_back(pull.source, PeerMessage::HintsTaken { group: task.group, mark: hints });
    }
    if let Some(ended) = &mut repair.ended_pulls {
        let PullTask { group, source, begun, .. } = task;
        ended.push(EndedPull { group, source, begun, is_source_intact: is_whole, ends_fill });
    }
    let was_non_voting = repair.scheduler.is_mute();
    repair.scheduler.ended(task, true, cx.now.instant);
    if let Some(position) = pull.reached() {
        repair.ingest.unfinished.remove(&task.group);
        repair.scheduler.inherit(task.group, &pull.relayed, pull.own_before);
        repair.scheduler.note_log_end(task, pull.source, position.cursor);
    }
    repair.counters.pulls_by_cursor += u64::from(matches!(pull.passes, Passes::CaughtUp));
    if repair.scheduler.has_all_cursors(task.group) {
        repair.fingerprints.release(task.group, cx.now.instant);
    }
    repair.scheduler.came(task, is_whole, cx.now.instant);
    wounds::pulled(task.group.vnode, was_non_voting, cx);
    let repair = &mut cx.state.repair;
    repair.recheck_complete(cx.members.view(), task.group.vnode);
    if !is_whole && repair.incomplete.has(task.group) {
        repair.scheduler.pull_again(task, cx.now.instant);
    } else if !is_whole && pull.has_offer && !repair.wounds.touch(task.group.vnode) {
        repair.scheduler.await_base(task, cx.now.instant);
    }
}

/// Ends a pull that lacks only the objects which this replica has refused. They hold up no other key of a wound.
fn end_with_refusals(pull: &Pull, task: PullTask, cx: &mut Context<'_>) {
    probe::reach(Probe::ObjectsRefused);
    let (repair, now) = (&mut cx.state.repair, cx.now.instant);
    repair.counters.pulls_failed += 1;
    repair.counters.comparisons_refused += u64::from(task.is_asked);
    repair.stalls.on_failure(Stall { group: task.group, source: task.source, trouble: Trouble::ObjectsRefused }, now);
    repair.scheduler.progress_mut(task).lacks_only_owed = pull.refused.len() < probe::small(REFUSED_KEYS_MAX);
    let [least, most] = REFUSED_PAUSES;
    repair.scheduler.ended_with_refusals(task, now + Duration::from_secs(pull.bytes >> 20).clamp(least, most));
    wounds::narrow(task.group.vnode, cx);
}

/// Ends a pull without success. It is retried later.
pub(crate) fn fail(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(mut pull) = take(ticket, operations, cx) else { return };
    let (task, has_filled) = (pull.task, pull.has_filled(cx));
    let repair = &mut cx.state.repair;
    repair.counters.pulls_failed += 1;
    // Slices must fit between the failures.
    if let Some(walk) = pull.walk().filter(|walk| walk.pace().estimate != 0) {
        walk.slow_down();
        let (known, learned) = (&mut repair.scheduler.progress_mut(task).pace, walk.pace());
        *known = WalkPace { estimate: known.estimate.max(learned.estimate), ..learned };
    }
    if is_planted(Planted::ComparisonStartsOver) {
        let progress = repair.scheduler.progress_mut(task);
        (progress.pass, progress.audit) = Default::default();
    }
    let is_own_fault = pull.refusal.is_some() || repair.ingest.has_failed(task.group) || pull.waits_for_store();
    let trouble = if is_own_fault { Trouble::RepairNotStored } else { Trouble::RepairUnanswered };
    repair.stalls.on_failure(Stall { group: task.group, source: task.source, trouble }, cx.now.instant);
    // The pages so far are kept. The pull counts as failed when they are placed.
    if has_filled && repair.ingest.interrupt(task.group, pull.rest_of_fill()) {
        return;
    }
    // Pause before the retry if the disk is full, because no pull can succeed until there is space.
    let pause = if pull.refusal == Some(Refusal::DiskFull) { FULL_DISK_PAUSE } else { Duration::ZERO };
    repair.scheduler.ended(task, false, cx.now.instant + pause);
    repair.scheduler.came(task, false, cx.now.instant + pause);
    if pull.has_advanced || pull.has_met_epoch {
        repair.scheduler.keep_source(task);
    }
}

impl Pull {
    fn waits_for_store(&self) -> bool {
        match self.stage {
            PullStage::Comparing { own: None, .. } if self.request.is_none() => true,
            PullStage::Surveying
            | PullStage::Naming
            | PullStage::Comparing { theirs: Some(_), .. }
            | PullStage::Listing { .. }
            | PullStage::AwaitingStore
            | PullStage::Doubting { .. }
            | PullStage::Merging { .. }
            | PullStage::Syncing
            | PullStage::Settling => true,
            PullStage::Starting
            | PullStage::FetchingChanges
            | PullStage::Comparing { .. }
            | PullStage::Fetching { .. }
            | PullStage::FetchingRecords
            | PullStage::Resting => false,
        }
    }

    fn rest_of_fill(&mut self) -> Option<FillRest> {
        match self.walk() {
            Some(walk) => walk.position().map(|next| FillRest { next, is_compared: true }),
            None => self.filling.map(|rest| FillRest { next: rest.first, is_compared: false }),
        }
    }
}
