//! Converts keys, values, contexts and times to and from their text on the command line and in JSON.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chrono::DateTime;
use rondo_client::{Context, Receipt};
use serde_json::{Value, json};

use crate::exit::{Exit, Failure};
use crate::limits::KEY_CHARACTERS_SHOWN;

/// Decodes a key given on the command line: as text, or as hexadecimal digits if `is_hex` is set.
pub fn key_bytes(typed: &str, is_hex: bool) -> Result<Vec<u8>, Failure> {
    if !is_hex {
        return Ok(typed.as_bytes().to_vec());
    }
    hex::decode(typed.strip_prefix("0x").unwrap_or(typed))
        .map_err(|_| Failure::new(Exit::BadInput, format!("{typed:?} is not an even number of hexadecimal digits")))
}

/// Formats a key for display. Printable text is shown as it is. A key that is not UTF-8, or has control or invisible
/// characters, is shown in the hex form that `--key-hex` accepts.
pub fn whole_key_text(key: &[u8]) -> String {
    let is_shown = |c: char| matches!(c, '"' | '\'' | '\\') || c.escape_debug().len() == 1;
    // Also hex-encode a key whose text looks like hex, such as `0x41`. It could otherwise be mistaken for the hex form
    // of another key.
    let looks_like_digits = |text: &str| text.starts_with("0x") && key_bytes(text, true).is_ok();
    match str::from_utf8(key) {
        Ok(text) if text.chars().all(is_shown) && !looks_like_digits(text) => text.to_owned(),
        Ok(_) | Err(_) => format!("0x{}", hex::encode(key)),
    }
}

/// Formats a key for display like `whole_key_text`, but truncates a long key.
pub fn key_text(key: &[u8]) -> String {
    let text = whole_key_text(key);
    match text.char_indices().nth(KEY_CHARACTERS_SHOWN) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], key.len()),
        None => text,
    }
}

/// Encodes a causal context as URL-safe base64, which needs no quoting in a shell.
pub fn context_text(context: &Context) -> String {
    URL_SAFE_NO_PAD.encode(context.as_bytes())
}

/// Parses a causal context from the text that `context_text` produces.
pub fn parse_context(text: &str) -> Result<Context, String> {
    URL_SAFE_NO_PAD.decode(text.trim()).map(Context::from_bytes).map_err(|_| {
        "the text is not a context from rondo: pass the context that a get or put returned, unchanged".to_owned()
    })
}

/// Returns the JSON fields `NAME` and `NAME_base64` for `bytes`: the first if they are UTF-8, and otherwise the second.
pub fn text_or_base64<'a, Text: From<&'a str>>(bytes: &'a [u8]) -> (Option<Text>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.into()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

/// Adds `bytes` to a JSON object, in the field that [`text_or_base64`] chooses.
pub fn set_bytes(mut object: Value, name: &str, bytes: &[u8]) -> Value {
    match text_or_base64(bytes) {
        (Some(text), _) => object[name] = text,
        (None, base64) => object[format!("{name}_base64")] = base64.into(),
    }
    object
}

/// Decodes a base64 string from JSON input.
pub fn parse_base64(text: &str) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| format!("not base64: {error}"))
}

/// Parses a TTL, such as `30s`, `12h` or `90d`, or `never` for a value that does not expire.
pub fn parse_ttl(typed: &str) -> Result<Duration, String> {
    if typed == "never" {
        return Ok(Duration::MAX);
    }
    match parse_time(typed).map_err(|_| "expected a duration such as 30s, 12h or 90d, or never".to_owned())? {
        Duration::ZERO => Err("the TTL must be greater than 0".to_owned()),
        ttl => Ok(ttl),
    }
}

/// Formats a TTL in the largest unit that gives a whole number. `None` is formatted as `never`.
pub fn ttl_word(ttl: Option<Duration>) -> String {
    let Some(ttl) = ttl else { return "never".to_owned() };
    let millis = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let unit = TIME_UNITS.iter().find(|(_, unit)| millis.is_multiple_of(*unit));
    unit.map_or_else(String::new, |(name, unit)| format!("{}{name}", millis / unit))
}

/// A number with its noun, as in "1 key" and "2 keys". The plural of `noun` must end with a plain s.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Converts `time` to milliseconds since 1970.
pub fn unix_millis_of(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// The time unit suffixes with their lengths in milliseconds, largest first.
const TIME_UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// Parses a duration. A number without a unit means seconds. Rejects fractions of a millisecond, because the protocol
/// counts in milliseconds.
pub fn parse_time(typed: &str) -> Result<Duration, String> {
    let is_bare = !typed.is_empty() && typed.bytes().all(|byte| byte.is_ascii_digit());
    let duration = rondo_command_line::parse_duration(&format!("{typed}{}", if is_bare { "s" } else { "" }))?;
    if !duration.subsec_nanos().is_multiple_of(1_000_000) {
        return Err(format!("{typed} is not a whole number of milliseconds"));
    }
    Ok(duration)
}

/// Parses `INDEX/COUNT`, which selects one partition of a change feed.
pub fn parse_part(typed: &str) -> Result<(u16, u16), String> {
    let part =
        typed.split_once('/').and_then(|(index, count)| Some((index.trim().parse().ok()?, count.trim().parse().ok()?)));
    part.filter(|(index, count)| index < count)
        .ok_or_else(|| "expected INDEX/COUNT with a zero-based index, such as 0/4 to 3/4".to_owned())
}

/// Formats a request's receipt as JSON.
pub fn receipt_json(receipt: &Receipt) -> Value {
    json!({
        "epoch": receipt.epoch,
        "coordinator": receipt.coordinator.to_string(),
        "replicas": receipt.replicas,
        "required": receipt.required,
        "answered": receipt.answered,
        "strict": receipt.strict,
    })
}

/// Formats a time in UTC, rounded down to a tenth of a second.
pub fn time_text(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms.cast_signed()).unwrap_or_default();
    format!("{}.{} UTC", time.format("%Y-%m-%d %H:%M:%S"), unix_ms % 1000 / 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_thing_is_singular() {
        assert_eq!([0, 1, 11].map(|count| counted(count, "key")), ["0 keys", "1 key", "11 keys"]);
    }

    #[test]
    fn a_context_survives_being_printed_and_typed() {
        let context = Context::from_bytes(vec![1, 0, 255, 62, 63, 7]);
        assert_eq!(parse_context(&context_text(&context)), Ok(context));
        assert!(parse_context("not a context!").is_err());
    }

    #[test]
    fn a_key_that_is_shown_can_be_typed() {
        for key in [&b"cart:7"[..], "gr\u{fc}n \"1\"".as_bytes()] {
            assert_eq!(key_bytes(&key_text(key), false).as_deref(), Ok(key));
        }
        for key in [&b"\x00\xff"[..], b"bell\x07", "turned\u{202e}round".as_bytes()] {
            assert_eq!(key_bytes(&key_text(key), true).as_deref(), Ok(key));
        }
        assert_eq!(key_text(&[b'k'; 4096]), format!("{}… (4096 bytes)", "k".repeat(KEY_CHARACTERS_SHOWN)));
    }

    #[test]
    fn binary_keys_are_typed_as_hexadecimal_digits() {
        assert_eq!(key_bytes("0x00ff", true), Ok(vec![0, 255]));
        assert_eq!(key_bytes("00FF", true), Ok(vec![0, 255]));
        assert_eq!(key_bytes("0x00ff", false), Ok(b"0x00ff".to_vec()));
        for typed in ["0", "0g", "é0"] {
            assert_eq!(key_bytes(typed, true).map_err(|failure| failure.exit), Err(Exit::BadInput), "{typed}");
        }
    }

    #[test]
    fn no_two_keys_are_shown_alike() {
        assert_eq!(whole_key_text(b"\xde\xad"), "0xdead");
        assert_eq!(key_bytes(&whole_key_text(b"0xdead"), true).ok().as_deref(), Some(&b"0xdead"[..]));
        assert_eq!(whole_key_text(b"0xygen"), "0xygen");
    }
}
