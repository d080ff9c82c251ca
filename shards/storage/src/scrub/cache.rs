//! Scrubs the cache of a running shard: has each of its entries compared with the runs.

use super::Scrubbed;
use crate::cache_probe::{CacheProbe, CachedKey};
use crate::limits::{CACHE_PROBE_KEYS, CACHE_PROBE_WAIT};
use core::sync::atomic::{AtomicBool, Ordering};
use flume::{Receiver, RecvTimeoutError};
use rondo_protocol::repair::SelfCheck;
use std::thread;
use std::time::Instant;

/// The way to a running shard. A shard that has stopped drops what it is sent.
pub trait ScrubbedCache {
    /// Asks for [`crate::ShardStore::cached_keys`].
    fn keys(&self, segment: usize) -> Receiver<Option<Vec<CachedKey>>>;
    /// Has the shard pass `probe` to its store thread.
    fn compare(&self, probe: CacheProbe);
}

/// Blocks until all entries are compared. The shard records a wrong one as a wound by itself. The scrub sleeps after
/// each probe, `rest_times` times as long as that took.
pub fn check_shard_cache(cache: &dyn ScrubbedCache, rest_times: u32, is_cancelled: &AtomicBool) -> Scrubbed {
    let mut found = Scrubbed::default();
    let mut check = || {
        for segment in 0.. {
            let Some(mut keys) = wait(&cache.keys(segment), is_cancelled)? else { break };
            keys.sort_unstable();
            for keys in keys.chunks(CACHE_PROBE_KEYS) {
                let (began, (probe, wrong)) = (Instant::now(), CacheProbe::new(keys.to_vec()));
                cache.compare(probe);
                for token in wait(&wrong, is_cancelled)? {
                    found.note(format!("the cache, token {token:032x}"), SelfCheck::Cache.finding().to_owned());
                }
                thread::sleep(began.elapsed() * rest_times);
            }
        }
        Some(())
    };
    let cut_short = check().is_none().then(|| "a shard has not answered while its cache was being checked".to_owned());
    Scrubbed { cut_short, ..found }
}

fn wait<T>(answer: &Receiver<T>, is_cancelled: &AtomicBool) -> Option<T> {
    while !is_cancelled.load(Ordering::Acquire) {
        match answer.recv_timeout(CACHE_PROBE_WAIT) {
            Err(RecvTimeoutError::Timeout) => {}
            answered => return answered.ok(),
        }
    }
    None
}
