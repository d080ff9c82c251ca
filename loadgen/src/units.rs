//! Parses durations, percentages and points in time.

use core::time::Duration;
use std::time::UNIX_EPOCH;

use chrono::DateTime;

use crate::limits::{DURATION_MAX, START_AHEAD_MAX};

/// Parses a duration, and rejects one that is too long to be added to a clock reading.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = rondo_command_line::parse_duration(text)?;
    if DURATION_MAX < duration {
        return Err(format!("{text:?} is too long: the limit is 31 years"));
    }
    Ok(duration)
}

/// Parses a percentage into a fraction from 0 to 1.
pub(crate) fn parse_share(text: &str) -> Result<f64, String> {
    let percent = text.strip_suffix('%').ok_or_else(|| format!("{text:?} is not a percentage, such as 0.01%"))?;
    match percent.parse::<f64>() {
        Ok(percent) if (0.0..=100.0).contains(&percent) => Ok(percent / 100.0),
        _ => Err(format!("{text:?} is not between 0% and 100%")),
    }
}

/// Parses seconds since 1970, or a time of RFC 3339, into the time since 1970.
pub(crate) fn parse_start(text: &str) -> Result<Duration, String> {
    let of_date = || Some(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis() as f64 / 1e3);
    let at = text.parse().ok().or_else(of_date).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let at = at.ok_or("expected seconds since 1970, or a time with its zone, as in 2030-01-31T14:00:00Z")?;
    if wall_clock() + START_AHEAD_MAX < at {
        return Err("that is more than 30 days ahead; a number counts seconds since 1970".to_owned());
    }
    Ok(at)
}

/// The time since 1970.
pub(crate) fn wall_clock() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_seconds_or_a_time_with_its_zone() {
        for text in ["1000000000", "2001-09-09T01:46:40Z", "2001-09-09 03:46:40+02:00"] {
            assert_eq!(parse_start(text), Ok(Duration::from_secs(1_000_000_000)), "{text}");
        }
        for wrong in ["", "-1", "nan", "14:00", "2001-09-09T01:46:40", "1000000000000"] {
            assert!(parse_start(wrong).is_err(), "{wrong}");
        }
    }
}
