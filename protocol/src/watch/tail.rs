//! The *tail*: a bounded buffer of a shard's recent writes. It tells a watch or a feed which keys were written between
//! one reply and the client's next request, without reading the store.
//!
//! Watches and feeds have a tail each. A watch knows its keys, so it needs only their tokens. A feed needs the keys and
//! their digests.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::encoding::fields;
use crate::limits::{FEED_TAIL_BYTES_MAX, FEED_TAIL_ENTRY_BYTES, WATCH_TAIL_WRITES_MAX};
use crate::ring::{ObjectKey, Token};

#[derive(Debug)]
pub(super) struct Tail<W> {
    /// The position just before the oldest entry in `writes`.
    first: TailPosition,
    writes: VecDeque<W>,
    /// The sum of the costs of `writes`.
    cost: usize,
    cost_max: usize,
}

/// A position in a tail. It is valid only while the tail has the same `generation`. The generation changes whenever
/// stored objects may have changed without a recorded write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TailPosition {
    pub(super) generation: u64,
    /// The number of writes before this position, counted from the last reset of the tail.
    pub(super) writes: u64,
}

fields!(TailPosition: generation, writes);

/// The entry that a tail keeps for one write.
pub(super) trait TailEntry {
    /// The limit for the costs of all entries of a tail.
    const COST_MAX: usize;
    /// No entry costs less than this.
    const COST_MIN: usize;

    fn cost(&self) -> usize;
}

/// The entry for watches. The limit counts entries.
impl TailEntry for Token {
    const COST_MAX: usize = WATCH_TAIL_WRITES_MAX;
    const COST_MIN: usize = 1;

    fn cost(&self) -> usize {
        1
    }
}

/// The entry for feeds: a key and its digest. The limit counts bytes.
impl TailEntry for (ObjectKey, u64) {
    const COST_MAX: usize = FEED_TAIL_BYTES_MAX;
    const COST_MIN: usize = FEED_TAIL_ENTRY_BYTES;

    fn cost(&self) -> usize {
        FEED_TAIL_ENTRY_BYTES + self.0.routed().len()
    }
}

impl<W: TailEntry> Tail<W> {
    /// Creates an empty tail. `salt` must differ between process starts, so that positions from before a restart are
    /// invalid.
    pub(super) fn new(salt: u64) -> Tail<W> {
        // Generations count up from this value, and must not repeat after a restart. Hash the salt, because the salts
        // of two process starts may be close together.
        let generation = xxhash_rust::xxh3::xxh3_64(&salt.to_le_bytes());
        Tail { first: TailPosition { generation, writes: 0 }, writes: VecDeque::new(), cost: 0, cost_max: W::COST_MAX }
    }

    /// Keeps at most this many writes, but always the latest one.
    pub(super) fn limit(&mut self, writes: usize) {
        self.cost_max = self.cost_max.min(writes.saturating_mul(W::COST_MIN));
    }

    /// Discards the buffered writes, frees their memory, and starts a new generation, which invalidates all earlier
    /// positions.
    pub(super) fn reset(&mut self) {
        let first = TailPosition { generation: self.first.generation.wrapping_add(1), writes: 0 };
        *self = Tail { first, writes: VecDeque::new(), cost: 0, cost_max: self.cost_max };
    }

    pub(super) fn push(&mut self, write: W) {
        self.cost += write.cost();
        while self.cost_max < self.cost
            && let Some(oldest) = self.writes.pop_front()
        {
            self.cost -= oldest.cost();
            self.first.writes += 1;
        }
        self.writes.push_back(write);
    }

    /// The position just after the latest write.
    pub(super) fn end(&self) -> TailPosition {
        TailPosition { writes: self.first.writes + self.writes.len() as u64, ..self.first }
    }

    /// Returns the writes after `position`, or `None` if that position is invalid or has been evicted.
    pub(super) fn after(&self, position: TailPosition) -> Option<impl Iterator<Item = &W>> {
        if position.generation != self.first.generation {
            return None;
        }
        let skipped = usize::try_from(position.writes.checked_sub(self.first.writes)?).ok()?;
        (skipped <= self.writes.len()).then(|| self.writes.range(skipped..))
    }
}

impl TailPosition {
    /// The position as a watching client receives it.
    pub(super) fn to_bytes(self) -> Bytes {
        [self.generation.to_le_bytes(), self.writes.to_le_bytes()].concat().into()
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<TailPosition> {
        let (generation, writes) = bytes.split_first_chunk()?;
        let (generation, writes) = (u64::from_le_bytes(*generation), u64::from_le_bytes(writes.try_into().ok()?));
        Some(TailPosition { generation, writes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(tail: &Tail<Token>, position: &[u8]) -> Option<Vec<u128>> {
        Some(tail.after(TailPosition::from_bytes(position)?)?.map(|token| token.0).collect())
    }

    #[test]
    fn a_position_is_valid_until_its_next_write_is_dropped() {
        let mut tail = Tail::new(1);
        let start = tail.end().to_bytes();
        tail.push(Token(7));
        let second = tail.end().to_bytes();
        assert_eq!((since(&tail, &start), since(&tail, &second)), (Some(vec![7]), Some(Vec::new())));
        (0..WATCH_TAIL_WRITES_MAX).for_each(|_| tail.push(Token(8)));
        assert_eq!((since(&tail, &start), since(&tail, &second)), (None, Some(vec![8; WATCH_TAIL_WRITES_MAX])));
    }

    #[test]
    fn positions_of_other_generations_and_invented_ones_are_invalid() {
        let mut tail = Tail::new(1);
        let old = tail.end().to_bytes();
        tail.reset();
        let ahead = TailPosition { writes: u64::MAX, ..tail.end() }.to_bytes();
        for position in [&old[..], &Tail::<Token>::new(2).end().to_bytes(), &ahead, b"", b"short", &[0; 17]] {
            assert_eq!(since(&tail, position), None, "{position:?}");
        }
    }

    #[test]
    fn the_tail_of_feeds_is_bounded_by_the_bytes_of_its_keys() {
        let (mut tail, key) = (Tail::new(1), ObjectKey::new(b"default", &[7; 4000]).expect("a key"));
        let start = tail.end();
        tail.push((key.clone(), 1));
        let second = tail.end();
        let capacity = FEED_TAIL_BYTES_MAX / (FEED_TAIL_ENTRY_BYTES + key.routed().len());
        (0..capacity).for_each(|_| tail.push((key.clone(), 2)));
        let count = |tail: &Tail<(ObjectKey, u64)>, position| tail.after(position).map(Iterator::count);
        assert_eq!([start, second].map(|position| count(&tail, position)), [None, Some(capacity)]);
        tail.reset();
        assert_eq!([start, tail.end()].map(|position| count(&tail, position)), [None, Some(0)]);
    }
}
