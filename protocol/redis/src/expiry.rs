//! Expiry times: the TTL options of commands, and the TTL limits of keyspaces.

use core::ops::Range;

use crate::arguments::Arguments;
use crate::decimal::integer;
use crate::error::CommandError;
use crate::limits::EXPIRY_MAX;

/// The default and maximum TTL of a keyspace, in milliseconds. `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lifetimes {
    /// The default TTL, in milliseconds. It applies to values that are written without a TTL.
    pub default: Option<u64>,
    pub longest: Option<u64>,
}

/// The context of a command: the current time, the TTL settings of its keyspace, and a random seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Moment {
    /// The current Unix time, in milliseconds.
    pub now: u64,
    pub lifetimes: Lifetimes,
    /// Seed for commands with random results; differs for each command.
    pub seed: u64,
}

/// The unit of a time argument, and whether it is a TTL or an absolute Unix time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeUnit {
    /// Milliseconds per unit: 1000 for seconds, and 1 for milliseconds.
    pub(crate) length: i64,
    pub(crate) is_absolute: bool,
}

impl TimeUnit {
    pub(crate) const SECONDS: TimeUnit = TimeUnit { length: 1000, is_absolute: false };
    pub(crate) const MILLIS: TimeUnit = TimeUnit { length: 1, is_absolute: false };
    pub(crate) const UNIX_SECONDS: TimeUnit = TimeUnit { length: 1000, is_absolute: true };
    pub(crate) const UNIX_MILLIS: TimeUnit = TimeUnit { length: 1, is_absolute: true };

    /// Returns the time unit of the expiry option `word` (`EX`, `PX`, `EXAT` or `PXAT`), or `None` for any other word.
    pub(crate) fn of(word: &[u8]) -> Option<TimeUnit> {
        let units = [
            ("EX", TimeUnit::SECONDS),
            ("PX", TimeUnit::MILLIS),
            ("EXAT", TimeUnit::UNIX_SECONDS),
            ("PXAT", TimeUnit::UNIX_MILLIS),
        ];
        units.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes())).map(|(_, unit)| unit)
    }
}

impl Moment {
    /// Returns the expiry time, in Unix milliseconds, of a value that is written now without a TTL. The keyspace's
    /// default TTL applies, or else its maximum TTL. `None` means that the value never expires.
    pub fn fresh_expiry(&self) -> Option<u64> {
        let Lifetimes { default, longest } = self.lifetimes;
        default.or(longest).map(|lifetime| self.now.saturating_add(lifetime)).filter(|at| *at <= EXPIRY_MAX)
    }

    /// Parses the TTL or expiry argument of a command such as `SET`, and returns the expiry as Unix time in
    /// milliseconds. The argument must be positive.
    pub(crate) fn expiry(
        &self,
        arguments: &Arguments,
        index: usize,
        unit: TimeUnit,
    ) -> Result<Option<u64>, CommandError> {
        let invalid = || CommandError::invalid_expire(&arguments[0]);
        let time = integer(&arguments[index]).ok_or(CommandError::NO_INTEGER)?;
        if time <= 0 {
            return Err(invalid());
        }
        self.checked(self.at(time, unit).ok_or_else(invalid)?)
    }

    /// Parses the time argument of `EXPIRE` and its variants, and returns the expiry as Unix time in milliseconds. A
    /// time in the past is allowed.
    pub(crate) fn any_expiry(
        &self,
        arguments: &Arguments,
        index: usize,
        unit: TimeUnit,
    ) -> Result<Option<u64>, CommandError> {
        let time = integer(&arguments[index]).ok_or(CommandError::NO_INTEGER)?;
        self.checked(self.at(time, unit).ok_or_else(|| CommandError::invalid_expire(&arguments[0]))?)
    }

    /// Converts a time argument to milliseconds of Unix time; times before 1970 become 0.
    fn at(&self, time: i64, unit: TimeUnit) -> Option<u64> {
        let millis = time.checked_mul(unit.length)?;
        let millis = if unit.is_absolute { millis } else { millis.checked_add(self.now as i64)? };
        Some(millis.max(0) as u64)
    }

    /// Checks the expiry time `at` against the keyspace's maximum TTL, and fails if it is too late. Returns `Ok(None)`,
    /// meaning no expiry, if `at` is allowed but beyond `EXPIRY_MAX`.
    fn checked(&self, at: u64) -> Result<Option<u64>, CommandError> {
        match self.lifetimes.longest {
            Some(longest) if self.now.saturating_add(longest) < at => Err(CommandError::lives_too_long(longest)),
            Some(_) | None => Ok(Some(at).filter(|at| *at <= EXPIRY_MAX)),
        }
    }
}

/// Converts the inclusive byte range `start..=end` to a valid range within a value of `length` bytes. Negative numbers
/// count from the end of the value.
pub(crate) fn range_of(start: i64, end: i64, length: usize) -> Range<usize> {
    let length = length as i64;
    let from_start = |at: i64| if at < 0 { (length + at).max(0) } else { at };
    if start < 0 && end < 0 && end < start {
        return 0..0;
    }
    let (start, end) = (from_start(start), from_start(end).min(length - 1));
    if end < start { 0..0 } else { start as usize..end as usize + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_checked_against_the_keyspace_and_the_calendar() {
        let moment = Moment {
            now: 1_000_000,
            lifetimes: Lifetimes { default: None, longest: Some(60_000) },
            ..Moment::default()
        };
        let said = |word: &[u8], time: &str, unit| {
            let arguments = [word, time.as_bytes()].into_iter().collect();
            moment.expiry(&arguments, 1, unit).map_err(|error| error.to_string())
        };
        assert_eq!(said(b"SET", "60", TimeUnit::SECONDS), Ok(Some(1_060_000)));
        assert_eq!(said(b"SET", "1001", TimeUnit::UNIX_SECONDS), Ok(Some(1_001_000)));
        assert!(said(b"SET", "61", TimeUnit::SECONDS).is_err_and(|error| error.contains("60 s")));
        for time in ["0", "-1", "9223372036854775807"] {
            let error = said(b"SETEX", time, TimeUnit::SECONDS);
            assert_eq!(error, Err("ERR invalid expire time in 'setex' command".to_owned()), "{time}");
        }
        assert_eq!(moment.fresh_expiry(), Some(1_060_000));
        let free = Moment { now: 1, ..Moment::default() };
        let later = [&b"SET"[..], b"300000000000000"].into_iter().collect();
        assert_eq!(free.expiry(&later, 1, TimeUnit::UNIX_MILLIS).ok(), Some(None), "for ever");
    }

    #[test]
    fn ranges_are_cut_to_the_value() {
        for (start, end, range) in [
            (0, 3, 0..4),
            (-3, -1, 9..12),
            (0, -1, 0..12),
            (5, 3, 0..0),
            (20, 30, 0..0),
            (-100, 2, 0..3),
            (-1, -5, 0..0),
        ] {
            assert_eq!(range_of(start, end, 12), range, "{start} {end}");
        }
        assert_eq!(range_of(0, -1, 0), 0..0);
        assert_eq!(range_of(i64::MIN, i64::MAX, 12), 0..12);
    }
}
