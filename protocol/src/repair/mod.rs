//! Anti-entropy repair: makes replicas converge after delays, outages, corruption and data loss.
//!
//! Every repair is a *pull*: a replica fetches what it lacks of one replica group from one *source*, and merges it. The
//! source keeps no session. A successful pull means that this replica durably has all that the source had at its first
//! answer. Being in sync, sweeps, the end of a move and the end of a wound all rest on that one promise.
//!
//! ```text
//! scheduler: next group and source ──► pull: find what differs, fetch, merge ──► scheduler: ended, with a cursor
//!                                        │ requests      ▲ digests, objects, pages
//!                                        ▼               │
//!                                      store_scan: reads the store, here and at the source
//! ```
//!
//! # Why a pull starts
//!
//! | Cause | Sources | Until it has succeeded |
//! |---|---|---|
//! | a *wound*: this replica may have lost data in some tokens (`wounds`) | all other replicas | it does not serve them |
//! | a start, a lost link, a notice of a missed write | the replicas concerned | it is not in sync |
//! | a step of a move (`complete`) | a majority of the current replicas | the next ring does not take over |
//! | a node that is no replica holds objects of the group: *hints*, or a former copy (`hints`) | that *holder* | the holder keeps them, and no sweep passes |
//! | a sweep | all other replicas | the next sweep waits |
//! | an operator, a scrub, a failed self-check | all other replicas | the comparison is pending |
//! | the round: each minute by cursor, or else each hour | each other replica | |
//!
//! # How it finds what differs
//!
//! The first way that applies is taken. No request grows with the data: each covers a slice of tokens, and a pull that
//! fails leaves its token to the next one.
//!
//! 1. **By cursor.** A *cursor* is the record of the source's log that the last pull has reached. The source sends the
//!    objects with later records, except those that this replica names.
//! 2. **A fill**, if no request relies on this replica. It copies the source's stored records past the log (`ingest`).
//! 3. **From a base.** The source says where its objects came from: it was empty at some record, or was filled from a
//!    third node. A replica that has merged that node so far needs only the later records.
//! 4. **A comparison** of Merkle trees, whose leaves are cached (`fingerprints`).
//!
//! A success leaves a cursor. The replica also *inherits* the source's cursors for the other replicas, because it has all
//! that the source had. `cursors` has the kinds of cursor, and what each proves.
//!
//! # When a cursor is valid
//!
//! A cursor is valid while record numbers keep their meaning, no object reaches the source without a record, and its
//! owner keeps what it has merged. The source checks the first two at each use, by the cursor's *life* and *lineage*
//! (`history`). A refused cursor costs a comparison, and nothing else.
//!
//! | Event | The cursor |
//! |---|---|
//! | the source restarts, crashes or is restored from a copy | is valid up to the last durable record of its life. It is invalid if that life is not among the source's last 16, or if the source starts in another epoch than it has saved |
//! | single records of the source or of the owner are damaged | stays valid, because their repair writes new records |
//! | the source has any other loss | is invalid: the source draws a new lineage, and issues no cursor until it is repaired |
//! | the source imports objects of a standby's first copy, or starts during that copy | is invalid |
//! | the source becomes a replica | is invalid, likewise until the source is in the current ring. The owner drops a holder's cursor then |
//! | the source stops being a replica | becomes a holder's cursor |
//! | the owner has any other loss, a wound at its start, or a failed self-check | is dropped |
//! | the owner stops being a replica | is dropped |
//! | the owner restarts | is kept if it is a replica's cursor, the epoch and the count of wounds are the same, and the log is as long as when it was saved |
//! | a new epoch or a split | stays valid |
//! | a keyspace changes its N | is carried to the new group, if the owner has cursors of one history for all its keyspaces. Both sides change the lineage in the same way. Otherwise it may still complete the source's base |
//!
//! # When the view changes
//!
//! `view_changed` ends the pulls of all groups whose keys or replicas change, and all fills if one must end. Each page
//! that the store has read for an earlier epoch is dropped, in `store_scan`. A bulk change cannot be taken back, so its
//! end is credited by the number of its piece, and never by a group.
//!
//! # Old objects
//!
//! A loss can bring deleted objects back, after the other replicas have purged their tombstones. An object is *old* if it
//! predates the sweep before the last, or the time at which the name of its keyspace became free. Every intact replica has
//! all old objects that are still alive. So a replica takes none from a holder, and none from a wounded source unless it
//! knows no intact one. A wounded replica removes those that an intact source lacks.

mod behind_cause;
mod change_scan;
pub(crate) mod claims;
mod command;
mod complete;
mod cursors;
mod digest_sums;
mod disk_space;
mod dropped_keyspaces;
mod ended_pull;
mod fingerprints;
pub(crate) mod future_keys;
mod hints;
mod history;
mod ingest;
mod interface;
mod local_replica;
pub mod messages;
pub(crate) mod peer_messages;
pub(crate) mod pull;
mod rate_limiter;
pub(crate) mod read_repair;
mod record_check;
mod repair_limits;
mod saved;
pub mod scheduler;
pub(crate) mod self_checks;
mod sources;
mod stalls;
pub(crate) mod state;
pub(crate) mod store_scan;
pub mod tree_node;
pub(crate) mod trims;
pub(crate) mod view_change;
pub(crate) mod wounds;

use crate::node::NodeId;
use crate::now::Instant;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::ring::ReplicaGroup;
use crate::shard_state::context::Context;
pub use behind_cause::BehindCause;
pub use claims::RepairClaims;
pub use command::RepairCommand;
pub use ended_pull::EndedPull;
pub use fingerprints::CachedLeaf;
pub use future_keys::state::{FutureKeys, ShardFuture};
pub use hints::foreign_keys::ForeignKeys;
use state::RepairState;
use store_scan::operation::Task;
use view_change::ViewChange;

pub(crate) use dropped_keyspaces::state::DroppedKeyspaces;
pub(crate) use ingest::{import_copy, ingested, may_import_copy};
pub(crate) use local_replica::LocalReplica;
pub use messages::CursorBase;
pub use rate_limiter::{RepairPauses, RepairWork};
pub use record_check::{RecordCheck, RecordChunk, RecordVerdict};
pub use repair_limits::RepairLimits;
pub(crate) use saved::saved_timeline;
pub use self_checks::kinds::{FailedCheck, SelfCheck};
pub use stalls::Stall;
pub use tree_node::{NodeDigest, TreeNode};
pub use wounds::state::Wounded;

/// Starts the repair pulls that are due, up to [`crate::limits::PULLS_MAX`] concurrent ones, and any other repair work
/// that is due.
pub(crate) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    hints::count_once(operations, cx);
    if is_removal_due(&cx.state.repair, &cx.state.dropped_keyspaces) {
        dropped_keyspaces::remove_next(operations, cx);
    }
    let appended = cx.appended();
    cx.state.repair.scheduler.pull_after_burst(appended, cx.now.instant);
    // Unused Merkle leaves are dropped at the end of a pull, so the round rests only once there are none.
    if cx.state.repair.fingerprints.bytes() == 0 {
        cx.state.repair.scheduler.skip_quiet_pairs(cx.now.instant);
    }
    while cx.state.repair.may_pull() && !cx.state.dropped_keyspaces.delays_pulls() && !cx.state.is_stopping {
        let Some(task) = cx.state.repair.scheduler.next(cx.now.instant) else { break };
        pull::begin(task, None, operations, cx);
    }
    while cx.state.repair.may_pull_hints() && !cx.state.is_stopping {
        let Some(task) = cx.state.repair.scheduler.next_hints(cx.now.instant) else { break };
        pull::begin(task, None, operations, cx);
    }
    hints::drop_former_copies(cx);
    ingest::proceed(operations, cx);
    hints::offer(operations, cx);
    if trims::begin_pass(cx) {
        store_scan::begin_own(Task::Trim, operations, cx);
    }
    if future_keys::begin_search(cx) {
        store_scan::begin_own(Task::FindFuture, operations, cx);
    }
}

fn request_comparison(copies: Option<u8>, source: Option<NodeId>, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.repair.fingerprints.uncheck_all();
    cx.state.repair.scheduler.ask(copies, source, cx.now.instant);
    proceed(operations, cx);
}

/// Executes an operator's repair command. A comparison is only scheduled here and runs in the background.
pub(crate) fn execute(order: &RepairCommand, operations: &mut InFlight, cx: &mut Context<'_>) {
    let audits = cx.state.repair.audits();
    match order {
        RepairCommand::Recheck => {
            cx.state.repair.failed_checks.begin_recheck(audits);
            request_comparison(None, None, operations, cx);
        }
        RepairCommand::Compare { copies, source } => {
            cx.state.repair.failed_checks.settle_recheck(audits);
            request_comparison(*copies, *source, operations, cx);
        }
        RepairCommand::SetRates { repair, fill } => cx.state.repair.rate_limiter.set_rates([*repair, *fill]),
        RepairCommand::StopComparing => {
            cx.state.repair.failed_checks.cancel_recheck(audits);
            cx.state.repair.scheduler.stop_asked();
        }
        RepairCommand::AcceptLoss { vnodes } => vnodes.iter().for_each(|vnode| wounds::accept(*vnode, cx)),
    }
}

/// Runs the repair work queued during the current event: delivers merge results to their repair sessions, and starts
/// read repairs.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    if !cx.state.repair.merged.is_empty() {
        pull::merged(operations, cx);
        proceed(operations, cx);
    }
    while let Some(finding) = cx.state.read_repairs.take_finding() {
        read_repair::repair_key(finding, operations, cx);
    }
}

/// Returns the time at which repair next has work to do. [`proceed`] must be called by then.
pub(crate) fn next_deadline(repair: &RepairState, dropped: &DroppedKeyspaces) -> Option<Instant> {
    let pulls = if repair.may_pull() && !dropped.delays_pulls() { repair.scheduler.next_at() } else { None };
    let drop = if repair.ingest.is_under_way() { None } else { repair.hints.next_drop() };
    let removal = is_removal_due(repair, dropped).then_some(Instant(0));
    let hints = if repair.may_pull_hints() { repair.scheduler.next_hints_at() } else { None };
    let later = [repair.hints.next_offer(), hints, drop, removal];
    pulls.into_iter().chain(later.into_iter().flatten()).min()
}

/// True if the removal of a dropped keyspace can start. It waits for a bulk import, which may contain its keys.
fn is_removal_due(repair: &RepairState, dropped: &DroppedKeyspaces) -> bool {
    dropped.is_due() && !repair.ingest.is_under_way()
}

/// Adapts the repair state to a new cluster view. Replica groups whose replicas have changed are pulled again.
pub(crate) fn view_changed(change: &ViewChange<'_>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (before, view, now) = (change.before, change.view, cx.now.instant);
    let is_swept = view.sweeps.latest.epoch != before.sweeps.latest.epoch;
    // Fills share their pieces, so they all end if one must.
    let has_stale_fill = cx.state.repair.ingest.tasks().any(|task| !change.keeps_replicas(task.group));
    let ends_fills = is_swept || has_stale_fill || change.split != 0;
    let fills: Vec<_> = if ends_fills { Vec::new() } else { cx.state.repair.ingest.tasks().collect() };
    let is_fill = |group| fills.iter().any(|fill| fill.group == group);
    end_all(operations, cx, |group| ends_fills || !change.keeps(group) && !is_fill(group));
    let repair = &mut cx.state.repair;
    if ends_fills {
        repair.ingest.forget().into_iter().for_each(|task| repair.scheduler.filled(task, false, now));
    }
    repair.ingest.unfinished.retain(|group, _| change.keeps_replicas(*group));
    repair.sources.keep(|node| view.ring.node(node).is_some());
    repair.keyspaces.clear();
    repair.fingerprints.excuse_all();
    // Objects that counted as purged, or were in no keyspace, may count again.
    if view.sweeps.horizon.time < before.sweeps.horizon.time || cx.state.dropped_keyspaces.delays_pulls() {
        repair.fingerprints.forget_all(view.ring.bits());
    }
    cx.state.dropped_keyspaces.adopt(before, view);
    if view.has_regrouped(before) || !view.keeps_as(before) {
        adopt_ring(change, &fills, cx);
    }
    let repair = &mut cx.state.repair;
    if is_swept {
        repair.counters.sweeps += 1;
        repair.scheduler.compare_anew(now);
    }
    if cx.state.read_repairs.take_early(view.epoch) {
        repair.scheduler.missed_something(now);
    }
}

/// Adapts the repair state to a view in which keys have other replicas, or belong to other groups.
fn adopt_ring(change: &ViewChange<'_>, fills: &[scheduler::PullTask], cx: &mut Context<'_>) {
    probe::reach(Probe::RingAdopted);
    let view = cx.members.view();
    let now = cx.now.instant;
    let appended = cx.appended();
    let repair = &mut cx.state.repair;
    if view.has_regrouped(change.before) || change.split != 0 {
        repair.fingerprints.forget_all(view.ring.bits());
    }
    repair.ingest.note_ring_change(change.split);
    repair.hints.adopt(change, cx.members.own_vnodes());
    repair.history.adopt(change, cx.members.shard(), appended);
    repair.scheduler.adopt(change, cx.members.own_vnodes(), fills, appended, now);
    repair.wounds.split(change.split, view.ring.bits());
    // A wounded virtual node whose groups stay keeps the pulls that it has had. A group that has gone ends no pull.
    let has_lost_group = change.before.copies().any(|copies| view.copies().all(|kept| kept != copies));
    let has_changed =
        |vnode| has_lost_group || view.copies().any(|copies| !change.keeps(ReplicaGroup { vnode, copies }));
    repair.wounds.keep(view.ring.bits(), |vnode, is_wide| {
        if is_wide && has_changed(vnode) {
            repair.scheduler.forget_cursors(vnode);
        }
        !has_changed(vnode) || repair.scheduler.owe(vnode, now)
    });
    repair.begin_to_complete(view);
    // This node may have delivered and deleted hints of keys of which it becomes a replica. It then takes a new writer
    // ID, or new writes would wrongly appear to supersede those hints.
    let is_gained = |vnode| view.copies().any(|copies| change.gains(ReplicaGroup { vnode, copies }));
    if cx.members.own_vnodes().any(is_gained) {
        cx.state.clock.stand_in(cx.now);
    }
    wounds::conclude(cx);
}

/// Aborts the pulls of all replica groups for which `concerns` returns true, and moves the others to the current epoch.
fn end_all(operations: &mut InFlight, cx: &mut Context<'_>, concerns: impl Fn(ReplicaGroup) -> bool) {
    fail_pulls(operations, cx, concerns);
    for index in 0..operations.places() {
        if let Some(Operation::Pull(pull)) = operations.ticket_at(index).and_then(|ticket| operations.get_mut(ticket)) {
            pull.enter_epoch(cx.members.epoch());
        }
    }
}

fn fail_pulls(operations: &mut InFlight, cx: &mut Context<'_>, concerns: impl Fn(ReplicaGroup) -> bool) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        if matches!(operations.get_mut(ticket), Some(Operation::Pull(pull)) if concerns(pull.group())) {
            pull::fail(ticket, operations, cx);
        }
    }
}
