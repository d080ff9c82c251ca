//! Performs the protocol core's range scans over stored objects, one page of results at a time.

use bytes::Bytes;
use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::{ScannedObject, ScannedPage};
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::probe;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::ticket::Ticket;
use rondo_storage::limits::{SCAN_BYTES_MAX, SCAN_ENTRIES_MAX};
use rondo_storage::{Lsn, Scan, ScanEntry, Scanned, Wounds};

use crate::output::Outputs;
use crate::shard::Shard;

impl Shard {
    /// Scans token ranges of the store. The scan runs immediately if all data in the ranges is in memory, and on the
    /// store thread otherwise.
    pub(crate) fn scan(
        &mut self,
        ticket: Ticket,
        ranges: &[TokenRange],
        whole: bool,
        since: Option<Lsn>,
        keyspace: Option<Bytes>,
    ) {
        let ranges = ranges.iter().map(|range| (range.first.0, range.last.0)).collect();
        let (bytes_max, entries_max) = (SCAN_BYTES_MAX, probe::small(SCAN_ENTRIES_MAX));
        let scan = Scan { tag: ticket.to_u64(), ranges, whole, since, keyspace, bytes_max, entries_max };
        match self.store.scan_in_memory(scan) {
            Ok(scanned) => self.follow_ups.push_back(page_of(scanned, self.store.wounds())),
            Err(scan) => self.cold_reads.scan(scan),
        }
    }

    /// Handles a page of scan results from the store thread. Unreadable objects are recorded as lost data (wounds).
    pub(crate) fn take_scanned(&mut self, now: Now, scanned: Scanned, out: &mut Outputs) {
        let mut scanned = self.store.scanned(scanned);
        let wounds = core::mem::take(&mut scanned.wounds);
        if !wounds.is_empty() {
            let keys = core::mem::take(&mut scanned.unreadable).into_iter();
            let keys = keys.filter_map(|(_, routed)| ObjectKey::from_routed(routed)).collect();
            self.meet_damage(now, wounds, keys, out);
        }
        let page = page_of(scanned, self.store.wounds());
        self.handle(now, page, out);
    }
}

fn page_of(scanned: Scanned, wounds: &Wounds) -> Event {
    let has_loss = scanned.has_loss(wounds);
    let objects = scanned.entries.into_iter().filter_map(object_of).collect();
    let page = ScannedPage {
        objects,
        upto: scanned.upto.map(Token),
        bytes: scanned.bytes,
        skipped: scanned.skipped,
        has_loss,
    };
    Event::Scanned { ticket: Ticket::from_u64(scanned.scan.tag), page }
}

/// Converts one result of a store scan to the protocol core's type. Keys and objects were validated when they were
/// stored.
fn object_of(entry: ScanEntry) -> Option<ScannedObject> {
    let key = ObjectKey::from_routed(entry.routed)?;
    let object = entry.object.map(EncodedObject::decode).transpose().ok()?;
    Some(ScannedObject { key, digest: entry.digest?, purge_at: Hlc(entry.purge_at), lsn: entry.lsn, object })
}
