//! Converts the protocol core's range scans for the store, and each page of results for the core.

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::{ScannedObject, ScannedPage};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, TokenRange};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::{Event, probe};
use rondo_storage::limits::{SCAN_BYTES_MAX, SCAN_ENTRIES_MAX};
use rondo_storage::{Lsn, Scan, ScanEntry, Scanned, Wounds};

/// Builds the store's request for one page of the objects in `ranges`.
pub(crate) fn scan_of(
    ticket: Ticket,
    ranges: &[TokenRange],
    whole: bool,
    since: Option<Lsn>,
    keyspace: Option<Bytes>,
) -> Scan {
    let ranges = ranges.to_vec();
    let (bytes_max, entries_max) = (SCAN_BYTES_MAX, probe::small(SCAN_ENTRIES_MAX));
    Scan { tag: ticket.to_u64(), ranges, whole, since, keyspace, among: None, bytes_max, entries_max }
}

pub(crate) fn page_of(scanned: Scanned, wounds: &Wounds) -> Event {
    let (has_loss, has_gaps) = (scanned.has_loss(wounds), !scanned.wounds.is_empty());
    let has_failed = scanned.has_failed;
    let objects = scanned.entries.into_iter().filter_map(object_of).collect();
    let page = ScannedPage {
        objects,
        upto: scanned.upto,
        bytes: scanned.bytes,
        skipped: scanned.skipped,
        has_loss,
        has_gaps,
        has_failed,
    };
    Event::Scanned { ticket: Ticket::from_u64(scanned.scan.tag), page }
}

/// Converts one result of a store scan to the protocol core's type. Keys and objects were validated when they were
/// stored.
fn object_of(entry: ScanEntry) -> Option<ScannedObject> {
    let key = ObjectKey::from_routed(entry.routed)?;
    let object = entry.object.map(EncodedObject::decode).transpose().ok()?;
    let ScanEntry { digest, purge_at, lsn, object_bytes, .. } = entry;
    Some(ScannedObject { key, digest: digest?, purge_at: Hlc(purge_at), lsn, object_bytes, object })
}
