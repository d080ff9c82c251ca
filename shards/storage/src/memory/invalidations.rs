//! Invalidates the cache entries of whole token ranges, without visiting them.
//!
//! Each invalidation begins a new *generation*, and records it for the slices of the ring (*stripes*) that it touches.
//! Each cache entry has the generation in which it was last known to be valid. It is stale if its stripe has a later one.

use rondo_protocol::ring::{Token, TokenRange};

/// The number of stripes. A stripe is the smallest possible virtual node, so dropping one invalidates no other.
const STRIPES: usize = 1 << 16;

/// The kind of the entries that an invalidation concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Invalidated {
    All,
    /// The entries that record that a key does not exist.
    Absences,
}

#[derive(Debug, Default)]
pub(super) struct Invalidations {
    generation: u32,
    /// For each stripe, the generation of its last invalidation of each kind. Empty before the first one.
    all: Vec<u32>,
    absences: Vec<u32>,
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
    pub(super) fn add(&mut self, ranges: &[TokenRange], kind: Invalidated) {
        self.generation += 1;
        let stripes = match kind {
            Invalidated::All => &mut self.all,
            Invalidated::Absences => &mut self.absences,
        };
        if stripes.is_empty() {
            *stripes = vec![0; STRIPES];
        }
        for range in ranges {
            stripes[stripe_of(range.first)..=stripe_of(range.last)].fill(self.generation);
        }
    }

    /// True if an entry that was valid in `generation` has been invalidated since.
    pub(super) fn is_stale(&self, token: Token, is_absence: bool, generation: u32) -> bool {
        let is_later = |stripes: &[u32]| stripes.get(stripe_of(token)).is_some_and(|last| generation < *last);
        is_later(&self.all) || is_absence && is_later(&self.absences)
    }

    #[cfg(test)]
    pub(super) fn skip_to(&mut self, generation: u32) {
        self.generation = generation;
    }
}

fn stripe_of(token: Token) -> usize {
    (token.0 >> (u128::BITS - STRIPES.ilog2())) as usize
}
