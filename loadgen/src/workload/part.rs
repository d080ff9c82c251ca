//! Divides the keys among several load generators (`--part`), and among their threads.

use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits::PARTS_MAX;

/// The keys whose index leaves the remainder `index` when divided by `count`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Part {
    pub(crate) index: u64,
    pub(crate) count: u64,
}

impl Part {
    pub(crate) const WHOLE: Part = Part { index: 0, count: 1 };

    /// The keys of one thread. They are within this part, so machines may differ in their threads.
    pub(crate) fn of_thread(self, thread: usize, threads: usize) -> Part {
        Part { index: self.key(thread as u64), count: self.count * threads as u64 }
    }

    /// How many of the first `keys` keys belong to this part.
    pub(crate) fn among(self, keys: u64) -> u64 {
        keys.saturating_sub(self.index).div_ceil(self.count)
    }

    /// The key at `position` of this part.
    pub(crate) fn key(self, position: u64) -> u64 {
        position * self.count + self.index
    }

    pub(crate) fn contains(self, key: u64) -> bool {
        key % self.count == self.index
    }

    /// The key of this part next to `key`, among the first `keys`. The part must have one there.
    pub(crate) fn neighbour(self, key: u64, keys: u64) -> u64 {
        if self.count == 1 { key } else { self.key((key / self.count).min(self.among(keys) - 1)) }
    }
}

/// Kubernetes counts from 0 and shells count from 1, so `0/N` and `N/N` are the same part.
impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Part, String> {
        match text.split_once('/').map(|(number, count)| (number.parse::<u64>(), count.parse())) {
            Some((Ok(number), Ok(count @ 1..=PARTS_MAX))) if number <= count => {
                Ok(Part { index: number % count, count })
            }
            _ => Err(format!("expected I/N, as in 3/50, with I at most N, and N from 1 to {PARTS_MAX}")),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", if self.index == 0 { self.count } else { self.index }, self.count)
    }
}

impl TryFrom<String> for Part {
    type Error = String;

    fn try_from(text: String) -> Result<Part, String> {
        text.parse()
    }
}

impl From<Part> for String {
    fn from(part: Part) -> String {
        part.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_with_any_threads_have_each_key_once() {
        for (keys, count) in (7..40).flat_map(|keys| (1..=7).map(move |count| (keys, count))) {
            let mut all = Vec::new();
            for number in 1..=count {
                let part: Part = format!("{number}/{count}").parse().expect("a part");
                assert!((0..keys).map(|key| part.neighbour(key, keys)).all(|own| own < keys && part.contains(own)));
                for own in (0..number).map(|thread| part.of_thread(thread, number)) {
                    all.extend((0..own.among(keys)).map(|position| own.key(position)));
                }
            }
            all.sort_unstable();
            assert_eq!(all, Vec::from_iter(0..keys));
        }
    }

    #[test]
    fn parts_count_from_zero_or_one() {
        assert_eq!("0/4".parse().map(|part: Part| part.to_string()), Ok("4/4".to_owned()));
        for wrong in ["", "1", "5/4", "0/0", "-1/4", "1/10001", "1/2/3"] {
            assert!(wrong.parse::<Part>().is_err(), "{wrong}");
        }
    }
}
