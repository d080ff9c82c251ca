//! Model test of each engine against a `BTreeMap`.
//!
//! A restart without a flush models a process crash: the records after `durable_upto` are written again, as recovery
//! replays them from the log.

use bytes::Bytes;
use proptest::prelude::*;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::sorted_store::{split_stored_key, stored_key};
use rondo_storage::testing::table_of;
use rondo_storage::{Engine, Lsn, PageLimits, SortedEntry, SortedStore, write_checkpoint};
use std::collections::BTreeMap;

use crate::engines::{FILTER_BYTES, Home, all_entries, large};

#[derive(Clone, Debug)]
enum Step {
    /// Put these keys, each with an object of the given size, or as a removal.
    Put(Vec<(u8, Option<usize>)>),
    Get(u8),
    Scan {
        from: u8,
        to: u8,
        entries_max: usize,
        bytes_max: usize,
    },
    Flush,
    Restart {
        is_clean: bool,
    },
}

fn bytes() -> impl Strategy<Value = usize> {
    prop_oneof![
        4 => 0..200usize,
        4 => 900..1100usize,
        2 => 4000..4200usize,
        2 => 4200..70_000usize,
        1 => Just(1 << 20),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let apply = prop::collection::vec((any::<u8>(), prop::option::weighted(0.8, bytes())), 1..12).prop_map(Step::Put);
    let scan = (any::<u8>(), any::<u8>(), 1..20usize, 1..20_000usize)
        .prop_map(|(from, to, entries_max, bytes_max)| Step::Scan { from, to, entries_max, bytes_max });
    let step = prop_oneof![
        5 => apply,
        3 => any::<u8>().prop_map(Step::Get),
        2 => scan,
        3 => Just(Step::Flush),
        1 => any::<bool>().prop_map(|is_clean| Step::Restart { is_clean }),
    ];
    prop::collection::vec(step, 1..40)
}

/// Three keys share each token, and the tokens span the ring.
fn key(of: u8) -> (Token, String) {
    let of = u128::from(of % 60);
    (Token(((of / 3) << 123) | (of / 3)), format!("key-{}", of % 3))
}

struct World {
    home: Home,
    store: Box<dyn SortedStore>,
    model: BTreeMap<Vec<u8>, (Lsn, Option<Bytes>)>,
    /// Everything since the last flush, as the log has it.
    log: Vec<(Lsn, u8, Option<Bytes>)>,
    lsn: Lsn,
    flushed: Lsn,
}

impl World {
    fn new(home: Home) -> World {
        let store = home.open();
        World { home, store, model: BTreeMap::new(), log: Vec::new(), lsn: Lsn(0), flushed: Lsn(0) }
    }

    fn put(&mut self, pairs: &[(u8, Option<usize>)]) {
        for (of, bytes) in pairs {
            self.lsn = self.lsn.next();
            let object = bytes.map(|bytes| Bytes::from(large(self.lsn.0 as u8, bytes)));
            let (token, routed) = key(*of);
            self.model.insert(stored_key(token, routed.as_bytes()), (self.lsn, object.clone()));
            self.log.push((self.lsn, *of, object));
        }
    }

    fn flush(&mut self) {
        let keys: Vec<(Token, String)> = self.log.iter().map(|(_, of, _)| key(*of)).collect();
        let entries = self.log.iter().zip(&keys).map(|((lsn, _, object), (token, routed))| SortedEntry {
            token: *token,
            routed: routed.as_bytes(),
            object: object.as_ref(),
            lsn: *lsn,
        });
        write_checkpoint(&mut *self.store, &table_of(entries, self.lsn)).expect("written");
        self.flushed = self.lsn;
        self.log.clear();
    }

    fn restart(&mut self) {
        // Close the store before reopening it: a restart never has two stores in one directory.
        self.store = Box::new(rondo_storage::MemorySortedStore::new());
        self.store = self.home.open();
        let upto = self.store.durable_upto().expect("a note");
        assert_eq!(upto, self.flushed, "{}", self.home.engine);
    }

    fn check_get(&self, of: u8) {
        let (token, routed) = key(of);
        let found = self.store.get(token, routed.as_bytes()).expect("readable");
        let expected = self.model.get(&stored_key(token, routed.as_bytes()));
        let expected = expected.filter(|(_, object)| object.is_some());
        let found = found.map(|stored| (stored.lsn, Some(stored.object)));
        assert!(found.as_ref() == expected, "{}: {routed} of {token:x}", self.home.engine);
    }

    fn check_scan(&self, from: u8, to: u8, limits: PageLimits) {
        let (token_first, token_last) = (key(from).0, key(to).0);
        let mut at = token_first;
        let expected = self.model.range(stored_key(at, b"")..);
        let expected =
            expected.take_while(|(key, _)| split_stored_key(key).is_some_and(|(token, _)| token <= token_last));
        // A removed key may be absent, or have an entry without an object.
        let mut expected = expected.filter(|(_, (_, object))| object.is_some());
        loop {
            let page = self.store.scan(TokenRange { first: at, last: token_last }, limits, true).expect("scanned");
            assert!(page.unreadable.is_empty() && page.gaps.is_empty());
            for entry in page.entries.iter().filter(|entry| entry.object.is_some()) {
                let (expected_key, (lsn, object)) = expected.next().expect("no more than was put");
                assert_eq!(&stored_key(entry.token, &entry.routed), expected_key);
                assert!(entry.lsn == *lsn && entry.object == *object);
            }
            let Some(next) = page.next else { break };
            at = next;
        }
        assert!(expected.next().is_none(), "{}: a scan ended early", self.home.engine);
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Put(ref pairs) => self.put(pairs),
            Step::Get(of) => {
                self.flush();
                self.check_get(of);
            }
            Step::Scan { from, to, entries_max, bytes_max } => {
                self.flush();
                self.check_scan(from, to, PageLimits { entries_max, bytes_max });
            }
            Step::Flush => self.flush(),
            Step::Restart { is_clean } => {
                if is_clean {
                    self.flush();
                }
                self.restart();
            }
        }
    }
}

fn check(home: Home, steps: &[Step]) {
    let mut world = World::new(home);
    for step in steps {
        world.step(step);
    }
    world.flush();
    world.restart();
    let found = all_entries(&*world.store).into_iter().filter(|entry| entry.object.is_some());
    world.model.retain(|_, (_, object)| object.is_some());
    let found: BTreeMap<Vec<u8>, (Lsn, Option<Bytes>)> =
        found.map(|entry| (stored_key(entry.token, &entry.routed), (entry.lsn, entry.object))).collect();
    assert!(found == world.model, "{}: the whole store differs", world.home.engine);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn filters_find_what_a_map_holds(steps in steps()) {
        check(Home::with_filters(FILTER_BYTES), &steps);
    }

    /// The filters exceed their memory limit during the test.
    #[test]
    fn filters_and_then_an_index_find_what_a_map_holds(steps in steps()) {
        check(Home::with_filters(2048), &steps);
    }

    #[test]
    fn sled_holds_what_a_map_holds(steps in steps()) {
        check(Home::new(Engine::Sled), &steps);
    }

    #[test]
    fn lsm_holds_what_a_map_holds(steps in steps()) {
        check(Home::new(Engine::Lsm), &steps);
    }

    #[cfg(feature = "rocksdb")]
    #[test]
    fn rocksdb_holds_what_a_map_holds(steps in steps()) {
        check(Home::new(Engine::RocksDb), &steps);
    }
}
