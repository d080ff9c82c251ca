//! A pull: fetches from another replica (the source) the objects that this replica lacks.
//!
//! ```text
//! by cursor:  naming own recent objects ──► fetching the source's others ──► merging ──► the next range
//! comparing:  digests of a slice ──► descending ──► listing own objects ──► fetching the others ──► merging ──► the next slice
//! filling:    fetching a page ──► the store ──► the next page
//! at the end: settling, until all is durable ──► pulled
//! any step ──silence, refusal, new incarnation or epoch──► failed; the next pull goes on where this one has stopped
//! ```
//! A pull with a cursor is incremental. Without a valid one, it compares Merkle tree digests and fetches the objects where
//! they differ. Token ranges that are empty or nearly empty locally are filled in bulk (`ingest`) instead.
//!
//! A successful pull has merged everything that the source had when it first answered. It saves the cursor from that
//! answer for the next pull, and inherits the source's cursors for the other replicas. If an operator has requested a
//! comparison, that *audit* runs after the pass by cursor. Both sides then read their stores, and trust no cached digest.
//! An object that the pass has missed is a failed self-check.
//!
//! No step grows with the virtual node. [`phases`] orders the steps and keeps their progress, [`waiting`] decides when the
//! source has failed, and [`ending`] reports the outcome. Merging never overwrites, so neither the order of objects nor
//! concurrent writes matter.

use std::collections::{BTreeSet, VecDeque};

use super::cursors::{Naming, RelayedCursors};
use super::messages::{PageAsk, SourceState};
use super::scheduler::PullTask;
use super::store_scan;
use super::store_scan::operation::{ScanRequester, Task};
use super::tree_node::NodeDigest;
use crate::limits::{
    FILL_RETRY_PAUSE, FILL_SLOT_WAIT_MAX, FULL_DISK_PAUSE, PULL_AGAIN_AFTER, PULL_TIME_MAX, SCAN_STATUS_INTERVAL,
};
use crate::node::PeerShard;
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::ReplicaGroup;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use ending::{postpone, take};
use operation::{Passes, Phase, Pull, PullStage};
use requests::Step;

pub(crate) use changes::on_changes;
pub(crate) use comparison::compared;
pub(super) use comparison::on_scan_ended;
pub(crate) use ending::fail;
pub(crate) use merging::{merged, on_objects};
pub(crate) use opening::on_start;
pub(crate) use records::on_page;
pub(crate) use waiting::{link_down, on_heartbeat, on_status, refused};

mod change_pull;
mod changes;
mod comparison;
mod ending;
mod merging;
mod opening;
pub(crate) mod operation;
mod phases;
mod records;
mod requests;
mod waiting;
mod walk;

impl SourceState {
    /// Returns the state that this shard reports to a replica that is repairing `group` from it.
    pub(super) fn of(group: ReplicaGroup, cx: &Context<'_>) -> SourceState {
        let repair = &cx.state.repair;
        let is_whole = repair.is_intact_source(cx.members.view(), group);
        // The repair cursor may include log records that are not durable yet, because the answer is sent only after
        // they are.
        let has_cursors = repair.has_valid_history(cx.members.view(), group);
        let cursor = has_cursors.then(|| repair.history.cursor(group, cx.appended()));
        SourceState { incarnation: cx.state.clock.actor().incarnation, is_whole, hints: repair.hints.mark(), cursor }
    }
}

/// Schedules pulls from `peer`, which reports that this shard has missed some of its messages.
pub(super) fn on_missed(peer: PeerShard, cx: &mut Context<'_>) {
    if let Some(shards) = cx.members.reach().shards(peer.node) {
        cx.state.repair.scheduler.missed_from(peer, shards, cx.now.instant);
    }
}

/// Starts a pull, or postpones it if it waits for disk space, for a slot or for its source. A fill needs a `slot`.
pub(super) fn begin(task: PullTask, slot: Option<usize>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let now = cx.now.instant;
    if cx.state.repair.waits_for_space(cx.members.view(), task.group) {
        return cx.state.repair.scheduler.postpone(task, now + FULL_DISK_PAUSE);
    }
    if !cx.members.view().is_present_at(task.group, task.source) && cx.state.repair.scheduler.skip_coming(task, now) {
        return cx.state.repair.stalls.forget(task.group, task.source);
    }
    let Some(source) = cx.members.reach().owner(task.source, task.group.vnode) else {
        cx.state.repair.stalls.forget(task.group, task.source);
        let was_asked = cx.state.repair.scheduler.put_off(task, now);
        cx.state.repair.counters.comparisons_missed += u64::from(was_asked);
        return;
    };
    if cx.state.repair.ingest.is_filling(task.group) {
        return cx.state.repair.scheduler.wait_for_group(task, now + PULL_AGAIN_AFTER);
    }
    let progress = cx.state.repair.scheduler.progress(task);
    let position = progress.and_then(|progress| progress.position).or(task.position);
    let resumed = progress.and_then(|progress| progress.pass);
    let needs_slot = position.is_none() && opening::may_fill(&task, cx);
    if needs_slot && slot.is_none() {
        cx.state.repair.ingest.slots.wait(task.group);
        return cx.state.repair.scheduler.wait_for_group(task, now + FILL_SLOT_WAIT_MAX);
    }
    cx.state.repair.pulls += 1;
    let slot = if needs_slot { slot } else { None };
    let mut pull = Pull {
        task,
        source,
        epoch: cx.members.epoch(),
        end: now + PULL_TIME_MAX,
        phase: Phase::Start,
        stage: PullStage::Resting,
        step: Ticket { index: 0, generation: 0 },
        request: None,
        source_state: None,
        relayed: RelayedCursors::default(),
        has_offer: false,
        passes: resumed.map_or(Passes::First, Passes::Resuming),
        has_advanced: false,
        has_met_epoch: false,
        has_gaps: false,
        own: cx.appended(),
        fetched: None,
        own_before: match position.map(|position| position.naming) {
            Some(Naming::After(own)) => own,
            Some(Naming::Nothing) | None => task.since,
        },
        blind_max: opening::blind_max(&task),
        parts: Vec::new(),
        wanted_nodes: Vec::new(),
        begun: None,
        covered: Vec::new(),
        unmerged: VecDeque::new(),
        refused: BTreeSet::new(),
        refusal: None,
        bytes: 0,
        unsynced_bytes: 0,
        merged_upto: cx.appended(),
        has_objects: false,
        slot,
        fills: Vec::new(),
        filling: None,
        refused_since: None,
    };
    position.into_iter().for_each(|position| pull.begin_changes(position, cx));
    let ticket = operations.insert(Operation::Pull(Box::new(pull)), None);
    slot.into_iter().for_each(|slot| cx.state.repair.ingest.slots.occupy(slot, ticket, task.group));
    go_on(ticket, operations, cx);
}

/// Takes the next step, unless the pull must wait or end.
fn go_on(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    pull.step = cx.state.repair.draw_step(ticket);
    pull.request = None;
    let filled_from = pull.slot.and(cx.state.repair.ingest.source_of(pull.task.group));
    // Two pulls of a group run at once if one source has failed before. Only the first one to begin its fill continues.
    if filled_from.is_some_and(|source| source != pull.task.source) {
        let Some(pull) = take(ticket, operations, cx) else { return };
        return cx.state.repair.scheduler.wait_for_group(pull.task, cx.now.instant + PULL_AGAIN_AFTER);
    }
    let has_filled = filled_from.is_some();
    let lacks_space = cx.state.repair.waits_for_space(cx.members.view(), pull.task.group);
    if lacks_space && !has_filled {
        return postpone(ticket, cx.now.instant + FULL_DISK_PAUSE, operations, cx);
    }
    if lacks_space || pull.end < cx.now.instant || cx.state.repair.ingest.has_failed(pull.task.group) {
        return fail(ticket, operations, cx);
    }
    if !pull.unmerged.is_empty() {
        return merging::merge_some(ticket, operations, cx);
    }
    let is_filling = pull.filling.is_some() || !pull.fills.is_empty();
    if is_filling && cx.state.repair.ingest.is_backlogged() {
        pull.stage = PullStage::AwaitingStore;
        let end = pull.end + FILL_RETRY_PAUSE;
        return operations.wake_at(ticket, end);
    }
    let step = pull.next(has_filled, cx);
    operations.wake_at(ticket, cx.now.instant + SCAN_STATUS_INTERVAL);
    take_step(ticket, step, operations, cx);
}

fn take_step(own_ticket: Ticket, step: Step, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(own_ticket) else { return };
    let (ticket, group) = (pull.step, pull.task.group);
    let scan = match step {
        Step::Start => {
            pull.stage = PullStage::Starting;
            return pull.send_request(PeerMessage::WantStart { ticket, group }, cx);
        }
        Step::Survey => {
            pull.stage = PullStage::Surveying;
            Task::survey(cx.state.repair.wounds.touch(group.vnode))
        }
        Step::Name(scan) => {
            pull.stage = PullStage::Naming;
            Task::Changes(*scan)
        }
        Step::FetchChanges(ask) => {
            pull.stage = PullStage::FetchingChanges;
            return pull.send_request(PeerMessage::WantChanges { ticket, group, ask: Box::new(ask) }, cx);
        }
        Step::Compare { parts, is_slice } => {
            let own = pull.blind_max.map(|_| vec![NodeDigest::default(); parts.len()]);
            pull.stage = PullStage::Comparing { parts: parts.clone(), is_slice, own, theirs: None };
            let reads_store = pull.reads_store(is_slice);
            // The source would read in vain a slice that proves too large, so without an estimate this side reads first.
            let has_estimate = pull.walk().is_some_and(|walk| walk.pace().estimate != 0);
            if !reads_store || has_estimate || pull.blind_max.is_some() {
                pull.request_digests(cx);
            }
            if pull.blind_max.is_some() {
                return;
            }
            let estimate_max = if is_slice { pull.walk().and_then(|walk| walk.estimate_max()) } else { None };
            Task::compare(group, parts, estimate_max, pull.own_trust(is_slice))
        }
        Step::Fetch(wanted_nodes) => {
            let named: Vec<_> = wanted_nodes.iter().filter(|node| node.names_own).map(|node| node.part).collect();
            if named.is_empty() {
                return pull.fetch(wanted_nodes, Vec::new(), cx);
            }
            pull.stage = PullStage::Listing { wanted_nodes };
            Task::list(named)
        }
        Step::FetchPage(tokens) => {
            pull.stage = PullStage::FetchingRecords;
            let repair = &cx.state.repair;
            let bytes_max = Some(repair.sources.answer_bytes(pull.source));
            let ask = Box::new(PageAsk { tokens, dictionaries: repair.ingest.known_dictionaries(), bytes_max });
            return pull.send_request(PeerMessage::WantPage { ticket, group, ask }, cx);
        }
        Step::Settle => return ending::settle(own_ticket, operations, cx),
        Step::Leave => return ending::leave(own_ticket, operations, cx),
        Step::Yield => return ending::suspend(own_ticket, operations, cx),
    };
    store_scan::begin(ScanRequester::Pull(ticket), group, scan, operations, cx);
}

/// True if a pull still waits for the scan of its `step`.
pub(super) fn awaits_scan(step: Ticket, operations: &mut InFlight) -> bool {
    waiting::pull_at(step, operations).is_some()
}

/// Counts a page of a survey as progress. Beside a large keyspace, a survey may have to read the whole virtual node.
pub(super) fn on_survey_page(step: Ticket, operations: &mut InFlight, cx: &Context<'_>) {
    if let Some((_, pull)) = waiting::pull_at(step, operations) {
        pull.end = cx.now.instant + PULL_TIME_MAX;
    }
}

/// Continues a fill that waits for the store, which has ended a step.
pub(super) fn on_store_progress(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if matches!(operations.get_mut(ticket), Some(Operation::Pull(pull)) if matches!(pull.stage, PullStage::AwaitingStore))
    {
        go_on(ticket, operations, cx);
    }
}

/// Continues a pull that has waited for the log.
pub(crate) fn on_durable(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    if matches!(pull.stage, PullStage::Settling) {
        return ending::end(ticket, operations, cx);
    }
    debug_assert!(matches!(pull.stage, PullStage::Syncing), "a pull has gone on while it waits for the log");
    go_on(ticket, operations, cx);
}

/// Handles the timer of a pull.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    match pull.stage {
        PullStage::Resting | PullStage::AwaitingStore => go_on(ticket, operations, cx),
        PullStage::Merging { .. } | PullStage::Syncing | PullStage::Settling => fail(ticket, operations, cx),
        PullStage::Starting
        | PullStage::Surveying
        | PullStage::Naming
        | PullStage::FetchingChanges
        | PullStage::Comparing { .. }
        | PullStage::Listing { .. }
        | PullStage::Fetching { .. }
        | PullStage::FetchingRecords
        | PullStage::Doubting { .. } => waiting::on_timer(ticket, operations, cx),
    }
}
