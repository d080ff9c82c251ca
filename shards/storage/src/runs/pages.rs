//! Paged reads of token ranges. Scans read index entries, and exports to other replicas read whole records.

use super::RunDisk;
use super::file::record::Kind;
use super::fill_page::PageBuilder;
use super::merged::{Ahead, Buffers, Merged, Source};
use super::state::StoreState;
use crate::bulk::{ExportedPage, RangeExport};
use crate::error::is_unreadable;
use crate::limits::{
    PAGE_BYTES, PIECE_BYTES_BEHIND, SCAN_AHEAD_BYTES, SCAN_BUFFERS_BYTES_MAX, SCAN_FIRST_RECORD_BYTES,
    SCAN_FIRST_SUMMARY_BYTES, SCAN_OLD_ENTRIES_A_KEY, SCANS_REMEMBERED,
};
use crate::panics::lock;
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use crate::sorted_store::{PageLimits, ScanEntry, ScanPage};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::VecDeque;
use std::io;
use std::sync::Mutex;

/// Keeps the read-ahead buffers of paged scans between pages, oldest first. Several scans can interleave, and a page may
/// begin a little before or after the end of the previous one. Buffers are therefore selected by their content.
#[derive(Debug, Default)]
pub(super) struct PageBuffers(Mutex<VecDeque<Buffers>>);

impl PageBuffers {
    /// Takes the saved buffers that hold most of the index blocks `needed`, each given as run number and file offset.
    /// Returns empty buffers if none holds any.
    fn take(&self, needed: &[(u32, u64)]) -> Buffers {
        let mut kept = lock(&self.0);
        let best = kept.iter().map(|buffers| buffers.hits(needed)).zip(0..).max().filter(|(hits, _)| 0 < *hits);
        best.and_then(|(_, at)| kept.remove(at)).unwrap_or_default()
    }

    fn put(&self, buffers: Buffers) {
        let mut kept = lock(&self.0);
        kept.push_back(buffers);
        let bytes = |kept: &VecDeque<Buffers>| kept.iter().map(Buffers::memory_bytes).sum::<usize>();
        while SCANS_REMEMBERED < kept.len() || SCAN_BUFFERS_BYTES_MAX < bytes(&kept) {
            kept.pop_front();
        }
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Reads one page of a scan. Merges the runs that may have records newer than the LSN `since`, and passes the merge
    /// to `read`. `read` returns the token at which the next page begins.
    fn read_page(
        &self,
        buffers: &PageBuffers,
        tokens: TokenRange,
        since: Option<Lsn>,
        first_record_bytes: usize,
        read: impl FnOnce(&mut Merged<D>) -> io::Result<Option<Token>>,
    ) -> io::Result<Option<Token>> {
        // Hold the snapshot of the runs until the page is read, so that compaction punches no holes into their files.
        let run_set = self.run_set();
        let parts = run_set.parts.iter().enumerate();
        let parts = parts.filter(|(_, part)| part.counts_in(tokens) && since < Some(part.run.footer().upto));
        if tokens.first == tokens.last {
            // Repair asks for single keys that a replica lacks. The filters rule out nearly all runs.
            let parts = parts.filter(|(index, _)| run_set.view.may_have(*index, tokens.first));
            return read(&mut Merged::new(parts.map(|(_, part)| part.source(&[tokens])), 0));
        }
        let sources: Vec<Source<D>> = parts.map(|(_, part)| part.source(&[tokens])).collect();
        let first_block = |Source { run, .. }: &Source<D>| {
            Some((run.name.number, run.stretches().get(run.stretches_in(tokens).start)?.summary_at))
        };
        let kept = buffers.take(&sources.iter().filter_map(first_block).collect::<Vec<_>>());
        let bytes_max = first_record_bytes.clamp(SCAN_AHEAD_BYTES, PIECE_BYTES_BEHIND);
        let first_summary_bytes = SCAN_FIRST_SUMMARY_BYTES;
        let ahead = Ahead { bytes_max, first_summary_bytes, first_record_bytes, is_paged: true };
        let mut merged = Merged::resume(sources, ahead, kept);
        let next = read(&mut merged)?;
        buffers.put(merged.into_buffers());
        Ok(next)
    }

    /// Reads one page of the entries written after LSN `since`, or of all entries if `since` is `None`. See
    /// [`crate::SortedStore::scan_since`].
    ///
    /// Versions up to 0.5.0 write deletes ahead of their checkpoint, later than the footer of their run. A scan with
    /// `since` may skip them. It finds them in the memtable instead, and later in the run of that checkpoint. If that
    /// run is lost, it finds them nowhere. A scan of all entries then lists them with LSN 0, like imported records.
    pub(super) fn scan(
        &self,
        buffers: &PageBuffers,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Option<Lsn>,
    ) -> io::Result<ScanPage> {
        let mut page = ScanPage::default();
        let checkpointed = self.run_set().upto();
        page.next = self.read_page(buffers, tokens, since, SCAN_FIRST_RECORD_BYTES, |merged| {
            let (mut bytes, mut passed, mut reached, mut next) = (0, 0, None, None);
            while let Some(newest) = merged.next()? {
                // Entries skipped as older than `since` still take time to read.
                let entries = page.entries.len() + page.unreadable.len() + passed / SCAN_OLD_ENTRIES_A_KEY;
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
                let mut has_lost_checkpoint = merged.has_lost_checkpoint(&newest, checkpointed);
                if is_planted(StorageBug::EarlyDeleteClaimsLsn) {
                    has_lost_checkpoint = false;
                }
                let lsn = if has_lost_checkpoint && since.is_none() { Lsn(0) } else { entry.lsn };
                let record = if whole { merged.object(&newest) } else { Ok(None) };
                match record.and_then(|record| Ok((record, entry.digest()?))) {
                    Ok((record, digest)) => {
                        // Copy the key and the object, so that the entry does not keep a whole read buffer alive.
                        let routed = Bytes::copy_from_slice(&newest.key[size_of::<Token>()..]);
                        let object = record.map(|record| Bytes::copy_from_slice(&record.object()));
                        let object_bytes = entry.object_bytes(&newest.key);
                        let entry =
                            ScanEntry { token, routed, digest, object, object_bytes, lsn, purge_at: entry.purge_at };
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
            page.gaps = merged.gaps.extract_if(.., |gap| gap.from <= next.unwrap_or(tokens.last)).collect();
            Ok(next)
        })?;
        Ok(page)
    }

    /// Reads one page of stored records for another replica. See [`crate::SortedStore::export`].
    pub(super) fn export(&self, buffers: &PageBuffers, export: &RangeExport) -> io::Result<ExportedPage> {
        let RangeExport { range, bytes_max, keeps_compression, .. } = *export;
        let mut page = ExportedPage::default();
        let mut records = PageBuilder::default();
        page.next = self.read_page(buffers, range, None, bytes_max, |merged| {
            let (mut bytes, mut reached, mut next) = (0, None, None);
            while let Some(newest) = merged.next()? {
                let (token, entry) = (newest.token, newest.entry);
                if reached.is_none() && range.first != range.last {
                    records.reserve(bytes_max.min(PIECE_BYTES_BEHIND) + PAGE_BYTES);
                }
                if reached.replace(token).is_some_and(|last| last != token) && bytes_max <= bytes {
                    next = Some(token);
                    break;
                }
                bytes +=
                    if keeps_compression { entry.spot.bytes } else { entry.plain_record_bytes(&newest.key) } as usize;
                // An unreadable part of another run may hold a newer record of the key.
                let is_doubtful = merged.gaps.iter().any(|gap| (gap.from..=gap.to).contains(&token));
                let routed = &newest.key[size_of::<Token>()..];
                if is_doubtful || entry.spot.kind == Kind::Removed || !export.wants(token, routed) {
                    continue;
                }
                let record = entry.digest().and_then(|_| merged.stored_record(&newest));
                let table = merged.run_of(&newest).table();
                match record.and_then(|record| records.add(record, &entry, table, keeps_compression)) {
                    Ok(()) => page.lsn_max = page.lsn_max.max(entry.lsn),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData || is_unreadable(&error) => {
                        page.has_omitted = true;
                    }
                    Err(error) => return Err(error),
                }
            }
            page.has_omitted |= !merged.gaps.is_empty();
            page.read_bytes = bytes;
            Ok(next)
        })?;
        Ok(ExportedPage { records: records.finish(), ..page })
    }
}
