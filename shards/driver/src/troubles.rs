//! Collects a shard's health problems from the protocol core, the disk and the storage engine.

use rondo_protocol::now::Now;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_storage::DiskCondition;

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
        // If the disk has a problem of its own to report, drop the protocol core's `DiskFailing`. It is less precise:
        // the core also reports a hung disk that way.
        let is_told = |trouble: &Trouble| disk.is_none() || *trouble != Trouble::DiskFailing;
        core.filter(is_told).chain(disk).chain(store).chain(backlog).collect()
    }
}
