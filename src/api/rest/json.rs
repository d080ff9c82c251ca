//! The JSON form of values in the responses of REST.

use bytes::Bytes;
use rondo_client::Get;
use rondo_common::text::{context_text, receipt_json, text_or_base64, unix_millis_of};
use serde_json::{Value, json};

/// The result of a get as JSON.
pub(super) fn found_json(found: &Get) -> Value {
    let values: Vec<Value> = found.values.iter().map(bytes_json).collect();
    let expires_at = found.expires_at.map(unix_millis_of);
    let (context, receipt) = (context_text(&found.context), receipt_json(&found.receipt));
    json!({ "values": values, "context": context, "expires_at": expires_at, "receipt": receipt })
}

/// Encodes bytes for JSON: as text if they are UTF-8, otherwise as base64.
pub(super) fn bytes_json(bytes: &Bytes) -> Value {
    match text_or_base64::<&str>(bytes) {
        (Some(text), _) => json!({ "text": text }),
        (None, base64) => json!({ "base64": base64 }),
    }
}

/// Returns an upper bound, in bytes, on the size of `values` when each is encoded with [`bytes_json`].
pub(super) fn json_size(values: &[Bytes]) -> usize {
    const WRAPPING: usize = r#"{"base64":"===="},"#.len();
    let size = |value: &Bytes| match std::str::from_utf8(value) {
        // Each escaped byte adds at most 5 bytes, because the longest JSON escape is `\u0000`.
        Ok(_) => value.len() + 5 * value.iter().filter(|byte| matches!(byte, ..0x20 | b'"' | b'\\')).count(),
        Err(_) => value.len() / 3 * 4,
    };
    values.iter().map(|value| WRAPPING + size(value)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_values_as_json_is_never_underestimated() {
        for value in [&b""[..], b"plain", b"\0\x1f\"\\\n", "gr\u{fc}n".as_bytes(), b"\xff", b"\xff\0", &[0xff; 100]] {
            let value = Bytes::copy_from_slice(value);
            assert!(bytes_json(&value).to_string().len() < json_size(std::slice::from_ref(&value)), "{value:?}");
        }
    }
}
