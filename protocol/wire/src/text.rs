//! Text from people and for them: decodes small files as editors save them, and makes text safe for a terminal.

use std::borrow::Cow;

/// Converts the contents of a UTF-8 or UTF-16 file to UTF-8 without a byte-order mark. UTF-16 is supported because
/// PowerShell saves command output in it.
pub fn without_mark(file: &[u8]) -> Cow<'_, [u8]> {
    let unit_of: fn([u8; 2]) -> u16 = match file {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return Cow::Borrowed(file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file)),
    };
    let units: Vec<u16> = file[2..].as_chunks().0.iter().map(|pair| unit_of(*pair)).collect();
    Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
}

/// Escapes the characters that could control a terminal, reorder a line or hide in it. Line feeds and tabs stay.
pub fn for_terminal(text: &str) -> Cow<'_, str> {
    if !text.contains(is_hidden) {
        return Cow::Borrowed(text);
    }
    let shown = |character: char| {
        if is_hidden(character) { character.escape_unicode().collect() } else { String::from(character) }
    };
    Cow::Owned(text.chars().map(shown).collect())
}

fn is_hidden(character: char) -> bool {
    match character {
        ' '..='~' | '\n' | '\t' => false,
        // Behind a letter, a combining mark is not escaped.
        _ => String::from_iter(['a', character]).escape_debug().count() != 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_text_reaches_a_terminal() {
        for text in ["a \"b\" \\ 'c'\n\td", "grün e\u{301} हिन्दी 鍵 … █"] {
            assert_eq!(for_terminal(text), text);
        }
        assert_eq!(for_terminal("\x1b[2J\r\u{9b}\u{202e}\u{200b}"), r"\u{1b}[2J\u{d}\u{9b}\u{202e}\u{200b}");
    }

    #[test]
    fn a_text_is_the_same_in_each_encoding() {
        let text = "\u{feff}grün\r\n";
        let utf16 = |bytes_of: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes_of).collect::<Vec<u8>>();
        for file in [text.into(), "grün\r\n".into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(*without_mark(&file), *"grün\r\n".as_bytes(), "{file:?}");
        }
        assert_eq!(*without_mark(b"\xff\xfea\0b"), *b"a", "half a character");
    }
}
