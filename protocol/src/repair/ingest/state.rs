//! The state of a shard's bulk writes: the batch being collected, and the write in progress.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::effect::Effect;
use crate::limits::{INGEST_AFTER, INGEST_BYTES};
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::probe::{self, Probe};
use crate::repair::record_check::RecordChunk;
use crate::repair::scheduler::PullTask;
use crate::ring::{ReplicaGroup, TokenRange, VNode};

/// The bulk writes to the sorted store: the batch being collected, and the write in progress.
#[derive(Debug, Default)]
pub(crate) struct Ingest {
    pub(super) gathered: Batch,
    /// The time at which the batch of objects for bulk import is written to the store, even if it is not full.
    pub(super) leaves_at: Option<Instant>,
    pub(super) under_way: Option<BulkWrite>,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) objects: Vec<KeyedObject>,
    pub(super) chunks: Vec<RecordChunk>,
    pub(super) bytes: usize,
    pub(super) vnodes: BTreeSet<VNode>,
    /// The vnode whose large bulk import has claimed this batch. A batch admits only one large import; the others wait
    /// for a later batch.
    pub(super) large: Option<VNode>,
    /// The repair pulls that added to this bulk import batch. Each runs again once the batch is in the store.
    pub(super) tasks: Vec<PullTask>,
}

/// A bulk write that the store is executing: either an import of objects into empty ranges, or the removal of whole
/// vnodes.
#[derive(Debug, Default)]
pub(super) struct BulkWrite {
    /// The remaining store commands of this bulk write, issued one at a time.
    pub(super) later: VecDeque<Effect>,
    pub(super) vnodes: BTreeSet<VNode>,
    pub(super) tasks: Vec<PullTask>,
    /// True if this bulk write drops the vnodes' data, false if it imports data into them.
    pub(super) is_drop: bool,
    /// True if the ring has changed since this bulk write began.
    pub(super) is_outdated: bool,
}

impl Ingest {
    /// Adds the objects that a repair pull has fetched to the next bulk import batch.
    pub(crate) fn gather(&mut self, task: PullTask, objects: Vec<KeyedObject>, now: Instant) {
        let batch = &mut self.gathered;
        batch.bytes += objects.iter().map(KeyedObject::bytes).sum::<usize>();
        batch.objects.extend(objects);
        batch.vnodes.insert(task.group.vnode);
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
    }

    /// Adds a page of raw stored records, which covers the range `tokens`, to the next bulk import batch.
    pub(crate) fn gather_records(&mut self, group: ReplicaGroup, tokens: TokenRange, records: Bytes, now: Instant) {
        if records.is_empty() {
            return;
        }
        let batch = &mut self.gathered;
        batch.bytes += records.len() + size_of::<RecordChunk>();
        batch.chunks.push(RecordChunk { copies: group.copies, tokens, records });
        batch.vnodes.insert(group.vnode);
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
    }

    /// Records that the repair session `task` has added all its objects to the bulk import batch. The session runs
    /// again once the store has written that batch.
    pub(crate) fn finish(&mut self, task: PullTask, now: Instant) {
        self.gathered.tasks.push(task);
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
    }

    /// Applies backpressure to bulk imports. Returns true if the import of `vnode` may request more data, and false
    /// while the store cannot keep up. `received` is the number of bytes that the import has received so far.
    ///
    /// Each batch admits only one large import. The batch then covers a single token range, which the store can write
    /// directly as a sorted file.
    pub(crate) fn admit(&mut self, vnode: VNode, received: usize, now: Instant) -> bool {
        if INGEST_BYTES <= self.gathered.bytes && self.under_way.is_some() {
            return false;
        }
        if received < INGEST_BYTES / 2 {
            return true;
        }
        self.leaves_at.get_or_insert(now + INGEST_AFTER);
        *self.gathered.large.get_or_insert(vnode) == vnode
    }

    /// True if a bulk write to `vnode` is being collected or executed.
    pub(crate) fn has(&self, vnode: VNode) -> bool {
        self.gathered.vnodes.contains(&vnode) || self.under_way.iter().any(|write| write.vnodes.contains(&vnode))
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// True if repair must wait for a bulk drop of vnodes to finish, because the ring has changed during the drop. This
    /// node may be a replica of those vnodes again. Repair would then skip objects that are still present but about to
    /// be dropped.
    pub(crate) fn delays_pulls(&self) -> bool {
        self.under_way.as_ref().is_some_and(|write| write.is_drop && write.is_outdated)
    }

    /// The time at which the collected bulk import batch is due to be written to the store.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        if self.under_way.is_some() { None } else { self.leaves_at }
    }

    /// Discards the collected bulk import batch after a change of the cluster view. The affected replica groups are
    /// compared again later.
    pub(crate) fn forget(&mut self) {
        (self.gathered, self.leaves_at) = (Batch::default(), None);
        if let Some(write) = &mut self.under_way {
            probe::reach(Probe::RingChangesDuringBulkWrite);
            (write.tasks, write.later, write.is_outdated) = (Vec::new(), VecDeque::new(), true);
        }
    }
}
