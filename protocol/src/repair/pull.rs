//! A pull: fetches from another replica (the source) the objects that this replica lacks.
//!
//! ```text
//! with a cursor: naming own recent objects ──► fetching the source's others ──► merging ──► the next range, or settling
//!                                                ╰──the cursor is void──► comparing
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
//! answer for the next pull. If an operator has requested a comparison, it runs after the incremental phase and counts
//! the objects which that phase has missed.
//!
//! Token ranges that are empty or nearly empty locally are filled in bulk (`ingest`) instead of merged; then the group
//! is pulled once more. A pull pauses when the rate limiter requires it. Merging never overwrites, so neither the order
//! of objects nor concurrent writes matter.

use core::time::Duration;
use std::collections::VecDeque;

use super::messages::SourceState;
use super::scheduler::{PullTask, Urgency};
use super::store_scan::operation::{ScanRequester, Task};
use super::tree_node::TreeNode;
use super::{store_scan, wounds};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::limits::{FULL_DISK_PAUSE, INGEST_PAUSE, PULL_TIME_MAX, SILENT_SOURCE_PAUSE_MAX};
use crate::node::PeerShard;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::ReplicaGroup;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use change_pull::ChangePull;
use operation::{Pull, PullStage};
use requests::Step;

pub(crate) use changes::on_changes;
pub(crate) use comparison::compared;
pub(super) use comparison::on_scan_ended;
pub(crate) use merging::{merged, on_objects};
pub(crate) use records::on_records;

mod change_pull;
mod changes;
mod comparison;
mod merging;
pub(crate) mod operation;
mod records;
mod requests;

impl SourceState {
    /// Returns the state that this shard reports to a replica that is repairing `group` from it.
    pub(super) fn of(group: ReplicaGroup, cx: &Context<'_>) -> SourceState {
        let repair = &cx.state.repair;
        let is_whole = repair.is_intact_source(cx.state.members.view(), group);
        // The repair cursor may include log records that are not durable yet, because the answer is sent only after
        // they are.
        let has_cursors = repair.has_valid_history(cx.state.members.view(), group);
        let cursor = has_cursors.then(|| repair.history.cursor(group.vnode, cx.state.durability.appended()));
        SourceState { incarnation: cx.state.clock.actor().incarnation, is_whole, hints: repair.hints.mark(), cursor }
    }
}

/// Starts a repair pull, or postpones it if it waits for disk space or its source is unreachable.
pub(super) fn begin(task: PullTask, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.repair.waits_for_space(cx.state.members.view(), task.group) {
        return cx.state.repair.scheduler.postpone(task, cx.now.instant + FULL_DISK_PAUSE);
    }
    let Some(source) = cx.state.members.reach().owner(task.source, task.group.vnode) else {
        let was_asked = cx.state.repair.scheduler.put_off(task);
        cx.state.stats.comparisons_missed += u64::from(was_asked);
        return;
    };
    cx.state.repair.pulls += 1;
    let tokens = cx.state.members.view().ring.bits().tokens(task.group.vnode);
    let pull = Pull {
        task,
        source,
        epoch: cx.state.members.view().epoch,
        end: cx.now.instant + PULL_TIME_MAX,
        source_state: None,
        changes: task.position.map(|position| ChangePull::new(position, tokens)),
        is_caught_up: false,
        covered: Vec::new(),
        unmerged: VecDeque::new(),
        own: cx.state.durability.appended(),
        parts: if task.position.is_none() || task.is_asked { vec![TreeNode::WHOLE] } else { Vec::new() },
        wanted_nodes: Vec::new(),
        damaged: requests::damaged_parts(task.group.vnode, cx),
        fills: Vec::new(),
        filling: None,
        record_bytes: 0,
        has_filled: false,
        begun: None,
        stage: PullStage::Settling,
        has_objects: false,
        refusal: None,
    };
    let ticket = operations.insert(Operation::Pull(Box::new(pull)), None);
    go_on(ticket, operations, cx);
}

fn go_on(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    if pull.end < cx.now.instant {
        probe::reach(Probe::PullOutOfTime);
        // The repair session has timed out. Drop its cursor, so that the retry compares Merkle trees. A comparison
        // keeps its computed hashes across retries, whereas incremental repair would start from scratch.
        pull.give_up_cursor(cx);
        return fail(ticket, operations, cx);
    }
    if cx.state.repair.waits_for_space(cx.state.members.view(), pull.task.group) {
        cx.state.repair.scheduler.postpone(pull.task, cx.now.instant + FULL_DISK_PAUSE);
        cx.state.repair.pulls -= 1;
        operations.remove(ticket);
        return;
    }
    if !pull.unmerged.is_empty() {
        return merging::merge_some(ticket, operations, cx);
    }
    let is_filling = pull.filling.is_some() || !pull.fills.is_empty();
    if is_filling && !cx.state.repair.ingest.admit(pull.task.group.vnode, pull.record_bytes, cx.now.instant) {
        pull.stage = PullStage::Resting;
        if 0 < pull.record_bytes {
            pull.end = pull.end + INGEST_PAUSE;
        }
        return operations.wake_at(ticket, cx.now.instant + INGEST_PAUSE);
    }
    let (step, task, source) = (pull.next(cx), pull.task, pull.source);
    let group = task.group;
    let wait = pull.patience();
    operations.wake_at(ticket, cx.now.instant + wait);
    match step {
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
        Step::FetchRecords(tokens) => cx.send_back(source, PeerMessage::WantRecords { ticket, group, tokens }),
        Step::Settle if is_planted(Planted::PulledBeforeSync) || cx.await_all_durable(ticket) => {
            end(ticket, operations, cx);
        }
        Step::Settle => {}
        Step::Leave if is_planted(Planted::FilledBeforeStored) => end(ticket, operations, cx),
        Step::Leave => {
            operations.remove(ticket);
            cx.state.repair.pulls -= 1;
            cx.state.repair.ingest.finish(task, cx.now.instant);
            super::proceed(operations, cx);
        }
    }
}

/// Completes a repair pull. Called once everything that the pull has merged is durable.
pub(crate) fn end(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if matches!(operations.get_mut(ticket), Some(Operation::Pull(pull)) if pull.refusal.is_some()) {
        return fail(ticket, operations, cx);
    }
    let Some(Operation::Pull(pull)) = operations.remove(ticket) else { return };
    let Pull { task, source, source_state, has_objects, is_caught_up, .. } = *pull;
    let SourceState { is_whole, hints, .. } = source_state.unwrap_or_default();
    let repair = &mut cx.state.repair;
    repair.pulls -= 1;
    cx.state.stats.pulls_done[task.urgency as usize] += 1;
    if task.urgency == Urgency::Hints {
        repair.scheduler.hints_ended(task, true, cx.now.instant);
        return cx.send_back(source, PeerMessage::HintsTaken { group: task.group, mark: hints });
    }
    let was_non_voting = repair.scheduler.is_mute();
    repair.scheduler.ended(task, true, cx.now.instant);
    repair.scheduler.set_position(task.group, task.source, pull.reached());
    if let Some(position) = pull.reached() {
        repair.scheduler.note_log_end(task, source, position.cursor);
    }
    cx.state.stats.pulls_by_cursor += u64::from(is_caught_up);
    if repair.scheduler.has_all_cursors(task.group) {
        repair.fingerprints.release(task.group, cx.now.instant);
    }
    repair.scheduler.came(task, is_whole || is_planted(Planted::WoundedSourceCounts), cx.now.instant);
    repair.wounds.on_pulled(task.group.vnode, is_whole, has_objects);
    wounds::pulled(task.group.vnode, was_non_voting, cx);
    let repair = &mut cx.state.repair;
    repair.recheck_complete(cx.state.members.view(), task.group.vnode);
    if !is_whole && repair.incomplete.has(task.group) {
        repair.scheduler.pull_again(task, cx.now.instant);
    }
}

/// Handles the timer of a repair session. A paused session resumes; any other has timed out and fails. If the source
/// replica did not answer, all repairs from it are delayed, so that other replicas are tried first.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    match pull.stage {
        PullStage::Resting => return go_on(ticket, operations, cx),
        PullStage::Comparing { theirs: None, .. }
        | PullStage::Fetching { .. }
        | PullStage::FetchingChanges { .. }
        | PullStage::FetchingRecords => {
            let pause = pull.patience().min(SILENT_SOURCE_PAUSE_MAX);
            cx.state.repair.scheduler.spare(pull.task.source, cx.now.instant + pause);
        }
        PullStage::Comparing { .. }
        | PullStage::Naming
        | PullStage::Listing { .. }
        | PullStage::Doubting { .. }
        | PullStage::Merging { .. }
        | PullStage::Settling => {}
    }
    fail(ticket, operations, cx);
}

/// Fails a repair pull because the replica being pulled from has refused one of its requests.
pub(crate) fn refused(ticket: Ticket, from: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    if pull_from(from, ticket, operations).is_some() {
        fail(ticket, operations, cx);
    }
}

/// Fails a repair pull and discards its cursor. Called when the source replica was downgraded to a version without
/// incremental repair.
pub(crate) fn peer_too_old(ticket: Ticket, from: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(pull) = pull_from(from, ticket, operations) {
        probe::reach(Probe::CursorAtOldPeer);
        pull.give_up_cursor(cx);
        fail(ticket, operations, cx);
    }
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
    let Some(Operation::Pull(pull)) = operations.remove(ticket) else { return };
    cx.state.repair.pulls -= 1;
    cx.state.stats.pulls_failed += 1;
    // Pause before the retry if the disk is full, because no pull can succeed until there is space.
    let pause = if pull.refusal == Some(Refusal::DiskFull) { FULL_DISK_PAUSE } else { Duration::ZERO };
    cx.state.repair.scheduler.ended(pull.task, false, cx.now.instant + pause);
    cx.state.repair.scheduler.came(pull.task, false, cx.now.instant + pause);
}
