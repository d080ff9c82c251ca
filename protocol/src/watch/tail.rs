//! The *tail*: a buffer of a shard's recent writes, which stores the token (hash) of each written key. It tells a watch
//! which keys were written between one reply and the client's next request.
//!
//! A position in the buffer consists of a generation number and a count of writes. The generation changes whenever
//! stored objects may have changed without a recorded write. That invalidates all earlier positions.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::limits::WATCH_TAIL_WRITES_MAX;
use crate::planted::{Planted, is_planted};
use crate::ring::Token;

#[derive(Debug)]
pub(super) struct Tail {
    generation: u64,
    /// The number of writes that have been evicted from `tokens` since this buffer was last reset.
    dropped: u64,
    tokens: VecDeque<Token>,
    writes_max: usize,
}

impl Tail {
    /// Creates an empty buffer of recent writes. `salt` must differ between process starts, so that positions from
    /// before a restart are invalid.
    pub(super) fn new(salt: u64) -> Tail {
        // Generations count up from this value, and must not repeat after a restart. Hash the salt, because the salts
        // of two process starts may be close together.
        let generation = xxhash_rust::xxh3::xxh3_64(&salt.to_le_bytes());
        Tail { generation, dropped: 0, tokens: VecDeque::new(), writes_max: WATCH_TAIL_WRITES_MAX }
    }

    /// Keeps at most this many writes, but always the latest one.
    pub(super) fn limit(&mut self, writes: usize) {
        self.writes_max = writes.clamp(1, self.writes_max);
    }

    /// Discards the buffered writes, frees their memory, and starts a new generation, which invalidates all earlier
    /// positions.
    pub(super) fn reset(&mut self) {
        (self.generation, self.dropped, self.tokens) = (self.generation.wrapping_add(1), 0, VecDeque::new());
    }

    pub(super) fn push(&mut self, token: Token) {
        if self.writes_max <= self.tokens.len() {
            self.tokens.pop_front();
            self.dropped += 1;
        }
        self.tokens.push_back(token);
    }

    /// Returns the encoded position just after the latest write in this buffer of recent writes.
    pub(super) fn position(&self) -> Bytes {
        let writes = self.dropped + self.tokens.len() as u64;
        [self.generation.to_le_bytes(), writes.to_le_bytes()].concat().into()
    }

    /// Returns the tokens of the keys written after `position`, or `None` if that position is invalid or has been
    /// evicted from the buffer.
    pub(super) fn since(&self, position: &[u8]) -> Option<impl Iterator<Item = Token>> {
        let (generation, writes) = position.split_first_chunk()?;
        let (generation, writes) = (u64::from_le_bytes(*generation), u64::from_le_bytes(writes.try_into().ok()?));
        let skipped = match generation == self.generation {
            true if writes < self.dropped && is_planted(Planted::TailGapIgnored) => 0,
            true => usize::try_from(writes.checked_sub(self.dropped)?).ok()?,
            false if is_planted(Planted::TailOutlivesRestart) => self.tokens.len(),
            false => return None,
        };
        (skipped <= self.tokens.len()).then(|| self.tokens.range(skipped..).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(tail: &Tail, position: &[u8]) -> Option<Vec<u128>> {
        Some(tail.since(position)?.map(|token| token.0).collect())
    }

    #[test]
    fn a_position_is_valid_until_its_next_write_is_dropped() {
        let mut tail = Tail::new(1);
        let start = tail.position();
        tail.push(Token(7));
        let second = tail.position();
        assert_eq!((since(&tail, &start), since(&tail, &second)), (Some(vec![7]), Some(Vec::new())));
        (0..WATCH_TAIL_WRITES_MAX).for_each(|_| tail.push(Token(8)));
        assert_eq!((since(&tail, &start), since(&tail, &second)), (None, Some(vec![8; WATCH_TAIL_WRITES_MAX])));
    }

    #[test]
    fn positions_of_other_generations_and_invented_ones_are_invalid() {
        let mut tail = Tail::new(1);
        let old = tail.position();
        tail.reset();
        let ahead = [&tail.position()[..8], &u64::MAX.to_le_bytes()].concat();
        for position in [&old[..], &Tail::new(2).position(), &ahead, b"", b"short", &[0; 17]] {
            assert_eq!(since(&tail, position), None, "{position:?}");
        }
    }
}
