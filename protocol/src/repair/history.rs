//! The history of a shard's records, to which the cursors of other replicas refer.
//!
//! A replica with a [`RepairCursor`] has merged everything that this shard had in a virtual node up to a record. It
//! then needs only the objects with later record numbers. That is right as long as these invariants hold:
//!
//! 1. **A record number has one meaning.** After a crash, and even more in a restored copy of the directory, numbers
//!    are given again that a former run had given. So each run has a name of its own, and the next one remembers how far
//!    the two certainly agree. A cursor of a former run counts up to there, and one of an unknown run is void.
//! 2. **Each object that arrives gets a new record number.** Bulk fills do not give one, and a keyspace that changes
//!    its N brings old records into another replica group. So each virtual node has a lineage, which is drawn anew
//!    before either can happen: at a wound, and when the ring changes. No cursor is given out until the fill has ended.
//!
//! The history is saved with the cursors ([`super::saved`]). If it is lost, all cursors are void, which costs a
//! comparison and nothing else.

use core::num::NonZeroU16;

use super::messages::RepairCursor;
use crate::boot::Boot;
use crate::encoding::fields;
use crate::limits::FORMER_RUNS_MAX;
use crate::planted::{Planted, is_planted};
use crate::ring::VNode;
use crate::ticket::Lsn;

/// A run of the shard (from one start to the next), and the log record up to which later runs share its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FormerRun {
    pub(super) name: u64,
    pub(super) upto: Lsn,
}

fields!(FormerRun: name, upto);

#[derive(Clone, Copy, Debug)]
struct VNodeHistory {
    lineage: u64,
    /// An upper bound on the log sequence numbers of the vnode's objects.
    written: Lsn,
}

/// The data that validates other replicas' repair cursors: the shard's runs (one per start), and the lineage id of each
/// vnode.
#[derive(Debug)]
pub(crate) struct History {
    run: u64,
    /// The shard's earlier runs, oldest first.
    former: Vec<FormerRun>,
    shards: NonZeroU16,
    /// The history of each vnode of the shard, in vnode order.
    vnodes: Vec<VNodeHistory>,
    /// The number of lineage ids generated since the shard started.
    drawn: u64,
}

impl History {
    /// Creates a fresh history, for which all existing cursors are invalid.
    pub(super) fn new(boot: &Boot) -> History {
        let vnodes = boot.view.ring.bits().count().div_ceil(boot.shards.get().into());
        let vnodes = vec![VNodeHistory { lineage: boot.salt, written: boot.recovered }; vnodes];
        History { run: boot.salt, former: Vec::new(), shards: boot.shards, vnodes, drawn: 0 }
    }

    /// Restores the saved runs and lineage ids, so that cursors from before the restart stay valid.
    pub(super) fn resume(&mut self, runs: Vec<FormerRun>, lineages: impl Iterator<Item = (VNode, u64)>) {
        self.former = runs;
        for (vnode, lineage) in lineages {
            self.of(vnode).into_iter().for_each(|history| history.lineage = lineage);
        }
    }

    /// The runs to save for the next start: the most recent earlier runs, and the current run up to log record
    /// `durable`.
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

    /// Gives `vnode` a new lineage id, which invalidates all cursors that other replicas hold for it.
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

    /// The cursor for a replica that has pulled all objects of `vnode` up to log record `upto`.
    pub(super) fn cursor(&self, vnode: VNode, upto: Lsn) -> RepairCursor {
        RepairCursor { run: self.run, lineage: self.lineage(vnode), upto }
    }

    /// The log record after which the holder of `cursor` may lack objects of `vnode`; `None` if the cursor is invalid.
    pub(super) fn since(&self, vnode: VNode, cursor: RepairCursor) -> Option<Lsn> {
        let former = || self.former.iter().find(|former| former.name == cursor.run);
        let shared = if cursor.run == self.run { cursor.upto } else { cursor.upto.min(former()?.upto) };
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
