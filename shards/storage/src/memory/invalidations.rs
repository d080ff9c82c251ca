//! Invalidates the cache entries of whole token ranges, without visiting them.
//!
//! Each invalidation begins a new *generation*, and records it for the slices of the ring (*stripes*) that it touches.
//! Each cache entry has the generation in which it was last known to be valid. It is stale if its stripe has a later one.

use rondo_protocol::ring::{Token, TokenRange};

/// The number of stripes. A stripe is the smallest possible virtual node, so dropping one invalidates no other.
const STRIPES: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Invalidations {
    generation: u32,
    /// For each stripe, the generation of its last invalidation. Empty before the first one.
    stripes: Vec<u32>,
}

impl Invalidations {
    #[inline]
    pub(super) fn generation(&self) -> u32 {
        self.generation
    }

    /// True if no further generation can be numbered.
    pub(super) fn is_exhausted(&self) -> bool {
        self.generation == u32::MAX
    }

    /// Invalidates the entries in the stripes that the disjoint `ranges` touch.
    pub(super) fn add(&mut self, ranges: &[TokenRange]) {
        self.generation += 1;
        if self.stripes.is_empty() {
            self.stripes = vec![0; STRIPES];
        }
        for range in ranges {
            self.stripes[stripe_of(range.first)..=stripe_of(range.last)].fill(self.generation);
        }
    }

    /// True if an entry that was valid in `generation` has been invalidated since.
    pub(super) fn is_stale(&self, token: Token, generation: u32) -> bool {
        self.stripes.get(stripe_of(token)).is_some_and(|last| generation < *last)
    }

    #[cfg(test)]
    pub(super) fn skip_to(&mut self, generation: u32) {
        self.generation = generation;
    }
}

fn stripe_of(token: Token) -> usize {
    (token.0 >> (u128::BITS - STRIPES.ilog2())) as usize
}
