//! Decodes small text files in the encodings that editors and shells use when saving them.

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

#[cfg(test)]
mod tests {
    use super::*;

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
