//! Client-side cache of recent get results.
//!
//! Only gets that set [`Options::max_staleness`](crate::Options::max_staleness) use the cache, and only for entries
//! younger than that limit. Writing a key through this client invalidates its entry.
//!
//! The cache holds one result per key, together with the consistency level at which it was read. It never reads a
//! clock: callers pass in the time.

use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_wire::message::request::{Level, QuorumKind};
use tokio::sync::watch;

use crate::limits::{CACHE_BYTES_MAX, CACHE_ENTRIES_MAX, CACHE_ENTRY_BYTES};
use crate::options::Options;
use crate::outcome::{Context, Get};
use crate::watch::cached::table::WatchedCache;

/// Size limits of the client's cache of get results.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheBounds {
    /// Maximum number of cached keys.
    pub entries: usize,
    /// Maximum total size of keys, contexts and values, in bytes. Each entry counts 200 bytes of overhead.
    pub bytes: usize,
}

impl Default for CacheBounds {
    /// Returns the default limits: 10,000 keys and 64 MiB.
    fn default() -> CacheBounds {
        CacheBounds { entries: CACHE_ENTRIES_MAX, bytes: CACHE_BYTES_MAX }
    }
}

/// The key of a cache entry: the keyspace name and the key.
pub(crate) type Name = (Bytes, Bytes);

/// How consistent a read is: its consistency level, and whether its quorum is strict or sloppy.
type Strength = (Level, QuorumKind);

/// The cache that a client and its clones share.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    /// Whether any get has used the cache yet. Until then the cache is empty, so writes need not lock it to invalidate
    /// entries.
    is_used: AtomicBool,
    slices: Mutex<Shelves>,
    pub(crate) watched: WatchedCache,
}

/// An approximate LRU cache with two generations. New and accessed entries go into the `new` generation. When `new` is
/// full, the entries of `old` are evicted and `new` takes its place.
#[derive(Debug, Default)]
struct Shelves {
    bounds: CacheBounds,
    new: CacheSlice,
    old: CacheSlice,
    /// The reads in flight after a cache miss, by key. Concurrent readers of a key can share such a read.
    asked: AHashMap<Name, Asked>,
    /// The sequence number of the latest get that missed the cache.
    number: u64,
}

#[derive(Debug, Default)]
struct CacheSlice {
    entries: AHashMap<Name, Entry>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    strength: Strength,
    /// The time at which the request for this result was sent. The entry's age is measured from this time.
    asked_at: Duration,
    /// When the first of the cached values expires (TTL). The entry is invalid from then on.
    expires_at: Duration,
    get: Get,
}

#[derive(Debug)]
struct Asked {
    strength: Strength,
    asked_at: Duration,
    number: u64,
    answer: watch::Receiver<Option<Get>>,
}

/// The result of a cache lookup.
#[derive(Debug)]
pub(crate) enum CacheLookup<'a> {
    /// A hit: the cached result is recent enough.
    Answer(Get),
    /// Another caller is already reading this key, and its request is recent enough to share. Its result arrives on
    /// this channel. If the channel closes without a result, this caller must read the key itself.
    Coming(watch::Receiver<Option<Get>>),
    /// A miss: the caller must send the get and report its result.
    Nothing(CacheMiss<'a>),
}

/// Represents the read that a caller must send after a cache miss. Concurrent readers of the same key can wait for that
/// read instead of sending their own.
#[derive(Debug)]
pub(crate) struct CacheMiss<'a> {
    cache: &'a Cache,
    name: Name,
    number: u64,
    answer: watch::Sender<Option<Get>>,
}

/// Guard for a write in progress. Dropping it invalidates the written keys, whatever the write's outcome.
#[derive(Debug)]
pub(crate) struct Forgetting<'a>(&'a Cache, Vec<Name>);

impl Cache {
    /// Sets the size limits and clears the cache.
    pub(crate) fn bound(&self, bounds: CacheBounds) {
        let slices = &mut *self.lock();
        slices.bounds = bounds;
        (slices.new, slices.old) = Default::default();
    }

    /// Looks up a key in the cache. `now` is a monotonic time, measured from any fixed starting point.
    pub(crate) fn look(&self, name: Name, options: &Options, now: Duration) -> CacheLookup<'_> {
        self.begin_use();
        let strength = (options.level, options.quorum);
        let suits = |other: Strength, asked_at: Duration| {
            other == strength && now.saturating_sub(asked_at) <= options.max_staleness
        };
        let mut slices = self.lock();
        if let Some(entry) = slices.take(&name) {
            let is_right = now < entry.expires_at && suits(entry.strength, entry.asked_at);
            let get = is_right.then(|| entry.get.clone());
            slices.put(name.clone(), entry); // Promotes it to the new generation.
            if let Some(get) = get {
                return CacheLookup::Answer(get);
            }
        }
        if let Some(asked) = slices.asked.get(&name)
            && suits(asked.strength, asked.asked_at)
        {
            return CacheLookup::Coming(asked.answer.clone());
        }
        let (sender, answer) = watch::channel(None);
        slices.number += 1;
        let number = slices.number;
        slices.asked.insert(name.clone(), Asked { strength, asked_at: now, number, answer });
        CacheLookup::Nothing(CacheMiss { cache: self, name, number, answer: sender })
    }

    /// Drops the result for a key of which the watched cache has a later state, and any read of it in progress.
    pub(crate) fn forget_result(&self, name: &Name) {
        let mut slices = self.lock();
        slices.take(name);
        slices.asked.remove(name);
    }

    /// Drops all results, and keeps those of the reads in progress out of the cache.
    pub(crate) fn forget_all(&self) {
        self.watched.forget_all();
        let slices = &mut *self.lock();
        (slices.new, slices.old, slices.asked) = Default::default();
    }

    /// Marks the cache as used, so that writes invalidate its entries.
    pub(crate) fn begin_use(&self) {
        if !self.is_used.load(Ordering::SeqCst) {
            self.is_used.store(true, Ordering::SeqCst);
        }
    }

    /// Returns a guard to hold during a write. Dropping it invalidates the cache entries of `names`.
    pub(crate) fn writing(&self, names: Vec<Name>) -> Forgetting<'_> {
        Forgetting(self, names)
    }

    fn lock(&self) -> MutexGuard<'_, Shelves> {
        // Poisoning is harmless: after a panic, at worst an entry is missing.
        self.slices.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CacheMiss<'_> {
    /// Completes a cache miss: caches `get`, and passes it to the callers that wait for it. If the key was written
    /// during the read, `get` may be stale and is not cached. `now` and `wall` give the reply's arrival time on the
    /// monotonic clock and the wall clock.
    pub(crate) fn answered(self, get: &Get, now: Duration, wall: SystemTime) {
        let expires_at = expiry_of(get, now, wall);
        let mut slices = self.cache.lock();
        if let Some(asked) = slices.asked.remove(&self.name) {
            if asked.number == self.number {
                let entry = Entry { strength: asked.strength, asked_at: asked.asked_at, expires_at, get: compact(get) };
                slices.put(self.name.clone(), entry);
            } else {
                slices.asked.insert(self.name.clone(), asked); // It belongs to a later get.
            }
        }
        drop(slices);
        self.answer.send_replace(Some(get.clone()));
    }
}

impl Drop for CacheMiss<'_> {
    fn drop(&mut self) {
        let mut slices = self.cache.lock();
        if slices.asked.get(&self.name).is_some_and(|asked| asked.number == self.number) {
            slices.asked.remove(&self.name);
        }
    }
}

impl Drop for Forgetting<'_> {
    fn drop(&mut self) {
        let Forgetting(cache, names) = self;
        if !cache.is_used.load(Ordering::SeqCst) {
            return;
        }
        cache.watched.forget(names);
        let mut slices = cache.lock();
        for name in names {
            slices.take(name);
            slices.asked.remove(name);
        }
    }
}

impl Shelves {
    fn take(&mut self, name: &Name) -> Option<Entry> {
        self.new.take(name).or_else(|| self.old.take(name))
    }

    fn put(&mut self, name: Name, entry: Entry) {
        self.take(&name);
        let bytes = bytes_of(&name, &entry);
        // Each generation gets half of the capacity.
        let (entries_max, bytes_max) = (self.bounds.entries / 2, self.bounds.bytes / 2);
        if bytes_max < bytes || entries_max == 0 {
            return;
        }
        if entries_max <= self.new.entries.len() || bytes_max < self.new.bytes + bytes {
            self.old = core::mem::take(&mut self.new);
        }
        self.new.bytes += bytes;
        self.new.entries.insert(name, entry);
    }
}

impl CacheSlice {
    fn take(&mut self, name: &Name) -> Option<Entry> {
        let entry = self.entries.remove(name)?;
        self.bytes -= bytes_of(name, &entry);
        Some(entry)
    }
}

fn bytes_of((keyspace, key): &Name, Entry { get, .. }: &Entry) -> usize {
    let values: usize = get.values.iter().map(|value| value.len() + size_of::<Bytes>()).sum();
    CACHE_ENTRY_BYTES + keyspace.len() + key.len() + get.context.as_bytes().len() + values
}

/// Converts the earliest expiry time in `get` from wall-clock time to monotonic time. `now` and `wall` are the current
/// time on the monotonic clock and the wall clock.
pub(crate) fn expiry_of(get: &Get, now: Duration, wall: SystemTime) -> Duration {
    now.saturating_add(get.expires_at.map_or(Duration::MAX, |at| at.duration_since(wall).unwrap_or_default()))
}

/// Deep-copies a result. The original points into the connection's receive buffer and would keep all of it alive.
pub(crate) fn compact(get: &Get) -> Get {
    Get {
        values: get.values.iter().map(|value| Bytes::copy_from_slice(value)).collect(),
        context: Context::from_bytes(Bytes::copy_from_slice(get.context.as_bytes())),
        expires_at: get.expires_at,
        receipt: get.receipt,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Receipt;

    const SECOND: Duration = Duration::from_secs(1);

    fn name(key: &str) -> Name {
        (Bytes::from_static(b"default"), Bytes::copy_from_slice(key.as_bytes()))
    }

    fn get(value: &str) -> Get {
        let values = vec![Bytes::copy_from_slice(value.as_bytes())];
        Get { values, context: Context::default(), expires_at: None, receipt: Receipt::default() }
    }

    fn content_with(max_staleness: Duration) -> Options {
        Options::new().max_staleness(max_staleness)
    }

    /// Simulates a get that misses the cache at `now` and returns `value`.
    fn ask(cache: &Cache, key: &str, now: Duration, value: &str) {
        let CacheLookup::Nothing(question) = cache.look(name(key), &content_with(Duration::ZERO), now) else {
            panic!("{key} is known")
        };
        question.answered(&get(value), now, SystemTime::UNIX_EPOCH);
    }

    fn known(cache: &Cache, key: &str, options: &Options, now: Duration) -> Option<Bytes> {
        match cache.look(name(key), options, now) {
            CacheLookup::Answer(get) => get.value().cloned(),
            CacheLookup::Coming(_) | CacheLookup::Nothing(_) => None,
        }
    }

    #[test]
    fn no_answer_is_older_than_its_reader_allows() {
        let cache = Cache::default();
        ask(&cache, "k", 10 * SECOND, "old");
        for (max_staleness, now, is_known) in [(1, 11, true), (1, 12, false), (5, 15, true), (5, 16, false)] {
            let known = known(&cache, "k", &content_with(max_staleness * SECOND), now * SECOND);
            assert_eq!(known.is_some(), is_known, "{max_staleness} s at {now} s");
        }
        // The age counts from the request, not from the reply.
        let CacheLookup::Nothing(question) = cache.look(name("slow"), &content_with(SECOND), 20 * SECOND) else {
            panic!()
        };
        assert!(matches!(cache.look(name("slow"), &content_with(SECOND), 21 * SECOND), CacheLookup::Coming(_)));
        assert!(matches!(cache.look(name("slow"), &content_with(SECOND), 22 * SECOND), CacheLookup::Nothing(_)));
        question.answered(&get("v"), 22 * SECOND, SystemTime::UNIX_EPOCH);
        assert_eq!(known(&cache, "slow", &content_with(SECOND), 22 * SECOND), None);
    }

    #[test]
    fn nothing_outlives_its_time_here() {
        let (cache, options) = (Cache::default(), content_with(100 * SECOND));
        let CacheLookup::Nothing(question) = cache.look(name("k"), &options, 10 * SECOND) else {
            panic!("it is not known")
        };
        let wall = SystemTime::UNIX_EPOCH + 1_000_000 * SECOND;
        question.answered(&Get { expires_at: Some(wall + 2 * SECOND), ..get("brief") }, 11 * SECOND, wall);
        assert!(known(&cache, "k", &options, 12 * SECOND).is_some());
        assert_eq!(known(&cache, "k", &options, 13 * SECOND), None);
    }

    #[test]
    fn an_answer_of_another_level_is_none() {
        let cache = Cache::default();
        ask(&cache, "k", SECOND, "v");
        let options = content_with(SECOND);
        assert!(known(&cache, "k", &options, SECOND).is_some());
        assert_eq!(known(&cache, "k", &options.clone().level(Level::All), SECOND), None);
        assert_eq!(known(&cache, "k", &options.quorum(QuorumKind::Strict), SECOND), None);
    }

    #[test]
    fn after_a_write_nothing_from_before_its_end_is_known() {
        let cache = Cache::default();
        ask(&cache, "k", SECOND, "old");
        let write = cache.writing(vec![name("k")]);
        // This get is concurrent with the write, so it may return the old or the new value.
        let options = content_with(100 * SECOND);
        let early = cache.look(name("k"), &content_with(Duration::ZERO), 2 * SECOND);
        drop(write);
        assert!(matches!(cache.look(name("k"), &options, 3 * SECOND), CacheLookup::Nothing(_)));
        let CacheLookup::Nothing(early) = early else { panic!("nobody else asks") };
        early.answered(&get("old"), 3 * SECOND, SystemTime::UNIX_EPOCH);
        assert_eq!(known(&cache, "k", &options, 3 * SECOND), None);
    }

    #[test]
    fn a_question_that_was_given_up_is_asked_again() {
        let cache = Cache::default();
        let options = content_with(SECOND);
        let question = cache.look(name("k"), &options, SECOND);
        let CacheLookup::Coming(answer) = cache.look(name("k"), &options, SECOND) else { panic!("it was asked") };
        drop(question);
        assert!(answer.has_changed().is_err(), "who waits is told");
        assert!(matches!(cache.look(name("k"), &options, SECOND), CacheLookup::Nothing(_)));
    }

    #[test]
    fn the_bounds_hold_and_what_is_wanted_stays() {
        let cache = Cache::default();
        let bounds = CacheBounds { entries: 100, bytes: 50_000 };
        cache.bound(bounds);
        ask(&cache, "hot", SECOND, "v");
        for number in 0..1000 {
            ask(&cache, &format!("k{number}"), SECOND, &"v".repeat(number % 700));
            ask(&cache, "changes", number as u32 * SECOND, &"v".repeat(number % 50));
            assert!(known(&cache, "hot", &content_with(SECOND), SECOND).is_some(), "after {number} others");
            let slices = cache.lock();
            assert!(slices.new.entries.len() + slices.old.entries.len() <= bounds.entries);
            assert!(slices.new.bytes + slices.old.bytes <= bounds.bytes);
            let counted =
                |slice: &CacheSlice| slice.entries.iter().map(|(name, entry)| bytes_of(name, entry)).sum::<usize>();
            assert_eq!((counted(&slices.new), counted(&slices.old)), (slices.new.bytes, slices.old.bytes));
        }
        ask(&cache, "large", SECOND, &"v".repeat(30_000));
        assert_eq!(known(&cache, "large", &content_with(SECOND), SECOND), None);
        assert!(cache.lock().asked.is_empty());
    }
}
