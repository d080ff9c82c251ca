//! Parses and adds numbers stored as text. Integers follow the strict syntax of Redis, and decimal fractions are added
//! without binary rounding errors.

use crate::limits::NUMBER_BYTES_MAX;

/// The number of decimal places in the fixed-point format that is used to add decimal fractions exactly.
const FRACTION_DIGITS: i32 = 17;

/// Parses an integer in the strict form of Redis: no sign but `-`, no leading zeros, no spaces.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_canonical = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', rest @ ..] => text.len() <= NUMBER_BYTES_MAX && rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    is_canonical.then(|| core::str::from_utf8(text).ok()?.parse().ok()).flatten()
}

/// Parses a finite number, with an optional fraction and exponent.
pub(crate) fn float(text: &[u8]) -> Option<f64> {
    if NUMBER_BYTES_MAX < text.len() {
        return None;
    }
    let text = core::str::from_utf8(text).ok()?;
    let number: f64 = text.parse().ok()?;
    (number.is_finite() && !text.is_empty()).then_some(number)
}

/// Returns true if `text` is the word `inf` or `infinity`, with an optional sign. Redis treats these words as numbers
/// that are too large. Returns false for a number written in digits, even one that overflows a float.
pub(crate) fn is_infinity(text: &[u8]) -> bool {
    let word = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"infinity")
}

/// Adds two numbers given as text, in the syntax that [`float`] accepts. The sum is exact if they fit into 128-bit
/// fixed point, and is otherwise computed as `f64`. Returns `None` if the sum is infinite.
pub(crate) fn sum(one: &[u8], other: &[u8]) -> Option<String> {
    if let Some(sum) = scaled(one).zip(scaled(other)).and_then(|(one, other)| one.checked_add(other)) {
        return Some(unscaled(sum));
    }
    let sum = float(one)? + float(other)?;
    sum.is_finite().then(|| format!("{sum}"))
}

/// Parses a decimal number into fixed point: returns the number times 10^17. Returns `None` if the result does not fit
/// into an `i128`.
fn scaled(text: &[u8]) -> Option<i128> {
    let (is_negative, text) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    };
    let (digits, exponent) = match text.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&text[..at], core::str::from_utf8(&text[at + 1..]).ok()?.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (mut number, mut power, mut is_fraction) = (0_i128, FRACTION_DIGITS.checked_add(exponent)?, false);
    for byte in digits {
        match byte {
            b'.' if !is_fraction => is_fraction = true,
            b'0'..=b'9' => {
                number = number.checked_mul(10)?.checked_add((byte - b'0').into())?;
                power -= i32::from(is_fraction);
            }
            _ => return None,
        }
    }
    let scaled = match u32::try_from(power) {
        Ok(power) => number.checked_mul(10_i128.checked_pow(power)?)?,
        Err(_) => return None,
    };
    Some(if is_negative { -scaled } else { scaled })
}

fn unscaled(number: i128) -> String {
    let one = 10_u128.pow(FRACTION_DIGITS as u32);
    let (whole, fraction) = (number.unsigned_abs() / one, number.unsigned_abs() % one);
    let sign = if number < 0 { "-" } else { "" };
    let text = format!("{sign}{whole}.{fraction:0width$}", width = FRACTION_DIGITS as usize);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_redis_would_write_is_a_whole_number() {
        for (text, number) in
            [("0", 0), ("-1", -1), ("9223372036854775807", i64::MAX), ("-9223372036854775808", i64::MIN)]
        {
            assert_eq!(integer(text.as_bytes()), Some(number));
        }
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "1.0", "9223372036854775808", "x"] {
            assert_eq!(integer(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn fractions_are_added_as_people_add_them() {
        for (one, other, total) in [
            ("0.1", "0.2", "0.3"),
            ("10.5", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("3", "-3", "0"),
            ("-1.5", "1", "-0.5"),
            ("17179869184", "1.5", "17179869185.5"),
            ("1e30", "1", "1000000000000000000000000000000"),
            ("1e300", "1e300", &format!("{}", 2e300)),
        ] {
            assert_eq!(sum(one.as_bytes(), other.as_bytes()).as_deref(), Some(total), "{one} + {other}");
        }
        assert_eq!(sum(b"1.7e308", b"1.7e308"), None);
        for text in ["", "nan", "inf", "-infinity", "1 ", "1e999", "0x1", &"0".repeat(NUMBER_BYTES_MAX + 1)] {
            assert_eq!(float(text.as_bytes()), None, "{text:?}");
        }
    }
}
