//! Keys with their hashes, for the lookups in the memtables and the cache.

use ahash::RandomState;
use rondo_protocol::ring::Token;

/// The hash of a token, used to index a memtable. 32 bits suffice for the number of keys in a memtable, and keep its
/// entries small.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TokenHash(pub(crate) u32);

impl TokenHash {
    /// Hashes a token for the memtable index. The seeds are random and never stored, because clients can choose tokens
    /// through their keys and could otherwise force collisions.
    #[inline]
    pub(crate) fn of(seeds: &RandomState, token: Token) -> TokenHash {
        TokenHash((seeds.hash_one(token) >> 32) as u32)
    }

    /// Widens the 32-bit hash to 64 bits by repeating it in both halves. The memtable's hash index needs this, because
    /// it uses both the highest and the lowest bits.
    pub(super) fn for_index(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

/// A key with its hash, which is computed once and reused for the lookups in all in-memory tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashedKey<'a> {
    pub(crate) hash: TokenHash,
    pub(crate) token: Token,
    pub(crate) routed: &'a [u8],
}

impl<'a> HashedKey<'a> {
    pub(crate) fn new(seeds: &RandomState, token: Token, routed: &'a [u8]) -> HashedKey<'a> {
        HashedKey { hash: TokenHash::of(seeds, token), token, routed }
    }

    pub(crate) fn is(&self, token: Token, routed: &[u8]) -> bool {
        self.token == token && self.routed == routed
    }
}
