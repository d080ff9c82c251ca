//! The keys and digests of a shard's latest writes, from which feeds are served without reading the store.

use std::collections::VecDeque;

use crate::encoding::fields;
use crate::limits::{FEED_TAIL_BYTES_MAX, FEED_TAIL_ENTRY_BYTES};
use crate::planted::{Planted, is_planted};
use crate::ring::ObjectKey;

#[derive(Debug)]
pub(super) struct FeedTail {
    /// The position just before the oldest entry in `writes`.
    first: TailPosition,
    writes: VecDeque<(ObjectKey, u64)>,
    bytes: usize,
    bytes_max: usize,
}

/// A position in a shard's buffer of recent writes. It is valid only while the buffer has the same `generation`. The
/// generation changes whenever stored objects may have changed without a recorded write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TailPosition {
    pub(super) generation: u64,
    /// The number of writes before this position, counted from the last reset of the buffer.
    pub(super) writes: u64,
}

fields!(TailPosition: generation, writes);

impl FeedTail {
    /// Creates an empty buffer of recent writes. `salt` must differ between process starts, so that positions from
    /// before a restart are invalid.
    pub(super) fn new(salt: u64) -> FeedTail {
        let generation = xxhash_rust::xxh3::xxh3_64(&salt.to_le_bytes());
        let first = TailPosition { generation, writes: 0 };
        FeedTail { first, writes: VecDeque::new(), bytes: 0, bytes_max: FEED_TAIL_BYTES_MAX }
    }

    /// Keeps at most this many writes, but always the latest one.
    pub(super) fn limit(&mut self, writes: usize) {
        self.bytes_max = self.bytes_max.min(writes.saturating_mul(FEED_TAIL_ENTRY_BYTES));
    }

    /// Discards the buffered writes, frees their memory, and starts a new generation, which invalidates all earlier
    /// positions.
    pub(super) fn reset(&mut self) {
        let first = TailPosition { generation: self.first.generation.wrapping_add(1), writes: 0 };
        *self = FeedTail { first, writes: VecDeque::new(), bytes: 0, bytes_max: self.bytes_max };
    }

    pub(super) fn push(&mut self, key: &ObjectKey, digest: u64) {
        self.bytes += bytes_of(key);
        while self.bytes_max < self.bytes
            && let Some((oldest, _)) = self.writes.pop_front()
        {
            self.bytes -= bytes_of(&oldest);
            self.first.writes += 1;
        }
        self.writes.push_back((key.copied(), digest));
    }

    /// Returns the position just after the latest write in this buffer of recent writes.
    pub(super) fn end(&self) -> TailPosition {
        TailPosition { writes: self.first.writes + self.writes.len() as u64, ..self.first }
    }

    /// Returns the buffered writes after `position`, each as its key and digest. Returns `None` if the position is
    /// invalid.
    pub(super) fn after(&self, position: TailPosition) -> Option<impl Iterator<Item = &(ObjectKey, u64)>> {
        let skipped = match position.generation == self.first.generation {
            true if position.writes < self.first.writes && is_planted(Planted::FeedTailGapIgnored) => 0,
            true => usize::try_from(position.writes.checked_sub(self.first.writes)?).ok()?,
            false => is_planted(Planted::FeedTailOutlivesRestart).then_some(self.writes.len())?,
        };
        (skipped <= self.writes.len()).then(|| self.writes.range(skipped..))
    }
}

fn bytes_of(key: &ObjectKey) -> usize {
    FEED_TAIL_ENTRY_BYTES + key.routed().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_valid_until_its_next_write_is_dropped_or_the_generation_ends() {
        let (mut tail, key) = (FeedTail::new(1), ObjectKey::new(b"default", &[7; 4000]).expect("a key"));
        let start = tail.end();
        tail.push(&key, 1);
        let second = tail.end();
        let kept = FEED_TAIL_BYTES_MAX / bytes_of(&key);
        (0..kept).for_each(|_| tail.push(&key, 2));
        let count = |tail: &FeedTail, position| tail.after(position).map(Iterator::count);
        let ahead = TailPosition { writes: u64::MAX, ..start };
        assert_eq!([start, second, ahead].map(|position| count(&tail, position)), [None, Some(kept), None]);
        tail.reset();
        assert_eq!([start, tail.end()].map(|position| count(&tail, position)), [None, Some(0)]);
    }
}
