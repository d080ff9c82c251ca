//! Generates test values and checks reads against the acknowledged writes.
//!
//! A version's value is a function of its key and number, so a reader can tell which version it has read, or that the
//! bytes were never written.
//!
//! ```text
//! next(key) = v ──► acknowledged(v) ──► power cut or file damage ──► a read returns v or a version sent after it
//! ```

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Keys below this number have small values. Directories that are copied for each fault contain only such keys.
pub const SMALL_KEYS: u32 = 120;
/// Size of a value's header (key and version number), which precedes the random filling.
const HEAD_BYTES: usize = 12;

/// A deterministic random number generator for this seed and number.
pub fn dice(seed: u64, number: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed ^ number.wrapping_mul(0x9E6D_62D0_6F6A_9A9B))
}

/// A version of a key. Later versions of a key have higher numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Version {
    pub key: u32,
    /// 1 or more; 0 stands for "never written".
    pub number: u64,
}

impl Version {
    /// One in nine is a deletion.
    pub fn is_deletion(self) -> bool {
        self.number > 0 && dice(self.number, self.key.into()).random_ratio(1, 9)
    }

    /// The value of this version, unless it is a deletion.
    pub fn value(self) -> Bytes {
        let mut dice = dice(!self.number, self.key.into());
        let filling = match dice.random_range(0..50) {
            0 if self.key < SMALL_KEYS => dice.random_range(9_000..60_000),
            0 => dice.random_range(100_000..(1 << 20) - HEAD_BYTES),
            1..=3 => dice.random_range(1_500..6_000),
            _ => dice.random_range(0..1_200),
        };
        let mut bytes = vec![0; HEAD_BYTES + filling];
        bytes[..4].copy_from_slice(&self.key.to_le_bytes());
        bytes[4..HEAD_BYTES].copy_from_slice(&self.number.to_le_bytes());
        dice.fill_bytes(&mut bytes[HEAD_BYTES..]);
        // Half of the values compress.
        if dice.random() {
            bytes[HEAD_BYTES..].iter_mut().for_each(|byte| *byte &= 0x0f);
        }
        Bytes::from(bytes)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Found {
    /// The version with this number.
    Version(u64),
    /// A value of this length that was never written under this key.
    Wrong(usize),
    Absent,
    /// The node reports that it cannot read the key.
    Unreadable,
}

impl Found {
    /// Classifies a value that was read under this key.
    pub fn of(key: u32, value: Option<&[u8]>) -> Found {
        let Some(value) = value else { return Found::Absent };
        let number = value.get(4..HEAD_BYTES).map(|number| u64::from_le_bytes(number.try_into().expect("eight bytes")));
        match number {
            Some(number) if Version { key, number }.value() == value => Found::Version(number),
            Some(_) | None => Found::Wrong(value.len()),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Known {
    /// The last version that is known to be durable; 0 if none is.
    durable: u64,
    /// The versions sent after it, in ascending order.
    later: Vec<u64>,
}

/// Tracks the sent and the acknowledged versions of each key.
#[derive(Clone, Debug, Default)]
pub struct Record {
    keys: BTreeMap<u32, Known>,
    /// The last version number assigned.
    pub last: u64,
    pub acknowledgements: u64,
}

impl Record {
    /// Allocates a new version of `key` and records it as sent.
    pub fn next(&mut self, key: u32) -> Version {
        self.last += 1;
        self.keys.entry(key).or_default().later.push(self.last);
        Version { key, number: self.last }
    }

    pub fn acknowledged(&mut self, versions: &[Version]) {
        self.acknowledgements += versions.len() as u64;
        for &Version { key, number } in versions {
            let known = self.keys.entry(key).or_default();
            known.durable = known.durable.max(number);
            known.later.retain(|&later| later > number);
        }
    }

    /// Checks that `found` is a legal result of reading `key`.
    ///
    /// With `is_settled` the result is final: a single node must return the same on later reads. In a cluster, an
    /// unacknowledged write may be visible to one read and not to the next.
    ///
    /// # Errors
    /// A description of the violation.
    pub fn check(&mut self, key: u32, found: &Found, is_settled: bool) -> Result<(), String> {
        let Known { durable, later } = self.keys.get(&key).cloned().unwrap_or_default();
        let is_it = |&number: &u64| match found {
            Found::Version(found) => *found == number,
            Found::Absent => number == 0 || Version { key, number }.is_deletion(),
            Found::Wrong(_) | Found::Unreadable => false,
        };
        match core::iter::once(durable).chain(later.iter().copied()).find(is_it) {
            Some(number) if is_settled => drop(self.keys.insert(key, Known { durable: number, later: Vec::new() })),
            Some(_) => {}
            None => return Err(format!("key {key}: found {found:?}, durable was {durable}, sent later {later:?}")),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_says_which_version_it_is_and_nothing_else_passes() {
        for number in 1..200 {
            let value = Version { key: 4, number }.value();
            assert_eq!(Found::of(4, Some(&value)), Found::Version(number));
            assert_eq!(Found::of(5, Some(&value)), Found::Wrong(value.len()), "of another key");
            assert_eq!(Found::of(4, Some(&value[1..])), Found::Wrong(value.len() - 1), "cut");
        }
    }

    #[test]
    fn the_last_acknowledged_or_a_later_one_may_be_found_and_nothing_else() {
        let mut record = Record::default();
        let mut next = |is_deletion: bool| {
            let mut sent = core::iter::repeat_with(|| record.next(1));
            sent.find(|version| version.is_deletion() == is_deletion).expect("there is no end of versions")
        };
        let (old, acknowledged, later, deletion) = (next(false), next(false), next(false), next(true));
        let found = |version: Version| Found::Version(version.number);
        assert_eq!(record.check(1, &Found::Absent, false), Ok(()), "none was acknowledged yet");
        record.acknowledged(&[acknowledged]);
        for wrong in [found(old), Found::Unreadable, Found::Wrong(3)] {
            assert!(record.check(1, &wrong, false).is_err(), "{wrong:?}");
        }
        for may_be in [found(later), found(acknowledged), Found::Absent, found(later)] {
            assert_eq!(record.check(1, &may_be, false), Ok(()), "uncertain: {may_be:?}");
        }
        assert_eq!(record.check(1, &found(later), true), Ok(()));
        assert!(record.check(1, &found(acknowledged), true).is_err(), "the later one was durable already");
        assert!(record.check(1, &Found::Absent, true).is_err(), "what was not found then is gone: {deletion:?}");
    }
}
