//! The names of dropped keyspaces that have become free, until two sweeps have passed.
//!
//! A data directory that returns to a state from before a drop still has the keys, and no replica has tombstones for
//! them. After two sweeps, repair doubts such objects anyway. Until then the time at which the name became free takes
//! the place of `swept` for that name: all objects of the former keyspace are older, and all of a later one younger.

use super::Topology;
use crate::causality::Hlc;
use crate::encoding::fields;
use crate::limits::KEYSPACES_MAX;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FreedName {
    pub name: String,
    pub time: Hlc,
}

fields!(FreedName: name, time);

impl Topology {
    /// Frees the names of all dropped keyspaces. `time` is later than their objects, and earlier than all clocks.
    pub(super) fn free_names(&mut self, time: Hlc) {
        let dropped = core::mem::take(&mut self.dropped);
        self.compressed.retain(|known| !dropped.contains(&known.name));
        // A standby copies objects that are older than its keyspaces.
        if self.site.is_primary() {
            let freed = self.options.freed_names.get_or_insert_default();
            freed.retain(|known| !dropped.contains(&known.name));
            freed.extend(dropped.into_iter().map(|name| FreedName { name, time }));
            freed.drain(..freed.len().saturating_sub(KEYSPACES_MAX));
        }
    }

    /// Keeps only the freed names for whose time `is_kept` returns true.
    pub(super) fn retain_freed_names(&mut self, is_kept: impl Fn(Hlc) -> bool) {
        if let Some(freed) = &mut self.options.freed_names {
            freed.retain(|known| is_kept(known.time));
        }
        self.options.freed_names.take_if(|freed| freed.is_empty());
    }
}
