//! The objects of a pass that the standby's replicas do not hold yet. They are sent until a majority has them.
//!
//! ```text
//! waiting ──most keepers allow its times──► at a shard of this node ──a majority has all objects──► removed
//!    ▲                                               │
//!    ╰───────after a pause, with the rest───────refused
//! ```
//! The pages of the first copy are *gathered* first, until they have all objects of some megabytes of consecutive tokens.
//! The replicas can then write those as one file.
//!
//! An object from the far future would make the whole pass wait for its time. It is *deferred* instead: the pass drops
//! it and sets no further cursor. Later passes go on by their log positions, which are only in memory. When the time
//! has come or the primary has a new epoch, the copier returns to the cursor, and so finds the object again.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use crate::causality::Hlc;
use crate::node::ShardIndex;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::ring::{Token, VNodeBits};
use crate::standby::follower::actions::{Actions, StandbyAction};
use crate::standby::follower::problem::LinkProblem;
use crate::standby::limits::{RETRY_PAUSE, SILENT_AFTER};
use crate::standby::{CopyOutcome, CopyTask};
use crate::wire::reply::Refusal;

#[derive(Debug, Default)]
pub(in crate::standby::follower) struct PendingCopies {
    batches: Vec<PendingBatch>,
    /// The objects of each gathered page, and the bytes of all. No page is empty.
    gathered: Vec<Vec<KeyedObject>>,
    gathered_bytes: usize,
    pub(super) deferred: Option<Deferred>,
}

/// The earliest of the deferred objects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::standby::follower) struct Deferred {
    pub(in crate::standby::follower) time: Hlc,
    pub(in crate::standby::follower) keyspace: String,
}

#[derive(Debug)]
struct PendingBatch {
    shard: ShardIndex,
    is_first: bool,
    /// Empty while the shard has them.
    objects: Vec<KeyedObject>,
    /// The lowest token and the latest time of the objects that the batch began with.
    first: Token,
    latest: Hlc,
    bytes: usize,
    request: Option<u64>,
    added_at: Instant,
    send_at: Instant,
    refusal: Option<Refusal>,
}

impl PendingCopies {
    pub(super) fn gather(&mut self, page: Vec<KeyedObject>) {
        self.gathered_bytes += page.iter().map(KeyedObject::bytes).sum::<usize>();
        self.gathered.extend((!page.is_empty()).then_some(page));
    }

    /// Lets the gathered objects before `frontier` be sent, if they have about `bytes_min`. `None` stands for the end.
    pub(super) fn release(
        &mut self,
        frontier: Option<Token>,
        bytes_min: usize,
        owners: (VNodeBits, NonZeroU16),
        now: Instant,
    ) {
        let ready =
            |page: &Vec<KeyedObject>| page.partition_point(|keyed| frontier.is_none_or(|end| keyed.key.token() < end));
        let [count, all] = [self.gathered.iter().map(ready).sum::<usize>(), self.gathered.iter().map(Vec::len).sum()];
        if count == 0 || frontier.is_some() && self.gathered_bytes / all * count < bytes_min {
            return;
        }
        let mut objects = Vec::with_capacity(count);
        self.gathered.iter_mut().for_each(|page| objects.extend(page.drain(..ready(page))));
        self.gathered.retain(|page| !page.is_empty());
        self.gathered_bytes -= objects.iter().map(KeyedObject::bytes).sum::<usize>();
        objects.sort_by_key(|keyed| keyed.key.token());
        self.add((objects, true), owners, now);
    }

    /// Divides the objects of a page among the shards of this node. `is_first` is that of their [`CopyTask`].
    pub(super) fn add(
        &mut self,
        (objects, is_first): (Vec<KeyedObject>, bool),
        (bits, shards): (VNodeBits, NonZeroU16),
        now: Instant,
    ) {
        let mut batches: BTreeMap<ShardIndex, PendingBatch> = BTreeMap::new();
        for keyed in objects {
            // A page is in the order of tokens, so a shard's first object has its lowest one.
            let first = keyed.key.token();
            let shard = bits.shard_at(first, shards);
            let batch = batches.entry(shard).or_insert_with(|| PendingBatch {
                shard,
                is_first,
                objects: Vec::new(),
                first,
                latest: Hlc(0),
                bytes: 0,
                request: None,
                added_at: now,
                send_at: now,
                refusal: None,
            });
            batch.latest = batch.latest.max(keyed.object.latest());
            batch.bytes += keyed.bytes();
            batch.objects.push(keyed);
        }
        self.batches.extend(batches.into_values());
    }

    /// Defers the waiting objects that are later than `limit`.
    pub(super) fn defer(&mut self, limit: Hlc) {
        for batch in self.batches.iter_mut().filter(|batch| batch.request.is_none() && limit < batch.latest) {
            let late = batch.objects.extract_if(.., |keyed| limit < keyed.object.latest()).map(|keyed| Deferred {
                time: keyed.object.latest(),
                keyspace: String::from_utf8_lossy(keyed.key.keyspace()).into_owned(),
            });
            self.deferred = late.chain(self.deferred.take()).min();
            batch.latest = batch.objects.iter().map(|keyed| keyed.object.latest()).max().unwrap_or_default();
        }
    }

    /// Sends the batches that are due, unless they have times beyond `lease`.
    pub(super) fn send(&mut self, epoch: u64, lease: Hlc, actions: &mut Actions, now: Instant) {
        // Too few keepers have answered.
        if lease == Hlc(0) {
            return;
        }
        let is_due = |batch: &&mut PendingBatch| batch.request.is_none() && batch.send_at <= now;
        for batch in self.batches.iter_mut().filter(is_due).filter(|batch| batch.latest <= lease) {
            let objects = core::mem::take(&mut batch.objects);
            debug_assert!(
                objects.iter().all(|keyed| keyed.object.latest() <= lease),
                "invariant 8: an object is copied beyond the time that most keepers allow"
            );
            let task = CopyTask { epoch, is_first: batch.is_first, objects };
            batch.request = Some(actions.begin(|id| StandbyAction::Copy { id, shard: batch.shard, task }));
        }
    }

    pub(in crate::standby::follower) fn on_copied(&mut self, id: u64, outcome: CopyOutcome, now: Instant) {
        let Some(index) = self.batches.iter().position(|batch| batch.request == Some(id)) else { return };
        let Err((refusal, objects)) = outcome else { return drop(self.batches.remove(index)) };
        let batch = &mut self.batches[index];
        // The pause grows with the time for which the batch has failed.
        let pause = ((now - batch.added_at) / 8).clamp(RETRY_PAUSE, SILENT_AFTER / 4);
        batch.objects = objects;
        batch.request = None;
        batch.send_at = now + pause;
        batch.refusal = Some(refusal);
    }

    pub(super) fn has_request(&self, id: u64) -> bool {
        self.batches.iter().any(|batch| batch.request == Some(id))
    }

    pub(in crate::standby::follower) fn bytes(&self) -> usize {
        self.gathered_bytes + self.released_bytes()
    }

    /// The bytes of the objects that wait for nothing but the standby's replicas.
    pub(in crate::standby::follower) fn released_bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }

    /// The first token that is not copied yet.
    pub(super) fn first(&self) -> Option<Token> {
        let gathered = self.gathered.iter().map(|page| page[0].key.token());
        self.batches.iter().map(|batch| batch.first).chain(gathered).min()
    }

    pub(in crate::standby::follower) fn problem(&self, now: Instant) -> Option<LinkProblem> {
        // A batch that was neither refused nor sent waits for the keepers.
        let mut stuck = self.batches.iter().filter(|batch| batch.added_at + SILENT_AFTER < now);
        stuck.find_map(|batch| {
            batch.refusal.map(LinkProblem::CopyRefused).or(batch.request.is_none().then_some(LinkProblem::NoLease))
        })
    }
}
