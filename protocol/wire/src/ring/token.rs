//! The position of a key on the ring.

use core::fmt;

use crate::encoding::{fields, newtypes, optional};

/// A key's position on the ring: XXH3-128 (seed 0) of `u16-LE keyspace length | keyspace | key`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Token(pub u128);

impl Token {
    pub const MIN: Token = Token(0);
    pub const MAX: Token = Token(u128::MAX);

    /// The token of a key in routed form (`u16-LE keyspace length | keyspace | key`).
    #[inline]
    pub fn of_routed(routed: &[u8]) -> Token {
        Token(xxhash_rust::xxh3::xxh3_128(routed))
    }

    /// The low 32 bits of the token. They are embedded in a causal context to identify the key for which that context
    /// was issued.
    #[inline]
    pub fn low32(self) -> u32 {
        self.0 as u32
    }

    /// The next token, or `None` at the end of the ring.
    #[inline]
    pub fn successor(self) -> Option<Token> {
        self.0.checked_add(1).map(Token)
    }
}

impl fmt::LowerHex for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// The tokens from `first` to `last`, both included.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TokenRange {
    pub first: Token,
    pub last: Token,
}

newtypes!(Token);
optional!(Token);
fields!(TokenRange: first, last);

impl TokenRange {
    pub const ALL: TokenRange = TokenRange { first: Token::MIN, last: Token::MAX };

    #[inline]
    pub const fn new(first: u128, last: u128) -> TokenRange {
        TokenRange { first: Token(first), last: Token(last) }
    }

    #[inline]
    pub const fn single(token: Token) -> TokenRange {
        TokenRange { first: token, last: token }
    }

    #[inline]
    pub fn contains(self, token: Token) -> bool {
        self.first <= token && token <= self.last
    }

    /// Returns the tokens of both ranges, or `None` if they do not overlap.
    #[inline]
    pub fn intersection(self, other: TokenRange) -> Option<TokenRange> {
        let (first, last) = (self.first.max(other.first), self.last.min(other.last));
        (first <= last).then_some(TokenRange { first, last })
    }

    /// Returns the parts of this range that are not covered by `ranges`, which must be sorted and disjoint.
    pub fn without(self, ranges: &[TokenRange]) -> Vec<TokenRange> {
        let (mut rest, mut next) = (Vec::new(), Some(self.first.0));
        for range in ranges.iter().filter_map(|range| range.intersection(self)) {
            rest.extend(next.filter(|next| *next < range.first.0).map(|next| TokenRange::new(next, range.first.0 - 1)));
            next = range.last.0.checked_add(1);
        }
        rest.extend(next.filter(|next| *next <= self.last.0).map(|next| TokenRange::new(next, self.last.0)));
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_share_only_an_end_intersect_in_it() {
        assert_eq!(TokenRange::new(1, 5).intersection(TokenRange::new(5, 9)), Some(TokenRange::new(5, 5)));
        assert_eq!(TokenRange::new(1, 4).intersection(TokenRange::new(5, 9)), None);
    }

    #[test]
    fn the_rest_of_a_range_reaches_both_ends_of_the_ring() {
        let (inner, ends) = (TokenRange::new(1, u128::MAX - 1), [0, u128::MAX].map(|end| TokenRange::new(end, end)));
        assert_eq!(TokenRange::ALL.without(&[inner]), ends);
        assert_eq!(TokenRange::ALL.without(&ends), [inner]);
        assert_eq!(inner.without(&[TokenRange::ALL]), []);
    }
}
