//! Model test of a shard against a map. With any interleaving of writes, removals, partial checkpoints and late
//! answers, a read returns the newest object, and a scan page has the state at the time it was taken.

use bytes::Bytes;
use proptest::prelude::*;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::limits::{EXPORT_MEMTABLE_ENTRIES_MAX, SCAN_MEMTABLE_ENTRIES_MAX};
use rondo_storage::testing::table_of;
use rondo_storage::{
    ColdRead, LogRecord, Lsn, MemorySortedStore, ReadResult, Scan, Scanned, ShardStore, SortedEntry, StoreAnswer,
    StoreLimits, StoreRequest, StoreWorker, WoundCause, write_checkpoint,
};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const LIMITS: StoreLimits = StoreLimits {
    memtable_bytes_max: 8 * 1024,
    cache_bytes_max: 16 * 1024,
    log_bytes_max: 1 << 20,
    pending_bytes_max: 64 * 1024,
};

/// Three keys share a token.
fn token(key: u8) -> Token {
    Token(u128::from(key / 3) * 10)
}

#[derive(Clone, Debug)]
enum Step {
    Put(u8, usize),
    Remove(u8),
    Read(u8),
    /// Requests one page of a token range, with these limits. The answer arrives later.
    Scan {
        from: u8,
        to: u8,
        whole: bool,
        entries_max: usize,
        bytes_max: usize,
    },
    Commit,
    Freeze,
    /// The store worker performs one step.
    Work,
    Hear,
}

fn step() -> impl Strategy<Value = Step> {
    let scan = (0..60u8, 0..60u8, any::<bool>(), 1..12usize, 1..3000usize);
    prop_oneof![
        10 => (0..60u8, 0..900usize).prop_map(|(key, bytes)| Step::Put(key, bytes)),
        3 => (0..60u8).prop_map(Step::Remove),
        8 => (0..60u8).prop_map(Step::Read),
        5 => scan.prop_map(|(one, other, whole, entries_max, bytes_max)| {
            Step::Scan { from: one.min(other), to: one.max(other), whole, entries_max, bytes_max }
        }),
        3 => Just(Step::Commit),
        2 => Just(Step::Freeze),
        12 => Just(Step::Work),
        6 => Just(Step::Hear),
    ]
}

struct Shard {
    store: ShardStore,
    worker: StoreWorker,
    answers: VecDeque<StoreAnswer>,
    model: BTreeMap<(Token, u8), Bytes>,
}

impl Shard {
    fn new() -> Shard {
        let worker = StoreWorker::new(Box::new(MemorySortedStore::new()));
        let store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
        Shard { store, worker, answers: VecDeque::new(), model: BTreeMap::new() }
    }

    fn perform(&mut self, number: usize, step: Step) {
        match step {
            Step::Put(key, bytes) => {
                let object = Bytes::from([&number.to_le_bytes()[..], &vec![key; bytes]].concat());
                let (lsn, object) =
                    (self.store.last_lsn().next(), self.model.entry((token(key), key)).insert_entry(object));
                let record = LogRecord::Object { token: token(key), routed: &[key], object: object.get().clone() };
                self.store.append(lsn, record);
            }
            Step::Remove(key) => {
                let lsn = self.store.last_lsn().next();
                self.store.append(lsn, LogRecord::Removed { token: token(key), routed: &[key] });
                self.model.remove(&(token(key), key));
            }
            Step::Read(key) => match self.store.lookup(token(key), &[key]) {
                Some(delivery) => self.check_read(key, &delivery),
                None => {
                    let routed = Bytes::copy_from_slice(&[key]);
                    self.worker.ask(StoreRequest::Get(vec![ColdRead { tag: 7, token: token(key), routed }]));
                }
            },
            Step::Scan { from, to, whole, entries_max, bytes_max } => {
                let (from, to) = (u128::from(from) * 4, u128::from(to) * 4);
                self.scan(Scan {
                    tag: 7,
                    since: None,
                    keyspace: None,
                    among: None,
                    ranges: vec![TokenRange::new(from, to), TokenRange::new(to + 15, to + 40)],
                    whole,
                    bytes_max,
                    entries_max,
                });
            }
            Step::Commit => self.commit(),
            Step::Freeze => {
                if let Some(table) = self.store.freeze() {
                    self.worker.ask(StoreRequest::Checkpoint(table));
                }
            }
            Step::Work => self.work(),
            Step::Hear => self.hear(),
        }
    }

    fn commit(&mut self) {
        while let Some(batch) = self.store.take_batch() {
            self.store.committed(batch.last_lsn());
        }
    }

    fn scan(&mut self, scan: Scan) {
        match self.store.scan_in_memory(scan) {
            Ok(page) => self.check(&page),
            Err(scan) => self.worker.ask(StoreRequest::Scan(scan)),
        }
    }

    fn work(&mut self) {
        if let Some(task) = self.worker.take_task() {
            self.worker.task_done(task(), Duration::ZERO);
        }
        self.worker.step(Duration::ZERO);
        self.answers.extend(core::iter::from_fn(|| self.worker.take_answer()));
    }

    fn hear(&mut self) {
        match self.answers.pop_front() {
            Some(StoreAnswer::Scanned(page)) => {
                let page = self.store.scanned(page);
                self.check(&page);
            }
            Some(StoreAnswer::Got(answers)) => {
                for (ColdRead { token, routed, .. }, found) in answers {
                    let delivery = self.store.loaded(token, &routed, found);
                    self.check_read(routed[0], &delivery);
                }
            }
            Some(StoreAnswer::Filter(filter)) => self.store.take_filter(filter),
            Some(StoreAnswer::Applied(table)) => self.store.checkpointed(table.last_lsn()),
            Some(other) => panic!("not asked for: {other:?}"),
            None => {}
        }
    }

    fn check_read(&self, key: u8, delivery: &ReadResult) {
        let expected = self.model.get(&(token(key), key));
        match delivery {
            ReadResult::Object { object, .. } => assert_eq!(Some(object), expected),
            ReadResult::Absent { .. } => assert_eq!(None, expected),
            ReadResult::Lost | ReadResult::Unreadable => panic!("nothing is damaged"),
        }
    }

    fn check(&self, page: &Scanned) {
        let Scan { ranges, whole, .. } = &page.scan;
        let is_wanted = |token: Token| ranges.iter().any(|range| range.contains(token));
        let is_covered = |token: Token| is_wanted(token) && page.upto.is_none_or(|upto| token <= upto);
        let expected: Vec<_> = self.model.iter().filter(|((token, _), _)| is_covered(*token)).collect();
        let found: Vec<_> = page.entries.iter().map(|entry| ((entry.token, entry.routed[0]), entry.digest)).collect();
        assert_eq!(found, expected.iter().map(|(key, object)| (**key, Some(xxh3_64(object)))).collect::<Vec<_>>());
        for (entry, (_, object)) in page.entries.iter().zip(expected) {
            assert_eq!(entry.object.as_ref(), whole.then_some(object));
        }
        assert!(page.wounds.is_empty() && page.unreadable.is_empty());
        assert!(page.upto.is_none_or(|upto| ranges[0].first <= upto), "each page brings the end nearer: {page:?}");
    }
}

proptest! {
    #[test]
    fn a_read_and_a_page_have_what_a_map_has_whenever_they_are_answered(steps in prop::collection::vec(step(), 1..500)) {
        let mut shard = Shard::new();
        for (number, step) in steps.into_iter().enumerate() {
            shard.perform(number, step);
            prop_assert!(shard.store.stats().cache_bytes <= LIMITS.cache_bytes_max as u64);
        }
        (0..60).for_each(|key| shard.perform(0, Step::Read(key)));
    }
}

fn written(keys: u8) -> MemorySortedStore {
    let (mut store, object) = (MemorySortedStore::new(), Bytes::from(vec![7; 100]));
    let keys: Vec<[u8; 1]> = (0..keys).map(|key| [key]).collect();
    let entries =
        keys.iter().map(|key| SortedEntry { token: token(key[0]), routed: key, object: Some(&object), lsn: Lsn(5) });
    write_checkpoint(&mut store, &table_of(entries, Lsn(9))).expect("written");
    store
}

fn pages(worker: &mut StoreWorker, mut first: Token, entries_max: usize) -> Vec<Scanned> {
    let mut pages = Vec::new();
    loop {
        let scan = Scan {
            tag: 1,
            since: None,
            keyspace: None,
            among: None,
            ranges: vec![TokenRange { first, last: Token::MAX }],
            whole: false,
            bytes_max: 1 << 20,
            entries_max,
        };
        worker.ask(StoreRequest::Scan(scan));
        (0..2).for_each(|_| worker.step(Duration::ZERO));
        let Some(StoreAnswer::Scanned(page)) = worker.take_answer() else { panic!("no page") };
        let upto = page.upto;
        pages.push(page);
        let Some(upto) = upto else { return pages };
        first = Token(upto.0 + 1);
    }
}

#[test]
fn a_page_never_ends_between_two_keys_of_one_token() {
    let mut worker = StoreWorker::new(Box::new(written(9)));
    for (entries_max, expected) in [(1, vec![3, 3, 3]), (3, vec![3, 3, 3]), (4, vec![6, 3]), (100, vec![9])] {
        let found: Vec<_> = pages(&mut worker, Token(0), entries_max).iter().map(|page| page.entries.len()).collect();
        assert_eq!(found, expected, "pages of {entries_max}");
    }
}

#[test]
fn a_small_page_passes_many_empty_ranges() {
    let mut worker = StoreWorker::new(Box::new(MemorySortedStore::new()));
    let ranges = (0..10).map(|token| TokenRange::single(Token(2 * token))).collect();
    let scan = Scan {
        tag: 1,
        since: None,
        keyspace: None,
        among: None,
        ranges,
        whole: false,
        bytes_max: 1 << 20,
        entries_max: 5,
    };
    worker.ask(StoreRequest::Scan(scan));
    (0..2).for_each(|_| worker.step(Duration::ZERO));
    assert!(matches!(worker.take_answer(), Some(StoreAnswer::Scanned(Scanned { upto: None, .. }))));
}

#[test]
fn a_damaged_object_is_a_wound_until_its_key_is_written_again() {
    let mut sorted = written(9);
    assert!(sorted.damage(token(4), &[4]) && sorted.damage(token(5), &[5]));
    let mut worker = StoreWorker::new(Box::new(sorted));
    let mut store = ShardStore::new(LIMITS, 8, Lsn(9), 0, false);
    let mut look = |store: &ShardStore| {
        let page = store.scanned(pages(&mut worker, Token(0), 100).remove(0));
        let wounds: Vec<_> = page.wounds.iter().map(|wound| (wound.from, wound.to, wound.upto, wound.cause)).collect();
        (page.entries.len(), page.unreadable.len(), wounds)
    };
    let wound = (token(4), token(4), Lsn(9), WoundCause::StoreRot);
    assert_eq!(look(&store), (7, 2, vec![wound, wound]));
    store.append(Lsn(10), LogRecord::Object { token: token(4), routed: &[4], object: Bytes::from_static(b"again") });
    assert_eq!(look(&store), (8, 1, vec![wound]));
    store.append(Lsn(11), LogRecord::Object { token: token(5), routed: &[5], object: Bytes::from_static(b"again") });
    assert_eq!(look(&store), (9, 0, vec![]));
}

#[test]
fn pages_through_a_large_memtable_are_short_and_omit_nothing() {
    const KEYS: u32 = 50_000;
    let limits =
        StoreLimits { memtable_bytes_max: 1 << 30, log_bytes_max: 1 << 30, pending_bytes_max: 1 << 30, ..LIMITS };
    let mut store = ShardStore::new(limits, 8, Lsn(0), 0, true);
    for number in 1..=KEYS {
        let routed = &number.to_le_bytes();
        let record = LogRecord::Object { token: Token::of_routed(routed), routed, object: Bytes::from_static(b"v") };
        store.append(Lsn(number.into()), record);
    }
    for recent in [KEYS, 100] {
        let (mut found, mut pages, mut next) = (0, 0, Some(Token::MIN));
        while let Some(first) = next {
            let (ranges, since) = (vec![TokenRange { first, last: Token::MAX }], Some(Lsn((KEYS - recent).into())));
            let (keyspace, among) = (None, None);
            let scan =
                Scan { tag: 1, ranges, whole: false, since, keyspace, among, bytes_max: 1 << 20, entries_max: 512 };
            let page = store.scan_in_memory(scan).expect("nothing is on disk");
            (found, pages, next) = (found + page.entries.len(), pages + 1, page.upto.map(|upto| Token(upto.0 + 1)));
        }
        assert_eq!(found, recent as usize);
        assert!(KEYS as usize / SCAN_MEMTABLE_ENTRIES_MAX <= pages, "{pages} pages have visited all entries");
    }
    let listed = store.tokens_in_memory(store.exported_part(TokenRange::ALL)).len();
    assert!((EXPORT_MEMTABLE_ENTRIES_MAX..2 * EXPORT_MEMTABLE_ENTRIES_MAX).contains(&listed), "{listed}");
}
