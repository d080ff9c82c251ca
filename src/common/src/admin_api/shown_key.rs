//! Keys in reports. Members send them to each other in full, and the member that answers the operator hides those that
//! the operator may not read.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::ring::ObjectKey;

use super::insight::ShownKey;
use crate::text::key_text;

/// Returns whether the caller may read the keyspace with this name.
pub type MayRead<'a> = &'a dyn Fn(&str) -> bool;

impl ShownKey {
    pub fn new(keyspace: &[u8], key: &[u8], is_cut: bool) -> ShownKey {
        let text = match str::from_utf8(key) {
            Ok(text) => Some(text),
            // The cut may have split a character.
            Err(error) if is_cut && error.error_len().is_none() => str::from_utf8(&key[..error.valid_up_to()]).ok(),
            Err(_) => None,
        };
        let (keyspace, base64) = (String::from_utf8_lossy(keyspace).into_owned(), Some(STANDARD.encode(key)));
        ShownKey { keyspace, text: text.map(str::to_owned), base64, is_cut }
    }

    pub fn of(key: &ObjectKey) -> ShownKey {
        ShownKey::new(key.keyspace(), key.key(), false)
    }

    pub fn hide_unless(&mut self, may_read: MayRead<'_>) {
        if !may_read(&self.keyspace) {
            (self.text, self.base64, self.is_cut) = (None, None, false);
        }
    }

    /// The key as text that is safe in a terminal, or `None` if it is hidden.
    pub fn printable(&self) -> Option<String> {
        let bytes = STANDARD.decode(self.base64.as_ref()?).ok()?;
        let text = key_text(self.text.as_ref().map_or(&bytes[..], |text| text.as_bytes()));
        Some(match text.split_once('…').filter(|_| self.is_cut) {
            // The length that follows is only that of the start.
            Some((start, _)) => format!("{start}…"),
            None if self.is_cut => text + "…",
            None => text,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_printed_without_control_characters_or_not_at_all() {
        let mut key = ShownKey::new(b"shop", b"\x1b[2J", false);
        assert_eq!(key.printable().as_deref(), Some("0x1b5b324a"));
        key.hide_unless(&|keyspace| keyspace != "shop");
        assert_eq!((key.printable(), key.text, key.base64), (None, None, None));
        assert_eq!(ShownKey::new(b"shop", &"aä".as_bytes()[..2], true).printable().as_deref(), Some("a…"));
    }
}
