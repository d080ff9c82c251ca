//! The queue of dropped keyspaces whose keys a shard must still remove.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::boot::Boot;
use crate::view::ClusterView;

/// The progress of removing the keys of dropped keyspaces.
#[derive(Debug, Default)]
pub(crate) struct DroppedKeyspaces {
    owed: BTreeSet<Bytes>,
    /// The dropped keyspace whose keys are being removed.
    begun: Option<Bytes>,
    /// True if that removal reads all key names, and so covers the other dropped keyspaces too.
    reads_all: bool,
    /// True if one of these names is free already, because the data directory was rolled back.
    has_free_name: bool,
    /// The number of keyspaces whose removal has ended since the start.
    removed: u64,
}

fn name_of(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

impl DroppedKeyspaces {
    /// Queues all dropped keyspaces for removal. Progress is not persisted, so removal starts over after a restart. A
    /// shard with a loss may also have keys under the names that are free already.
    pub(crate) fn new(boot: &Boot) -> DroppedKeyspaces {
        let view = &boot.view;
        let mut dropped = DroppedKeyspaces::default();
        dropped.owed.extend(view.dropped.iter().map(|name| name_of(name)));
        if !boot.wounded.is_empty() {
            let freed = view.freed_names().iter().map(|freed| name_of(&freed.name));
            dropped.owed.extend(freed.filter(|name| view.keyspace(name).is_none()));
        }
        dropped.note_free_names(view);
        dropped
    }

    /// Queues the data of newly dropped keyspaces for removal, by comparing the cluster views `before` and `view`. A
    /// keyspace that is simply missing from `view` counts as dropped: a node that skips topology versions may never see
    /// it marked as dropped.
    pub(in crate::repair) fn adopt(&mut self, before: &ClusterView, view: &ClusterView) {
        let dropped = view.dropped.iter().filter(|name| !before.dropped.contains(name));
        let vanished = before.keyspaces.iter().map(|keyspace| &keyspace.name);
        let vanished = vanished.filter(|name| view.keyspace(name.as_bytes()).is_none());
        self.owed.extend(dropped.chain(vanished).map(|name| name_of(name)));
        self.note_free_names(view);
    }

    fn note_free_names(&mut self, view: &ClusterView) {
        let is_free = |name: &Bytes| !view.dropped.iter().any(|dropped| dropped.as_bytes() == name);
        self.has_free_name = self.owed.iter().chain(&self.begun).any(is_free);
    }

    /// True if the shard may still have keys under a name that a new keyspace can take. It pulls nothing meanwhile: its
    /// wounds must last, so that repair doubts the keys that are left by then.
    pub(in crate::repair) fn delays_pulls(&self) -> bool {
        self.has_free_name && !self.are_gone()
    }

    /// True if a keyspace is queued, and none is being removed.
    pub(in crate::repair) fn is_due(&self) -> bool {
        !self.owed.is_empty() && self.begun.is_none()
    }

    pub(super) fn begin_next(&mut self, reads_all: bool) {
        self.begun = self.owed.pop_first();
        self.reads_all = reads_all;
        if reads_all {
            self.owed.clear();
        }
    }

    /// The keyspace that is being removed; `None` for all dropped ones.
    pub(super) fn current(&self) -> Option<Bytes> {
        if self.reads_all {
            return None;
        }
        self.begun.clone()
    }

    /// Queues the keyspace that is being removed for another scan.
    pub(super) fn repeat_current(&mut self) {
        self.owed.extend(self.begun.clone());
    }

    pub(crate) fn removed(&self) -> u64 {
        self.removed
    }

    /// True if the keys of all dropped keyspaces have been removed from this shard.
    pub(crate) fn are_gone(&self) -> bool {
        self.owed.is_empty() && self.begun.is_none()
    }

    /// Marks the dropped keyspace that is being removed as done: all its keys were scanned, and their removals are
    /// durable.
    pub(in crate::repair) fn on_scan_ended(&mut self) {
        self.removed += u64::from(self.begun.take().is_some());
    }
}
