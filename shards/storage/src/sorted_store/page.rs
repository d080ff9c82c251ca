//! Types for the entries of a sorted store, and for the pages of entries that scans return.

use crate::record::Lsn;
use crate::wounds::Wound;
use bytes::Bytes;
use core::time::Duration;
use rondo_protocol::ring::Token;

#[derive(Clone, Copy, Debug)]
pub struct SortedEntry<'a> {
    /// The key's position on the ring.
    pub token: Token,
    pub routed: &'a [u8],
    /// The encoded object; `None` if the key was removed.
    pub object: Option<&'a Bytes>,
    /// The LSN of the log record that wrote the entry.
    pub lsn: Lsn,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    /// The encoded object.
    pub object: Bytes,
    /// The LSN of the log record that wrote the object.
    pub lsn: Lsn,
}

/// One entry of a scan, which may be a removed key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanEntry {
    /// The key's position on the ring.
    pub token: Token,
    pub routed: Bytes,
    /// XXH3-64 of the object; `None` if the key was removed.
    pub digest: Option<u64>,
    /// The encoded object, if the scan requested objects.
    pub object: Option<Bytes>,
    /// The length of the object, even if it was not requested.
    pub object_bytes: u32,
    /// The LSN of the log record that wrote the entry. It is 0 if a scan for recent writes may miss the entry.
    pub lsn: Lsn,
    /// The time at which the object can be purged. 0 means never.
    pub purge_at: u64,
}

impl ScanEntry {
    /// Returns the number of bytes that the scan read for this entry's key and object.
    pub fn bytes(&self) -> usize {
        self.routed.len() + self.object.as_ref().map_or(0, Bytes::len)
    }
}

/// The limits of one scan page. Once either limit is reached, the page ends after the remaining entries of the current
/// token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageLimits {
    /// The most entries in a page; at least 1.
    pub entries_max: usize,
    /// The most bytes of keys and objects in a page.
    pub bytes_max: usize,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScanPage {
    /// The entries of the page, sorted by token and key.
    pub entries: Vec<ScanEntry>,
    /// Stored keys whose objects are damaged.
    pub unreadable: Vec<Vec<u8>>,
    /// The token ranges that the scan skipped as unreadable. The keys in these ranges are unknown.
    pub gaps: Vec<Wound>,
    /// The token at which the next page begins; `None` at the end of the range.
    pub next: Option<Token>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreSizes {
    /// The size of the store's files, in bytes.
    pub disk_bytes: u64,
    /// The part of `disk_bytes` that holds records which no newer record has replaced, in bytes.
    pub live_bytes: u64,
    /// Bytes written since the store was opened.
    pub written_bytes_total: u64,
    pub runs: u64,
    /// The largest number of runs that may hold the same key.
    pub runs_per_key: u64,
    /// True while compaction has work to do.
    pub is_compacting: bool,
    /// True while records that should be plain stay compressed, for lack of disk space.
    pub is_expansion_paused: bool,
    /// The least time that logging one MiB must take, so that compaction can catch up. Zero without a backlog.
    pub write_delay_per_mib: Duration,
    /// The bytes that compaction has last read and written in a second of work; `None` before its first large step.
    pub copy_rate: Option<u64>,
    /// The memory used by the Bloom filters, sparse indexes and block directories of the runs, in bytes.
    pub memory_bytes: u64,
    /// The approximate number of deleted or expiring objects on disk that cannot be purged yet.
    pub dead_objects: u64,
    /// True once the sparse index of every run has been loaded or built. Until then, gets search the runs' full key
    /// indexes on disk, which takes longer.
    pub is_indexed: bool,
}
