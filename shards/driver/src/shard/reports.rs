//! Collects a shard's health problems from the protocol core, the disk and the storage engine.

use rondo_protocol::now::Now;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::ring::{ReplicaGroup, Token, VNode, shard_of};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_storage::{DiskCondition, Wound};

use crate::shard::Shard;

impl Shard {
    pub fn troubles(&self, now: Now) -> Troubles {
        let core = self.core.troubles(now).iter();
        let disk = match self.disk.condition() {
            DiskCondition::Writable => None,
            DiskCondition::Full => Some(Trouble::DiskFull),
            DiskCondition::Failing => Some(Trouble::DiskFailing),
            DiskCondition::Stalled => Some(Trouble::DiskStalled),
        };
        let store = self.store_trouble().map(|_| Trouble::StoreDown);
        let backlog = self.has_lasting_backlog(now).then_some(Trouble::MergeBacklog);
        let lost = self.has_lost_only_copy() && !is_planted(Planted::SoleLossUnreported);
        let lost = lost.then_some(Trouble::DataLost);
        // If the disk has a problem of its own to report, drop the protocol core's `DiskFailing`. It is less precise:
        // the core also reports a hung disk that way.
        let is_told = |trouble: &Trouble| disk.is_none() || *trouble != Trouble::DiskFailing;
        core.filter(is_told).chain(disk).chain(store).chain(backlog).chain(lost).collect()
    }

    /// True if the shard has lost data in a range in which it holds the only copy of some keyspace.
    fn has_lost_only_copy(&self) -> bool {
        let (view, wounds) = (self.view(), self.store.wounds());
        let bits = view.ring.bits();
        let vnodes_of = |wound: &Wound| bits.vnode(Token(wound.from)).0..=bits.vnode(Token(wound.to)).0;
        let is_own = |vnode: &VNode| shard_of(*vnode, self.introduction.shards) == self.index;
        let mut lost =
            wounds.iter().filter(|wound| wound.cause.is_loss()).flat_map(vnodes_of).map(VNode).filter(is_own);
        lost.any(|vnode| {
            let single = view.keyspaces.iter().filter(|keyspace| view.copies_of(keyspace) == 1);
            let mut places = single.filter_map(|keyspace| view.place(keyspace.name.as_bytes()));
            places.any(|(_, copies)| view.is_present(ReplicaGroup { vnode, copies }))
        })
    }
}
