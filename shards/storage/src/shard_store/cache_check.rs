//! Compares cache entries with the runs: a sample of the hits, and all entries during a scrub.
//!
//! The store thread's answer is compared with the entry that the cache has when the answer arrives. Both are current
//! then, for the reason given at [`ShardStore::loaded`], unless a bulk change has the key's range.

use super::ShardStore;
use super::bulk::covers;
use crate::cache_probe::{CacheProbe, CachedKey, StoredDigest};
use crate::memory::cache::Known;
use crate::memory::hashed_key::HashedKey;
use crate::purge::purge_at;
use crate::runs::Findings;
use crate::set_aside::unix_seconds;
use crate::wounds::Wound;
use core::sync::atomic::Ordering;
use rondo_protocol::repair::{FailedCheck, SelfCheck};
use rondo_protocol::ring::{Token, TokenRange};
use xxhash_rust::xxh3::xxh3_64;

/// Picks one cache hit at a time.
#[derive(Debug, Default)]
pub(super) struct HitSample {
    is_wanted: bool,
    key: Option<CachedKey>,
}

impl HitSample {
    #[inline]
    pub(super) fn on_hit(&mut self, token: Token, routed: &[u8]) {
        if self.is_wanted {
            self.pick(token, routed);
        }
    }

    #[cold]
    #[inline(never)]
    fn pick(&mut self, token: Token, routed: &[u8]) {
        self.is_wanted = false;
        self.key = Some((token, routed.into()));
    }
}

impl ShardStore {
    /// Returns a probe of the first cache hit since the last call, if there was one.
    pub fn sample_hit(&mut self) -> Option<CacheProbe> {
        self.hit_sample.is_wanted = true;
        Some(CacheProbe { keys: vec![self.hit_sample.key.take()?], reply: None })
    }

    /// The keys in one segment of the cache. `None` beyond the last one.
    pub fn cached_keys(&self, segment: usize) -> Option<Vec<CachedKey>> {
        self.cache.keys_of(segment)
    }

    /// Compares the cache with the store thread's answer to `probe`. Pass the result to [`ShardStore::take_findings`].
    pub fn compare_cache(&self, probe: CacheProbe, stored: &[StoredDigest]) -> Findings {
        let is_wrong = |((token, routed), stored): &(&CachedKey, &StoredDigest)| {
            let known = self.cache.peek(&HashedKey::new(&self.seeds, *token, routed));
            !covers(&self.changing, *token) && known.is_some_and(|known| !agrees(known, **stored))
        };
        let wrong: Vec<Token> = probe.keys.iter().zip(stored).filter(is_wrong).map(|((token, _), _)| *token).collect();
        let (mut findings, check) = (Findings::default(), SelfCheck::Cache);
        for tokens in wrong.iter().copied().map(TokenRange::single) {
            let wound = Wound::of_store(tokens, self.committed, Some(1), check.finding(), unix_seconds());
            findings.add_failed_check(FailedCheck { check, tokens }, Some(wound));
        }
        if let Some(reply) = probe.reply {
            // The scrub may have been cancelled.
            let _ = reply.try_send(wrong);
        }
        findings
    }
}

fn agrees(known: &Known, stored: StoredDigest) -> bool {
    match (&known.object, stored) {
        (_, StoredDigest::Unknown) | (None, StoredDigest::Absent) => true,
        (None, StoredDigest::Object(_)) => false,
        // Compaction purges tombstones and expired objects without telling the cache.
        (Some(object), StoredDigest::Absent) => purge_at(object) != 0,
        (Some(object), StoredDigest::Object(digest)) => {
            xxh3_64(object) == digest && [0, digest].contains(&known.digest.load(Ordering::Relaxed))
        }
    }
}
