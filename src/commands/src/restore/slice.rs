//! A slice of the ring, by which several machines share one restore.

use std::str::FromStr;

use rondo_protocol::ring::TokenRange;

/// One of `count` equal token ranges that together cover the ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Slice {
    /// From 1 to `count`.
    pub(super) number: u16,
    pub(super) count: u16,
}

impl Slice {
    pub(super) const WHOLE: Slice = Slice { number: 1, count: 1 };

    pub(super) fn tokens(self) -> TokenRange {
        let start = |number: u16| u128::MAX / u128::from(self.count) * u128::from(number - 1);
        let last = if self.number == self.count { u128::MAX } else { start(self.number + 1) - 1 };
        TokenRange::new(start(self.number), last)
    }
}

impl FromStr for Slice {
    type Err = &'static str;

    fn from_str(typed: &str) -> Result<Slice, Self::Err> {
        let numbers = typed.split_once('/').and_then(|(number, count)| number.parse().ok().zip(count.parse().ok()));
        let slice = numbers.map(|(number, count)| Slice { number, count });
        slice
            .filter(|slice| (1..=slice.count).contains(&slice.number))
            .ok_or("expected I/N with I from 1 to N, such as 2/8")
    }
}

#[cfg(test)]
mod tests {
    use rondo_protocol::ring::Token;

    use super::*;

    #[test]
    fn the_slices_cover_each_token_once() {
        for count in [1, 2, 7, u16::MAX] {
            let mut next = Some(Token::MIN);
            for tokens in (1..=count).map(|number| Slice { number, count }.tokens()) {
                assert_eq!(Some(tokens.first), next);
                next = tokens.last.successor();
            }
            assert_eq!(next, None);
        }
        assert!(["0/2", "3/2", "1/0", "1", "a/b"].iter().all(|typed| typed.parse::<Slice>().is_err()));
    }
}
