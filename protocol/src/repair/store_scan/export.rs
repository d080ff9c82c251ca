//! The source's side of a fill: passes pages of stored records from the local store to a peer without decoding them.

use super::operation::{RecordExport, StoreScan, Task};
use super::peers::{charge_page, reserve_page};
use super::{go_on, take_awaited};
use crate::effect::{Effect, ExportAsk};
use crate::event::ExportedRecords;
use crate::limits::{ANSWER_BYTES_MIN, RECORDS_BYTES_MAX};
use crate::now::Instant;
use crate::operations::in_flight::InFlight;
use crate::planted::{Planted, is_planted};
use crate::repair::messages::{FillPage, StoredRecords};
use crate::repair::rate_limiter::{RepairRateLimiter, RepairTraffic};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

impl StoreScan {
    /// The end of the pause before the page of a fill is read. A ceiling delays the read, and never a page that was read, so
    /// a request that its sender gives up has cost nothing.
    pub(super) fn export_waits_until(&mut self, rate_limiter: &RepairRateLimiter, now: Instant) -> Option<Instant> {
        let Task::Export(export @ RecordExport { has_waited: false, .. }) = &mut self.task else { return None };
        export.has_waited = true;
        rate_limiter.rests_until(RepairTraffic::Records, now)
    }

    /// Asks the store for a page of a peer's fill. Does nothing for other kinds of scan, or if the page is already there.
    /// Returns true if the store was asked.
    pub(super) fn begin_export(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> bool {
        let Task::Export(export @ RecordExport { page: None, .. }) = &mut self.task else { return false };
        let wanted = export.bytes_max.map_or(usize::MAX, |bytes| bytes.max(ANSWER_BYTES_MIN) as usize);
        let Some(bytes_max) = reserve_page(self.requester, self.group, wanted, cx) else {
            export.page = Some(export.no_progress());
            return false;
        };
        export.reserved = bytes_max;
        let view = cx.members.view();
        let is_of_group =
            |name: &&String| view.place(name.as_bytes()).is_some_and(|(_, copies)| copies == self.group.copies);
        let keyspaces = view.keyspaces.iter().map(|keyspace| &keyspace.name).filter(is_of_group).cloned().collect();
        let ask = ExportAsk { tokens: export.tokens, keyspaces, bytes_max };
        cx.effects.push(Effect::Export { ticket, ask: Box::new(ask) });
        true
    }
}

/// Handles the records that the store has read for a peer's fill.
pub(crate) fn exported(ticket: Ticket, read: ExportedRecords, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(scan) = take_awaited(ticket, operations, cx) else { return };
    let Task::Export(export) = &mut scan.task else { return };
    let ExportedRecords { mut records, next, mut has_omitted, read_bytes, lsn_max, checkpoint } = read;
    let read_bytes = records.records.len().max(read_bytes);
    let known = &export.known_dictionaries;
    for dictionary in records.dictionaries.iter_mut().filter(|dictionary| known.contains(&dictionary.hash)) {
        dictionary.bytes.clear();
    }
    // If the records do not fit in a message, send none. The comparison after the fill transfers them.
    if RECORDS_BYTES_MAX < records.bytes() {
        records = StoredRecords::default();
        has_omitted = true;
    }
    if !is_planted(Planted::FillCursorAtLogEnd) {
        scan.source_state.cursor = scan.source_state.cursor.map(|cursor| cursor.at(checkpoint));
    }
    let excess = records.bytes().saturating_sub(export.reserved);
    let latest = cx.state.clock.latest();
    export.page = Some(match charge_page(scan.requester, scan.group, read_bytes, excess, cx) {
        true => FillPage { first: export.tokens.first, next, has_omitted, lsn_max, latest, records },
        false => export.no_progress(),
    });
    go_on(ticket, operations, cx);
}
