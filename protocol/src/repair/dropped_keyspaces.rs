//! Removes the keys of dropped keyspaces.
//!
//! Each shard lists the keys of one dropped keyspace after the other, as the rate limiter of repair allows, and removes them. A small
//! keyspace is listed by the catalogue, at the cost of its own size. The name is free again only when all members have done that, so a new
//! keyspace never contains keys of a former one.
//!
//! The removals go through the log, because incremental backups need them: a keyspace of the same name may follow.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::store_scan;
use super::store_scan::{ScanRequester, Task};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::limits::INGEST_PAUSE;
use crate::ring::{Copies, ObjectKey, ReplicaGroup, TokenRange, VNode};
use crate::ticket::Ticket;
use crate::view::ClusterView;

/// Progress of the removal.
#[derive(Debug, Default)]
pub(crate) struct DroppedKeyspaces {
    owed: BTreeSet<Bytes>,
    /// The keyspace whose keys are being removed.
    begun: Option<Bytes>,
}

fn name_of(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

impl DroppedKeyspaces {
    /// After a start it is unknown how far the removal was, so it begins again.
    pub(super) fn new(view: &ClusterView) -> DroppedKeyspaces {
        DroppedKeyspaces { owed: view.dropped.iter().map(|name| name_of(name)).collect(), begun: None }
    }

    /// Notes the keyspaces that were dropped since `before`. A node that skips epochs may see one vanish that is no longer listed as dropped.
    pub(super) fn adopt(&mut self, before: &ClusterView, view: &ClusterView) {
        let dropped = view.dropped.iter().filter(|name| !before.dropped.contains(name));
        let vanished = before.keyspaces.iter().map(|keyspace| &keyspace.name);
        let vanished = vanished.filter(|name| view.keyspace(name.as_bytes()).is_none());
        self.owed.extend(dropped.chain(vanished).map(|name| name_of(name)));
    }

    /// True if no such keys are left, as far as is known.
    pub(crate) fn are_gone(&self) -> bool {
        self.owed.is_empty() && self.begun.is_none()
    }

    /// All keys of the keyspace were listed, and the removals are durable.
    pub(super) fn surveyed(&mut self) {
        self.begun = None;
    }
}

/// Begins the next removal if one is due. A bulk fill in progress may contain such keys, so it ends first.
pub(super) fn remove_once(operations: &mut InFlight, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    let dropped = &mut repair.dropped_keyspaces;
    if !dropped.owed.is_empty() && dropped.begun.is_none() && !repair.ingest.is_under_way() {
        dropped.begun = dropped.owed.pop_first();
        store_scan::begin(ScanRequester::Own, nowhere(VNode(0)), Task::RemoveDropped, operations, cx);
    }
}

/// Requests the next page of keys, unless the memtable is full. On a full disk the removals go on: they free the space that it waits for.
pub(super) fn scan(ticket: Ticket, ranges: Vec<TokenRange>, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.is_overloaded && cx.state.durability.check_append(false).is_ok() {
        return operations.wake_at(ticket, cx.now.instant + INGEST_PAUSE);
    }
    let keyspace = cx.state.repair.dropped_keyspaces.begun.clone().unwrap_or_default();
    cx.scan_keyspace(ticket, ranges, keyspace);
}

/// Removes the key if its keyspace does not exist.
pub(super) fn found(key: &ObjectKey, cx: &mut Context<'_>) {
    if cx.state.view.keyspace(key.keyspace()).is_some() {
        return;
    }
    if cx.state.durability.check_append(true).is_ok() {
        cx.remove(nowhere(cx.state.view.ring.vnode(key.token())), key);
    } else {
        // The keyspace is listed again when the disk accepts deletes.
        let dropped = &mut cx.state.repair.dropped_keyspaces;
        dropped.owed.extend(dropped.begun.clone());
    }
}

/// A placeholder group that is never compared with another replica.
fn nowhere(vnode: VNode) -> ReplicaGroup {
    ReplicaGroup { vnode, copies: Copies::default() }
}
