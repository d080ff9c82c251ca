//! The history of a shard's log, used to check whether the repair cursors that other replicas hold are still valid.
//!
//! A [`RepairCursor`] names a record in this shard's log. Its holder has merged everything that this shard had in one
//! virtual node up to that record, and needs only the objects with later record numbers. That is correct as long as
//! these invariants hold:
//!
//! 1. **A record number has one meaning.** After a crash or a restore from a copy, a shard reuses record numbers that
//!    an earlier run of the process has used. So each run has a unique name, and the next run remembers up to which
//!    record the two logs certainly agree. A cursor from an earlier run is valid up to that record, and a cursor from
//!    an unknown run is invalid.
//! 2. **Each object that arrives gets a new record number.** There are two exceptions. Bulk imports assign no number,
//!    and a change of a keyspace's replication factor moves old records into another replica group. So each cursor
//!    includes the virtual node's lineage ID, a generation number whose change invalidates the cursor. The ID changes
//!    before either exception can occur: when data are lost, and when the ring changes. No cursor is issued until the
//!    import has ended.
//!
//! The history is saved with the cursors ([`super::saved`]). If it is lost, all cursors become invalid, which only
//! costs a full comparison.

use core::num::NonZeroU16;

use super::messages::RepairCursor;
use crate::boot::Boot;
use crate::encoding::fields;
use crate::limits::FORMER_RUNS_MAX;
use crate::planted::{Planted, is_planted};
use crate::ring::VNode;
use crate::ticket::Lsn;

/// An earlier process lifetime of this shard, from one start to the next. Stores how much of the log written in that
/// lifetime is known to have survived the restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FormerRun {
    pub(super) name: u64,
    pub(super) upto: Lsn,
}

fields!(FormerRun: name, upto);

#[derive(Clone, Copy, Debug)]
struct VNodeHistory {
    lineage: u64,
    /// No object of this vnode has a log sequence number above this one.
    written: Lsn,
}

/// The state used to validate repair cursors: positions in this shard's log, from which other replicas resume
/// incremental repair. It holds an ID for each recent process start, and a generation ID (lineage) for each vnode.
#[derive(Debug)]
pub(crate) struct History {
    run: u64,
    /// The earlier process runs of the shard, oldest first.
    former: Vec<FormerRun>,
    shards: NonZeroU16,
    /// The history of each vnode of the shard, in vnode order.
    vnodes: Vec<VNodeHistory>,
    /// The number of vnode generation IDs created since startup. Giving a vnode a new generation ID invalidates its
    /// repair cursors.
    drawn: u64,
}

impl History {
    /// Creates an empty log history. It treats all repair cursors that were issued earlier as invalid.
    pub(super) fn new(boot: &Boot) -> History {
        let vnodes = boot.view.ring.bits().count().div_ceil(boot.shards.get().into());
        let vnodes = vec![VNodeHistory { lineage: boot.salt, written: boot.recovered }; vnodes];
        History { run: boot.salt, former: Vec::new(), shards: boot.shards, vnodes, drawn: 0 }
    }

    /// Restores the history saved before the restart, so that repair cursors issued earlier stay valid. `runs` are the
    /// earlier runs of the process, and `lineages` holds the generation ID of each vnode.
    pub(super) fn resume(&mut self, runs: Vec<FormerRun>, lineages: impl Iterator<Item = (VNode, u64)>) {
        self.former = runs;
        for (vnode, lineage) in lineages {
            self.of(vnode).into_iter().for_each(|history| history.lineage = lineage);
        }
    }

    /// Returns the recent process lifetimes to persist, so that repair cursors stay valid across a restart. The current
    /// lifetime comes last, and ends at log position `durable`.
    pub(super) fn runs(&self, durable: Lsn) -> Vec<FormerRun> {
        let former = &self.former[self.former.len().saturating_sub(FORMER_RUNS_MAX - 1)..];
        [former, &[FormerRun { name: self.run, upto: durable }]].concat()
    }

    #[inline]
    pub(crate) fn write(&mut self, vnode: VNode, lsn: Lsn) {
        self.of(vnode).into_iter().for_each(|history| history.written = lsn);
    }

    /// False if `vnode` certainly has no object written after log record `lsn`.
    pub(crate) fn has_changed(&self, vnode: VNode, lsn: Lsn) -> bool {
        self.vnodes.get(self.place(vnode)).is_none_or(|history| lsn < history.written)
    }

    /// Gives `vnode` a new lineage ID (generation number). This invalidates all repair cursors that other replicas hold
    /// for the vnode.
    pub(super) fn draw_lineage(&mut self, vnode: VNode) {
        if is_planted(Planted::CursorOutlivesFill) {
            return;
        }
        self.drawn += 1;
        let lineage = xxhash_rust::xxh3::xxh3_64_with_seed(&self.drawn.to_le_bytes(), self.run);
        self.of(vnode).into_iter().for_each(|history| history.lineage = lineage);
    }

    pub(super) fn lineage(&self, vnode: VNode) -> u64 {
        self.vnodes.get(self.place(vnode)).map_or(self.run, |history| history.lineage)
    }

    /// Creates a repair cursor, from which another replica can resume incremental repair. It states that the replica
    /// has all objects of `vnode` up to position `upto` in this shard's log.
    pub(super) fn cursor(&self, vnode: VNode, upto: Lsn) -> RepairCursor {
        RepairCursor { run: self.run, lineage: self.lineage(vnode), upto }
    }

    /// Validates another replica's repair cursor. Returns the position in this shard's log from which to resume sending
    /// objects of `vnode`, or `None` if the cursor is invalid.
    pub(super) fn since(&self, vnode: VNode, cursor: RepairCursor) -> Option<Lsn> {
        let former = || self.former.iter().find(|former| former.name == cursor.run);
        let is_current = cursor.run == self.run || is_planted(Planted::CursorOutlivesRollback);
        let shared = if is_current { cursor.upto } else { cursor.upto.min(former()?.upto) };
        (cursor.lineage == self.lineage(vnode)).then_some(shared)
    }

    fn place(&self, vnode: VNode) -> usize {
        usize::from(vnode.0 / self.shards)
    }

    #[inline]
    fn of(&mut self, vnode: VNode) -> Option<&mut VNodeHistory> {
        let place = self.place(vnode);
        self.vnodes.get_mut(place)
    }
}
