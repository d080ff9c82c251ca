//! Parses durations such as `250us`, `1.5s` and `12h`.
//!
//! `humantime` reads a mistyped `5M` as five months and `1 5s` as 15 seconds, and refuses `.5d`.

use core::time::Duration;

/// The supported unit suffixes and the duration that each stands for.
const UNITS: [(&str, Duration); 7] = [
    ("ns", Duration::from_nanos(1)),
    ("us", Duration::from_micros(1)),
    ("ms", Duration::from_millis(1)),
    ("s", Duration::from_secs(1)),
    ("m", Duration::from_secs(60)),
    ("h", Duration::from_secs(3600)),
    ("d", Duration::from_secs(86_400)),
];

/// Parses a decimal number with a unit. The result is at most `u64::MAX` milliseconds; longer durations saturate.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("{text:?} is not a duration: use a number and a unit (ns, us, ms, s, m, h, d), as in 500ms");
    let (number, name) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (_, unit) = UNITS.iter().find(|(known, _)| *known == name).ok_or_else(invalid)?;
    let nanos = match number.parse::<u64>() {
        Ok(whole) => u128::from(whole) * unit.as_nanos(),
        Err(_) => (number.parse::<f64>().map_err(|_| invalid())? * unit.as_nanos() as f64).round() as u128,
    };
    Ok(match u64::try_from(nanos / 1_000_000) {
        Ok(millis) if millis < u64::MAX => {
            Duration::from_millis(millis) + Duration::from_nanos((nanos % 1_000_000) as u64)
        }
        Ok(_) | Err(_) => Duration::from_millis(u64::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_takes_whole_numbers_and_fractions() {
        for (text, nanos) in [
            ("7ns", 7),
            ("250us", 250_000),
            ("0.1ms", 100_000),
            ("1.5s", 1_500_000_000),
            ("2m", 120_000_000_000),
            ("12h", 43_200_000_000_000),
            (".5d", 43_200_000_000_000),
            ("0s", 0),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
    }

    #[test]
    fn long_durations_saturate() {
        for text in [format!("{}d", u64::MAX), format!("{}s", "9".repeat(400))] {
            assert_eq!(parse_duration(&text), Ok(Duration::from_millis(u64::MAX)), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused_with_an_example() {
        for text in ["", "s", "5", ".s", "-1s", "1.2.3s", "1e3s", "1 s", "1w", "1µs"] {
            assert!(parse_duration(text).is_err_and(|error| error.contains("500ms")), "{text}");
        }
    }
}
