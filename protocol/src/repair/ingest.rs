//! Bulk changes to the on-disk store that bypass the log and the memtable. They import data into empty token ranges,
//! and drop virtual nodes that have moved away.
//!
//! Where a new or recovering replica has no data, objects need no merge. They are written directly as sorted files, a
//! few megabytes at a time, like ingestion in RocksDB. The source replica sends them in their on-disk format. It sends
//! decoded objects instead if it runs an older version or lacks data itself.
//!
//! ```text
//! pull: records of empty parts ──► batch ──some megabytes, or a second──► ingested ──► the same pull again, which merges
//! ```
//! A repair session (pull) collects the data for its empty ranges in a batch. The batch is written once it holds a few
//! megabytes or is a second old. The session then runs a second time, as a normal merge.
//!
//! No client reads the range until the second session has ended. That session fetches objects that were lost in
//! transit, or skipped because their key already had an object. The store makes one bulk change at a time.

pub(crate) mod state;

use std::collections::{BTreeSet, VecDeque};

use super::hints;
use super::record_check::RecordChunk;
use crate::causality::Hlc;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::effect::Effect;
use crate::limits::INGEST_BYTES;
use crate::ring::VNode;
use crate::watch::feed;
use state::{Batch, BulkWrite};

/// Writes the collected bulk import batch to the store if it is large or old enough.
pub(super) fn proceed(cx: &mut Context<'_>) {
    let ingest = &mut cx.state.repair.ingest;
    let is_due = INGEST_BYTES <= ingest.gathered.bytes || ingest.leaves_at.is_some_and(|at| at <= cx.now.instant);
    if !is_due || ingest.under_way.is_some() {
        return;
    }
    let Batch { objects, chunks, vnodes, large, tasks, .. } = core::mem::take(&mut ingest.gathered);
    if cx.state.durability.check_append(false).is_ok() {
        cx.raise_bound();
    }
    let time_max = cx.state.clock.bound_appended();
    let is_of_large = |chunk: &RecordChunk| large == Some(cx.state.members.view().ring.vnode(chunk.tokens.first));
    let lists =
        <[Vec<_>; 2]>::from(chunks.into_iter().partition::<Vec<_>, _>(is_of_large)).into_iter().flat_map(disjoint);
    let mut later: VecDeque<Effect> = lists.map(|chunks| Effect::Import { chunks, time_max }).collect();
    if !objects.is_empty() || later.is_empty() {
        later.push_back(Effect::Ingest { objects });
    }
    cx.effects.extend(later.pop_front());
    let ingest = &mut cx.state.repair.ingest;
    (ingest.leaves_at, ingest.under_way) = (None, Some(BulkWrite { later, vnodes, tasks, ..BulkWrite::default() }));
}

/// Partitions the chunks of imported records into a few lists. Within each list, the chunks are sorted by token and do
/// not overlap. The input can overlap if a virtual node has several replica groups, or if a range was fetched twice.
fn disjoint(mut chunks: Vec<RecordChunk>) -> Vec<Vec<RecordChunk>> {
    chunks.sort_by_key(|chunk| chunk.tokens.first);
    let mut lists: Vec<Vec<RecordChunk>> = Vec::new();
    for chunk in chunks {
        match lists.iter_mut().find(|list| list.last().is_some_and(|last| last.tokens.last < chunk.tokens.first)) {
            Some(list) => list.push(chunk),
            None => lists.push(vec![chunk]),
        }
    }
    lists
}

/// Asks the store to drop all its data in `vnodes`. No other bulk write may be in progress.
pub(super) fn drop_vnodes(vnodes: BTreeSet<VNode>, cx: &mut Context<'_>) {
    let ranges = vnodes.iter().map(|vnode| cx.state.members.view().ring.bits().tokens(*vnode)).collect();
    cx.effects.push(Effect::DropRanges { ranges, upto: cx.state.durability.appended() });
    let before = cx.state.repair.ingest.under_way.replace(BulkWrite { vnodes, is_drop: true, ..BulkWrite::default() });
    debug_assert!(before.is_none(), "one bulk change at a time");
}

/// Handles the store's completion of a bulk write. `is_whole` is false if part of the write failed. `records` is the
/// number of imported records, and `latest` is their latest timestamp.
pub(crate) fn ingested(is_whole: bool, (records, latest): (u64, Hlc), operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.stats.repair_objects += records;
    cx.state.clock.pass(latest);
    let repair = &mut cx.state.repair;
    let Some(mut write) = repair.ingest.under_way.take() else { return };
    for vnode in &write.vnodes {
        repair.fingerprints.forget(*vnode, cx.state.members.view().ring.bits().tokens(*vnode));
    }
    if !write.is_drop {
        feed::serve::filled(&write.vnodes.iter().copied().collect::<Vec<_>>(), operations, cx);
    }
    let repair = &mut cx.state.repair;
    if let Some(effect) = write.later.pop_front().filter(|_| is_whole) {
        repair.ingest.under_way = Some(write);
        return cx.effects.push(effect);
    }
    write.tasks.into_iter().for_each(|task| repair.scheduler.filled(task, is_whole, cx.now.instant));
    if write.is_drop {
        cx.state.stats.vnodes_dropped += if is_whole { write.vnodes.len() as u64 } else { 0 };
        hints::dropped(&write.vnodes, operations, cx);
    }
    super::proceed(operations, cx);
}
