//! Routes the protocol core's loads and scans to memory, the device or the store thread, and the results back to the
//! core. Damage that a read finds becomes a wound.

use rondo_storage::Findings;
use std::io;

use rondo_protocol::Event;
use rondo_protocol::event::LoadResult;
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_storage::{
    ColdFound, ColdGet, ColdRead, ColdStep, DeviceOperation, DiskCondition, ReadResult, Scan, Scanned, Wound,
};

use super::Shard;
use crate::cluster::placement::is_only_copy;
use crate::disk::device_reads::ReadId;
use crate::output::{Output, Outputs};
use crate::store::scans::page_of;
use crate::store::wounds::{notify_loss, ranges_of};

/// Loads.
impl Shard {
    pub(super) fn load(&mut self, ticket: Ticket, key: &ObjectKey) {
        let found = self.store.lookup(key.token(), key.routed());
        match self.load_result_of(key, found) {
            Some(found) => self.follow_ups.push_back(Event::Loaded { ticket, found }),
            None => self.device_reads.ask(ticket, key),
        }
    }

    /// Converts the result of an in-memory lookup to the protocol core's `LoadResult`. Returns `None` if the key must
    /// be read from disk.
    pub(super) fn load_result_of(&mut self, key: &ObjectKey, found: Option<ReadResult>) -> Option<LoadResult> {
        match found {
            Some(found) => Some(self.judge_read(found, |view| is_only_copy(view, key))),
            None if self.store_thread.has_ended() => Some(self.unreadable()),
            None => None,
        }
    }

    /// Converts the result of a read from memory or disk. A doubtful result is unreadable if the loss is not recorded
    /// yet, or if no other replica can correct it.
    #[inline]
    fn judge_read(&mut self, found: ReadResult, is_only_copy: impl Fn(&ClusterView) -> bool) -> LoadResult {
        match found {
            ReadResult::Object { is_doubtful: true, .. } | ReadResult::Absent { is_doubtful: true }
                if self.store.has_unrecorded_loss() || is_only_copy(self.view()) =>
            {
                probe::reach(Probe::DoubtfulReadRefused);
                self.unreadable()
            }
            ReadResult::Object { object, lsn, .. } => {
                LoadResult::Object { object: EncodedObject::from_checked(object), lsn }
            }
            ReadResult::Absent { .. } => LoadResult::Nothing,
            ReadResult::Lost | ReadResult::Unreadable => self.unreadable(),
        }
    }

    /// Starts queued disk lookups for as long as the limit on concurrent device reads allows. Skips those whose
    /// operation has ended, for example at its deadline.
    pub(super) fn begin_gets(&mut self, now: Now, out: &mut Outputs) {
        while let Some(read) = self.device_reads.next_queued(&self.core) {
            let (get, step) = self.store.begin_get(read);
            self.follow(now, get, step, out);
        }
        self.device_reads.drop_obsolete(&self.core);
    }

    /// Handles the result of an [`Output::Read`]: the raw pages, which may be modified in place. Call
    /// [`Shard::end_turn`] after it.
    pub fn read_done(&mut self, now: Now, id: ReadId, pages: io::Result<&mut [u8]>, out: &mut Outputs) {
        let (mut get, began) = self.device_reads.end(now.instant, id);
        self.background.note_operation(DeviceOperation::ColdRead, now.instant - began);
        self.counters.timed_reads += 1;
        self.counters.read_micros += (now.instant.0 - began.0) / 1000;
        if self.disk.condition() == DiskCondition::Stalled {
            // The disk has responded again, so reassess it first. Otherwise the writes that waited for this read would
            // be refused.
            self.look_at_disk(now, out);
        }
        let step = self.store.continue_get(&mut get, pages);
        self.follow(now, get, step, out);
    }

    fn follow(&mut self, now: Now, get: ColdGet, step: ColdStep, out: &mut Outputs) {
        let ticket = Ticket::from_u64(get.read.tag);
        match step {
            ColdStep::Read(pages) => {
                if self.core.is_repair_load(ticket) {
                    self.background.note_repair_read(pages.bytes as u64);
                }
                out.push(Output::Read { id: self.device_reads.begin(now.instant, get), pages });
            }
            ColdStep::Done(stored) => self.take_cold(now, get.read, Ok(stored), out),
            ColdStep::Slow if self.store_thread.has_ended() => self.fail_load(now, ticket, out),
            ColdStep::Slow => {
                probe::reach(Probe::GetNeedsStoreThread);
                self.cold_reads.ask(get.read);
            }
        }
    }

    pub(super) fn take_cold(&mut self, now: Now, read: ColdRead, found: ColdFound, out: &mut Outputs) {
        let key = || ObjectKey::from_routed(read.routed.clone());
        let found = match self.store.loaded(read.token, &read.routed, found) {
            found @ (ReadResult::Object { .. } | ReadResult::Absent { .. } | ReadResult::Unreadable) => {
                self.judge_read(found, |view| key().is_none_or(|key| is_only_copy(view, &key)))
            }
            ReadResult::Lost => {
                self.meet_damage(now, vec![self.store.wound_of_object(read.token)], key().into_iter().collect(), out);
                self.counters.lookup_failures += 1;
                if self.store.has_unrecorded_loss() { LoadResult::Unreadable } else { LoadResult::Lost }
            }
        };
        self.handle(now, Event::Loaded { ticket: Ticket::from_u64(read.tag), found }, out);
    }

    /// Fails a load that needs the store thread, which has ended.
    pub(super) fn fail_load(&mut self, now: Now, ticket: Ticket, out: &mut Outputs) {
        let found = self.unreadable();
        self.handle(now, Event::Loaded { ticket, found }, out);
    }

    fn unreadable(&mut self) -> LoadResult {
        self.counters.lookup_failures += 1;
        LoadResult::Unreadable
    }
}

/// Scans.
impl Shard {
    /// Scans token ranges of the store. The scan runs immediately if all data in the ranges is in memory, and on the
    /// store thread otherwise.
    pub(super) fn scan(&mut self, scan: Scan) {
        match self.store.scan_in_memory(scan) {
            Ok(scanned) => self.follow_ups.push_back(page_of(scanned, self.store.wounds())),
            Err(scan) => self.cold_reads.scan(scan),
        }
    }

    /// Handles a page of scan results from the store thread. Unreadable objects are recorded as wounds.
    pub(super) fn take_scanned(&mut self, now: Now, scanned: Scanned, out: &mut Outputs) {
        let mut scanned = self.store.scanned(scanned);
        // A reported block stays until all wounds of the shard are repaired. If each scan opened its wound again, two
        // virtual nodes could keep each other wounded for ever.
        let is_news = |wound: &&Wound| scanned.has_failed || wound.from == wound.to;
        let wounds: Vec<Wound> = scanned.wounds.iter().filter(is_news).cloned().collect();
        if !wounds.is_empty() {
            let keys = core::mem::take(&mut scanned.unreadable).into_iter();
            let keys = keys.filter_map(|(_, routed)| ObjectKey::from_routed(routed)).collect();
            self.meet_damage(now, wounds, keys, out);
        }
        let page = page_of(scanned, self.store.wounds());
        self.handle(now, page, out);
    }
}

/// Damage.
impl Shard {
    /// Marks ranges of stored data as lost, so that the core repairs them from the other replicas. The marks are made
    /// durable shortly afterwards.
    pub fn add_wounds(&mut self, now: Now, wounds: Vec<Wound>, out: &mut Outputs) {
        let ranges = ranges_of(wounds.iter());
        self.store.add_wounds(wounds);
        notify_loss(self.index, ranges.len(), &self.store, &mut self.core);
        self.handle(now, Event::Wounded { ranges }, out);
    }

    /// Handles the damage and the failed self-checks that the store reports.
    pub(super) fn take_findings(&mut self, now: Now, findings: &Findings, out: &mut Outputs) {
        if self.store.take_findings(findings) {
            notify_loss(self.index, findings.wounds.len(), &self.store, &mut self.core);
            self.handle(now, Event::Wounded { ranges: ranges_of(findings.wounds.iter()) }, out);
        }
        for failed in &findings.failed_checks {
            self.on_check_failed(now, failed.check, failed.tokens, out);
        }
    }

    /// Handles corruption found while reading the store. Ranges already known to be damaged are not recorded again.
    fn meet_damage(&mut self, now: Now, mut wounds: Vec<Wound>, keys: Vec<ObjectKey>, out: &mut Outputs) {
        probe::reach(Probe::DamageMet);
        wounds.iter_mut().for_each(|wound| wound.found_at_unix = now.wall.millis() / 1000);
        let ranges = ranges_of(wounds.iter());
        if self.store.meet_damage(wounds) {
            notify_loss(self.index, ranges.len(), &self.store, &mut self.core);
        }
        self.handle(now, Event::Damaged { ranges, keys }, out);
    }
}
