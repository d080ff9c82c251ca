//! A pull: fetches from another replica (the source) the objects that this replica lacks.
//!
//! ```text
//! with a cursor: naming own recent objects ──► fetching the source's others ──► merging ──► the next range, or settling
//!                                                ╰──the cursor is void──► opening
//! opening ──► from the source's base as with a cursor; or filling, then the pull runs again; or comparing
//! comparing digests ──few objects differ──► listing own objects ──► fetching the others ──► merging
//!   ▲  ╰──nothing is left──► settling: waits until all is durable ──► pulled                   │
//!   ╰──────────────────────────────parts are left to compare or fetch──────────────────────────╯
//! any state ──timeout, refusal, new incarnation or epoch──► failed, retried later
//! ```
//! A pull with a cursor is incremental. It lists the recently written local objects, and fetches the source's other
//! recent objects. Without a valid cursor, it compares Merkle tree digests and fetches the objects where they differ.
//! In both cases it then waits until the merged objects are durable ("settling").
//!
//! A successful pull has merged everything that the source had when it first answered. It saves the cursor from that
//! answer for the next pull, and inherits the source's cursors for the other replicas. If an operator has requested a
//! comparison, it runs after the incremental phase and counts the objects which that phase has missed.
//!
//! Token ranges that are empty or nearly empty locally are filled in bulk (`ingest`) instead of merged. A pull pauses
//! when the rate limiter requires it. Merging never overwrites, so neither the order of objects nor concurrent writes
//! matter.

use core::time::Duration;
use std::collections::VecDeque;

use super::messages::{PageAsk, SourceState};
use super::scheduler::{PullTask, Urgency};
use super::store_scan::operation::{ScanRequester, Task};
use super::tree_node::TreeNode;
use super::{store_scan, wounds};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::limits::{
    FILL_EPOCH_PAUSE, FILL_EPOCH_RETRIES_MAX, FULL_DISK_PAUSE, LANE_WAIT_MAX, PULL_AGAIN_AFTER, PULL_TIME_MAX,
    SILENT_SOURCE_PAUSE_MAX,
};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::ReplicaGroup;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use change_pull::ChangePull;
use operation::{Opening, Pull, PullStage};
use requests::Step;

pub(crate) use changes::on_changes;
pub(crate) use comparison::compared;
pub(super) use comparison::on_scan_ended;
pub(crate) use merging::{merged, on_objects};
pub(crate) use opening::on_start;
pub(crate) use records::on_page;

mod change_pull;
mod changes;
mod comparison;
mod merging;
mod opening;
pub(crate) mod operation;
mod records;
mod requests;

impl SourceState {
    /// Returns the state that this shard reports to a replica that is repairing `group` from it.
    pub(super) fn of(group: ReplicaGroup, cx: &Context<'_>) -> SourceState {
        let repair = &cx.state.repair;
        let is_whole = repair.is_intact_source(cx.members.view(), group);
        // The repair cursor may include log records that are not durable yet, because the answer is sent only after
        // they are.
        let has_cursors = repair.has_valid_history(cx.members.view(), group);
        let cursor = has_cursors.then(|| repair.history.cursor(group, cx.state.durability.appended()));
        SourceState { incarnation: cx.state.clock.actor().incarnation, is_whole, hints: repair.hints.mark(), cursor }
    }
}

/// Schedules pulls from `peer`, which reports that this shard has missed some of its messages.
pub(super) fn on_missed(peer: PeerShard, cx: &mut Context<'_>) {
    if let Some(shards) = cx.members.reach().shards(peer.node) {
        cx.state.repair.scheduler.missed_from(peer, shards, cx.now.instant);
    }
}

/// Starts a pull, or postpones it if it waits for disk space, for a lane or for its source. A fill needs a `lane`.
pub(super) fn begin(task: PullTask, lane: Option<usize>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (now, bits) = (cx.now.instant, cx.members.view().ring.bits());
    if cx.state.repair.waits_for_space(cx.members.view(), task.group) {
        return cx.state.repair.scheduler.postpone(task, now + FULL_DISK_PAUSE);
    }
    let Some(source) = cx.members.reach().owner(task.source, task.group.vnode) else {
        let was_asked = cx.state.repair.scheduler.put_off(task);
        cx.state.repair.counters.comparisons_missed += u64::from(was_asked);
        return;
    };
    if cx.state.repair.ingest.is_filling(task.group) {
        return cx.state.repair.scheduler.wait_for_group(task, now + PULL_AGAIN_AFTER);
    }
    let resumption = cx.state.repair.ingest.resumptions.get(&task.group).filter(|known| known.source == task.source);
    let position = resumption.map(|resumption| resumption.position).or(task.position);
    let hidden = resumption.map(|resumption| requests::parts_at(resumption.hidden.iter().copied(), bits));
    let needs_lane = position.is_none() && opening::may_fill(&task, cx);
    if needs_lane && lane.is_none() {
        cx.state.repair.ingest.lanes.wait(task.group);
        return cx.state.repair.scheduler.wait_for_group(task, now + LANE_WAIT_MAX);
    }
    cx.state.repair.pulls += 1;
    let lane = lane.filter(|_| needs_lane);
    let damaged = cx.state.repair.wounds.single_tokens(task.group.vnode);
    let pull = Pull {
        task,
        source,
        epoch: cx.members.epoch(),
        end: now + PULL_TIME_MAX,
        source_state: None,
        relayed: Vec::new(),
        opening: if position.is_some() { Opening::Unneeded } else { Opening::Start },
        changes: position.map(|position| ChangePull::new(position, bits.tokens(task.group.vnode))),
        is_caught_up: false,
        covered: Vec::new(),
        unmerged: VecDeque::new(),
        own: cx.state.durability.appended(),
        own_before: position.map_or(task.since, |position| position.own),
        parts: if task.is_asked { vec![TreeNode::WHOLE] } else { Vec::new() },
        blind_max: opening::blind_max(&task),
        wanted_nodes: Vec::new(),
        hidden: hidden.unwrap_or_default(),
        is_fetching_hidden: false,
        damaged: requests::parts_at(damaged.filter(|_| !is_planted(Planted::CursorOutlivesWound)), bits),
        lane,
        fills: Vec::new(),
        filling: None,
        has_pages: false,
        is_whole_fill: false,
        epoch_retries: 0,
        begun: None,
        stage: PullStage::Settling,
        has_objects: false,
        refusal: None,
    };
    let ticket = operations.insert(Operation::Pull(Box::new(pull)), None);
    lane.into_iter().for_each(|lane| cx.state.repair.ingest.lanes.occupy(lane, ticket, task.group));
    go_on(ticket, operations, cx);
}

fn go_on(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let filled_from = pull.lane.and(cx.state.repair.ingest.source_of(pull.task.group));
    // Two pulls of a group run at once if one source has failed before. Only the first one to begin its fill continues.
    if filled_from.is_some_and(|source| source != pull.task.source) {
        let Some(pull) = take(ticket, operations, cx) else { return };
        return cx.state.repair.scheduler.wait_for_group(pull.task, cx.now.instant + PULL_AGAIN_AFTER);
    }
    let has_filled = filled_from.is_some();
    if pull.end < cx.now.instant {
        probe::reach(Probe::PullOutOfTime);
        // A comparison keeps its computed hashes across retries, whereas a pull by cursor would start from scratch.
        if pull.changes.is_some() {
            pull.give_up_cursor(cx);
            cx.state.repair.scheduler.insist_on_comparison(pull.task.group, pull.task.source);
        }
        return fail(ticket, operations, cx);
    }
    let lacks_space = cx.state.repair.waits_for_space(cx.members.view(), pull.task.group);
    if lacks_space && !has_filled {
        return postpone(ticket, cx.now.instant + FULL_DISK_PAUSE, operations, cx);
    }
    if lacks_space || cx.state.repair.ingest.has_failed(pull.task.group) {
        return fail(ticket, operations, cx);
    }
    if !pull.unmerged.is_empty() {
        return merging::merge_some(ticket, operations, cx);
    }
    let is_filling = pull.filling.is_some() || !pull.fills.is_empty();
    if is_filling && cx.state.repair.ingest.is_backlogged() {
        pull.stage = PullStage::AwaitingStore;
        let end = pull.end + FILL_EPOCH_PAUSE;
        return operations.wake_at(ticket, end);
    }
    let (step, task, source) = (pull.next(has_filled, cx), pull.task, pull.source);
    let group = task.group;
    let wait = pull.patience();
    operations.wake_at(ticket, cx.now.instant + wait);
    match step {
        Step::Start => cx.send_back(source, PeerMessage::WantStart { ticket, group }),
        Step::Survey => {
            let doubted_until = cx.state.repair.wounds.touch(group.vnode).then(|| cx.members.view().sweeps.swept.time);
            store_scan::begin(ScanRequester::Pull(ticket), group, Task::survey(doubted_until), operations, cx);
        }
        Step::Describe(parts) => cx.send_back(source, PeerMessage::Compare { ticket, group, parts }),
        Step::Name(scan) => store_scan::begin(ScanRequester::Pull(ticket), group, Task::Changes(scan), operations, cx),
        Step::FetchChanges(ask) => cx.send_back(source, PeerMessage::WantChanges { ticket, group, ask: Box::new(ask) }),
        Step::Compare(parts) => {
            cx.send_back(source, PeerMessage::Compare { ticket, group, parts: parts.clone() });
            store_scan::begin(ScanRequester::Pull(ticket), group, Task::compare(group, parts), operations, cx);
        }
        Step::List(parts) => store_scan::begin(ScanRequester::Pull(ticket), group, Task::list(parts), operations, cx),
        Step::Fetch(wanted, objects_max) => {
            cx.send_back(source, PeerMessage::Want { ticket, group, wanted, objects_max });
        }
        Step::FetchPage(tokens) => {
            let ask = Box::new(PageAsk { tokens, dictionaries: cx.state.repair.ingest.known_dictionaries() });
            cx.send_back(source, PeerMessage::WantPage { ticket, group, ask });
        }
        Step::FetchRecords(tokens) => cx.send_back(source, PeerMessage::WantRecords { ticket, group, tokens }),
        Step::Settle if is_planted(Planted::PulledBeforeSync) || cx.await_all_durable(ticket) => {
            end(ticket, operations, cx);
        }
        Step::Settle => {}
        Step::Leave if is_planted(Planted::FilledBeforeStored) => end(ticket, operations, cx),
        Step::Leave => {
            take(ticket, operations, cx);
            cx.state.repair.ingest.end_pages(group, false);
            super::proceed(operations, cx);
        }
    }
}

/// Removes a pull, and frees its lane.
fn take(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) -> Option<Box<Pull>> {
    let Some(Operation::Pull(pull)) = operations.remove(ticket) else { return None };
    cx.state.repair.pulls -= 1;
    if let Some(lane) = pull.lane {
        cx.state.repair.ingest.lanes.release(lane, pull.is_whole_fill && pull.filling.is_none());
    }
    Some(pull)
}

/// Ends a pull that has begun no fill, and queues it again for `until` without counting it as failed.
fn postpone(ticket: Ticket, until: Instant, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(pull) = take(ticket, operations, cx) {
        cx.state.repair.scheduler.postpone(pull.task, until);
    }
}

/// Continues a fill that waits for the store, which has ended a step.
pub(super) fn on_store_progress(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if matches!(operations.get_mut(ticket), Some(Operation::Pull(pull)) if matches!(pull.stage, PullStage::AwaitingStore))
    {
        go_on(ticket, operations, cx);
    }
}

/// Completes a repair pull. Called once everything that the pull has merged is durable.
pub(crate) fn end(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if matches!(operations.get_mut(ticket), Some(Operation::Pull(pull)) if pull.refusal.is_some()) {
        return fail(ticket, operations, cx);
    }
    let Some(pull) = take(ticket, operations, cx) else { return };
    let Pull { task, source, source_state, has_objects, is_caught_up, .. } = *pull;
    let SourceState { is_whole, hints, .. } = source_state.unwrap_or_default();
    let repair = &mut cx.state.repair;
    if pull.lane.is_some() && is_planted(Planted::FilledBeforeStored) {
        repair.ingest.end_pages(task.group, false);
    }
    repair.pulls_done[task.urgency as usize] += 1;
    repair.scheduler.set_position(task.group, task.source, pull.reached());
    if task.urgency == Urgency::Hints {
        repair.scheduler.hints_ended(task, true, cx.now.instant);
        return cx.send_back(source, PeerMessage::HintsTaken { group: task.group, mark: hints });
    }
    let was_non_voting = repair.scheduler.is_mute();
    repair.scheduler.ended(task, true, cx.now.instant);
    if repair.ingest.resumptions.get(&task.group).is_some_and(|known| known.source == task.source) {
        repair.ingest.resumptions.remove(&task.group);
        repair.ingest.ended_fills.iter_mut().for_each(|ended| ended.push(task.group));
    }
    if pull.reached().is_some() {
        repair.scheduler.inherit(task.group, &pull.relayed, pull.own_before);
    }
    if let Some(position) = pull.reached() {
        repair.scheduler.note_log_end(task, source, position.cursor);
    }
    repair.counters.pulls_by_cursor += u64::from(is_caught_up);
    if repair.scheduler.has_all_cursors(task.group) {
        repair.fingerprints.release(task.group, cx.now.instant);
    }
    repair.scheduler.came(task, is_whole || is_planted(Planted::WoundedSourceCounts), cx.now.instant);
    repair.wounds.on_pulled(task.group.vnode, is_whole, has_objects);
    wounds::pulled(task.group.vnode, was_non_voting, cx);
    let repair = &mut cx.state.repair;
    repair.recheck_complete(cx.members.view(), task.group.vnode);
    if !is_whole && repair.incomplete.has(task.group) {
        repair.scheduler.pull_again(task, cx.now.instant);
    } else if !is_whole && pull.has_pages && !repair.wounds.touch(task.group.vnode) {
        repair.scheduler.await_base(task, cx.now.instant);
    }
}

/// Handles the timer of a repair session. A paused session resumes; any other has timed out and fails. If the source
/// replica did not answer, all repairs from it are delayed, so that other replicas are tried first.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    match pull.stage {
        PullStage::Resting | PullStage::AwaitingStore => return go_on(ticket, operations, cx),
        PullStage::Comparing { theirs: None, .. }
        | PullStage::Starting
        | PullStage::Fetching { .. }
        | PullStage::FetchingChanges { .. }
        | PullStage::FetchingRecords => {
            let pause = pull.patience().min(SILENT_SOURCE_PAUSE_MAX);
            cx.state.repair.scheduler.spare(pull.task.source, cx.now.instant + pause);
        }
        PullStage::Comparing { .. }
        | PullStage::Naming
        | PullStage::Surveying
        | PullStage::Listing { .. }
        | PullStage::Doubting { .. }
        | PullStage::Merging { .. }
        | PullStage::Settling => {}
    }
    fail(ticket, operations, cx);
}

/// Fails a pull because its source has refused a request. A fill waits for both sides to reach the same epoch.
pub(crate) fn refused(
    ticket: Ticket,
    from: PeerShard,
    refusal: Refusal,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(pull) = pull_from(from, ticket, operations) else { return };
    let is_fill = matches!(pull.stage, PullStage::FetchingRecords);
    if !is_fill || refusal != Refusal::EpochTooOld || FILL_EPOCH_RETRIES_MAX <= pull.epoch_retries {
        return fail(ticket, operations, cx);
    }
    pull.epoch_retries += 1;
    pull.stage = PullStage::Resting;
    operations.wake_at(ticket, cx.now.instant + FILL_EPOCH_PAUSE);
}

/// Handles a request that the source's version does not know. The pull then compares the group.
pub(crate) fn peer_too_old(ticket: Ticket, from: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(pull) = pull_from(from, ticket, operations) else { return };
    if matches!(pull.stage, PullStage::Starting) {
        pull.opening = Opening::Done;
        pull.compare_all();
        return go_on(ticket, operations, cx);
    }
    probe::reach(Probe::CursorAtOldPeer);
    pull.give_up_cursor(cx);
    fail(ticket, operations, cx);
}

/// Returns the repair pull with the ID `ticket`, if it is pulling from the peer `from`. Checking the peer keeps
/// unsolicited answers from affecting pulls or other operations.
fn pull_from(from: PeerShard, ticket: Ticket, operations: &mut InFlight) -> Option<&mut Pull> {
    match operations.get_mut(ticket) {
        Some(Operation::Pull(pull)) if pull.source == from => Some(pull),
        Some(_) | None => None,
    }
}

/// Ends a pull without success. It is retried later.
pub(crate) fn fail(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(pull) = take(ticket, operations, cx) else { return };
    cx.state.repair.counters.pulls_failed += 1;
    // The pages so far are kept. The pull counts as failed when they are placed.
    let has_filled = pull.lane.and(cx.state.repair.ingest.source_of(pull.task.group)) == Some(pull.task.source);
    if has_filled && cx.state.repair.ingest.end_pages(pull.task.group, true) {
        return;
    }
    // Pause before the retry if the disk is full, because no pull can succeed until there is space.
    let pause = if pull.refusal == Some(Refusal::DiskFull) { FULL_DISK_PAUSE } else { Duration::ZERO };
    cx.state.repair.scheduler.ended(pull.task, false, cx.now.instant + pause);
    cx.state.repair.scheduler.came(pull.task, false, cx.now.instant + pause);
}

impl Pull {
    /// Discards the position in the source's log. The pull continues as one without a cursor.
    fn give_up_cursor(&mut self, cx: &mut Context<'_>) {
        if self.changes.take().is_none() {
            return;
        }
        match self.opening {
            Opening::Unneeded => self.opening = Opening::Start,
            Opening::Start | Opening::Survey | Opening::Done => self.compare_all(),
        }
        self.hidden.clear();
        let repair = &mut cx.state.repair;
        repair.ingest.resumptions.retain(|group, known| (*group, known.source) != (self.task.group, self.task.source));
        repair.scheduler.set_position(self.task.group, self.task.source, None);
    }
}
