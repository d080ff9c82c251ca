//! Decides how many gets of a connection are decoded and prefetched together.
//!
//! A batch ends at the first get that this shard can answer alone, but not from memory. That get's answer may be large,
//! so the later gets wait for it, and must be decoded again in the next batch. To limit this wasted work, batches are
//! large while few gets end them, and small otherwise.

use rondo_storage::FETCHED_TOGETHER_MAX;

/// The number of pipelined gets to decode and prefetch together in the next batch, from 1 to [`FETCHED_TOGETHER_MAX`].
/// It is reset to the maximum whenever the event loop starts serving a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lookahead(usize);

impl Default for Lookahead {
    fn default() -> Lookahead {
        Lookahead(FETCHED_TOGETHER_MAX)
    }
}

impl Lookahead {
    pub(super) fn gets(self) -> usize {
        self.0
    }

    /// Adjusts the size of the next batch of gets, based on the last one. `answered` is the number of gets that were
    /// served from memory. `is_cut` is true if a get that could not be served from memory ended the batch early.
    #[inline]
    pub(super) fn note_batch(&mut self, answered: usize, is_cut: bool) {
        let wanted = if is_cut { 2 * answered } else { self.0 + answered };
        self.0 = wanted.clamp(1, FETCHED_TOGETHER_MAX);
    }
}
