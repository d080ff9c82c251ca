//! Tests of `StoreWorker`, with a store that fails on demand. There is no thread and no clock: `Play` drives the worker
//! in a loop, as the simulator does.

use crate::support::{begin_fill, drop_range};
use bytes::Bytes;
use core::time::Duration;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::{BulkChange, RangeExport};
use rondo_storage::limits::{CHECKPOINT_AGAIN_MAX, COLD_BYTES_WANTED};
use rondo_storage::sorted_store::{FlushTask, ScanPage, StoreSizes};
use rondo_storage::testing::import_of;
use rondo_storage::testing::table_of;
use rondo_storage::{
    ColdFound, ColdRead, FrozenMemtable, LogRecord, Lsn, MemorySortedStore, PageLimits, Scan, ShardStore, SortedEntry,
    SortedStore, SortedStoreError, StoreAnswer, StoreJob, StoreLimits, StoreRequest, StoreWorker, Stored,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The most turns to wait for an answer.
const TURNS_MAX: usize = 10_000;

fn read(token: Token) -> ColdRead {
    ColdRead { tag: token.0 as u64, token, routed: Bytes::from_static(b"k") }
}

fn frozen(keys: u64) -> Arc<FrozenMemtable> {
    let mut store = ShardStore::new(StoreLimits::default(), 8, Lsn(0), 0, true);
    for key in 1..=keys {
        let object = Bytes::from(vec![key as u8; 100]);
        store.append(Lsn(key), LogRecord::Object { token: Token(u128::from(key)), routed: b"k", object });
    }
    store.committed(Lsn(keys));
    store.freeze().expect("all durable")
}

/// An in-memory store whose checkpoints fail on demand.
struct Moody {
    inner: MemorySortedStore,
    fails: Arc<AtomicBool>,
}

impl SortedStore for Moody {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        self.inner.get(token, routed)
    }
    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        self.inner.scan(tokens, limits, whole)
    }
    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        if self.fails.load(Ordering::SeqCst) {
            return Box::new(|| Err(SortedStoreError::Failed("it was told to".to_owned())));
        }
        self.inner.checkpoint(table)
    }
    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.inner.scan_since(tokens, limits, whole, since)
    }
    fn export(
        &self,
        export: &rondo_storage::bulk::RangeExport,
    ) -> Result<rondo_storage::bulk::ExportedPage, SortedStoreError> {
        self.inner.export(export)
    }
    fn import(&mut self, import: rondo_storage::bulk::Import) -> FlushTask {
        self.inner.import(import)
    }
    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        self.inner.drop_ranges(ranges)
    }
    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        self.inner.durable_upto()
    }
    fn sizes(&self) -> StoreSizes {
        self.inner.sizes()
    }
}

/// Test harness: a worker on a `Moody` store, with a simulated clock and a switch for failures.
struct Play {
    worker: StoreWorker,
    now: Duration,
    fails: Arc<AtomicBool>,
    /// While set, flush tasks do not complete.
    holds_tasks: bool,
    task: Option<FlushTask>,
}

impl Play {
    fn new() -> Play {
        let fails = Arc::new(AtomicBool::new(false));
        let store = Moody { inner: MemorySortedStore::new(), fails: fails.clone() };
        Play { worker: StoreWorker::new(Box::new(store)), now: Duration::ZERO, fails, holds_tasks: false, task: None }
    }

    /// Completes the pending task, or advances the clock and performs the next step.
    fn turn(&mut self) {
        self.task = self.task.take().or_else(|| self.worker.take_task());
        if let Some(task) = self.task.take_if(|_| !self.holds_tasks) {
            self.worker.task_done(task(), self.now);
        } else if let Some(wait) = self.worker.next_step(self.now) {
            self.now += wait;
            self.worker.step(self.now);
        }
    }

    fn next(&mut self) -> StoreAnswer {
        for _ in 0..TURNS_MAX {
            if let Some(answer) = self.worker.take_answer() {
                return answer;
            }
            self.turn();
        }
        panic!("no answer");
    }

    /// Reads `token` through the worker.
    fn read(&mut self, token: Token) -> ColdFound {
        self.worker.ask(StoreRequest::Get(vec![read(token)]));
        match self.next() {
            StoreAnswer::Got(mut answers) => answers.remove(0).1,
            other => panic!("no read: {other:?}"),
        }
    }

    fn down(&mut self) {
        let answer = self.next();
        assert!(matches!(answer, StoreAnswer::Down(_)), "not down: {answer:?}");
    }

    fn applied(&mut self) {
        match self.next() {
            StoreAnswer::Applied(table) => assert_eq!(table.last_lsn(), Lsn(500)),
            other => panic!("not applied: {other:?}"),
        }
    }

    fn up(&mut self) {
        let answer = self.next();
        assert!(matches!(answer, StoreAnswer::Up), "not up: {answer:?}");
    }

    fn stop(mut self) {
        self.worker.ask(StoreRequest::Stop);
        let answer = self.next();
        assert!(matches!(answer, StoreAnswer::Stopped), "not stopped: {answer:?}");
        assert_eq!(self.worker.next_step(self.now), None);
    }
}

#[test]
fn a_range_is_not_dropped_after_a_checkpoint_with_later_records() {
    let mut play = Play::new();
    play.worker.ask(StoreRequest::Checkpoint(frozen(3)));
    assert!(matches!(play.next(), StoreAnswer::Applied(_)));
    for (upto, is_dropped) in [(Lsn(2), false), (Lsn(3), true)] {
        play.worker.ask(StoreRequest::Ingest(BulkChange::Drop { ranges: vec![TokenRange::new(2, 9)], upto }));
        assert!(matches!(play.next(), StoreAnswer::Ingested { is_whole } if is_whole == is_dropped));
        assert_eq!([1, 3].map(|token| matches!(play.read(Token(token)), Ok(Some(_)))), [true, !is_dropped]);
    }
    play.stop();
}

#[test]
fn an_export_leaves_out_replaced_keys_and_other_keyspaces() {
    let (mut source, mut receiver) = (Play::new(), Play::new());
    source.worker.ask(StoreRequest::Checkpoint(frozen(3)));
    assert!(matches!(source.next(), StoreAnswer::Applied(_)));
    for (prefix, expected) in [(b"x", [false; 3]), (b"k", [true, false, true])] {
        let export = RangeExport {
            tag: 1,
            range: TokenRange::new(0, 9),
            has_more: false,
            bytes_max: 1000,
            prefixes: vec![prefix.into()],
            replaced: vec![Token(2)],
            checkpoint: Lsn(0),
            keeps_compression: true,
        };
        source.worker.ask(StoreRequest::Export(export));
        let StoreAnswer::Exported(page) = source.next() else { panic!("no page") };
        let import = BulkChange::Import(rondo_storage::testing::import_at(page.records, TokenRange::new(0, 9)));
        receiver.worker.ask(StoreRequest::Ingest(import));
        assert!(matches!(receiver.next(), StoreAnswer::Ingested { is_whole: true }));
        assert_eq!([1, 2, 3].map(|token| matches!(receiver.read(Token(token)), Ok(Some(_)))), expected);
    }
}

#[test]
fn the_cache_forgets_the_range_of_an_import_and_that_of_a_drop() {
    let mut store = ShardStore::new(StoreLimits::default(), 8, Lsn(0), 0, false);
    let (near, far) = (1, u128::MAX - 1);
    let stored = || Some(Stored { object: Bytes::from_static(b"object"), lsn: Lsn(0) });
    for (token, found) in [(near, None), (near + 1, stored()), (far, None), (far + 1, stored())] {
        store.loaded(Token(token), b"k", Ok(found));
    }
    let cached = |store: &mut ShardStore| {
        [near, near + 1, far, far + 1].map(|token| store.in_memory(Token(token), b"k").is_some())
    };
    begin_fill(&mut store, TokenRange::new(0, 9));
    store.end_change();
    assert_eq!(cached(&mut store), [false, false, true, true]);
    drop_range(&mut store, TokenRange::new(far, u128::MAX));
    assert_eq!(cached(&mut store), [false, false, false, false]);
}

#[test]
fn large_objects_are_answered_before_all_of_them_are_in_memory() {
    let mut play = Play::new();
    let object = Bytes::from(vec![7; COLD_BYTES_WANTED / 2]);
    let entries =
        (1..=9).map(|token| SortedEntry { token: Token(token), routed: b"k", object: Some(&object), lsn: Lsn(9) });
    play.worker.ask(StoreRequest::Ingest(BulkChange::Import(import_of(&table_of(entries, Lsn(9))))));
    assert!(matches!(play.next(), StoreAnswer::Ingested { is_whole: true }));
    play.worker.ask(StoreRequest::Get((1..=9).map(Token).map(read).collect()));
    let mut tokens = Vec::new();
    while tokens.len() < 9 {
        let StoreAnswer::Got(answers) = play.next() else { panic!("no read") };
        assert!(answers.len() <= 2);
        tokens.extend(answers.iter().map(|(read, _)| read.token));
    }
    assert!(tokens.into_iter().eq((1..=9).map(Token)), "each once, in order");
    play.stop();
}

#[test]
fn reads_go_on_while_a_flush_takes_its_time_and_a_stop_waits_for_it() {
    let mut play = Play::new();
    play.holds_tasks = true;
    play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
    // The key is found once the checkpoint has begun; the flush stays pending until the test releases it.
    while play.read(Token(500)) == Ok(None) {
        play.turn();
    }
    assert_eq!(play.read(Token(9999)), Ok(None));
    play.worker.ask(StoreRequest::Stop);
    (0..100).for_each(|_| play.turn());
    assert_eq!(play.worker.next_step(play.now), None, "only the flush can bring the next piece");
    play.holds_tasks = false;
    play.applied();
    play.stop();
}

#[test]
fn a_checkpoint_that_fails_is_written_again_until_it_gets_through_and_reads_go_on() {
    let mut play = Play::new();
    play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
    play.applied();
    play.fails.store(true, Ordering::SeqCst);
    play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
    play.down();
    (0..20).for_each(|_| play.turn());
    assert!(matches!(play.read(Token(7)), Ok(Some(_))), "and nothing is said twice");
    assert!(CHECKPOINT_AGAIN_MAX < play.now, "it rests between two tries");
    play.fails.store(false, Ordering::SeqCst);
    play.up();
    play.applied();
    play.stop();
}

#[test]
fn a_stop_does_not_wait_for_a_checkpoint_that_fails() {
    let mut play = Play::new();
    play.fails.store(true, Ordering::SeqCst);
    play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
    play.down();
    play.stop();
}

#[test]
fn a_stop_waits_for_the_jobs_that_were_sent_before_it() {
    for has_failed_checkpoint in [false, true] {
        let mut play = Play::new();
        if has_failed_checkpoint {
            play.fails.store(true, Ordering::SeqCst);
            play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
            play.down();
        }
        let (sender, done) = flume::unbounded();
        for number in 0..2 {
            let sender = sender.clone();
            play.worker.ask(StoreRequest::Run(StoreJob::new(move |_| sender.send(number).expect("it is open"))));
        }
        play.stop();
        assert_eq!(done.try_iter().collect::<Vec<_>>(), [0, 1]);
    }
}

#[test]
fn a_job_that_panics_ends_alone() {
    let mut play = Play::new();
    let (owner, ended) = flume::bounded::<()>(0);
    let work = move |_: &mut dyn SortedStore| panic!("a job that was told to panic, {owner:?}");
    play.worker.ask(StoreRequest::Run(StoreJob::new(work)));
    (0..10).for_each(|_| play.turn());
    assert!(ended.is_disconnected(), "its owner notices");
    assert_eq!(play.read(Token(7)), Ok(None));
    play.stop();
}

fn scan() -> StoreRequest {
    StoreRequest::Scan(Scan {
        tag: 3,
        since: None,
        keyspace: None,
        among: None,
        ranges: vec![TokenRange::new(0, 99)],
        whole: false,
        bytes_max: 1000,
        entries_max: 1000,
    })
}

#[test]
fn pages_wait_for_reads_and_leave_every_other_turn_to_the_checkpoint() {
    let mut play = Play::new();
    play.worker.ask(StoreRequest::Checkpoint(frozen(500)));
    (0..100).for_each(|_| play.worker.ask(scan()));
    play.worker.ask(StoreRequest::Get(vec![read(Token(7))]));
    assert!(matches!(play.next(), StoreAnswer::Got(_)));
    let answers: Vec<_> = (0..101).map(|_| play.next()).collect();
    let applied = answers.iter().position(|answer| matches!(answer, StoreAnswer::Applied(_)));
    assert!(applied.is_some_and(|place| place < 50), "{applied:?}");
    play.stop();
}
