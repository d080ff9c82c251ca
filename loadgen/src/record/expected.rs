//! Decides what a key may hold after its recorded writes.
//!
//! A write is replaced if another acknowledged write began after it was acknowledged. Call the acknowledged write that
//! began last the *latest*. The key must then hold the result of one of these:
//!
//! 1. the latest write, or a later one;
//! 2. a write that was still in progress when the latest began;
//! 3. a write whose outcome is unknown, which may take effect at any time.
//!
//! So writes of one key may overlap, and `--record` need not change the load.

use core::time::Duration;

use bytes::Bytes;
use rondo_wire::causality::decode_context;
use rondo_wire::register::Version;
use rondo_wire::ring::Token;

use super::file::RecordedWrite;
use crate::limits::CONCURRENT_WITHIN;
use crate::workload::value::{Stamp, UNDATED, Wrong};

#[derive(Default, Debug)]
pub(crate) struct Expected {
    /// The sequence number of the latest write.
    latest: Option<u64>,
    /// The sequence numbers of the puts of cases 2 and 3.
    possible: Vec<u64>,
    /// Whether a delete is among the three cases.
    may_be_deleted: bool,
    /// The replaced writes shortly before the latest. Any other value of that time is from a concurrent run.
    replaced: Vec<u64>,
    /// From this time on, the record may lack writes.
    cut_from: Option<u64>,
}

impl Expected {
    pub(super) fn new(cut_from: Option<u64>) -> Expected {
        Expected { cut_from, ..Expected::default() }
    }

    /// Adds the writes of the key, the last one first.
    pub(super) fn add(&mut self, write: RecordedWrite) {
        match self.latest {
            None if write.is_acknowledged => {
                self.latest = Some(write.sequence);
                self.may_be_deleted |= write.is_delete;
            }
            Some(latest) if write.is_acknowledged && write.sequence.saturating_add(write.took) <= latest => {
                self.replaced.extend(is_concurrent(write.sequence, latest).then_some(write.sequence));
            }
            _ if write.is_delete => self.may_be_deleted = true,
            _ => self.possible.push(write.sequence),
        }
    }

    pub(crate) fn needs_value(&self) -> bool {
        self.latest.is_some() && !self.may_be_deleted
    }

    /// True if a put that the key may hold is `lifetime` old at `now`.
    pub(crate) fn may_have_expired(&self, lifetime: Duration, now: u64) -> bool {
        let earliest = self.possible.iter().chain(&self.latest).min();
        earliest.is_some_and(|began_at| lifetime <= Duration::from_nanos(now.saturating_sub(*began_at)))
    }

    /// Checks the values of the key; siblings are several. A value without a stamp is from another writer.
    ///
    /// An undated value is from a run with a seed and no record. `stored_at` tells whether that run came later.
    pub(crate) fn judge(
        &self,
        values: &[Result<Option<Stamp>, Wrong>],
        stored_at: impl Fn() -> Option<u64>,
    ) -> Result<(), Wrong> {
        let (mut sequences, mut is_overwritten) = (Vec::new(), false);
        for value in values {
            let sequence = match value {
                Ok(Some(Stamp { sequence: UNDATED, .. })) => stored_at(),
                Ok(Some(stamp)) => Some(stamp.sequence),
                Ok(None) | Err(Wrong::Short | Wrong::Overwritten) => None,
                Err(wrong) => return Err(*wrong),
            };
            is_overwritten |= sequence.is_none();
            sequences.extend(sequence);
        }
        let Some(latest) = self.latest else { return Ok(()) };
        let is_unrecorded = |sequence: &u64| is_concurrent(*sequence, latest) && !self.replaced.contains(sequence);
        let is_right = |sequence: &u64| {
            let is_cut_off = self.cut_from.is_some_and(|from| from <= *sequence) && is_unrecorded(sequence);
            latest <= *sequence || self.possible.contains(sequence) || is_cut_off
        };
        match sequences[..] {
            _ if sequences.iter().any(is_right) => Ok(()),
            _ if values.contains(&Err(Wrong::Short)) => Err(Wrong::Short),
            _ if is_overwritten || sequences.iter().any(is_unrecorded) => Err(Wrong::Overwritten),
            [] if self.may_be_deleted => Ok(()),
            [] => Err(Wrong::Missing),
            _ => Err(Wrong::Stale),
        }
    }
}

/// Returns true if two writes began so close together that they may have been concurrent.
fn is_concurrent(earlier: u64, later: u64) -> bool {
    later.saturating_sub(earlier) < CONCURRENT_WITHIN.as_nanos() as u64
}

/// The time of a key's last write according to its causal context, in nanoseconds since 1970.
pub(crate) fn time_of_context(context: &[u8], token: Token) -> Option<u64> {
    let context = Bytes::copy_from_slice(context);
    let of_register = |_| Version::of_context(&context, token).map(|version| version.written.dot.hlc);
    let time = decode_context(&context, token).map(|seen| seen.latest()).or_else(of_register).ok()?;
    time.millis().checked_mul(1_000_000).filter(|nanos| *nanos != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Each write has the letter of its line, its start and its duration.
    fn expected(writes: &[(char, u64, u64)]) -> Expected {
        let mut expected = Expected::default();
        for &(letter, sequence, took) in writes.iter().rev() {
            let [is_acknowledged, is_delete] = ["AD", "DE"].map(|letters| letters.contains(letter));
            expected.add(RecordedWrite { key_index: 1, sequence, took, is_acknowledged, is_delete });
        }
        expected
    }

    fn judge(expected: &Expected, sequences: &[u64]) -> Result<(), Wrong> {
        let values: Vec<_> = sequences.iter().map(|&sequence| Ok(Some(Stamp { key_index: 1, sequence }))).collect();
        expected.judge(&values, || Some(5 * SECOND))
    }

    const WRITTEN: &[(char, u64, u64)] = &[('A', 8, 5), ('A', 9, 1), ('A', 10, 2), ('U', 11, 0), ('A', 12, 1)];
    const UNSURE: &[(char, u64, u64)] = &[('U', 5, 0)];

    fn check(writes: &[(char, u64, u64)], sequences: &[u64], wanted: Result<(), Wrong>) {
        assert_eq!(judge(&expected(writes), sequences), wanted, "{sequences:?} after {writes:?}");
    }

    #[test]
    fn the_latest_acknowledged_write_or_a_later_one_must_be_there() {
        check(WRITTEN, &[12], Ok(()));
        check(WRITTEN, &[13], Ok(()));
        check(WRITTEN, &[10], Err(Wrong::Stale));
        check(WRITTEN, &[], Err(Wrong::Missing));
    }

    #[test]
    fn an_unknown_write_may_appear_at_any_time_or_never() {
        check(WRITTEN, &[11], Ok(()));
        check(UNSURE, &[5], Ok(()));
        check(UNSURE, &[], Ok(()));
    }

    #[test]
    fn one_right_sibling_is_enough() {
        check(WRITTEN, &[10, 12], Ok(()));
        check(WRITTEN, &[9, 10], Err(Wrong::Stale));
    }

    #[test]
    fn a_write_that_overlaps_the_latest_may_win() {
        check(WRITTEN, &[8], Ok(()));
        check(&[('D', 1, 5), ('A', 2, 1)], &[], Ok(()));
    }

    #[test]
    fn a_deleted_value_must_not_return_and_a_replaced_delete_excuses_nothing() {
        check(&[('A', 1, 1), ('D', 2, 1)], &[], Ok(()));
        check(&[('A', 1, 1), ('D', 2, 1)], &[1], Err(Wrong::Stale));
        check(&[('D', 1, 1), ('A', 2, 1)], &[], Err(Wrong::Missing));
        check(&[('A', 1, 1), ('E', 2, 0)], &[], Ok(()));
    }

    #[test]
    fn an_undated_value_must_have_been_stored_after_the_latest_write() {
        check(&[('A', SECOND, 1)], &[UNDATED], Ok(()));
        check(&[('A', 9 * SECOND, 1)], &[UNDATED], Err(Wrong::Stale));
    }

    #[test]
    fn a_key_may_expire_with_any_put_that_it_may_hold() {
        let lifetime = Duration::from_nanos(10);
        assert!(expected(WRITTEN).may_have_expired(lifetime, 18) && !expected(WRITTEN).may_have_expired(lifetime, 17));
    }

    #[test]
    fn a_damaged_value_is_never_right() {
        assert_eq!(expected(WRITTEN).judge(&[Err(Wrong::Damaged)], || None), Err(Wrong::Damaged));
        assert_eq!(expected(UNSURE).judge(&[Err(Wrong::OfOtherKey)], || None), Err(Wrong::OfOtherKey));
    }

    #[test]
    fn a_write_of_another_run_or_of_a_killed_one_is_told_from_a_lost_one() {
        for (cut_from, of_unrecorded) in [(None, Err(Wrong::Overwritten)), (Some(SECOND), Ok(()))] {
            let key = Expected { cut_from, ..expected(&[('A', 10 * SECOND, 1), ('A', 11 * SECOND, 1)]) };
            assert_eq!(judge(&key, &[11 * SECOND - 5]), of_unrecorded);
            assert_eq!(judge(&key, &[10 * SECOND]), Err(Wrong::Stale), "a write of this record came back");
            assert_eq!(judge(&key, &[8 * SECOND]), Err(Wrong::Stale), "a write from before came back");
        }
    }

    #[test]
    fn what_others_wrote_is_told_from_damage_and_does_not_hide_a_right_sibling() {
        let right = Ok(Some(Stamp { key_index: 1, sequence: 12 }));
        for foreign in [Ok(None), Err(Wrong::Overwritten)] {
            assert_eq!(expected(WRITTEN).judge(&[foreign], || None), Err(Wrong::Overwritten));
            assert_eq!(expected(WRITTEN).judge(&[foreign, right], || None), Ok(()));
            assert_eq!(expected(UNSURE).judge(&[foreign], || None), Ok(()), "nothing was acknowledged");
        }
    }
}
