//! The position of a key on the ring.

use crate::encoding::{fields, newtypes, optional};

/// A key's position on the ring: XXH3-128 (seed 0) of `u16-LE keyspace length | keyspace | key`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Token(pub u128);

impl Token {
    /// The token of a key in routed form (`u16-LE keyspace length | keyspace | key`).
    pub fn of_routed(routed: &[u8]) -> Token {
        Token(xxhash_rust::xxh3::xxh3_128(routed))
    }

    /// The low 32 bits of the token. They are embedded in a causal context to identify the key for which that context
    /// was issued.
    pub fn low32(self) -> u32 {
        self.0 as u32
    }
}

/// The tokens from `first` to `last`, both included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TokenRange {
    pub first: Token,
    pub last: Token,
}

newtypes!(Token);
optional!(Token);
fields!(TokenRange: first, last);

impl TokenRange {
    pub const ALL: TokenRange = TokenRange { first: Token(0), last: Token(u128::MAX) };

    pub fn contains(self, token: Token) -> bool {
        self.first <= token && token <= self.last
    }
}
