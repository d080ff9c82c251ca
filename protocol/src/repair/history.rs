//! The history of a shard's log, used to check whether the repair cursors that other replicas hold are still valid.
//!
//! A [`RepairCursor`] names a record in this shard's log. Its holder has merged everything that this shard had in one
//! replica group up to that record, and needs only the objects with later record numbers. That is correct as long as
//! these invariants hold:
//!
//! 1. **A record number has one meaning.** After a crash or a restore from a copy, a shard reuses record numbers that
//!    an earlier life of the process has used. So each life has a unique name, and the next one remembers up to which
//!    record the two logs certainly agree. A cursor from an earlier life is valid up to that record, and a cursor from
//!    an unknown life is invalid.
//! 2. **Each object that arrives gets a new record number.** There are two exceptions. Fills and the first copy of a
//!    standby assign no number, and a change of a keyspace's replication factor moves old records into another replica
//!    group. So each cursor includes the group's *lineage*, a number whose change invalidates the cursor. It changes
//!    before either exception can occur: when data are lost, when the ring changes, and at an import of that copy. No
//!    cursor is issued until the fill or the import has ended.
//!
//! A replica without a cursor can start from the *base* of a group ([`CursorBase`]), if the shard knows one.
//!
//! The history is saved with the cursors ([`super::saved`]). If it is lost, all cursors become invalid, which only
//! costs a full comparison.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use super::messages::{CursorBase, RepairCursor};
use super::view_change::ViewChange;
use crate::boot::Boot;
use crate::encoding::fields;
use crate::limits::FORMER_LIVES_MAX;
use crate::membership::own_vnodes;
use crate::node::ShardIndex;
use crate::ring::{ReplicaGroup, VNode, VNodeBits};
use crate::ticket::Lsn;

/// An earlier process lifetime of this shard, from one start to the next. Stores how much of the log written in that
/// lifetime is known to have survived the restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FormerLife {
    pub(super) name: u64,
    pub(super) upto: Lsn,
}

fields!(FormerLife: name, upto);

/// The saved part of the history of one replica group.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupHistory {
    pub(super) group: ReplicaGroup,
    /// `None` if it is that of the virtual node.
    pub(super) lineage: Option<u64>,
    pub(super) base: Option<CursorBase>,
}

fields!(GroupHistory: group, lineage, base);

#[derive(Clone, Copy, Debug)]
struct VNodeHistory {
    /// The lineage of the groups that have none of their own.
    lineage: u64,
    /// No object of this vnode has a log sequence number above this one.
    written: Lsn,
}

/// The state used to validate repair cursors: positions in this shard's log, from which other replicas resume
/// incremental repair. It holds an ID for each recent process start, and a generation ID (lineage) for each vnode.
#[derive(Debug)]
pub(crate) struct History {
    life: u64,
    /// The earlier lives of the shard, oldest first.
    former: Vec<FormerLife>,
    bits: VNodeBits,
    shards: NonZeroU16,
    /// The history of each vnode of the shard, in vnode order.
    vnodes: Vec<VNodeHistory>,
    /// The number of vnode generation IDs created since startup. Giving a vnode a new generation ID invalidates its
    /// repair cursors.
    drawn: u64,
    /// The groups whose lineage differs from that of their virtual node, because they were filled beside other groups.
    lineages: BTreeMap<ReplicaGroup, u64>,
    /// The groups that were created empty, or filled.
    bases: BTreeMap<ReplicaGroup, CursorBase>,
}

impl History {
    /// Creates an empty log history. It treats all repair cursors that were issued earlier as invalid.
    pub(super) fn new(boot: &Boot) -> History {
        let vnodes = own_vnodes(&boot.view, boot.shard, boot.shards).count();
        let vnodes = vec![VNodeHistory { lineage: boot.salt, written: boot.recovered }; vnodes];
        let (bits, lineages, bases) = (boot.view.ring.bits(), BTreeMap::new(), BTreeMap::new());
        History { life: boot.salt, former: Vec::new(), bits, shards: boot.shards, vnodes, drawn: 0, lineages, bases }
    }

    /// Adapts lineages and bases to a new view. `appended` is the end of the log.
    pub(super) fn adopt(&mut self, change: &ViewChange<'_>, own: ShardIndex, appended: Lsn) {
        let view = change.view;
        let (mut lineages, mut bases) = (Vec::new(), BTreeMap::new());
        let factors: Vec<_> = view.copies().collect();
        for vnode in own_vnodes(view, own, self.shards) {
            for group in factors.iter().map(|copies| ReplicaGroup { vnode, copies: *copies }) {
                lineages.push((group, self.carried_lineage(change, group)));
                bases.extend(self.carried_base(change, group, appended).map(|base| (group, base)));
            }
        }
        let carried =
            |history: &VNodeHistory| VNodeHistory { lineage: change.carried_lineage(history.lineage), ..*history };
        self.vnodes = self.vnodes.iter().flat_map(|history| vec![carried(history); 1 << change.split]).collect();
        self.bits = view.ring.bits();
        self.lineages = BTreeMap::new();
        self.bases = bases;
        for groups in lineages.chunk_by(|one, other| one.0.vnode == other.0.vnode) {
            let vnode = groups[0].0.vnode;
            let mut kept = groups.iter().filter(|(group, _)| view.is_replica(*group)).peekable();
            if kept.peek().is_some() && kept.all(|(_, lineage)| lineage.is_none()) {
                self.draw_lineage(vnode);
                continue;
            }
            for &(group, lineage) in groups {
                let lineage = lineage.unwrap_or_else(|| self.draw());
                if lineage != self.vnode_lineage(vnode) {
                    self.lineages.insert(group, lineage);
                }
            }
        }
    }

    /// The lineage of `group` of the new view. `None` if it needs a new one.
    fn carried_lineage(&self, change: &ViewChange<'_>, group: ReplicaGroup) -> Option<u64> {
        let view = change.view;
        // A fill may follow, or may have ended since the last cursor was issued.
        let is_new = !view.is_present(group) || change.origins(group).any(|was| !change.before.is_present(was));
        if view.is_replica(group) && is_new {
            return None;
        }
        match change.origins(group).next() {
            Some(_) => self.common_lineage(change, change.origins(group)),
            None => Some(change.carried_lineage(self.vnode_lineage(group.vnode.whole(change.split)))),
        }
    }

    /// The form in the new view of the lineage that all these `groups` of the former view have, if there is one.
    fn common_lineage(&self, change: &ViewChange<'_>, groups: impl Iterator<Item = ReplicaGroup>) -> Option<u64> {
        let mut lineages = groups.map(|was| self.lineage(was));
        let first = lineages.next()?;
        lineages.all(|other| other == first).then(|| change.carried_lineage(first))
    }

    /// The base of `group` of the new view. A change of N can join several former groups in it.
    ///
    /// | Former groups that were served here | Those that were filled for this view | Base |
    /// |---|---|---|
    /// | none | none: all keyspaces are new | the end of the log |
    /// | one in all | | that of this group |
    /// | some, with one lineage | one | that of the filled group, with this lineage as `older` |
    /// | any other case | | none |
    fn carried_base(&self, change: &ViewChange<'_>, group: ReplicaGroup, appended: Lsn) -> Option<CursorBase> {
        let carried = |was: ReplicaGroup| {
            let CursorBase { upto, imported, older } = self.base(was)?;
            let imported = imported.map(|(origin, cursor)| (origin, change.carried(cursor)));
            Some(CursorBase { upto, imported, older: older.map(|lineage| change.carried_lineage(lineage)) })
        };
        let (kept, filled): (Vec<_>, Vec<_>) = change.origins(group).partition(|was| change.before.is_present(*was));
        match (&kept[..], &filled[..]) {
            ([], []) => {
                change.view.is_replica(group).then_some(CursorBase { upto: appended, imported: None, older: None })
            }
            ([was], []) | ([], [was]) => carried(*was),
            ([_, ..], [was]) => {
                let older = self.common_lineage(change, kept.iter().copied())?;
                carried(*was).filter(|base| base.older.is_none()).map(|base| CursorBase { older: Some(older), ..base })
            }
            _ => None,
        }
    }

    pub(super) fn base(&self, group: ReplicaGroup) -> Option<CursorBase> {
        self.bases.get(&group).copied()
    }

    pub(super) fn set_base(&mut self, group: ReplicaGroup, base: CursorBase) {
        self.bases.insert(group, base);
    }

    pub(super) fn forget_base(&mut self, group: ReplicaGroup) {
        self.bases.remove(&group);
    }

    pub(super) fn forget_bases(&mut self, vnode: VNode) {
        self.bases.retain(|group, _| group.vnode != vnode);
    }

    /// Restores the history saved before the restart, so that repair cursors issued earlier stay valid. `lives` are the
    /// earlier lives of the process, and `lineages` holds the generation ID of each vnode.
    pub(super) fn resume(&mut self, lives: Vec<FormerLife>, lineages: Vec<(VNode, u64)>, groups: Vec<GroupHistory>) {
        self.former = lives;
        for (vnode, lineage) in lineages {
            self.of(vnode).into_iter().for_each(|history| history.lineage = lineage);
        }
        for GroupHistory { group, lineage, base } in groups {
            self.lineages.extend(lineage.map(|lineage| (group, lineage)));
            self.bases.extend(base.map(|base| (group, base)));
        }
    }

    /// The groups that have a lineage of their own or a base.
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupHistory> {
        let without_base = self.lineages.keys().filter(|group| !self.bases.contains_key(group));
        self.bases.keys().chain(without_base).map(|&group| GroupHistory {
            group,
            lineage: self.lineages.get(&group).copied(),
            base: self.base(group),
        })
    }

    /// Returns the recent process lifetimes to persist, so that repair cursors stay valid across a restart. The current
    /// lifetime comes last, and ends at log position `durable`.
    pub(super) fn lives(&self, durable: Lsn) -> Vec<FormerLife> {
        let former = &self.former[self.former.len().saturating_sub(FORMER_LIVES_MAX - 1)..];
        [former, &[FormerLife { name: self.life, upto: durable }]].concat()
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
        let lineage = self.draw();
        self.of(vnode).into_iter().for_each(|history| history.lineage = lineage);
        self.lineages.retain(|group, _| group.vnode != vnode);
    }

    fn draw(&mut self) -> u64 {
        self.drawn += 1;
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.drawn.to_le_bytes(), self.life)
    }

    pub(super) fn vnode_lineage(&self, vnode: VNode) -> u64 {
        self.vnodes.get(self.place(vnode)).map_or(self.life, |history| history.lineage)
    }

    #[inline]
    fn lineage(&self, group: ReplicaGroup) -> u64 {
        self.lineages.get(&group).copied().unwrap_or_else(|| self.vnode_lineage(group.vnode))
    }

    /// Creates a repair cursor, from which another replica can resume incremental repair. It states that the replica
    /// has all objects of `group` up to position `upto` in this shard's log.
    pub(super) fn cursor(&self, group: ReplicaGroup, upto: Lsn) -> RepairCursor {
        RepairCursor { life: self.life, lineage: self.lineage(group), upto }
    }

    /// Validates another replica's repair cursor. Returns the position in this shard's log from which to resume sending
    /// objects of `group`, or `None` if the cursor is invalid.
    pub(super) fn since(&self, group: ReplicaGroup, cursor: RepairCursor) -> Option<Lsn> {
        let former = || self.former.iter().find(|former| former.name == cursor.life);
        let is_current = cursor.life == self.life;
        let shared = if is_current { cursor.upto } else { cursor.upto.min(former()?.upto) };
        (cursor.lineage == self.lineage(group)).then_some(shared)
    }

    fn place(&self, vnode: VNode) -> usize {
        self.bits.place_in_shard(vnode, self.shards)
    }

    #[inline]
    fn of(&mut self, vnode: VNode) -> Option<&mut VNodeHistory> {
        let place = self.place(vnode);
        self.vnodes.get_mut(place)
    }
}
