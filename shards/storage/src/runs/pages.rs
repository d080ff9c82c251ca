//! Paged reads of token ranges. Scans read index entries, and exports to other replicas read whole records.

use super::RunDisk;
use super::merged::{Ahead, Buffers, Merged};
use super::name::Tokens;
use super::state::{StoreState, lock};
use crate::limits::{SCAN_AHEAD_BYTES, SCAN_BUFFERS_BYTES_MAX, SCAN_FIRST_SUMMARY_BYTES, SCANS_REMEMBERED};
use crate::record::Lsn;
use crate::sorted_store::{PageLimits, ScanEntry, ScanPage};
use bytes::Bytes;
use std::collections::VecDeque;
use std::io;
use std::sync::Mutex;

/// Keeps the read-ahead buffers of paged scans between pages, oldest first. Several scans can interleave, each in
/// ascending token order. Buffers are therefore stored with the token at which their page ended, where the same scan's
/// next page looks for them.
#[derive(Debug, Default)]
pub(super) struct PageBuffers(Mutex<VecDeque<(u128, Buffers)>>);

impl PageBuffers {
    /// Takes saved read-ahead buffers for a scan page that starts at `token`. Picks those of the page that ended
    /// closest before `token`, or returns empty buffers if none can be taken.
    fn take(&self, token: u128) -> Buffers {
        let mut kept = lock(&self.0);
        let closest = (0..kept.len()).filter(|at| kept[*at].0 <= token).max_by_key(|at| kept[*at].0);
        // These buffers may belong to another scan. Take them only if this page starts where their page ended, or if
        // all slots are in use.
        let closest = closest.filter(|at| token - kept[*at].0 <= 1 || kept.len() == SCANS_REMEMBERED);
        closest.and_then(|at| kept.remove(at)).map(|(_, buffers)| buffers).unwrap_or_default()
    }

    fn put(&self, token: u128, buffers: Buffers) {
        let mut kept = lock(&self.0);
        kept.push_back((token, buffers));
        let bytes = |kept: &VecDeque<(u128, Buffers)>| kept.iter().map(|(_, kept)| kept.memory_bytes()).sum::<usize>();
        while SCANS_REMEMBERED < kept.len() || SCAN_BUFFERS_BYTES_MAX < bytes(&kept) {
            kept.pop_front();
        }
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Reads one page of a scan. Merges the runs (SSTables) that may have records newer than the LSN `since`, and
    /// passes the merge to `read`. `read` returns the token at which the next page begins.
    fn read_page(
        &self,
        buffers: &PageBuffers,
        tokens: Tokens,
        since: Option<Lsn>,
        first_record_bytes: usize,
        read: impl FnOnce(&mut Merged<D>) -> io::Result<Option<u128>>,
    ) -> io::Result<Option<u128>> {
        // Hold the snapshot of the runs until the page is read, so that compaction punches no holes into their files.
        let run_set = self.run_set();
        let parts = run_set.parts.iter().filter(|part| part.counts_in(tokens) && since < Some(part.run.footer().upto));
        let sources = parts.map(|part| part.source(&[tokens]));
        let ahead =
            Ahead { bytes_max: SCAN_AHEAD_BYTES, first_summary_bytes: SCAN_FIRST_SUMMARY_BYTES, first_record_bytes };
        let mut merged = Merged::resume(sources, ahead, buffers.take(tokens.from));
        let next = read(&mut merged)?;
        buffers.put(next.unwrap_or(tokens.to), merged.into_buffers());
        Ok(next)
    }

    /// Reads one page of the entries written after LSN `since`, or of all entries if `since` is `None`. See
    /// [`crate::SortedStore::scan_since`].
    pub(super) fn scan(
        &self,
        buffers: &PageBuffers,
        tokens: Tokens,
        limits: PageLimits,
        whole: bool,
        since: Option<Lsn>,
    ) -> io::Result<ScanPage> {
        let mut page = ScanPage::default();
        page.next = self.read_page(buffers, tokens, since, 0, |merged| {
            let (mut bytes, mut passed, mut reached, mut next) = (0, 0, None, None);
            while let Some(newest) = merged.next()? {
                // Entries skipped as older than `since` still take time to read, so count each as 1/16 of an entry
                // towards the page limit.
                let entries = page.entries.len() + page.unreadable.len() + passed / 16;
                let (token, entry) = (newest.token, newest.entry);
                if reached.replace(token) != Some(token) && (limits.entries_max <= entries || limits.bytes_max <= bytes)
                {
                    next = Some(token);
                    break;
                }
                if Some(entry.lsn) <= since {
                    passed += 1;
                    continue;
                }
                let record = if whole { merged.object(&newest) } else { Ok(None) };
                match record.and_then(|record| Ok((record, entry.digest()?))) {
                    Ok((record, digest)) => {
                        // Copy the key and the object, so that the entry does not keep a whole read buffer alive.
                        let routed = Bytes::copy_from_slice(&newest.key[size_of::<u128>()..]);
                        let object = record.map(|record| Bytes::copy_from_slice(&record.object()));
                        let object_bytes = entry.spot.object_bytes(&newest.key);
                        let entry = ScanEntry {
                            token,
                            routed,
                            digest,
                            object,
                            object_bytes,
                            lsn: entry.lsn,
                            purge_at: entry.purge_at,
                        };
                        bytes += entry.bytes();
                        page.entries.push(entry);
                    }
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                        page.unreadable.push(newest.key.to_vec())
                    }
                    Err(error) => return Err(error),
                }
            }
            // Report only the unreadable token ranges that begin within this page. The merge reads ahead, so it may
            // have found later ones.
            page.gaps = merged.gaps.extract_if(.., |gap| gap.from <= next.unwrap_or(tokens.to)).collect();
            Ok(next)
        })?;
        Ok(page)
    }

    /// Reads one page of whole encoded records for another replica. See [`crate::SortedStore::export`].
    pub(super) fn export(
        &self,
        buffers: &PageBuffers,
        tokens: Tokens,
        bytes_max: usize,
        keep: &dyn Fn(u128, &[u8]) -> bool,
    ) -> io::Result<(Bytes, Option<u128>)> {
        let mut records = Vec::new();
        let next = self.read_page(buffers, tokens, None, bytes_max, |merged| {
            let (mut bytes, mut reached) = (0, None);
            while let Some(newest) = merged.next()? {
                if reached.replace(newest.token).is_some_and(|last| last != newest.token) && bytes_max <= bytes {
                    return Ok(Some(newest.token));
                }
                bytes += newest.entry.spot.bytes as usize;
                // Skip a record in a token range where another file is unreadable, because that file may hold a newer
                // record of the key.
                let is_doubtful = merged.gaps.iter().any(|gap| (gap.from..=gap.to).contains(&newest.token));
                if is_doubtful || !keep(newest.token, &newest.key[size_of::<u128>()..]) {
                    continue;
                }
                match merged.object(&newest) {
                    Ok(Some(record)) => records.extend_from_slice(record.bytes()),
                    Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                    Ok(None) | Err(_) => {}
                }
            }
            Ok(None)
        })?;
        Ok((records.into(), next))
    }
}
