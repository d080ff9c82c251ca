//! Bulk changes to the on-disk store that bypass the log and the memtable: fills of empty token ranges, imports
//! of a standby's first copy (`standby::receive`), and drops of virtual nodes that have moved away. The store makes one
//! bulk change at a time.
//!
//! ```text
//! pull: pages of stored records ──► the slot's piece ──full, or no neighbour follows──► placed ──► the same pull again
//! ```
//! A *fill* copies the records that a source has in its runs, without merging them. A shard has four *slots* for fills.
//! Those of neighbouring virtual nodes use the same slot one after the other, and share one file, a *piece*. When all
//! pieces of a fill are placed, its pull runs again, and fetches the rest by cursor. That is complete because of these
//! invariants:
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
//!
//! For example, the source has checkpointed its log up to record 900, and the receiver already has a write of the key
//! c:
//!
//! | Key | At the source | The pages bring | The second pull brings |
//! |---|---|---|---|
//! | a | record 700, in a run | a | nothing |
//! | b | record 950, in the memtable | nothing | b, because 950 is after the cursor 900 |
//! | c | record 800, in a run | c, which the receiver's record hides | c, because it is listed as hidden |
//! | d | record 600, replaced by 990 after its page was read | the old d | the new d |
//!
//! `Ingest::note_page` asserts the receiver's part of invariant 1, `Ingest::end_step` asserts 2 and 3, and `end_fill`
//! asserts 4 and 5. The simulator's checker `fills` compares the data of both replicas. [`fill`] has the states of one fill,
//! [`slots`] decides which fills share a file, and [`state`] queues the pages for the store.

pub(crate) mod fill;
pub(crate) mod slots;
pub(crate) mod state;

use std::collections::BTreeSet;

use super::cursors::{Naming, PullPosition};
use super::messages::{CursorBase, RepairCursor, StoredRecords};
use super::record_check::RecordChunk;
use super::scheduler::PullTask;
use super::{hints, pull};
use crate::effect::{Effect, ObjectImport};
use crate::event::Imported;
use crate::limits::FILL_SLOTS;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::operations::in_flight::InFlight;
use crate::probe::{self, Probe};
use crate::ring::{ReplicaGroup, VNode};
use crate::shard_state::context::Context;
use crate::ticket::Lsn;
use crate::watch::feed;
use fill::{Fill, FillPages, WholeFill};
use state::{BulkKind, BulkWrite};

/// Starts the fills that wait for a slot, and passes the next step of an import to the store.
pub(super) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.repair.ingest.is_idle() {
        return;
    }
    for slot in 0..FILL_SLOTS {
        start_fill(slot, operations, cx);
    }
    end_fills(cx);
    write_next(cx);
}

/// Gives `slot` its next fill, if it is free. Ends its piece unless that fill continues it.
fn start_fill(slot: usize, operations: &mut InFlight, cx: &mut Context<'_>) {
    while cx.state.repair.ingest.slots.is_free(slot) {
        let repair = &mut cx.state.repair;
        let may_start = !cx.state.is_stopping && !repair.ingest.delays_pulls();
        let next_kept = |vnode| repair.scheduler.vnode_after(vnode);
        let neighbour = repair.ingest.slots.take_neighbour(slot, next_kept, cx.now.instant);
        if neighbour.is_none() || !may_start {
            repair.ingest.end_piece(slot);
        }
        if !may_start {
            return;
        }
        let Some(group) = neighbour.or_else(|| repair.ingest.slots.take_distant()) else { return };
        // The group may need no pull any more. The loop then tries the next one.
        if let Some(task) = repair.scheduler.start_waiting(group, cx.now.instant) {
            pull::begin(task, Some(slot), operations, cx);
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
    slot: usize,
    chunk: RecordChunk,
    (cursor, lsn_max): (Option<RepairCursor>, Lsn),
    is_exact: bool,
    cx: &mut Context<'_>,
) -> Option<Instant> {
    let now = cx.now.instant;
    let bytes = chunk.records.records.len() as u64;
    let repair = &mut cx.state.repair;
    repair.counters.repair_moved_bytes += bytes;
    if 0 < bytes {
        repair.wounds.on_pulled(chunk.group.vnode, true, true);
    }
    repair.ingest.note_page(chunk.group, cursor, lsn_max, is_exact);
    repair.ingest.add_page(slot, chunk, now);
    let is_serving = repair.scheduler.serves_requests(repair.wounds.vnodes().len());
    let rested = repair.rate_limiter.spend_import(bytes, is_serving, now);
    write_next(cx);
    rested
}

/// Passes the next queued step of an import to the store, unless that is busy with a bulk change.
pub(super) fn write_next(cx: &mut Context<'_>) {
    let Some(step) = cx.state.repair.ingest.take_step() else { return };
    // The imported objects have no log records. The clock's bound in the log must cover their times, or the clock could
    // start before them after a crash.
    if cx.state.durability.check_append(false).is_ok() {
        cx.raise_bound();
    }
    let (import, write) = step.begin(cx.state.clock.bound_appended());
    probe::reach(Probe::ImportStepBegun);
    if import.placed_at.is_some() {
        probe::reach(Probe::PlacementBegun);
    }
    cx.effects.push(Effect::Import(Box::new(import)));
    cx.state.repair.ingest.under_way = Some(write);
}

/// Lets the pulls run again whose pieces are all placed, or have failed.
fn end_fills(cx: &mut Context<'_>) {
    while let Some(fill) = cx.state.repair.ingest.take_ended_fill() {
        end_fill(fill, cx);
    }
}

/// Tells the scheduler how the pull of `fill` continues. The table in [`fill`] has the cases.
fn end_fill(fill: Fill, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    let task = fill.task;
    // After a failed piece, the tokens before the rest have a gap.
    match fill.pages {
        FillPages::Interrupted(Some(rest)) if !fill.has_failed => repair.ingest.unfinished.insert(task.group, rest),
        FillPages::Arriving | FillPages::Complete | FillPages::Interrupted(_) => {
            repair.ingest.unfinished.remove(&task.group)
        }
    };
    let is_done = !fill.has_failed && matches!(fill.pages, FillPages::Complete);
    repair.scheduler.filled(task, is_done, cx.now.instant);
    if !is_done {
        return;
    }
    probe::reach(Probe::FillPlaced);
    let Some(WholeFill { cursor: Some(cursor), lsn_max, own }) = fill.whole else { return };
    // Even a fill that is not exact knows where all its objects came from. Other replicas then need no comparison.
    let imported = Some((task.source, cursor.at(lsn_max)));
    repair.history.set_base(task.group, CursorBase { upto: own, imported, older: None });
    if !fill.is_exact {
        return;
    }
    debug_assert!(
        !repair.ingest.unfinished.contains_key(&task.group),
        "invariant 5: an interrupted fill counts as exact"
    );
    let saved = repair.scheduler.proof(task.group, task.source);
    repair.scheduler.continue_fill(task, PullPosition { cursor, naming: Naming::After(own) }, fill.hidden);
    debug_assert_eq!(
        repair.scheduler.proof(task.group, task.source),
        saved,
        "invariant 4: the cursor of a fill counts before its second pull"
    );
}

/// Asks the store to drop all its data in `vnodes`. No other bulk write may be in progress.
pub(super) fn drop_vnodes(vnodes: BTreeSet<VNode>, cx: &mut Context<'_>) {
    let ranges = vnodes.iter().map(|vnode| cx.members.view().ring.bits().tokens(*vnode)).collect();
    probe::reach(Probe::DropBegun);
    cx.effects.push(Effect::DropRanges { ranges, upto: cx.state.durability.appended() });
    let write = BulkWrite { changed: vnodes, kind: BulkKind::Drop, is_outdated: false };
    let before = cx.state.repair.ingest.under_way.replace(write);
    debug_assert!(before.is_none(), "one bulk change at a time");
}

/// True if a standby's objects of `group` may bypass the log now. Fills, drops and wounds come first.
pub(crate) fn may_import_copy(group: ReplicaGroup, cx: &Context<'_>) -> bool {
    let (view, repair) = (cx.members.view(), &cx.state.repair);
    view.site.is_copying()
        && view.is_present(group)
        && !cx.state.is_stopping
        && cx.state.durability.check_append(false).is_ok()
        && repair.ingest.is_idle()
        && !repair.ingest.is_under_way()
        && !repair.wounds.touch(group.vnode)
}

/// Asks the store to place one piece with the ascending `pages`, for whose groups that [`may_import_copy`].
pub(crate) fn import_copy(pages: Vec<(ReplicaGroup, Vec<KeyedObject>)>, cx: &mut Context<'_>) {
    probe::reach(Probe::StandbyImportBegun);
    // The store rejects the objects beyond the clock's bound. Their merge then reports the wrong time.
    let latest = pages.iter().flat_map(|(_, objects)| objects).map(|keyed| keyed.object.latest()).max();
    let _is_credible = cx.observe(latest.unwrap_or_default());
    cx.raise_bound();
    let changed = pages.iter().map(|(group, _)| group.vnode).collect();
    let write =
        cx.state.repair.ingest.under_way.insert(BulkWrite { changed, kind: BulkKind::Copy, is_outdated: false });
    write.changed.clone().into_iter().for_each(|vnode| end_history(vnode, cx));
    let time_max = cx.state.clock.bound_appended();
    cx.effects.push(Effect::ImportObjects(Box::new(ObjectImport { pages, time_max })));
}

/// Invalidates all that says that the objects of `vnode` have log records, or came from a fill.
fn end_history(vnode: VNode, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    repair.history.draw_lineage(vnode);
    repair.history.forget_bases(vnode);
    repair.ingest.distrust(vnode);
}

/// Handles the end of a bulk write. `is_whole` is false if it has failed. Returns true if the stored keys may have changed.
pub(crate) fn ingested(is_whole: bool, imported: Imported, operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    cx.state.clock.pass(imported.latest);
    let repair = &mut cx.state.repair;
    let Some(BulkWrite { changed, kind, .. }) = repair.ingest.under_way.take() else { return false };
    let bits = cx.members.view().ring.bits();
    // The fingerprints follow the log, which this write has bypassed. So do the feeds below.
    for vnode in &changed {
        repair.fingerprints.forget(*vnode, bits.tokens(*vnode));
    }
    match kind {
        BulkKind::Fill(step) => {
            repair.counters.repair_objects += imported.records;
            repair.ingest.end_step(&step, is_whole, &imported, bits);
            if !changed.is_empty() {
                cx.log_progress();
                feed::serve::filled(&changed.iter().copied().collect::<Vec<_>>(), operations, cx);
            }
            write_next(cx);
            // These pulls may wait for space in the queue.
            for ticket in cx.state.repair.ingest.slots.pulls() {
                pull::on_store_progress(ticket, operations, cx);
            }
        }
        BulkKind::Copy => {
            // A fill or a new ring may have set a base meanwhile.
            changed.iter().for_each(|vnode| end_history(*vnode, cx));
            feed::serve::filled(&changed.iter().copied().collect::<Vec<_>>(), operations, cx);
        }
        BulkKind::Drop => {
            repair.counters.vnodes_dropped += if is_whole { changed.len() as u64 } else { 0 };
            hints::dropped(&changed, operations, cx);
        }
    }
    super::proceed(operations, cx);
    !changed.is_empty()
}
