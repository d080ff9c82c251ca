//! Pagination cursors for key listings. A cursor is a position on the token ring.

use core::fmt;
use core::str::FromStr;

use crate::encoding::newtypes;
use crate::ring::Token;

/// The number of low bits that are dropped from a 128-bit token to form a pagination cursor.
const CUT_BITS: u32 = 65;

/// A pagination cursor for listing a keyspace's keys: the top 63 bits of a token. In a request, 0 means "start from the
/// beginning". In an answer, 0 means that there are no more keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct KeyCursor(u64);

newtypes!(KeyCursor);

impl KeyCursor {
    pub const START: KeyCursor = KeyCursor(0);

    /// Converts a number to a cursor; `None` if it has more than 63 bits.
    pub fn from_number(number: u64) -> Option<KeyCursor> {
        (number >> 63 == 0).then_some(KeyCursor(number))
    }

    pub fn number(self) -> u64 {
        self.0
    }

    /// True if this cursor, taken from an answer, means that there are no more keys.
    #[inline]
    pub fn is_end(self) -> bool {
        self == KeyCursor::START
    }

    /// The first token at or after the cursor.
    #[inline]
    pub fn token(self) -> Token {
        Token(u128::from(self.0) << CUT_BITS)
    }

    /// Returns the cursor position of `token`. Tokens with the same top 63 bits share a position.
    #[inline]
    pub fn at(token: Token) -> KeyCursor {
        KeyCursor((token.0 >> CUT_BITS) as u64)
    }

    /// Returns the cursor that resumes a key listing after `token`. A cursor holds only a token's top 63 bits, so it
    /// also skips all tokens that share them. Returns the end-of-listing cursor if no later token exists.
    #[inline]
    pub fn behind(token: Token) -> KeyCursor {
        KeyCursor((KeyCursor::at(token).0 + 1) & (u64::MAX >> 1))
    }
}

/// True if the two tokens have different cursor positions, so that a page can end between their keys.
#[inline]
pub fn are_apart(first: Token, second: Token) -> bool {
    first.0 >> CUT_BITS != second.0 >> CUT_BITS
}

impl fmt::Display for KeyCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl FromStr for KeyCursor {
    type Err = &'static str;

    /// Parses a decimal cursor. Any 63-bit number is valid, even if no node has returned it.
    fn from_str(text: &str) -> Result<KeyCursor, &'static str> {
        let digits = Some(text).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let cursor = digits.and_then(|digits| digits.parse().ok()).and_then(KeyCursor::from_number);
        cursor.ok_or("invalid cursor: use 0 to start, and then the cursor of the previous page")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_continues_behind_the_last_key_and_ends_at_the_beginning() {
        let token = Token(5 << CUT_BITS | 77);
        let next = KeyCursor::behind(token);
        assert_eq!((next.number(), next.token()), (6, Token(6 << CUT_BITS)));
        assert!(are_apart(token, next.token()) && !are_apart(token, Token(5 << CUT_BITS)));
        assert!(KeyCursor::behind(Token(u128::MAX)).is_end());
    }

    #[test]
    fn a_cursor_is_a_decimal_number_of_63_bits() {
        let last = KeyCursor::from_number(u64::MAX >> 1).expect("63 bits");
        assert_eq!(last.to_string().parse(), Ok(last));
        assert_eq!(KeyCursor::from_number(1 << 63), None);
        for wrong in ["", "-1", "+1", "x", "9223372036854775808", "1.0"] {
            assert!(wrong.parse::<KeyCursor>().is_err(), "{wrong}");
        }
    }
}
