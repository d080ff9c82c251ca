//! A client-side cache that watches keep fresh. It serves gets that set [`Options::watched`].
//!
//! One background task per keyspace watches the cached keys. The watch regularly confirms that it is up to date, with a
//! `Current` event. Each confirmation resets the age of the cached values. If confirmations stop, the values grow
//! stale, and gets read the key themselves. They also do that until the watch has reported a key, and after a value has
//! expired or this client has written it. The `entry` module orders the results from both sources.

mod entry;
pub(crate) mod table;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Watch, WatchEvent, ordered_read};
use crate::client::Client;
use crate::error::Error;
use crate::limits::{WATCHED_CHANGE_INTERVAL, WATCHED_KEY_KEPT, WATCHED_WAIT_MIN};
use crate::options::Options;
use crate::outcome::Get;
use entry::{EntryStage, ReadResult, WatchedEntry};
use table::{Lookup, WatchedKeyspace};

/// Serves a get that began at `began`. Returns `None` if the key cannot be watched, because of the consistency
/// level or the cache's limits.
pub(crate) async fn get(client: &Client, key: &Bytes, options: &Options, began: Instant) -> Result<Option<Get>, Error> {
    let (pool, until, mut turn) = (client.pool(), began + options.timeout, None);
    let watched = &pool.cache.watched;
    let start_watch = |outdated| drop(tokio::spawn(keep_fresh(client.clone(), options.keyspace.clone(), outdated)));
    pool.cache.begin_use();
    loop {
        let writes = match watched.look(key, options, pool.age(began), start_watch) {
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
        let is_accepted = watched.lock().get_mut(&options.keyspace).and_then(|all| all.change(key, on_read));
        pool.cache.forget_result(&(options.keyspace.clone(), key.clone()));
        if is_accepted != Some(false) {
            return Ok(Some(get));
        }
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
            None => update_watch(keyspace, &mut watch, may_change, now),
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

/// Makes the watch read again each key that is outdated. If `may_change` is true, also updates the set
/// of watched keys: adds newly requested keys and removes unused ones.
fn update_watch(keyspace: &mut WatchedKeyspace, watch: &mut Watch, may_change: bool, now: Duration) {
    keyspace.entries.retain(|key, entry| {
        let is_unused = may_change && entry.wanted.0 + WATCHED_KEY_KEPT < now;
        match entry.stage {
            _ if is_unused => {
                watch.remove(key);
                keyspace.changed_at = now;
                (keyspace.key_bytes, keyspace.value_bytes) =
                    (keyspace.key_bytes - key.len(), keyspace.value_bytes - entry.bytes());
                return false;
            }
            EntryStage::New if may_change => {
                watch.add(key);
                keyspace.changed_at = now;
            }
            EntryStage::Outdated => watch.repeat(key),
            EntryStage::New | EntryStage::Watched(_) => return true,
        }
        entry.stage = EntryStage::Watched(now);
        true
    });
    // A cache entry's age can reach twice the long-poll timeout. So limit that timeout to a third of the smallest
    // `max_staleness`.
    let least = keyspace.entries.values().map(|entry| entry.wanted.1).min().unwrap_or_default();
    // Adding or removing a key abandons the pending long polls, but the replicas keep them open until they time
    // out. To keep them from piling up, use a short timeout right after such an update, and let it grow over time.
    watch.set_wait((least / 3).min(now - keyspace.changed_at + WATCHED_CHANGE_INTERVAL));
}
