//! Scans token ranges, a page at a time. The store thread reads a page from the sorted store, and the shard merges the
//! newer entries of its memtables into it.
//!
//! ```text
//! Scan ──► store worker: one page ──► Scanned ──► ShardStore::scanned: merge the memtables ──► caller
//! ```
//! A scan only reports the entries and the wounds that it finds. The caller decides how to act on them.

use super::keyspace_scan::read_among;
use crate::keys::{keyspace_of, split_stored_key};
use crate::limits::{SCAN_BYTES_MAX, SCAN_ENTRIES_MAX, SCAN_RANGE_ENTRIES};
use crate::memory::memtable::{Entry, keyspace_bit};
use crate::purge::purge_at;
use crate::record::Lsn;
use crate::sorted_store::{PageLimits, ScanEntry, ScanPage, SortedStore, SortedStoreError};
use crate::wounds::{Wound, Wounds};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// A scan request: the token ranges to read, and the page limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// Identifies the request for the caller; returned unchanged.
    pub tag: u64,
    /// The token ranges; ascending and disjoint.
    pub ranges: Vec<TokenRange>,
    /// True if the scan returns the objects, and not only their digests.
    pub whole: bool,
    /// If set, the scan returns only objects written after this LSN. Objects imported in bulk have no log record, and
    /// are then never included.
    pub since: Option<Lsn>,
    /// If set, the scan only lists the key names in this keyspace, and its entries may lack digests and LSNs. Cannot be
    /// combined with `whole`.
    pub keyspace: Option<Bytes>,
    /// If set, the scan returns only the entries of these keyspaces, which are sorted. It reads few values of others.
    pub among: Option<Arc<[Bytes]>>,
    /// The size limit of a page, in bytes of keys and of any requested objects; capped at [`SCAN_BYTES_MAX`]. Once the
    /// limit is reached, the page ends after the remaining entries of the current token. Entries from the memtables can
    /// double the page's size.
    pub bytes_max: usize,
    /// The maximum number of keys in a page of the scan; capped at [`SCAN_ENTRIES_MAX`].
    pub entries_max: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scanned {
    pub scan: Scan,
    /// The entries in stored order, without removed keys.
    pub entries: Vec<ScanEntry>,
    /// The last token that the page covers; `None` if the scan is complete.
    pub upto: Option<Token>,
    /// The keys whose objects are damaged. Each is also reported as lost data in `wounds`, and stays damaged until it
    /// is overwritten.
    pub unreadable: Vec<(Token, Bytes)>,
    /// Bytes of keys and objects that were read from the sorted store.
    pub bytes: u64,
    /// The number of keys that the scan read but filtered out. With [`Scan::keyspace`] these are removed keys and
    /// those of other keyspaces. With [`Scan::since`] it is the number that takes as long to list as the older keys.
    pub skipped: usize,
    /// Wounds for everything that the scan could not read. Their discovery time is left unset, because this code has no
    /// clock.
    pub wounds: Vec<Wound>,
    /// True if the whole read has failed. Otherwise each wound of several tokens is an unreadable block, which the store
    /// thread has reported before this page.
    pub has_failed: bool,
    /// The LSN up to which the sorted store held all records when the page was read.
    durable: Lsn,
}

impl Scan {
    pub(crate) fn wants(&self, lsn: Lsn) -> bool {
        self.since.is_none_or(|since| since < lsn)
    }

    pub(crate) fn wants_key(&self, routed: &[u8]) -> bool {
        let of_key = || keyspace_of(routed).unwrap_or_default();
        self.keyspace.as_deref().is_none_or(|keyspace| of_key() == keyspace)
            && self.among.as_deref().is_none_or(|among| among.binary_search_by(|name| name[..].cmp(of_key())).is_ok())
    }

    /// The bits of the wanted keyspaces in a memtable's masks.
    pub(crate) fn keyspace_mask(&self) -> u64 {
        let names = self.keyspace.as_ref().map(core::slice::from_ref).or(self.among.as_deref());
        names.map_or(u64::MAX, |names| names.iter().fold(0, |mask, name| mask | keyspace_bit(name)))
    }

    /// Reads one page of `range`, with the entries of all keyspaces.
    pub(super) fn read(
        &self,
        store: &dyn SortedStore,
        range: TokenRange,
        limits: PageLimits,
        whole: bool,
    ) -> Result<ScanPage, SortedStoreError> {
        match self.since {
            Some(since) => store.scan_since(range, limits, whole, since),
            None => store.scan(range, limits, whole),
        }
    }

    pub(crate) fn limits(&self) -> PageLimits {
        PageLimits {
            entries_max: self.entries_max.clamp(1, SCAN_ENTRIES_MAX),
            bytes_max: self.bytes_max.clamp(1, SCAN_BYTES_MAX),
        }
    }
}

impl Scanned {
    /// Returns the result of `scan` on an empty store: a final page with no entries.
    pub(crate) fn of_nothing(scan: Scan) -> Scanned {
        let (entries, unreadable, wounds) = (Vec::new(), Vec::new(), Vec::new());
        Scanned {
            scan,
            entries,
            upto: None,
            unreadable,
            bytes: 0,
            skipped: 0,
            wounds,
            has_failed: false,
            durable: Lsn(0),
        }
    }

    /// Returns the result of `scan` on a failed store: no entries, and a wound for each range. `durable` is the store's
    /// last LSN.
    pub(crate) fn of_lost(scan: Scan, durable: Lsn, what: &str) -> Scanned {
        let wounds = scan.ranges.iter().map(|&range| Wound::of_store(range, durable, None, what, 0)).collect();
        Scanned { wounds, has_failed: true, durable, ..Scanned::of_nothing(scan) }
    }

    /// The token ranges that this page covers, ascending.
    pub(crate) fn covered(&self) -> Vec<TokenRange> {
        let upto = self.upto.unwrap_or(Token::MAX);
        let begun = self.scan.ranges.iter().take_while(|range| range.first <= upto);
        begun.map(|&range| TokenRange { last: range.last.min(upto), ..range }).collect()
    }

    /// True if the page may lack objects that the scan asks for, because `wounds` has a loss in its token ranges.
    pub fn has_loss(&self, wounds: &Wounds) -> bool {
        let is_asked_for = |wound: &&Wound| wound.cause.is_loss() && self.scan.wants(wound.upto);
        let overlaps =
            |wound: &Wound| self.covered().iter().any(|range| range.first <= wound.to && wound.from <= range.last);
        wounds.iter().filter(is_asked_for).any(overlaps)
    }

    /// Shortens the page to the tokens up to `last`.
    pub(crate) fn end_at(&mut self, last: Token) {
        self.upto = Some(last);
        self.entries.retain(|entry| entry.token <= last);
        self.unreadable.retain(|(token, _)| *token <= last);
    }

    /// Merges memtable entries into this scan page. `newer` must contain all memtable entries within the page's token
    /// ranges, each key once.
    pub(crate) fn with_newer(mut self, mut newer: Vec<&Entry>) -> Scanned {
        // Drop memtable entries older than the scan's `since`; the versions on disk that they replace are older still.
        // Keep such an entry only if the version on disk is damaged.
        let is_damaged = |entry: &Entry| self.unreadable.iter().any(|(token, _)| *token == entry.token);
        newer.retain(|entry| self.scan.wants(entry.lsn) || is_damaged(entry));
        newer.retain(|entry| self.scan.wants_key(&entry.routed));
        newer.sort_unstable_by(|one, other| key_of(one).cmp(&key_of(other)));
        if let Some(last) = bound(&mut newer, self.scan.limits()) {
            self.end_at(last);
        }
        // Do not report a key as unreadable if a memtable holds a newer version of it.
        let is_newer =
            |token: Token, routed: &[u8]| newer.binary_search_by(|entry| key_of(entry).cmp(&(token, routed)));
        self.unreadable.retain(|(token, routed)| is_newer(*token, routed).is_err());
        let what = "a stored object is damaged";
        let wound =
            |&(token, _): &(Token, Bytes)| Wound::of_store(TokenRange::single(token), self.durable, Some(1), what, 0);
        self.wounds.extend(self.unreadable.iter().map(wound));
        let mut merged = Vec::with_capacity(self.entries.len() + newer.len());
        let mut stored = self.entries.into_iter().peekable();
        for entry in newer {
            let key = key_of(entry);
            while let Some(before) = stored.next_if(|stored| (stored.token, &stored.routed[..]) < key) {
                merged.push(before);
            }
            stored.next_if(|stored| (stored.token, &stored.routed[..]) == key);
            if self.scan.wants(entry.lsn)
                && let Some(object) = entry.object.clone()
            {
                let routed = Bytes::copy_from_slice(&entry.routed);
                let (digest, purge_at) = (Some(xxh3_64(&object)), purge_at(&object));
                let (object_bytes, object) = (object.len() as u32, self.scan.whole.then_some(object));
                merged.push(ScanEntry {
                    token: entry.token,
                    routed,
                    digest,
                    object,
                    object_bytes,
                    lsn: entry.lsn,
                    purge_at,
                });
            }
        }
        merged.extend(stored);
        Scanned { entries: merged, ..self }
    }
}

fn key_of(entry: &Entry) -> (Token, &[u8]) {
    (entry.token, &entry.routed)
}

/// Truncates the sorted `entries` to the page limits, without splitting the entries of one token. Returns the last
/// token kept if any entry was dropped.
fn bound(entries: &mut Vec<&Entry>, limits: PageLimits) -> Option<Token> {
    let (mut bytes, mut last) = (0, None);
    for (place, entry) in entries.iter().enumerate() {
        if last.is_some_and(|last| last < entry.token) {
            entries.truncate(place);
            return last;
        }
        bytes += entry.bytes();
        if last.is_none() && (limits.entries_max <= place + 1 || limits.bytes_max <= bytes) {
            last = Some(entry.token);
        }
    }
    None
}

/// Reads the first page of `scan` from `store`, whose last LSN is `durable`.
///
/// # Errors
/// The whole store has failed.
pub(crate) fn read_page(store: &dyn SortedStore, scan: &Scan, durable: Lsn) -> Result<Scanned, SortedStoreError> {
    let mut page = Scanned { durable, ..Scanned::of_nothing(scan.clone()) };
    // The cost of the ranges does not count towards a lower limit of the caller, which is about the entries that it needs.
    let (mut left, mut cost_left) = (scan.limits(), SCAN_ENTRIES_MAX);
    for &range in &scan.ranges {
        if left.entries_max == 0 || left.bytes_max == 0 {
            return Ok(page);
        }
        let listed = scan.keyspace.as_ref().and_then(|keyspace| store.catalogue()?.list(keyspace, range, left));
        let mut found = match (listed, &scan.among) {
            (Some(listed), _) => listed,
            (None, Some(keyspaces)) => read_among(store, scan, keyspaces, range, left, &mut page.skipped)?,
            (None, None) => scan.read(store, range, left, scan.whole)?,
        };
        let bytes = found.entries.iter().map(ScanEntry::bytes).sum::<usize>();
        page.bytes += bytes as u64;
        left.bytes_max = left.bytes_max.saturating_sub(bytes);
        let entries = found.entries.len() + found.unreadable.len();
        cost_left = cost_left.saturating_sub(entries + SCAN_RANGE_ENTRIES);
        left.entries_max = left.entries_max.saturating_sub(entries).min(cost_left);
        if scan.since.is_some() && scan.among.is_none() && found.next.is_some() && 0 < left.bytes_max {
            // The page ended early because the store skipped many entries older than `since`. They have cost as much as
            // the unused part of the page's entry limit.
            page.skipped += left.entries_max;
        }
        // A listing of names counts removed keys too, or a long stretch of them would escape its limit of entries.
        let is_skipped =
            |entry: &mut ScanEntry| !scan.wants_key(&entry.routed) || scan.keyspace.is_some() && entry.digest.is_none();
        page.skipped += found.entries.extract_if(.., is_skipped).count();
        let unreadable = found.unreadable.iter().filter_map(|key| split_stored_key(key));
        let unreadable = unreadable.filter(|(_, routed)| scan.wants_key(routed));
        page.unreadable.extend(unreadable.map(|(token, routed)| (token, Bytes::copy_from_slice(routed))));
        // Skip removed keys.
        page.entries.extend(found.entries.into_iter().filter(|entry| entry.digest.is_some()));
        page.wounds.extend(found.gaps);
        page.upto = Some(found.next.map_or(range.last, |next| Token(next.0 - 1)));
        if found.next.is_some() {
            return Ok(page);
        }
    }
    Ok(Scanned { upto: None, ..page })
}
