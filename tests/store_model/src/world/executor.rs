//! The executor's part: the requests of clients, the store thread's answers, and the timer.

use core::sync::atomic::Ordering;
use std::sync::Arc;

use rondo_storage::bulk::RangeExport;
use rondo_storage::{
    CacheProbe, ColdFound, ColdGet, ColdRead, ColdStep, Findings, LogRecord, Lsn, ReadResult, Scan, Scanned,
    SortedStore, StoreAnswer, StoreJob, StoreRequest, run_ready,
};

use super::World;
use super::life::note_wound;
use super::observer::{export_of, scan_of};
use crate::history::{ScanKind, VNODES};
use crate::model::{Key, Value};
use crate::play::note;

/// The requests of clients and peers.
impl World {
    pub(super) fn write(&mut self, key: usize, value: Value) {
        let (Key { token, routed, .. }, lsn) = (&self.model.keys[key], self.life.store.last_lsn().next());
        note!("key {key} is {value:?} at {lsn}");
        let record = match self.model.object_of(value) {
            Some(object) => LogRecord::Object { token: *token, routed, object },
            None => LogRecord::Removed { token: *token, routed },
        };
        self.life.store.append(lsn, record);
        self.model.write(lsn, key, value);
    }

    pub(super) fn write_for_client(&mut self, key: usize, of_version: fn(u64) -> Value) {
        let (key, value) = (key % self.model.keys.len(), of_version(self.model.next_version()));
        let is_refused = self.site.is_full && matches!(value, Value::Live(_)) || self.life.store.is_overloaded();
        if !is_refused && !self.is_dropped(key) {
            self.write(key, value);
        }
    }

    pub(super) fn get(&mut self, key: usize) {
        let key = key % self.model.keys.len();
        let (Key { token, routed, .. }, store) = (&self.model.keys[key], &mut self.life.store);
        match store.lookup(*token, routed) {
            Some(result) => self.check("get", key, self.seen(key, &result)),
            None => {
                let (get, step) = store.begin_get(ColdRead { tag: key as u64, token: *token, routed: routed.clone() });
                self.follow(get, step);
            }
        }
    }

    fn follow(&mut self, get: ColdGet, step: ColdStep) {
        match step {
            ColdStep::Read(pages) => self.life.queues.gets.push((get, pages)),
            ColdStep::Done(found) => self.end_get(&get.read, Ok(found)),
            ColdStep::Slow => self.ask(StoreRequest::Get(vec![get.read])),
        }
    }

    pub(super) fn end_device_read(&mut self, choice: usize) {
        let Some(index) = choice.checked_rem(self.life.queues.gets.len()) else { return };
        let (mut get, pages) = self.life.queues.gets.remove(index);
        let step = match pages.perform() {
            Ok(mut pages) => self.life.store.continue_get(&mut get, Ok(&mut pages)),
            Err(error) => self.life.store.continue_get(&mut get, Err(error)),
        };
        self.follow(get, step);
    }

    fn end_get(&mut self, read: &ColdRead, found: ColdFound) {
        let (key, result) = (read.tag as usize, self.life.store.loaded(read.token, &read.routed, found));
        let seen = self.seen(key, &result);
        note!("a get of key {key} ends with {seen:?}");
        if result == ReadResult::Lost {
            self.meet_damage(vec![self.life.store.wound_of_object(read.token)]);
        }
        self.check("cold get", key, seen);
    }

    pub(super) fn scan(&mut self, kind: ScanKind, vnode: u8, entries_max: u8) {
        let scan = scan_of(kind, self.model.vnodes(vnode % VNODES, VNODES - 1), self.model.committed);
        self.begin_scan(Scan { entries_max: entries_max.into(), ..scan });
    }

    pub(super) fn begin_scan(&mut self, scan: Scan) {
        match self.life.store.scan_in_memory(scan) {
            Ok(page) => self.end_scan(&page),
            Err(scan) => self.ask(StoreRequest::Scan(scan)),
        }
    }

    fn end_scan(&mut self, page: &Scanned) {
        if !page.wounds.is_empty() {
            self.meet_damage(page.wounds.clone());
        }
        self.check_page(page);
        self.continue_repair(page);
    }

    pub(super) fn export(&mut self, vnode: u8, is_small: bool, is_paged: bool) {
        let (vnode, store) = (vnode % VNODES, &self.life.store);
        let range = self.model.vnodes(vnode, vnode);
        self.ask(StoreRequest::Export(RangeExport {
            tag: u64::from(vnode) * 2 + u64::from(is_small),
            bytes_max: if is_paged { 1 } else { usize::MAX },
            replaced: store.tokens_in_memory(range),
            checkpoint: store.checkpointed_lsn(),
            ..export_of(range, is_small)
        }));
    }

    /// Compares the whole cache with the runs, as a scrub does.
    pub(super) fn probe_cache(&mut self) {
        let mut keys: Vec<_> = (0..).map_while(|segment| self.life.store.cached_keys(segment)).flatten().collect();
        keys.sort_unstable();
        self.ask(StoreRequest::Digests(CacheProbe::new(keys).0));
    }
}

/// The requests to the store thread.
impl World {
    pub(super) fn ask(&mut self, request: StoreRequest) {
        self.life.queues.requests.push_back(request);
    }

    fn run_job(&mut self, job: impl FnOnce(&mut dyn SortedStore) + Send + 'static) {
        self.ask(StoreRequest::Run(StoreJob::new(job)));
    }

    /// Jobs stay in their order, because the driver has one queue for them.
    pub(super) fn swap_last_requests(&mut self) {
        let requests = &mut self.life.queues.requests;
        if let [.., before, last] = requests.make_contiguous()
            && !matches!((&before, &last), (StoreRequest::Run(_), StoreRequest::Run(_)))
        {
            core::mem::swap(before, last);
        }
    }

    pub(super) fn freeze(&mut self) {
        if let Some(table) = self.life.store.freeze() {
            note!("a checkpoint up to {} begins", table.last_lsn());
            self.ask(StoreRequest::Checkpoint(table));
        }
    }

    pub(super) fn end_turn(&mut self) {
        if let Some(change) = self.life.store.take_change() {
            note!("the store thread gets the {change:?}");
            self.ask(StoreRequest::Ingest(change));
        }
        self.life.store.take_removal().into_iter().for_each(|removal| self.ask(removal));
        if self.life.store.checkpoint_due() {
            self.freeze();
        }
    }

    pub(super) fn set_horizon(&mut self, horizon: u64) {
        (self.site.horizon, self.model.purged_upto) = (horizon, self.model.purged_upto.max(horizon));
        let applied = Arc::clone(&self.life.applied_horizon);
        self.run_job(move |store| {
            store.set_horizon(horizon);
            applied.store(horizon, Ordering::Relaxed);
        });
    }

    pub(super) fn toggle_compression(&mut self) {
        self.site.compresses = self.site.setup.compresses && !self.site.compresses;
        let settings = self.site.compression();
        self.run_job(move |store| store.set_compression(settings));
    }

    /// `None` ends a full disk.
    pub(super) fn set_free_bytes(&mut self, bytes: Option<usize>) {
        let is_full = bytes.is_some();
        self.site.home.device().set_free_bytes(bytes);
        if core::mem::replace(&mut self.site.is_full, is_full) != is_full {
            self.run_job(move |store| store.set_full(is_full));
            // The driver goes on after an error of either.
            let writer = &mut self.life.writer;
            drop(if is_full { run_ready(writer.give_room(false)) } else { run_ready(writer.refill_reserve()) });
        }
    }

    pub(super) fn tick(&mut self) {
        let life = &mut *self.life;
        life.store.resize_cache(usize::MAX);
        if life.writer.ending_segment().is_some() && life.queues.housekeeping.is_none() && !self.site.is_full {
            // Without a spare, the writer creates its next segment.
            drop(run_ready(life.housekeeper.prepare_spare()));
        }
        if life.store.is_filter_outdated() && !core::mem::replace(&mut life.queues.awaits_filter, true) {
            self.ask(StoreRequest::Filter);
        }
        if self.life.queues.requests.is_empty() {
            self.life.store.sample_hit().into_iter().for_each(|probe| self.ask(StoreRequest::Digests(probe)));
            self.run_job(|store| drop(store.catalogue().map(|catalogue| catalogue.step(0, None))));
        }
        if self.site.is_full && self.life.store.would_free_room() {
            self.freeze();
        }
        self.end_repair();
        self.continue_keyspace_drop();
    }
}

/// The answers of the store thread.
impl World {
    pub(super) fn take_answer(&mut self) {
        let life = &mut *self.life;
        let Some(answer) = life.queues.answers.pop_front() else { return };
        match answer {
            StoreAnswer::Got(answers) => answers.into_iter().for_each(|(read, found)| self.end_get(&read, found)),
            StoreAnswer::Filter(filter) => {
                life.queues.awaits_filter = false;
                life.store.take_filter(filter);
            }
            StoreAnswer::Scanned(page) => self.end_scan(&self.life.store.scanned(page)),
            StoreAnswer::Exported(page) => self.check_exported_page(&page),
            StoreAnswer::Ingested { is_whole } => self.end_change(is_whole),
            StoreAnswer::Applied(table) => {
                note!("the executor hears of the run up to {}", table.last_lsn());
                life.written_upto = Lsn::max(life.written_upto, table.last_lsn());
                life.store.checkpoint_written();
            }
            StoreAnswer::Found(findings) => self.take_findings(&findings),
            StoreAnswer::Digests(probe, stored) => self.take_findings(&self.life.store.compare_cache(probe, &stored)),
            StoreAnswer::UnreadableRemoved { report } => {
                let have_ended = life.store.unreadable_removed(report);
                note!("the unreadable blocks are removed; the wounds end: {have_ended}");
            }
            StoreAnswer::Failed(what) => panic!("the store thread has ended: {what}"),
            StoreAnswer::Down(_) | StoreAnswer::Up | StoreAnswer::Stopped => {}
        }
    }

    fn take_findings(&mut self, findings: &Findings) {
        assert!(findings.failed_checks.is_empty(), "a self-check fails: {:?}", findings.failed_checks);
        if self.life.store.take_findings(findings) {
            findings.wounds.iter().for_each(note_wound);
            self.life.repair.wound(findings.wounds.iter());
        }
    }
}
