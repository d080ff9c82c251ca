//! Keeps a shard's memtables and cache consistent when whole token ranges are imported into or dropped from its sorted
//! store ([`crate::bulk`]).

use super::ShardStore;
use crate::limits::EXPORT_MEMTABLE_ENTRIES_MAX;
use crate::memory::memtable::{Memtable, stripes_of};
use crate::record::Lsn;
use rondo_protocol::probe;
use rondo_protocol::ring::{Token, TokenRange};

/// True if one of the sorted `ranges` contains `token`.
#[inline]
pub(super) fn covers(ranges: &[TokenRange], token: Token) -> bool {
    ranges.get(ranges.partition_point(|range| range.last < token)).is_some_and(|range| range.first <= token)
}

impl ShardStore {
    /// Returns the tokens in `range` whose newest writes are only in the memtables, in ascending order.
    ///
    /// The sorted store's objects for these tokens are outdated, and must not be exported to another replica. The newer
    /// write could be a delete whose tombstone the other replicas have already purged. Exporting the old object would
    /// then bring back a deleted value.
    pub fn tokens_in_memory(&self, range: TokenRange) -> Vec<Token> {
        let ranges = [range];
        let tables = [Some(&self.active), self.frozen.owed_table()].into_iter().flatten();
        let mut tokens: Vec<Token> =
            tables.flat_map(|table| table.entries_in(&ranges)).map(|entry| entry.token).collect();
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

    /// Returns those of [`ShardStore::tokens_in_memory`] that the runs may have too.
    pub fn tokens_hiding_runs(&self, range: TokenRange) -> Vec<Token> {
        let mut tokens = self.tokens_in_memory(range);
        tokens.retain(|token| self.filter.contains(*token));
        tokens
    }

    /// Records that a bulk import into the token ranges `ranges` has started. The ranges must be ascending and
    /// disjoint.
    pub fn begin_import(&mut self, ranges: Vec<TokenRange>) {
        self.sorted_is_empty = false;
        self.importing = ranges;
    }

    /// Ends a bulk import, and invalidates all cache entries in its ranges. Not only absences are outdated: compaction may
    /// have purged a cached tombstone, whose key the import has then brought.
    pub fn imported(&mut self) {
        self.cache.forget_ranges(&core::mem::take(&mut self.importing));
        self.retire_written_table();
    }

    /// Invalidates in memory the token ranges that the sorted store has dropped. `ranges` must be sorted and disjoint.
    ///
    /// Call it only once no checkpoint [awaits the manifest](ShardStore::awaits_manifest). The drop has deleted the keys of
    /// that checkpoint too, but its memtable and the log still have them.
    pub fn dropped(&mut self, ranges: &[TokenRange]) {
        debug_assert!(!self.awaits_manifest(), "a drop ends before the checkpoint that precedes it");
        self.cache.forget_ranges(ranges);
        self.retire_written_table();
    }
}
