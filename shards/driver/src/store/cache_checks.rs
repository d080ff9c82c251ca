//! Queues the comparisons of cache entries with the runs: a sample of the hits, and the probes of a scrub.

use rondo_protocol::now::Instant;
use rondo_storage::{CacheProbe, ShardStore, StoreRequest};

use crate::limits::CACHE_SAMPLE_INTERVAL;
use crate::output::{Output, Outputs};

#[derive(Debug, Default)]
pub(crate) struct CacheChecks {
    /// At most one sample, and one probe of each scrub.
    unsent: Vec<CacheProbe>,
    sampled_at: Instant,
}

impl CacheChecks {
    /// Queues the sampled hit, and has the store pick another one. Called on each tick.
    pub(crate) fn sample_if_due(&mut self, now: Instant, store: &mut ShardStore) {
        if CACHE_SAMPLE_INTERVAL <= now - self.sampled_at && self.unsent.is_empty() {
            self.sampled_at = now;
            self.unsent.extend(store.sample_hit());
        }
    }

    pub(crate) fn add(&mut self, probe: CacheProbe) {
        self.unsent.push(probe);
    }

    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        if !self.unsent.is_empty() {
            out.extend(self.unsent.drain(..).map(|probe| Output::Store(StoreRequest::Digests(probe))));
        }
    }
}
