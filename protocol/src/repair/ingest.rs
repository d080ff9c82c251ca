//! Bulk changes to the on-disk store that bypass the log and the memtable: fills of empty token ranges, and drops of
//! virtual nodes that have moved away. The store makes one bulk change at a time.
//!
//! ```text
//! pull: pages of stored records ──► the lane's piece ──full, or no neighbour follows──► placed ──► the same pull again
//! ```
//! A *fill* copies the records that a source has in its runs, without merging them. A *lane* writes the fills of
//! neighbouring virtual nodes into one file, a *piece*. When all pieces of a fill are placed, its pull runs again, and
//! fetches the rest by cursor. That is complete because of these invariants:
//!
//! 1. The fill's cursor is the source's last checkpoint at the first page. All that a page leaves out for being in the
//!    source's memtable is later, and so is all that replaces a record behind the pages.
//! 2. A record of this replica hides the imported one of its key. The store lists such keys when it places the piece, and
//!    the second pull merges the source's objects for them.
//! 3. A fill is *exact* if it covers the whole group, and neither side has omitted a record. After any other fill the
//!    second pull compares the group.
//! 4. The cursor counts, and is saved, only when the second pull has succeeded. After a crash the replica compares the
//!    group, keeps the placed pieces, and fills the parts that are still empty.
//! 5. A fill that is interrupted keeps its pages, and goes on at the next token from any source. It is not exact then.
//!
//! No client relies on the range until the second pull has ended.

pub(crate) mod fill;
pub(crate) mod lanes;
pub(crate) mod state;

use std::collections::BTreeSet;

use super::messages::{CursorBase, RepairCursor, StoredRecords};
use super::record_check::RecordChunk;
use super::scheduler::{PullPosition, PullTask};
use super::{hints, pull};
use crate::effect::Effect;
use crate::event::Imported;
use crate::limits::FILL_LANES;
use crate::now::Instant;
use crate::operations::in_flight::InFlight;
use crate::ring::VNode;
use crate::shard_state::context::Context;
use crate::ticket::Lsn;
use crate::watch::feed;
use fill::Fill;
use state::BulkWrite;

/// Starts the fills that wait for a lane, and passes the next step of an import to the store.
pub(super) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.repair.ingest.is_idle() {
        return;
    }
    for lane in 0..FILL_LANES {
        start_fill(lane, operations, cx);
    }
    end_fills(cx);
    write_next(cx);
}

/// Gives `lane` its next fill, if it is free. Ends its piece unless that fill continues it.
fn start_fill(lane: usize, operations: &mut InFlight, cx: &mut Context<'_>) {
    while cx.state.repair.ingest.lanes.is_free(lane) {
        let repair = &mut cx.state.repair;
        let may_start = !cx.state.is_stopping && !repair.ingest.delays_pulls();
        let next_kept = |vnode| repair.scheduler.vnode_after(vnode);
        let neighbour = repair.ingest.lanes.take_neighbour(lane, next_kept, cx.now.instant).filter(|_| may_start);
        if neighbour.is_none() {
            repair.ingest.end_piece(lane);
        }
        let Some(group) = neighbour.or_else(|| may_start.then(|| repair.ingest.lanes.take_distant())?) else { return };
        if let Some(task) = repair.scheduler.start_waiting(group, cx.now.instant) {
            pull::begin(task, Some(lane), operations, cx);
        }
    }
}

/// Lets a pull import the parts that its comparison has found empty.
pub(super) fn fill_parts(task: PullTask, cx: &mut Context<'_>) {
    cx.state.repair.begin_fill(task, None);
}

/// Adds the dictionaries that the source of a page has left out. Returns false if one is unknown.
pub(super) fn complete_dictionaries(records: &mut StoredRecords, cx: &mut Context<'_>) -> bool {
    cx.state.repair.ingest.complete_dictionaries(records)
}

/// Queues a page for the store, given its source's cursor and latest record. Returns the time until which the fill must
/// pause.
pub(super) fn take_page(
    lane: usize,
    chunk: RecordChunk,
    (cursor, lsn_max): (Option<RepairCursor>, Lsn),
    is_exact: bool,
    cx: &mut Context<'_>,
) -> Option<Instant> {
    let (now, bytes, repair) = (cx.now.instant, chunk.records.records.len() as u64, &mut cx.state.repair);
    repair.counters.repair_moved_bytes += bytes;
    if 0 < bytes {
        repair.wounds.on_pulled(chunk.group.vnode, true, true);
    }
    repair.ingest.note_page(chunk.group, cursor, lsn_max, is_exact);
    repair.ingest.add_page(lane, chunk, now);
    let is_serving = repair.scheduler.serves_requests(repair.wounds.vnodes().len());
    let rested = repair.rate_limiter.spend_import(bytes, is_serving, now);
    write_next(cx);
    rested
}

/// The planted bug `FillCursorSavedFirst`.
pub(super) fn save_cursor_early(task: PullTask, position: Option<PullPosition>, cx: &mut Context<'_>) {
    cx.state.repair.scheduler.set_position(task.group, task.source, position);
}

/// Passes the next queued step of an import to the store, unless that is busy with a bulk change.
pub(super) fn write_next(cx: &mut Context<'_>) {
    let Some(step) = cx.state.repair.ingest.take_step() else { return };
    if cx.state.durability.check_append(false).is_ok() {
        cx.raise_bound();
    }
    let (import, write) = step.begin(cx.state.clock.bound_appended());
    cx.effects.push(Effect::Import(Box::new(import)));
    cx.state.repair.ingest.under_way = Some(write);
}

/// Lets the pulls run again whose pieces are all placed, or have failed.
fn end_fills(cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    while let Some(fill) = repair.ingest.take_ended_fill() {
        let Fill { task, has_failed, is_interrupted, rest, whole, hidden, is_exact, .. } = fill;
        repair.ingest.unfinished.remove(&task.group);
        repair.ingest.unfinished.extend(rest.filter(|_| !has_failed).map(|rest| (task.group, rest)));
        let is_done = !has_failed && !is_interrupted;
        repair.scheduler.filled(task, is_done, cx.now.instant);
        let Some((whole, cursor)) = whole.filter(|_| is_done).and_then(|whole| Some((whole, whole.cursor?))) else {
            continue;
        };
        let imported = Some((task.source, cursor.at(whole.lsn_max)));
        repair.history.set_base(task.group, CursorBase { upto: whole.own, imported, older: None });
        if is_exact {
            repair.scheduler.continue_fill(task, PullPosition { cursor, own: whole.own }, hidden);
        }
    }
}

/// Asks the store to drop all its data in `vnodes`. No other bulk write may be in progress.
pub(super) fn drop_vnodes(vnodes: BTreeSet<VNode>, cx: &mut Context<'_>) {
    let ranges = vnodes.iter().map(|vnode| cx.members.view().ring.bits().tokens(*vnode)).collect();
    cx.effects.push(Effect::DropRanges { ranges, upto: cx.state.durability.appended() });
    let write = BulkWrite { changed: vnodes, import: None, is_outdated: false };
    let before = cx.state.repair.ingest.under_way.replace(write);
    debug_assert!(before.is_none(), "one bulk change at a time");
}

/// Handles the end of a bulk write. `is_whole` is false if it has failed. Returns true if the stored keys may have changed.
pub(crate) fn ingested(is_whole: bool, imported: Imported, operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    cx.state.repair.counters.repair_objects += imported.records;
    cx.state.clock.pass(imported.latest);
    let repair = &mut cx.state.repair;
    let Some(BulkWrite { changed, import, .. }) = repair.ingest.under_way.take() else { return false };
    let bits = cx.members.view().ring.bits();
    for vnode in &changed {
        repair.fingerprints.forget(*vnode, bits.tokens(*vnode));
    }
    match import {
        Some(step) => {
            repair.ingest.end_step(&step, is_whole, &imported, bits);
            if !changed.is_empty() {
                feed::serve::filled(&changed.iter().copied().collect::<Vec<_>>(), operations, cx);
            }
            write_next(cx);
            for ticket in cx.state.repair.ingest.lanes.pulls() {
                pull::on_store_progress(ticket, operations, cx);
            }
        }
        None => {
            repair.counters.vnodes_dropped += if is_whole { changed.len() as u64 } else { 0 };
            hints::dropped(&changed, operations, cx);
        }
    }
    super::proceed(operations, cx);
    !changed.is_empty()
}
