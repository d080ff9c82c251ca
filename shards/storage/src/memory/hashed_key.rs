//! Keys with their hashes, for the lookups in the memtables and the cache.

use ahash::RandomState;
use core::hash::{BuildHasher, Hasher};
use rondo_protocol::ring::Token;

/// The hash of a token, used to index the memtables and the cache. 32 bits suffice for the number of keys in one table,
/// and keep the entries of a memtable small.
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

/// The hasher of a table whose stored keys have no [`TokenHash`], while its lookups have one. A key writes either its token
/// or, as a `u32`, the hash of that token. Both give the same result.
#[derive(Clone, Debug)]
pub(super) struct TokenHashing(pub(super) RandomState);

#[derive(Debug)]
pub(super) struct TokenHasher {
    seeds: RandomState,
    hash: TokenHash,
}

impl BuildHasher for TokenHashing {
    type Hasher = TokenHasher;

    #[inline]
    fn build_hasher(&self) -> TokenHasher {
        TokenHasher { seeds: self.0.clone(), hash: TokenHash(0) }
    }
}

impl Hasher for TokenHasher {
    #[inline]
    fn write_u128(&mut self, token: u128) {
        self.hash = TokenHash::of(&self.seeds, Token(token));
    }

    #[inline]
    fn write_u32(&mut self, hash: u32) {
        self.hash = TokenHash(hash);
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a key writes its token or the hash of its token");
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.hash.for_index()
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
