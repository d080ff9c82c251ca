//! The entries of the watched cache, by keyspace and key. The parent module fills them and keeps them fresh.

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ahash::AHashMap;
use bytes::Bytes;
use rondo_wire::limits::{KEY_BYTES_MAX, WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX};
use rondo_wire::message::request::Level;
use tokio::sync::Notify;

use super::entry::{EntryStage, WatchedEntry};
use crate::cache::Name;
use crate::limits::WATCHED_VALUES_BYTES_MAX;
use crate::options::Options;
use crate::outcome::Get;

#[derive(Debug, Default)]
pub(crate) struct WatchedCache(Mutex<AHashMap<Bytes, WatchedKeyspace>>);

#[derive(Debug, Default)]
pub(super) struct WatchedKeyspace {
    pub(super) entries: AHashMap<Bytes, WatchedEntry>,
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    /// The watch has caught up to this time, according to its latest `Current` event.
    pub(super) current: Duration,
    /// Notified when an entry is outdated. It wakes the keyspace's background task, which then reads the key again.
    outdated: Arc<Notify>,
    /// When a key was last added to the watch or removed from it.
    pub(super) changed_at: Duration,
}

pub(super) enum Lookup {
    Hit(Get),
    /// The caller reads the key while it holds `reader`. `writes` is the entry's count of this client's writes.
    Miss {
        reader: Arc<tokio::sync::Mutex<()>>,
        writes: u64,
    },
    NotWatched,
}

impl WatchedCache {
    /// Looks for a state within `max_staleness`. If the key is not watched yet, queues it to be watched, unless the
    /// watch is full. For the first key of a keyspace, calls `start_watch` with the signal for outdated entries.
    pub(super) fn look(
        &self,
        key: &Bytes,
        options: &Options,
        began: Duration,
        start_watch: impl FnOnce(Arc<Notify>),
    ) -> Lookup {
        if matches!(options.level, Level::All | Level::Count(2..)) || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Lookup::NotWatched;
        }
        let (mut all, wanted) = (self.lock(), (began, options.max_staleness));
        let keyspace = all.entry(options.keyspace.clone()).or_insert_with(|| {
            let keyspace = WatchedKeyspace::default();
            start_watch(Arc::clone(&keyspace.outdated));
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

    /// Invalidates all keys, as if this client had written them.
    pub(crate) fn forget_all(&self) {
        for keyspace in self.lock().values_mut() {
            keyspace.entries.values_mut().for_each(WatchedEntry::on_write);
            keyspace.value_bytes = 0;
            keyspace.outdated.notify_one();
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, AHashMap<Bytes, WatchedKeyspace>> {
        // Poisoning is harmless: after a panic the entries only grow stale.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WatchedKeyspace {
    /// Applies `change` to the entry of `key`, if there is one. It also gets the number of bytes that the entry may
    /// hold.
    pub(super) fn change<T>(&mut self, key: &Bytes, change: impl FnOnce(&mut WatchedEntry, usize) -> T) -> Option<T> {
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
