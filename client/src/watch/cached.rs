//! A client-side cache that watches keep fresh. It serves gets that set [`Options::watched`].
//!
//! One background task per keyspace watches the cached keys. Only values read by that watch are cached here. The watch
//! regularly confirms that it is up to date, with a `Current` event. Each confirmation resets the age of the cached
//! values. If confirmations stop, the values grow stale, and gets query the cluster as they would without a watch.

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_protocol::limits::{KEY_BYTES_MAX, WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX};
use rondo_protocol::wire::request::Level;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::{Watch, WatchEvent};
use crate::cache::{Name, compact, expiry_of};
use crate::client::Client;
use crate::limits::{WATCHED_CHANGE_INTERVAL, WATCHED_KEY_KEPT, WATCHED_VALUES_BYTES_MAX, WATCHED_WAIT_MIN};
use crate::options::Options;
use crate::outcome::Get;

#[derive(Debug, Default)]
pub(crate) struct WatchedCache(Mutex<AHashMap<Bytes, WatchedKeyspace>>);

#[derive(Debug, Default)]
struct WatchedKeyspace {
    entries: AHashMap<Bytes, WatchedEntry>,
    key_bytes: usize,
    value_bytes: usize,
    /// The watch has caught up to this time, according to its latest `Current` event.
    current: Duration,
    /// Notified when this client writes a watched key. It wakes the keyspace's background task, which then reads the
    /// key again.
    written: Arc<Notify>,
    /// When a key was last added to the watch or removed from it.
    changed_at: Duration,
}

#[derive(Debug)]
struct WatchedEntry {
    /// The cached get result, the time at which its read began, and the time at which it expires.
    state: Option<(Get, Duration, Duration)>,
    stage: EntryStage,
    /// When this key was last requested by a get, and the `max_staleness` of that get.
    wanted: (Duration, Duration),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EntryStage {
    /// The key has not been added to the watch yet.
    New,
    /// This client has written the key, so the cached value is invalid. The watch has not been asked to read the key
    /// again yet.
    Written,
    /// The key is being watched. Reads that began before the given time may be stale, so their results are not cached.
    Watched(Duration),
}

impl WatchedCache {
    /// Returns the cached get result for `key`, if it is within `max_staleness`. If the key is not watched yet, queues
    /// it to be watched, unless the watch is full.
    pub(crate) fn look(&self, client: &Client, key: &Bytes, options: &Options, now: Duration) -> Option<Get> {
        if matches!(options.level, Level::All | Level::Count(2..)) || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return None;
        }
        let (mut all, wanted) = (self.lock(), (now, options.max_staleness));
        let keyspace = all.entry(options.keyspace.clone()).or_insert_with(|| {
            let keyspace = WatchedKeyspace::default();
            tokio::spawn(keep_fresh(client.clone(), options.keyspace.clone(), Arc::clone(&keyspace.written)));
            keyspace
        });
        let Some(entry) = keyspace.entries.get_mut(key) else {
            if keyspace.entries.len() < WATCH_KEYS_MAX && keyspace.key_bytes + key.len() <= WATCH_KEYS_BYTES_MAX {
                keyspace.key_bytes += key.len();
                keyspace.entries.insert(key.clone(), WatchedEntry { state: None, stage: EntryStage::New, wanted });
            }
            return None;
        };
        entry.wanted = wanted;
        let (get, asked_at, expires_at) = entry.state.as_ref()?;
        let is_recent = now.saturating_sub(keyspace.current.max(*asked_at)) <= options.max_staleness;
        (is_recent && now < *expires_at).then(|| get.clone())
    }

    /// Invalidates the keys that this client has written.
    pub(crate) fn forget(&self, names: &[Name]) {
        let mut all = self.lock();
        for (keyspace, key) in names {
            let Some(keyspace) = all.get_mut(keyspace) else { continue };
            let Some(entry) = keyspace.entries.get_mut(key).filter(|entry| entry.stage != EntryStage::New) else {
                continue;
            };
            entry.stage = EntryStage::Written;
            keyspace.value_bytes -= entry.clear();
            keyspace.written.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, AHashMap<Bytes, WatchedKeyspace>> {
        // Poisoning is harmless: after a panic the entries only grow stale.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The background task that keeps one keyspace's cache entries fresh by watching their keys. It ends when no key has
/// been requested for a while, or when the watch fails permanently.
async fn keep_fresh(client: Client, name: Bytes, written: Arc<Notify>) {
    let (mut watch, pool) = (Watch::new(&client, &Options::new().keyspace(&name)), client.pool());
    let mut changes = tokio::time::interval(WATCHED_CHANGE_INTERVAL);
    changes.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let (event, may_change) = tokio::select! {
            biased;
            _ = changes.tick() => (None, true),
            () = written.notified() => (None, false),
            event = watch.next_with_time() => (Some(event), false),
        };
        if matches!(event, Some(Err(_))) && watch.exchange.fatal.is_none() {
            sleep(WATCHED_WAIT_MIN).await;
            continue;
        }
        let (mut all, now) = (pool.cache.watched.lock(), pool.age(Instant::now()));
        let Some(keyspace) = all.get_mut(&name) else { return };
        match event {
            None => keyspace.update_watch(&mut watch, may_change, now),
            Some(Ok((WatchEvent::Key { key, get }, asked_at))) => keyspace.fill(&key, &get, asked_at, now),
            Some(Ok((WatchEvent::Current { .. }, time))) => keyspace.current = time,
            Some(Err(_)) => keyspace.entries.clear(),
        }
        if keyspace.entries.is_empty() {
            all.remove(&name);
            return;
        }
    }
}

impl WatchedKeyspace {
    /// Makes the watch read again each key that this client has written. If `may_change` is true, also updates the set
    /// of watched keys: adds newly requested keys and removes unused ones.
    fn update_watch(&mut self, watch: &mut Watch, may_change: bool, now: Duration) {
        self.entries.retain(|key, entry| {
            let is_unused = may_change && entry.wanted.0 + WATCHED_KEY_KEPT < now;
            match entry.stage {
                _ if is_unused => {
                    watch.remove(key);
                    self.changed_at = now;
                    (self.key_bytes, self.value_bytes) = (self.key_bytes - key.len(), self.value_bytes - entry.clear());
                    return false;
                }
                EntryStage::New if may_change => {
                    watch.add(key);
                    self.changed_at = now;
                }
                EntryStage::Written => watch.repeat(key),
                EntryStage::New | EntryStage::Watched(_) => return true,
            }
            entry.stage = EntryStage::Watched(now);
            true
        });
        // A cache entry's age can reach twice the long-poll timeout. So limit that timeout to a third of the smallest
        // `max_staleness`.
        let least = self.entries.values().map(|entry| entry.wanted.1).min().unwrap_or_default();
        // Adding or removing a key abandons the pending long polls, but the replicas keep them open until they time
        // out. To keep them from piling up, use a short timeout right after such an update, and let it grow over time.
        watch.set_wait((least / 3).min(now - self.changed_at + WATCHED_CHANGE_INTERVAL));
    }

    fn fill(&mut self, key: &Bytes, get: &Get, asked_at: Duration, now: Duration) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        self.value_bytes -= entry.clear();
        let is_valid = matches!(entry.stage, EntryStage::Watched(since) if since <= asked_at);
        if is_valid && self.value_bytes + bytes_of(get) <= WATCHED_VALUES_BYTES_MAX {
            self.value_bytes += bytes_of(get);
            entry.state = Some((compact(get), asked_at, expiry_of(get, now, SystemTime::now())));
        }
    }
}

impl WatchedEntry {
    /// Drops the cached result and returns its size in bytes.
    fn clear(&mut self) -> usize {
        self.state.take().map_or(0, |(get, ..)| bytes_of(&get))
    }
}

fn bytes_of(get: &Get) -> usize {
    get.context.as_bytes().len() + get.values.iter().map(Bytes::len).sum::<usize>()
}
