//! Orders the changes that bypass the log ([`crate::bulk`]), and keeps memory consistent with them.
//!
//! ```text
//! queue_change ──► waiting ──take_change──► at the store thread ──end_change──► memory has forgotten the ranges
//! ```
//! A change that alters keys never overlaps a checkpoint. Otherwise a start could replay the checkpoint's records above
//! a fill, or bring back what a drop has deleted.

use super::ShardStore;
use crate::bulk::BulkChange;
use crate::limits::EXPORT_MEMTABLE_ENTRIES_MAX;
use crate::memory::memtable::{Memtable, stripes_of};
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use rondo_protocol::probe;
use rondo_protocol::ring::{Token, TokenRange};

/// True if one of the sorted `ranges` contains `token`.
#[inline]
pub(super) fn covers(ranges: &[TokenRange], token: Token) -> bool {
    ranges.get(ranges.partition_point(|range| range.last < token)).is_some_and(|range| range.first <= token)
}

/// A bulk change that has not gone to the store thread yet.
#[derive(Debug)]
pub(super) struct WaitingChange {
    change: BulkChange,
    /// The change waits until this record is durable. The log up to there has the clock bound for a fill's objects.
    after: Lsn,
}

/// Exports.
impl ShardStore {
    /// Returns the tokens in `range` whose newest writes are only in the memtables, in ascending order.
    ///
    /// The sorted store's objects for these tokens are outdated, and must not be exported to another replica. The newer
    /// write could be a delete whose tombstone the other replicas have already purged. Exporting the old object would
    /// then bring back a deleted value.
    pub fn tokens_in_memory(&self, range: TokenRange) -> Vec<Token> {
        let ranges = [range];

        let mut tokens: Vec<Token> =
            self.tables().flat_map(|table| table.entries_in(&ranges)).map(|entry| entry.token).collect();
        tokens.sort_unstable();
        tokens
    }

    /// The first part of `range` that one page of a fill may cover, so that [`ShardStore::tokens_in_memory`] lists few.
    pub fn exported_part(&self, range: TokenRange) -> TokenRange {
        let tables = [Some(&self.active), self.frozen.table()];
        let mut entries = 0;
        for stripe in stripes_of(range) {
            let count = |table: &&Memtable| table.entries_of_stripe(stripe, u64::MAX).count();
            entries += tables.iter().flatten().map(count).sum::<usize>();
            if probe::small(EXPORT_MEMTABLE_ENTRIES_MAX) <= entries {
                return TokenRange { last: stripe.last, ..range };
            }
        }
        range
    }

    /// The last record whose entry is not in the memtables. [`ShardStore::tokens_in_memory`] lists only later ones.
    pub fn checkpointed_lsn(&self) -> Lsn {
        self.checkpointed
    }
}

/// Changes.
impl ShardStore {
    /// Queues `change`. The previous one must have [ended](ShardStore::end_change).
    pub fn queue_change(&mut self, change: BulkChange) {
        debug_assert!(self.waiting_change.is_none() && self.changing.is_empty(), "one bulk change at a time");
        let after = if change.places_piece() { self.last_lsn } else { Lsn(0) };
        self.waiting_change = Some(WaitingChange { change, after });
    }

    /// Returns the queued change once it may begin. The caller passes it to the store thread.
    #[inline]
    pub fn take_change(&mut self) -> Option<BulkChange> {
        let WaitingChange { change, after } = self.waiting_change.as_ref()?;
        let mut is_checkpointing = self.frozen.is_writing() || self.awaits_manifest();
        if is_planted(StorageBug::DropPassesManifest) && !change.places_piece() {
            is_checkpointing = self.frozen.is_writing();
        }
        if self.committed < *after || is_checkpointing && !change.ranges().is_empty() {
            return None;
        }
        self.sorted_is_empty &= change.ranges().is_empty();
        self.changing = change.ranges().to_vec();
        self.is_filling = change.places_piece();
        self.waiting_change.take().map(|waiting| waiting.change)
    }

    /// Ends the change, whether it has succeeded or not. Memory forgets all that it has of the changed ranges, except
    /// the writes that no run has yet. Returns the tokens of such writes that may hide a record of a fill.
    pub fn end_change(&mut self) -> Vec<Token> {
        self.waiting_change = None;
        let ranges = core::mem::take(&mut self.changing);
        if ranges.is_empty() {
            return Vec::new();
        }
        let is_planted_overlap = is_planted(StorageBug::DropPassesManifest);
        debug_assert!(
            !self.frozen.is_writing() && (!self.awaits_manifest() || is_planted_overlap),
            "invariant 3 of the store: a checkpoint overlaps a fill or a drop"
        );
        self.cache.forget_ranges(&ranges);
        let is_kept = is_planted(StorageBug::DropPassesManifest) && self.awaits_manifest();
        if !is_kept {
            self.retire_written_table();
        }
        let filled = ranges.into_iter().filter(|_| self.is_filling);
        filled.flat_map(|range| self.tokens_in_memory(range)).filter(|token| self.filter.contains(*token)).collect()
    }

    /// True if a change that alters keys is at the store thread, or waits only for the checkpoint before it. No further
    /// checkpoint begins then, so that steady writes cannot delay the change for ever.
    pub(super) fn is_change_ahead(&self) -> bool {
        let is_next = |waiting: &WaitingChange| waiting.after <= self.committed && !waiting.change.ranges().is_empty();
        !self.changing.is_empty() || self.waiting_change.as_ref().is_some_and(is_next)
    }
}
