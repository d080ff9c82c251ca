//! Replays the write-ahead log: applies each record once, in order, and counts the missing records.
//!
//! Consecutive segments can overlap in their LSNs. A segment is then valid only up to the first LSN of the next one.
//! Its records beyond that were never acknowledged: the writer abandoned them, or an earlier recovery cut them off.

use super::RecoveryReport;
use super::losses::Losses;
use super::segments::{Fault, FoundSegments, Live};
use crate::cache_probe::{CachedKey, StoredDigest};
use crate::checkpoint::write_checkpoint;
use crate::error::StorageError;
use crate::limits::{LSN_GAP, PAGE_BYTES};
use crate::manifest::Manifest;
use crate::memory::frozen::FrozenMemtable;
use crate::record::{LogRecord, Lsn};
use crate::shard_store::ShardStore;
use crate::sorted_store::{SortedEntry, SortedStore};
use crate::wal::{SegmentEnd, SegmentId, SegmentReader};
use crate::wounds::WoundCause;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

pub(super) struct Replay<'a> {
    pub(super) sorted: &'a mut dyn SortedStore,
    pub(super) store: ShardStore,
    /// The lowest LSN that has been neither replayed nor counted as lost.
    next: Lsn,
    upto: Lsn,
    /// The last LSN of the runs. It is above `upto` if a crash came between a checkpoint's run and its manifest.
    stored: Lsn,
    /// The LSN that the log must at least reach, according to the manifest.
    end: Lsn,
    /// True if the shard stopped cleanly. `end` is then the log's exact last LSN, not just a lower bound.
    is_sealed: bool,
    /// True once an unknown number of records counts as lost.
    is_end_lost: bool,
    /// The first LSN of each unusable segment file.
    unusable: Vec<Lsn>,
    /// The latest checkpoint written during the replay, if any. It holds the checkpoint's last LSN, and an upper bound
    /// on the timestamps issued up to that LSN.
    pub(super) spilled: Option<(Lsn, u64)>,
    pub(super) losses: Losses,
    /// True if the log is damaged, even if no record is missing.
    pub(super) is_damaged: bool,
    pub(super) report: RecoveryReport,
    /// The first error of the sorted store during the replay.
    pub(super) failure: Option<StorageError>,
}

impl<'a> Replay<'a> {
    /// Creates a replay that starts after the last checkpoint.
    pub(super) fn new(
        sorted: &'a mut dyn SortedStore,
        store: ShardStore,
        manifest: &Manifest,
        report: RecoveryReport,
    ) -> Result<Replay<'a>, StorageError> {
        Ok(Replay {
            stored: sorted.durable_upto()?,
            sorted,
            store,
            next: manifest.upto.next(),
            upto: manifest.upto,
            end: manifest.end,
            is_sealed: manifest.is_sealed,
            is_end_lost: false,
            unusable: Vec::new(),
            spilled: None,
            losses: Losses::default(),
            is_damaged: false,
            report,
            failure: None,
        })
    }

    /// Starts the replay by checking for the oldest log segment that the manifest requires. If that segment is missing,
    /// the log counts as damaged.
    pub(super) fn begin(&mut self, on_disk: &FoundSegments, manifest: &Manifest) {
        let first = manifest.first_segment;
        let is_there = on_disk.live.iter().any(|live| live.header.first_lsn == first);
        let is_unusable = on_disk.unusable.iter().any(|(id, _)| id.first == first);
        self.unusable = on_disk.unusable.iter().map(|(id, _)| id.first).collect();
        self.is_damaged = !on_disk.unusable.is_empty();
        if first == Lsn(0) || is_there || is_unusable {
            return;
        }
        self.is_damaged = true;
        if on_disk.live.is_empty() {
            self.lose_unknown(WoundCause::LogGap, &format!("the log segment that starts at {first} is missing"));
        }
    }

    /// Replays one log segment, stopping before `cut`, the first LSN of the next segment.
    pub(super) fn segment(&mut self, live: &mut Live, bytes: &[u8], cut: Option<Lsn>) {
        let (limit, first) = (cut.unwrap_or(Lsn(u64::MAX)), live.header.first_lsn);
        self.report.segments += 1;
        self.is_damaged |= live.fault.is_some();
        if self.next < first {
            self.lose_before_segment(first, &live.path);
        }
        let mut reader = SegmentReader::new(bytes, &live.header);
        while reader.next_lsn() < limit
            && let Some(batch) = reader.next_batch()
        {
            batch.into_iter().filter(|(lsn, _)| *lsn < limit).for_each(|(lsn, record)| self.take(lsn, record));
        }
        // Nothing is lost if the segment was read up to `limit`. Nor is anything lost if the last checkpoint already
        // covers all of its records.
        if limit <= reader.next_lsn() || limit <= self.upto.next() {
            return;
        }
        let is_short = (bytes.len() as u64) < live.header.bytes;
        let next = reader.next_lsn();
        // A gap after this segment is not damage of this segment if the missing records were in another, unusable file.
        // That file is reported separately.
        let is_explained = !is_short && self.unusable.iter().any(|first| next <= *first && *first < limit);
        match reader.end() {
            SegmentEnd::Clean if (cut.is_none() && !is_short) || is_explained => {}
            SegmentEnd::Torn { offset, what }
                if cut.is_none() && !is_short && !live.has_holes && self.end < reader.next_lsn() =>
            {
                self.report.torn_tail = Some((live.path.clone(), offset, what));
            }
            end => self.salvage(live, &reader, end, limit, is_short),
        }
    }

    /// Replays the intact records that follow a damaged part of a log segment.
    fn salvage(&mut self, live: &mut Live, reader: &SegmentReader<'_>, end: SegmentEnd, limit: Lsn, is_short: bool) {
        let what = match &end {
            _ if live.has_holes => live.fault.as_ref().map(|fault| fault.what.clone()).unwrap_or_default(),
            SegmentEnd::Clean if is_short => format!("{} is truncated", live.path),
            SegmentEnd::Clean => format!("{} has no data from byte {} on", live.path, reader.offset()),
            SegmentEnd::Torn { offset, what } | SegmentEnd::Damaged { offset, what } => {
                format!("{} from byte {offset}: {what}", live.path)
            }
        };
        self.is_damaged = true;
        live.fault.get_or_insert(Fault { reason: if is_short { "truncated" } else { "rot" }, what: what.clone() });
        let is_last = limit == Lsn(u64::MAX);
        let mut batches = reader.later_batches();
        if is_last
            && !live.has_holes
            && let Some((at, header)) = batches.last()
        {
            let mut records = header.records(reader.salt(), reader.bytes_from(*at), true);
            // Drop the last batch if it is damaged and starts after the log end recorded in the manifest. It is a torn
            // write, interrupted by a power failure.
            if self.end < header.first_lsn && records.any(|(_, _, record)| record.is_err()) {
                batches.pop();
            }
        }
        let behind = batches.last().map_or(reader.offset(), |(at, header)| at + header.used_bytes());
        for (at, header) in batches {
            for (lsn, head, record) in header.records(reader.salt(), reader.bytes_from(at), true) {
                match record {
                    _ if limit <= lsn || lsn < self.next => {}
                    Ok(record) => self.take(lsn, record),
                    Err(fault) => {
                        self.lose_to(Lsn(lsn.0 - 1), WoundCause::LogRot, &what);
                        self.losses.lose_record(lsn, &head, format!("{lsn} in {} at byte {at}: {fault}", live.path));
                        self.pass(lsn);
                    }
                }
            }
        }
        if !is_last {
            self.lose_to(Lsn(limit.0 - 1), WoundCause::LogRot, &what);
        } else if (is_short || live.has_holes) && self.may_have_gone_on(live, reader, behind) {
            self.lose_unknown(WoundCause::LogEnd, &what);
        }
    }

    /// True if the log segment may have had more batches after the last one found, which would then be lost.
    fn may_have_gone_on(&self, live: &Live, reader: &SegmentReader<'_>, behind: usize) -> bool {
        // A seal says nothing about a segment that was begun after that stop.
        let is_exact = self.is_sealed && self.next == self.end.next() && live.header.first_lsn <= self.end;
        // If the page after the last good batch is all zeros, no further batch was written. A batch would start right
        // there, with non-zero bytes.
        let next_page = reader.bytes_from(behind.next_multiple_of(PAGE_BYTES)).get(..PAGE_BYTES);
        let has_empty_place = next_page.is_some_and(|page| page.iter().all(|&byte| byte == 0));
        !is_exact && !has_empty_place
    }

    /// Ends the replay by checking that the log did not go on beyond the last record that was replayed.
    pub(super) fn close(&mut self, on_disk: &FoundSegments) {
        let end = self.end;
        self.lose_to(end, WoundCause::LogEnd, "the end of the log is missing");
        let is_exact = self.is_sealed && self.next == end.next();
        // After a clean stop, the log can only have gone on in a segment that begins with the next record.
        let unusable = on_disk.unusable.iter().find(|(id, _)| match is_exact {
            true => id.first == self.next,
            false => self.may_be_last(*id, on_disk),
        });
        if let Some((_, fault)) = unusable {
            self.lose_unknown(WoundCause::LogEnd, &fault.what);
        }
        let is_missing = |id: &SegmentId| self.next <= id.first || !is_exact && self.may_be_last(*id, on_disk);
        if let Some(id) = on_disk.newest_marked.filter(is_missing) {
            self.lose_before_segment(id.first, &id.path());
            self.lose_unknown(WoundCause::LogEnd, &format!("the records of {} are missing", id.path()));
        }
        self.lose_to(self.stored, WoundCause::LogEnd, "the data files have later records than the log");
    }

    /// True if the segment `id`, which was not replayed, may hold records that are not accounted for. It may begin
    /// before `next`, because a checkpoint can end in the middle of a segment.
    fn may_be_last(&self, id: SegmentId, on_disk: &FoundSegments) -> bool {
        let is_earlier = |live: &Live| (live.header.first_lsn, live.id.attempt) < (id.first, id.attempt);
        self.next <= id.first || !self.is_end_lost && on_disk.live.last().is_none_or(is_earlier)
    }

    fn take(&mut self, lsn: Lsn, record: LogRecord<'_>) {
        if lsn < self.next {
            self.report.records_skipped += u64::from(lsn <= self.upto);
            return;
        }
        self.lose_to(Lsn(lsn.0 - 1), WoundCause::LogRot, "the part of the log segment that held them is damaged");
        self.losses.heal(&record);
        self.store.replay(lsn, record);
        self.next = lsn.next();
        self.report.records_replayed += 1;
        // End the checkpoint whose manifest is missing. Otherwise its records would hide damage from repair, later fills and
        // drops would depend on the next replay, and an earlier spill would stay above them.
        let table = if lsn == self.stored { Some(self.store.spill()) } else { self.store.spill_if_full() };
        if let Some(table) = table {
            self.spill(table);
        }
    }

    /// Marks the log records up to LSN `last` as lost, except those already replayed or counted as lost.
    fn lose_to(&mut self, last: Lsn, cause: WoundCause, what: &str) {
        if self.next <= last {
            self.losses.lose_range(self.next, last, cause, what);
            self.pass(last);
        }
    }

    /// Marks the records that were not found before the segment `path`, which starts at `first`, as lost.
    fn lose_before_segment(&mut self, first: Lsn, path: &str) {
        let what = format!("no readable log segment before {path} contains them");
        self.lose_to(Lsn(first.0 - 1), WoundCause::LogGap, &what);
    }

    /// Notes that an unknown number of log records were lost. Skips every LSN that they could have had, so that none is
    /// reused.
    pub(super) fn lose_unknown(&mut self, cause: WoundCause, what: &str) {
        let upto = Lsn(self.next.0 - 1 + LSN_GAP);
        self.losses.lose_unknown(self.next, upto, cause, what);
        self.is_end_lost = true;
        self.pass(upto);
    }

    fn pass(&mut self, lsn: Lsn) {
        self.is_damaged = true;
        self.store.skip_lost(lsn);
        self.next = lsn.next();
    }

    /// True if the runs have all entries of `table`. Their LSN does not prove it: an earlier start may have skipped records.
    fn runs_have(&self, table: &FrozenMemtable) -> bool {
        let keys: Vec<CachedKey> = table.in_ring_order().map(|entry| (entry.token, entry.routed.into())).collect();
        let digest = |entry: SortedEntry<'_>| {
            entry.object.map_or(StoredDigest::Absent, |object| StoredDigest::Object(xxh3_64(object)))
        };
        table.in_ring_order().map(digest).eq(self.sorted.digests(&keys))
    }

    /// Writes a frozen memtable to the sorted store during the replay. An error does not stop the replay: it is saved,
    /// and recovery returns it at the end.
    pub(super) fn spill(&mut self, full: FrozenMemtable) {
        self.spilled = Some((full.last_lsn(), full.hlc_bound()));
        // A start on a full disk has no space to write a checkpoint twice.
        let is_stored = full.last_lsn() == self.stored && self.runs_have(&full);
        if self.failure.is_none() && !is_stored {
            self.failure = write_checkpoint(self.sorted, &Arc::new(full)).err().map(StorageError::from);
        }
        self.report.records_checkpointed += core::mem::take(&mut self.report.records_replayed);
    }
}
