//! The sender's side of a bulk import: passes pages of raw records from the local store to a peer without decoding
//! them.

use bytes::Bytes;

use super::operation::{RecordExport, StoreScan, Task};
use super::{go_on, take_room};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::effect::Effect;
use crate::limits::RECORDS_BYTES_MAX;
use crate::repair::messages::RecordPage;
use crate::repair::rate_limiter::RepairTraffic;
use crate::ring::Token;
use crate::ticket::Ticket;

impl StoreScan {
    /// Asks the store for a page of raw data for a peer's bulk import. Does nothing for other kinds of scan, or if the
    /// page is already there. Returns true if the store was asked.
    pub(super) fn begin_export(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> bool {
        let Task::Export(export @ RecordExport { page: None, .. }) = &mut self.task else { return false };
        let bytes_max = cx.state.repair.rate_limiter.page_bytes(cx.now.instant);
        if !take_room(&mut cx.state.repair.peer_scans, self.requester, self.group, bytes_max) {
            export.page = Some(export.no_progress());
            return false;
        }
        export.reserved = bytes_max;
        let view = cx.state.members.view();
        let is_of_group =
            |name: &&String| view.place(name.as_bytes()).is_some_and(|(_, copies)| copies == self.group.copies);
        let keyspaces = view.keyspaces.iter().map(|keyspace| &keyspace.name).filter(is_of_group).cloned().collect();
        cx.effects.push(Effect::Export { ticket, tokens: Box::new(export.tokens), keyspaces, bytes_max });
        true
    }
}

/// Handles the raw records that the store has read for a peer's bulk import. `next` is the first token that the records
/// do not cover.
pub(crate) fn exported(
    ticket: Ticket,
    (records, next): (Bytes, Option<Token>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(Operation::StoreScan(scan)) = operations.get_mut(ticket) else { return };
    let Task::Export(export) = &mut scan.task else { return };
    let repair = &mut cx.state.repair;
    // If the page ends before the range does, the store has read its full byte budget, counting skipped records. Charge
    // the rate limiter for the whole budget.
    let bytes = records.len().max(if next.is_some() { export.reserved } else { 0 });
    repair.rate_limiter.spend(RepairTraffic::Records, bytes as u64, cx.now.instant);
    // If the records do not fit in a message, send none. The Merkle tree comparison after the bulk import transfers
    // them.
    let records = if records.len() <= RECORDS_BYTES_MAX { records } else { Bytes::new() };
    let excess = records.len().saturating_sub(export.reserved);
    export.page = Some(match take_room(&mut repair.peer_scans, scan.requester, scan.group, excess) {
        true => RecordPage { first: export.tokens.first, next, records },
        false => export.no_progress(),
    });
    match repair.rate_limiter.rests_until(RepairTraffic::Records, cx.now.instant) {
        Some(rested) => operations.wake_at(ticket, rested),
        None => go_on(ticket, operations, cx),
    }
}
