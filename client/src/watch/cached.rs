//! A client-side cache that watches keep fresh. It serves gets that set [`Options::watched`].
//!
//! One background task per keyspace watches the cached keys. The watch regularly confirms that it is up to date, with a
//! `Current` event. Each confirmation resets the age of the cached values. If confirmations stop, the values grow
//! stale, and gets read the key themselves. They also do that until the watch has reported a key, and after a value has
//! expired or this client has written it. The `entry` module orders the results from both sources.

mod entry;

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ahash::AHashMap;
use bytes::Bytes;
use rondo_protocol::limits::{KEY_BYTES_MAX, WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX};
use rondo_protocol::wire::request::Level;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Watch, WatchEvent, ordered_read};
use crate::cache::Name;
use crate::client::Client;
use crate::error::Error;
use crate::limits::{WATCHED_CHANGE_INTERVAL, WATCHED_KEY_KEPT, WATCHED_VALUES_BYTES_MAX, WATCHED_WAIT_MIN};
use crate::options::Options;
use crate::outcome::Get;
use entry::{EntryStage, ReadResult, WatchedEntry};

#[derive(Debug, Default)]
pub(crate) struct WatchedCache(Mutex<AHashMap<Bytes, WatchedKeyspace>>);

#[derive(Debug, Default)]
struct WatchedKeyspace {
    entries: AHashMap<Bytes, WatchedEntry>,
    key_bytes: usize,
    value_bytes: usize,
    /// The watch has caught up to this time, according to its latest `Current` event.
    current: Duration,
    /// Notified when an entry is outdated. It wakes the keyspace's background task, which then reads the key again.
    outdated: Arc<Notify>,
    /// When a key was last added to the watch or removed from it.
    changed_at: Duration,
}

enum Lookup {
    Hit(Get),
    /// The caller reads the key while it holds `reader`. `writes` is the entry's count of this client's writes.
    Miss {
        reader: Arc<tokio::sync::Mutex<()>>,
        writes: u64,
    },
    NotWatched,
}

impl WatchedCache {
    /// Serves a get that began at `began`. Returns `None` if the key cannot be watched, because of the consistency
    /// level or the cache's limits.
    pub(crate) async fn get(
        &self,
        client: &Client,
        key: &Bytes,
        options: &Options,
        began: Instant,
    ) -> Result<Option<Get>, Error> {
        let (pool, until, mut turn) = (client.pool(), began + options.timeout, None);
        pool.cache.begin_use();
        loop {
            let writes = match self.look(client, key, options, pool.age(began)) {
                Lookup::Hit(get) => return Ok(Some(get)),
                Lookup::NotWatched => return Ok(None),
                Lookup::Miss { writes, .. } if turn.is_some() => writes,
                Lookup::Miss { reader, .. } => {
                    let no_answer = |_| Error::NoAnswer { address: "the cluster".into(), waited: options.timeout };
                    turn = Some(timeout_at(until, reader.lock_owned()).await.map_err(no_answer)?);
                    continue;
                }
            };
            let asked_at = pool.age(Instant::now());
            let get = Box::pin(ordered_read::read(client, key, options, until)).await?;
            let result = ReadResult { get: &get, asked_at, now: pool.age(Instant::now()) };
            let on_read = |entry: &mut WatchedEntry, space| entry.on_read(result, writes, space);
            let is_accepted = self.lock().get_mut(&options.keyspace).and_then(|all| all.change(key, on_read));
            pool.cache.forget_result(&(options.keyspace.clone(), key.clone()));
            if is_accepted != Some(false) {
                return Ok(Some(get));
            }
        }
    }

    /// Looks for a state within `max_staleness`. If the key is not watched yet, queues it to be watched, unless the
    /// watch is full.
    fn look(&self, client: &Client, key: &Bytes, options: &Options, began: Duration) -> Lookup {
        if matches!(options.level, Level::All | Level::Count(2..)) || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Lookup::NotWatched;
        }
        let (mut all, wanted) = (self.lock(), (began, options.max_staleness));
        let keyspace = all.entry(options.keyspace.clone()).or_insert_with(|| {
            let keyspace = WatchedKeyspace::default();
            tokio::spawn(keep_fresh(client.clone(), options.keyspace.clone(), Arc::clone(&keyspace.outdated)));
            keyspace
        });
        let has_space =
            keyspace.entries.len() < WATCH_KEYS_MAX && keyspace.key_bytes + key.len() <= WATCH_KEYS_BYTES_MAX;
        let entry = match keyspace.entries.get_mut(key) {
            Some(entry) => entry,
            None if has_space => {
                keyspace.key_bytes += key.len();
                keyspace.entries.entry(key.clone()).or_insert_with(|| WatchedEntry::new(wanted))
            }
            None => return Lookup::NotWatched,
        };
        entry.wanted = wanted;
        match entry.look(began, options.max_staleness, keyspace.current) {
            Some(get) => Lookup::Hit(get),
            None if entry.is_too_large => Lookup::NotWatched,
            None => Lookup::Miss { reader: Arc::clone(&entry.reader), writes: entry.writes },
        }
    }

    /// Invalidates the keys that this client has written.
    pub(crate) fn forget(&self, names: &[Name]) {
        let mut all = self.lock();
        for (keyspace, key) in names {
            all.get_mut(keyspace).and_then(|keyspace| keyspace.change(key, |entry, _| entry.on_write()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, AHashMap<Bytes, WatchedKeyspace>> {
        // Poisoning is harmless: after a panic the entries only grow stale.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The background task that keeps one keyspace's cache entries fresh by watching their keys. It ends when no key has
/// been requested for a while, or when the watch fails permanently.
async fn keep_fresh(client: Client, name: Bytes, outdated: Arc<Notify>) {
    let (mut watch, pool) = (Watch::new(&client, &Options::new().keyspace(&name)), client.pool());
    let mut changes = tokio::time::interval(WATCHED_CHANGE_INTERVAL);
    changes.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let (event, may_change) = tokio::select! {
            biased;
            _ = changes.tick() => (None, true),
            () = outdated.notified() => (None, false),
            event = watch.next_with_time() => (Some(event), false),
        };
        if matches!(event, Some(Err(_))) && watch.exchange.fatal.is_none() {
            sleep(WATCHED_WAIT_MIN).await;
            continue;
        }
        if let Some(Ok((WatchEvent::Key { key, .. }, _))) = &event {
            pool.cache.forget_result(&(name.clone(), key.clone()));
        }
        let (mut all, now) = (pool.cache.watched.lock(), pool.age(Instant::now()));
        let Some(keyspace) = all.get_mut(&name) else { return };
        match event {
            None => keyspace.update_watch(&mut watch, may_change, now),
            Some(Ok((WatchEvent::Key { key, get }, asked_at))) => {
                keyspace.change(&key, |entry, space| entry.on_event(ReadResult { get: &get, asked_at, now }, space));
            }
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
    /// Makes the watch read again each key that is outdated. If `may_change` is true, also updates the set
    /// of watched keys: adds newly requested keys and removes unused ones.
    fn update_watch(&mut self, watch: &mut Watch, may_change: bool, now: Duration) {
        self.entries.retain(|key, entry| {
            let is_unused = may_change && entry.wanted.0 + WATCHED_KEY_KEPT < now;
            match entry.stage {
                _ if is_unused => {
                    watch.remove(key);
                    self.changed_at = now;
                    (self.key_bytes, self.value_bytes) = (self.key_bytes - key.len(), self.value_bytes - entry.bytes());
                    return false;
                }
                EntryStage::New if may_change => {
                    watch.add(key);
                    self.changed_at = now;
                }
                EntryStage::Outdated => watch.repeat(key),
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

    /// Applies `change` to the entry of `key`, if there is one. It also gets the number of bytes that the entry may
    /// hold.
    fn change<T>(&mut self, key: &Bytes, change: impl FnOnce(&mut WatchedEntry, usize) -> T) -> Option<T> {
        let entry = self.entries.get_mut(key)?;
        let others = self.value_bytes - entry.bytes();
        let result = change(entry, WATCHED_VALUES_BYTES_MAX - others);
        self.value_bytes = others + entry.bytes();
        if entry.stage == EntryStage::Outdated {
            self.outdated.notify_one();
        }
        Some(result)
    }
}
