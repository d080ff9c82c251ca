//! A write that overlaps the first use of a client's cache does not leave the old value in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use loom::sync::atomic::{AtomicBool, Ordering};
use loom::sync::{Mutex, MutexGuard};

use crate::support::{lock, spawn};

type Name = u8;

#[derive(Default, Debug)]
struct Shelves {
    values: BTreeMap<Name, &'static str>,
    /// The reads in progress whose results may be cached.
    asked: BTreeMap<Name, ()>,
}

impl Shelves {
    fn take(&mut self, name: &Name) {
        self.values.remove(name);
    }
}

#[derive(Default, Debug)]
struct WatchedCache;

impl WatchedCache {
    fn forget(&self, _: &[Name]) {}
}

product!("client/src/cache.rs", "struct Cache {");
product!("client/src/cache.rs", "struct Forgetting");
product!("client/src/cache.rs", "impl Drop for Forgetting");

impl Cache {
    product!("client/src/cache.rs", "fn begin_use", "fn writing");

    fn lock(&self) -> MutexGuard<'_, Shelves> {
        lock(&self.slices)
    }
}

fn model() {
    let shared = Arc::new((Cache::default(), Mutex::new("old")));
    let get = spawn(&shared, |shared| {
        let (cache, node) = &**shared;
        cache.begin_use();
        cache.lock().asked.insert(1, ());
        let value = *lock(node);
        let mut shelves = cache.lock();
        if shelves.asked.remove(&1).is_some() {
            shelves.values.insert(1, value);
        }
    });
    let put = spawn(&shared, |shared| {
        let (cache, node) = &**shared;
        let _writing = cache.writing(vec![1]);
        *lock(node) = "new";
    });
    get.join();
    put.join();
    assert_ne!(shared.0.lock().values.get(&1), Some(&"old"), "the cache is stale");
}

planted!(
    "flag_is_read_before_the_write",
    "the cache is stale",
    "Forgetting(self, names)",
    "Forgetting(self, if self.is_used.load(Ordering::SeqCst) { names } else { Vec::new() })",
);
