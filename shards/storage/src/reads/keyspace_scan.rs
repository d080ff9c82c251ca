//! Reads a page of a scan for some keyspaces of a store that mixes them with others.
//!
//! | The keyspaces have | The scan |
//! |---|---|
//! | few of the store's keys | takes their names from the catalogue, and searches the store for each |
//! | less than half of a page's keys | reads all names, and only its own values |
//! | more | reads everything |

use super::scan::Scan;
use crate::limits::{SCAN_RANGE_ENTRIES, SCAN_SEARCHES_MAX};
use crate::sorted_store::{PageLimits, ScanEntry, ScanPage, SortedStore, SortedStoreError};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};

/// Reads the first page of `range`. It has all entries of `keyspaces`, and may have others. Adds the number of further
/// names that were read to `skipped`.
pub(super) fn read_among(
    store: &dyn SortedStore,
    scan: &Scan,
    keyspaces: &[Bytes],
    range: TokenRange,
    limits: PageLimits,
    skipped: &mut usize,
) -> Result<ScanPage, SortedStoreError> {
    if range.first == range.last {
        return scan.read(store, range, limits, scan.whole);
    }
    let searches_max = limits.entries_max.min(SCAN_SEARCHES_MAX);
    let listed = store.catalogue().and_then(|catalogue| catalogue.list_if_few(keyspaces, range, searches_max));
    if let Some((tokens, next)) = listed {
        return search(store, scan, &tokens, next, limits);
    }
    let names = scan.read(store, range, limits, false)?;
    if !scan.whole {
        return Ok(names);
    }
    *skipped += names.entries.len();
    let wanted = names.entries.iter().filter(|entry| entry.digest.is_some() && scan.wants_key(&entry.routed));
    let mut tokens: Vec<Token> = wanted.map(|entry| entry.token).collect();
    // A read of everything reports the damage.
    if names.entries.len() < 2 * tokens.len() || !names.unreadable.is_empty() || !names.gaps.is_empty() {
        return scan.read(store, range, limits, true);
    }
    tokens.dedup();
    *skipped += tokens.len().min(searches_max) * SCAN_RANGE_ENTRIES;
    let next = tokens.get(searches_max).copied().or(names.next);
    tokens.truncate(searches_max);
    search(store, scan, &tokens, next, limits)
}

/// Reads the entries of the ascending `tokens`. `next` is the token at which the page ends if they all fit.
fn search(
    store: &dyn SortedStore,
    scan: &Scan,
    tokens: &[Token],
    next: Option<Token>,
    limits: PageLimits,
) -> Result<ScanPage, SortedStoreError> {
    let (mut page, mut bytes) = (ScanPage { next, ..ScanPage::default() }, 0);
    for &token in tokens {
        if limits.bytes_max <= bytes {
            page.next = Some(token);
            break;
        }
        let found = scan.read(store, TokenRange::single(token), limits, scan.whole)?;
        bytes += found.entries.iter().map(ScanEntry::bytes).sum::<usize>();
        page.entries.extend(found.entries);
        page.unreadable.extend(found.unreadable);
        page.gaps.extend(found.gaps);
    }
    Ok(page)
}
