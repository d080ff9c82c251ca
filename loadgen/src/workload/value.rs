//! Self-describing values, which let a reader detect stale data, damaged data, and data from other writers.
//!
//! A value starts with three little-endian `u64` fields: the XXH3-64 checksum of the rest of the value, the key index,
//! and the write's sequence number. Filler bytes follow. They are pseudo-random, so that no layer can compress them.
//! They are derived from the seed, so that a value can be generated again. Values that
//! compress have another form: see [`json`].
//!
//! A value that is too short for those fields is derived from its key and its length, so that it too can be checked.

mod json;

use rand::RngExt;
use rand::rngs::SmallRng;
use twox_hash::XxHash3_64;

use crate::limits::STAMP_BYTES;
use crate::random;
use crate::workload::ValueKind;

/// The header of a value, which identifies its write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stamp {
    /// The index of the key under which the value was written. In the value it is the key's identity.
    pub(crate) key_index: u64,
    /// The write's sequence number, which is its start in nanoseconds since 1970, or [`UNDATED`].
    pub(crate) sequence: u64,
}

/// The sequence number in values that `--seed` repeats byte for byte.
pub(crate) const UNDATED: u64 = 0;

/// Why a key failed verification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wrong {
    /// An acknowledged write was lost: the key has no value.
    Missing,
    /// An acknowledged write was lost: the key holds the value of an earlier write.
    Stale,
    /// The value was written by the load generator, but its bytes are corrupted.
    Damaged,
    /// The value is too short for a stamp, and is not the short value of its key.
    Short,
    /// The value does not come from a write that this check knows about. Its writer is another program, or a concurrent
    /// load generator.
    Overwritten,
    /// The value is intact, but was written for another key.
    OfOtherKey,
    /// The get failed, or was not sent.
    Unread,
}

impl Wrong {
    pub(crate) const ALL: [Wrong; 7] = [
        Wrong::Missing,
        Wrong::Stale,
        Wrong::Damaged,
        Wrong::Short,
        Wrong::Overwritten,
        Wrong::OfOtherKey,
        Wrong::Unread,
    ];

    /// True if another program may have written the value.
    pub(crate) fn may_be_foreign(self) -> bool {
        matches!(self, Wrong::Short | Wrong::Overwritten)
    }

    /// Returns a one-word name of the failure, for tables and JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Wrong::Missing => "missing",
            Wrong::Stale => "stale",
            Wrong::Damaged => "damaged",
            Wrong::Short => "short",
            Wrong::Overwritten => "overwritten",
            Wrong::OfOtherKey => "of_other_key",
            Wrong::Unread => "unread",
        }
    }
}

/// Generates the value of one write. A value too short for a JSON document is of the random kind.
pub(crate) fn value_of(stamp: Stamp, bytes: usize, kind: ValueKind, mut random: SmallRng) -> Vec<u8> {
    if kind == ValueKind::Json && json::BYTES_MIN <= bytes {
        return json::document(stamp, bytes, &mut random);
    }
    if bytes < STAMP_BYTES {
        return short_value(stamp.key_index, bytes)[..bytes].to_vec();
    }
    let mut value = vec![0; bytes];
    random.fill(&mut value[..]);
    let (checksum, rest) = value.split_at_mut(8);
    rest[..8].copy_from_slice(&stamp.key_index.to_le_bytes());
    rest[8..16].copy_from_slice(&stamp.sequence.to_le_bytes());
    checksum.copy_from_slice(&XxHash3_64::oneshot(rest).to_le_bytes());
    value
}

/// The first `bytes` bytes of the result are the value.
fn short_value(key_index: u64, bytes: usize) -> [u8; STAMP_BYTES] {
    let (mut value, hash) = ([0; STAMP_BYTES], random::derive(key_index, bytes as u64));
    for (chunk, factor) in value.as_chunks_mut::<8>().0.iter_mut().zip([1, 0x9e37_79b9, 0x85eb_ca6b]) {
        *chunk = hash.wrapping_mul(factor).to_le_bytes();
    }
    value
}

/// Reads and verifies the stamp (header) of a value found under `key_index`. Returns `None` for the right value of a size
/// that has no stamp. An empty value proves nothing.
pub(crate) fn read_value(value: &[u8], key_index: u64) -> Result<Option<Stamp>, Wrong> {
    match stamp_of(value) {
        Ok(stamp) if stamp.key_index == key_index => Ok(Some(stamp)),
        Ok(_) => Err(Wrong::OfOtherKey),
        Err(Wrong::Short) if !value.is_empty() && short_value(key_index, value.len()).starts_with(value) => Ok(None),
        Err(Wrong::Overwritten) if was_stamped(value, key_index) => Err(Wrong::Damaged),
        Err(wrong) => Err(wrong),
    }
}

/// The stamp of an intact value of any key.
#[inline]
pub(super) fn stamp_of(value: &[u8]) -> Result<Stamp, Wrong> {
    let (numbers, _) = value.first_chunk::<STAMP_BYTES>().ok_or(Wrong::Short)?.as_chunks::<8>();
    match json::read(value) {
        Some(stamp) => stamp,
        None if XxHash3_64::oneshot(&value[8..]) == u64::from_le_bytes(numbers[0]) => {
            Ok(Stamp { key_index: u64::from_le_bytes(numbers[1]), sequence: u64::from_le_bytes(numbers[2]) })
        }
        None => Err(Wrong::Overwritten),
    }
}

/// Guesses whether a value with a wrong checksum is a corrupted load generator value, rather than data from another
/// program. Returns true in any of these cases:
///
/// - The value's header contains the expected `key_index`.
/// - The checksum matches once the header's key index is corrected.
/// - The header is all zeros, as after a lost disk block.
/// - The value is the start of a JSON document.
fn was_stamped(value: &[u8], key_index: u64) -> bool {
    let (checksum, rest) = value.split_at(8);
    let mut renamed = rest.to_vec();
    renamed[..8].copy_from_slice(&key_index.to_le_bytes());
    rest[..8] == renamed[..8]
        || XxHash3_64::oneshot(&renamed).to_le_bytes() == checksum
        || value[..STAMP_BYTES].iter().all(|byte| *byte == 0)
        || json::is_cut_short(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAMP: Stamp = Stamp { key_index: 7, sequence: 9 };

    fn value(bytes: usize) -> Vec<u8> {
        value_of(STAMP, bytes, ValueKind::Random, crate::random::stream(7, 9))
    }

    fn document(bytes: usize) -> Vec<u8> {
        value_of(STAMP, bytes, ValueKind::Json, crate::random::stream(7, 9))
    }

    #[test]
    fn a_document_of_any_size_is_json_and_tells_its_stamp() {
        for bytes in (STAMP_BYTES..1200).chain([100_000]) {
            let value = document(bytes);
            assert_eq!((value.len(), read_value(&value, 7)), (bytes, Ok(Some(STAMP))));
            let is_json = serde_json::from_slice::<serde_json::Value>(&value).is_ok();
            assert_eq!(is_json, json::BYTES_MIN <= bytes, "{}", value.escape_ascii());
        }
        assert_eq!(read_value(&document(1000), 8), Err(Wrong::OfOtherKey));
    }

    #[test]
    fn one_flipped_bit_in_a_document_is_seen() {
        for at in 0..300 {
            let mut bytes = document(300);
            bytes[at] ^= 4;
            assert_eq!(read_value(&bytes, 7), Err(Wrong::Damaged), "at {at}");
        }
    }

    #[test]
    fn a_value_tells_its_key_and_sequence_and_has_its_size() {
        for bytes in [STAMP_BYTES, 25, 32, 1000, 1024] {
            assert_eq!(value(bytes).len(), bytes);
            assert_eq!(read_value(&value(bytes), 7), Ok(Some(STAMP)));
        }
    }

    #[test]
    fn one_flipped_bit_anywhere_is_seen() {
        for at in 0..100 {
            let mut bytes = value(100);
            bytes[at] ^= 4;
            assert_eq!(read_value(&bytes, 7), Err(Wrong::Damaged), "at {at}");
        }
    }

    #[test]
    fn what_another_program_wrote_is_not_called_damaged() {
        for foreign in ["a text that is long enough for a stamp", "{\"name\": \"ada\", \"born\": 1815}"] {
            assert_eq!(read_value(foreign.as_bytes(), 7), Err(Wrong::Overwritten), "{foreign}");
        }
        assert_eq!(read_value(&[0; 100], 7), Err(Wrong::Damaged), "a lost block");
    }

    #[test]
    fn a_value_of_another_key_is_seen() {
        assert_eq!(read_value(&value(100), 8), Err(Wrong::OfOtherKey));
    }

    #[test]
    fn a_value_too_short_for_a_stamp_has_none() {
        for bytes in 1..STAMP_BYTES {
            assert_eq!(value(bytes).len(), bytes);
            assert_eq!([7, 8].map(|key| read_value(&value(bytes), key)), [Ok(None), Err(Wrong::Short)]);
        }
    }

    #[test]
    fn a_value_that_is_cut_anywhere_is_seen() {
        for whole in [value(20), value(200), document(200)] {
            for bytes in 0..whole.len() {
                let wanted = if bytes < STAMP_BYTES { Wrong::Short } else { Wrong::Damaged };
                assert_eq!(read_value(&whole[..bytes], 7), Err(wanted), "{bytes} of {}", whole.len());
            }
        }
    }
}
