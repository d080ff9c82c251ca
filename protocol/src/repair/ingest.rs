//! Fills empty parts of the store in bulk.
//!
//! Where a wounded or new replica has nothing, objects need no merge. They are written to the sorted store past log and
//! memtable, some megabytes at a time. RocksDB calls that ingestion.
//!
//! ```text
//! pull: objects of empty parts ──► batch ──some megabytes, or a second──► ingested ──► the same pull again, which merges
//! ```
//! No client reads the range before the second pull has ended. That pull finds what was lost on the way, and what was
//! not written because the key had an object already.

use std::collections::BTreeSet;

use super::scheduler::PullTask;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::effect::Effect;
use crate::limits::{INGEST_AFTER, INGEST_BYTES};
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::ring::VNode;

/// Objects on their way into the sorted store.
#[derive(Debug, Default)]
pub(crate) struct Ingest {
    gathered: Batch,
    /// When the batch is written, however small it is.
    leaves_at: Option<Instant>,
    /// The batch that the store is writing, without its objects.
    under_way: Option<Batch>,
}

#[derive(Debug, Default)]
struct Batch {
    objects: Vec<KeyedObject>,
    bytes: usize,
    vnodes: BTreeSet<VNode>,
    /// Pulls to repeat when the batch is in the store.
    tasks: Vec<PullTask>,
}

impl Ingest {
    /// Adds the objects of a pull to the batch.
    pub(super) fn gather(&mut self, task: PullTask, objects: Vec<KeyedObject>, now: Instant) {
        let batch = &mut self.gathered;
        batch.bytes += objects.iter().map(KeyedObject::bytes).sum::<usize>();
        batch.objects.extend(objects);
        batch.vnodes.insert(task.group.vnode);
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
    }

    /// A pull has added all its objects: it is repeated after the batch.
    pub(super) fn finish(&mut self, task: PullTask, now: Instant) {
        self.gathered.tasks.push(task);
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
    }

    /// True if the store cannot keep up: pulls must not request more objects for bulk fills.
    pub(super) fn is_full(&self) -> bool {
        INGEST_BYTES <= self.gathered.bytes && self.under_way.is_some()
    }

    /// True if objects of a vnode are on their way into the store.
    pub(super) fn has(&self, vnode: VNode) -> bool {
        self.under_way.iter().chain([&self.gathered]).any(|batch| batch.vnodes.contains(&vnode))
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// When the batch is to be written.
    pub(super) fn next_at(&self) -> Option<Instant> {
        if self.under_way.is_some() { None } else { self.leaves_at }
    }

    /// Discards the batch after a change of the cluster view. The groups are compared again.
    pub(super) fn forget(&mut self) {
        (self.gathered, self.leaves_at) = (Batch::default(), None);
        self.under_way.iter_mut().for_each(|batch| batch.tasks.clear());
    }
}

/// Writes the batch if it is large or old enough.
pub(super) fn proceed(cx: &mut Context<'_>) {
    let ingest = &mut cx.state.repair.ingest;
    let is_due = INGEST_BYTES <= ingest.gathered.bytes || ingest.leaves_at.is_some_and(|at| at <= cx.now.instant);
    if is_due && ingest.under_way.is_none() {
        let mut batch = core::mem::take(&mut ingest.gathered);
        ingest.leaves_at = None;
        cx.effects.push(Effect::Ingest { objects: core::mem::take(&mut batch.objects) });
        ingest.under_way = Some(batch);
    }
}

/// The store has written the batch, or a part of it (`is_whole` is false).
pub(crate) fn ingested(is_whole: bool, operations: &mut InFlight, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    let Some(batch) = repair.ingest.under_way.take() else { return };
    for vnode in batch.vnodes {
        repair.fingerprints.forget(vnode, cx.state.view.ring.bits().tokens(vnode));
    }
    batch.tasks.into_iter().for_each(|task| repair.rounds.filled(task, is_whole, cx.now.instant));
    super::proceed(operations, cx);
}
