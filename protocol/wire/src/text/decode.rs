//! Converts text to UTF-8 without a byte-order mark. A mark selects UTF-8 or UTF-16, in which PowerShell saves output.
//!
//! Invalid UTF-8 passes unchanged, so that the caller can reject a single line. Invalid bytes of other encodings are an
//! error; `encoding_rs_io` would silently replace them with U+FFFD, and an import would store that.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The length of the longest byte-order mark.
const MARK_BYTES_MAX: u64 = 3;

/// Converts a whole file. UTF-8 is not copied.
///
/// # Errors
/// `InvalidData`, with a message that says how to save the file.
pub fn to_utf8(file: &[u8]) -> io::Result<Cow<'_, [u8]>> {
    let (encoding, text) = split_mark(file, UTF_8)?;
    if encoding == UTF_8 {
        return Ok(Cow::Borrowed(text));
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(text).ok_or_else(|| invalid(encoding))?;
    Ok(Cow::Owned(text.into_owned().into_bytes()))
}

/// Converts a stream. It returns the available text without waiting for more, so it can read the lines of a pipe.
pub struct TextReader<R> {
    source: BufReader<Chain<Cursor<Vec<u8>>, R>>,
    /// `None` for UTF-8.
    decoder: Option<Decoder>,
    decoded: VecDeque<u8>,
}

impl<R: Read> TextReader<R> {
    /// Reads the byte-order mark, and waits for three bytes to do so. Text without a mark is UTF-8.
    ///
    /// # Errors
    /// Those of `source`, and of [`to_utf8`].
    pub fn new(source: R) -> io::Result<TextReader<R>> {
        TextReader::with_encoding(source, UTF_8)
    }

    /// Like [`TextReader::new`], but text without a mark has the encoding `unmarked`.
    pub fn with_encoding(mut source: R, unmarked: &'static Encoding) -> io::Result<TextReader<R>> {
        let mut start = Vec::new();
        source.by_ref().take(MARK_BYTES_MAX).read_to_end(&mut start)?;
        let (encoding, text) = split_mark(&start, unmarked)?;
        Ok(TextReader {
            source: BufReader::new(Cursor::new(text.to_vec()).chain(source)),
            decoder: (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling()),
            decoded: VecDeque::new(),
        })
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(decoder) = &mut self.decoder else { return self.source.read(buffer) };
        while self.decoded.is_empty() {
            let input = self.source.fill_buf()?;
            let is_last = input.is_empty();
            let capacity = decoder.max_utf8_buffer_length_without_replacement(input.len());
            let mut text = String::with_capacity(capacity.expect("the buffer is far too small to overflow"));
            let (result, used) = decoder.decode_to_string_without_replacement(input, &mut text, is_last);
            self.source.consume(used);
            if matches!(result, DecoderResult::Malformed(..)) {
                return Err(invalid(decoder.encoding()));
            }
            self.decoded = text.into_bytes().into();
            if is_last {
                // A finished decoder panics, and a caller may read again at the end.
                *decoder = decoder.encoding().new_decoder_without_bom_handling();
                break;
            }
        }
        self.decoded.read(buffer)
    }
}

/// Returns the encoding of the text that begins with `start`, and the bytes after its mark.
fn split_mark<'a>(start: &'a [u8], unmarked: &'static Encoding) -> io::Result<(&'static Encoding, &'a [u8])> {
    let (encoding, mark_bytes) = Encoding::for_bom(start).unwrap_or((unmarked, 0));
    // ASCII in UTF-16 is valid UTF-8, so no later check would refuse it.
    if encoding.is_ascii_compatible() && matches!(start, [0, ..] | [_, 0, ..]) {
        return Err(invalid(encoding));
    }
    Ok((encoding, &start[mark_bytes..]))
}

fn invalid(encoding: &'static Encoding) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the text is not {}: save the file as UTF-8", encoding.name()))
}

#[cfg(test)]
mod tests {
    use encoding_rs::{UTF_16BE, WINDOWS_1253};

    use super::*;

    const TEXT: &str = "name = \"n1\"\r\n# Grüße 𝄞 \u{fffd}\n";

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    /// Returns one byte at a time, like a slow pipe.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let count = buffer.len().min(1);
            self.0.read(&mut buffer[..count])
        }
    }

    fn stream(source: impl Read, unmarked: &'static Encoding) -> Result<Vec<u8>, String> {
        let mut reader = TextReader::with_encoding(source, unmarked).map_err(|error| error.to_string())?;
        let mut text = Vec::new();
        reader.read_to_end(&mut text).map_err(|error| error.to_string())?;
        assert_eq!(reader.read(&mut [0]).ok(), Some(0), "the end can be read again");
        Ok(text)
    }

    /// Converts `file` as a whole and as a stream, which must agree.
    fn convert(file: &[u8]) -> Result<Vec<u8>, String> {
        let whole = to_utf8(file).map(Cow::into_owned).map_err(|error| error.to_string());
        assert_eq!(stream(file, UTF_8), whole);
        assert_eq!(stream(Slow(file), UTF_8), whole);
        whole
    }

    #[test]
    fn text_with_any_byte_order_mark_reads_the_same() {
        for text in ["", "a", "é", TEXT, &"𝄞x".repeat(8192)] {
            let marked = format!("\u{feff}{text}");
            let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
            for file in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(convert(file), Ok(text.as_bytes().to_vec()));
            }
        }
    }

    #[test]
    fn utf16_without_a_mark_is_refused_unless_it_is_named() {
        for file in [utf16(TEXT, u16::to_le_bytes), utf16(TEXT, u16::to_be_bytes)] {
            assert_eq!(convert(&file), Err("the text is not UTF-8: save the file as UTF-8".to_owned()));
        }
        assert_eq!(stream(&utf16(TEXT, u16::to_be_bytes)[..], UTF_16BE), Ok(TEXT.as_bytes().to_vec()));
    }

    #[test]
    fn invalid_bytes_are_never_replaced() {
        for file in [&b"\xff\xfea\0b"[..], b"\xff\xfe\x00\xd8", b"\xff\xfe\x00\xd8a\0", b"\xff\xfe\x00\xdc"] {
            assert!(convert(file).is_err_and(|error| error.contains("not UTF-16LE")), "{file:?}");
        }
        assert!(stream(&b"a\xd2"[..], WINDOWS_1253).is_err());
        assert_eq!(convert(b"\xef\xbb\xbfgr\xfcn"), Ok(b"gr\xfcn".to_vec()));
    }

    #[test]
    fn a_line_can_be_taken_before_the_next_one_is_written() {
        let (reader, mut writer) = io::pipe().expect("a pipe");
        let mut write = |text: &str| io::Write::write_all(&mut writer, &utf16(text, u16::to_le_bytes)).expect("open");
        write("\u{feff}first\n");
        let mut lines = BufReader::new(TextReader::new(reader).expect("it has a mark")).lines();
        assert_eq!(lines.next().and_then(Result::ok).as_deref(), Some("first"));
        write("second\n");
        assert_eq!(lines.next().and_then(Result::ok).as_deref(), Some("second"));
    }
}
