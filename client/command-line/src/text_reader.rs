//! Converts UTF-8 and UTF-16 input to UTF-8 without a byte-order mark.
//!
//! A byte-order mark determines the encoding. UTF-16 without one is detected by the zero byte in its first character:
//! text contains no NUL, and all supported formats begin with ASCII.

use std::io::{self, Read};

/// How many bytes of UTF-16 input are decoded in one step.
const PIECE_BYTES: usize = 8 * 1024;

/// A reader that converts UTF-8 or UTF-16 input to UTF-8. Invalid UTF-8 is passed through, so that the caller can
/// report its line number.
///
/// Returns available bytes without waiting for more, so that lines can be read from a pipe as they are written.
#[derive(Debug)]
pub struct TextReader<R> {
    source: R,
    encoding: Option<Encoding>,
    /// Input that has been converted to UTF-8. The bytes from index `handed_on` onwards have not been returned to the
    /// caller yet.
    ready: Vec<u8>,
    handed_on: usize,
    /// UTF-16 bytes that do not form a complete character yet.
    rest: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

impl<R: Read> TextReader<R> {
    /// Wraps `source`, which must be at the start of the text.
    pub fn new(source: R) -> TextReader<R> {
        TextReader { source, encoding: None, ready: Vec::new(), handed_on: 0, rest: Vec::new() }
    }

    /// Detects the encoding from the first bytes, at most three.
    fn begin(&mut self) -> io::Result<Encoding> {
        let mut first = Vec::new();
        let (encoding, mark_bytes) = loop {
            match first[..] {
                [0xef, 0xbb, 0xbf] => break (Encoding::Utf8, 3),
                [0xff, 0xfe] => break (Encoding::Utf16(u16::from_le_bytes), 2),
                [0xfe, 0xff] => break (Encoding::Utf16(u16::from_be_bytes), 2),
                [0, other] if other != 0 => break (Encoding::Utf16(u16::from_be_bytes), 0),
                [other, 0] if other != 0 => break (Encoding::Utf16(u16::from_le_bytes), 0),
                [] | [_] | [0xef, 0xbb] => {}
                _ => break (Encoding::Utf8, 0),
            }
            let mut byte = [0];
            if read_some(&mut self.source, &mut byte)? == 0 {
                break (Encoding::Utf8, 0);
            }
            first.extend(byte);
        };
        let text = first.split_off(mark_bytes);
        match encoding {
            Encoding::Utf8 => self.ready = text,
            Encoding::Utf16(_) => self.rest = text,
        }
        Ok(encoding)
    }

    /// Decodes the next chunk of UTF-16. Returns false at the end of the input.
    fn decode(&mut self, unit_of: fn([u8; 2]) -> u16) -> io::Result<bool> {
        let mut piece = [0; PIECE_BYTES];
        let read = read_some(&mut self.source, &mut piece)?;
        self.rest.extend_from_slice(&piece[..read]);
        let (pairs, odd) = self.rest.as_chunks::<2>();
        let mut units: Vec<u16> = pairs.iter().map(|pair| unit_of(*pair)).collect();
        let mut left = odd.to_vec();
        // Keeps a trailing high surrogate until its low surrogate arrives.
        if read > 0 && units.last().is_some_and(|unit| (0xd800..0xdc00).contains(unit)) {
            units.pop();
            left = self.rest[2 * units.len()..].to_vec();
        }
        if read == 0 && !left.is_empty() {
            return Err(invalid("the file ends in the middle of a character"));
        }
        let text = String::from_utf16(&units).map_err(|_| invalid("the file contains an unpaired surrogate"))?;
        (self.ready, self.handed_on, self.rest) = (text.into_bytes(), 0, left);
        Ok(read > 0)
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => {
                let found = self.begin()?;
                *self.encoding.insert(found)
            }
        };
        while self.handed_on == self.ready.len() {
            match encoding {
                Encoding::Utf8 => return self.source.read(buffer),
                Encoding::Utf16(unit_of) => {
                    let has_more = self.decode(unit_of)?;
                    if !has_more && self.ready.is_empty() {
                        return Ok(0);
                    }
                }
            }
        }
        let count = (&self.ready[self.handed_on..]).read(buffer)?;
        self.handed_on += count;
        Ok(count)
    }
}

/// Calls `source.read` once, and retries if a signal interrupts the call.
fn read_some(source: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match source.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid UTF-16 text ({what}): save the file as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"n1\"\r\n# Grüße 𝄞\n";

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

    fn read(bytes: &[u8]) -> io::Result<String> {
        let (mut text, mut slowly) = (String::new(), String::new());
        let outcome = TextReader::new(bytes).read_to_string(&mut text);
        assert_eq!(TextReader::new(Slow(bytes)).read_to_string(&mut slowly).is_ok(), outcome.is_ok());
        assert!(outcome.is_err() || text == slowly);
        outcome.map(|_| text)
    }

    #[test]
    fn every_unicode_encoding_reads_the_same() {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}{TEXT}");
            for bytes in [text.clone().into_bytes(), utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes)] {
                assert_eq!(read(&bytes).expect("it is text"), TEXT, "{:?}", &bytes[..4]);
            }
        }
    }

    #[test]
    fn short_and_long_texts_are_whole() {
        for text in ["", "a", "\n", "é", "a\n"] {
            assert_eq!(read(text.as_bytes()).expect("it is text"), text);
        }
        let long = "𝄞x".repeat(PIECE_BYTES);
        assert_eq!(read(&utf16(&format!("\u{feff}{long}"), u16::to_le_bytes)).expect("it is text"), long);
    }

    #[test]
    fn half_a_character_of_utf16_is_an_error() {
        for bytes in [&b"\xff\xfea\0b"[..], b"\xff\xfe\x00\xd8", b"\xff\xfe\x00\xd8a\0", b"\xff\xfe\x00\xdc"] {
            let error = read(bytes).expect_err("it is cut off");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{bytes:?}");
        }
    }

    #[test]
    fn a_line_can_be_taken_before_the_next_one_is_written() {
        let (mut writer, reader) = (io::pipe()).map(|(reader, writer)| (writer, reader)).expect("a pipe");
        let mut reader = io::BufReader::new(TextReader::new(reader));
        for line in ["\u{feff}first\n", "second\n"] {
            io::Write::write_all(&mut writer, &utf16(line, u16::to_le_bytes)).expect("somebody reads");
            let mut read = String::new();
            io::BufRead::read_line(&mut reader, &mut read).expect("it is text");
            assert_eq!(read, line.trim_start_matches('\u{feff}'));
        }
    }
}
