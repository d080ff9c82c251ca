//! Reads whole text files of a limited size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rondo_wire::text::TextReader;

/// Why a text file cannot be read. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum TextFileError {
    /// Opening, reading or decoding the file failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file exceeds the size limit.
    #[error("the file is larger than {bytes_max} bytes: is it the right file?")]
    TooLong {
        /// The limit, in bytes.
        bytes_max: usize,
    },
    /// The file has an unsupported encoding, or is not text.
    #[error("line {line} is not UTF-8 text (byte 0x{byte:02x}): save the file as UTF-8")]
    NotText {
        /// The line of the first invalid byte, counted from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
}

/// Reads a file in UTF-8, or in UTF-16 with a byte-order mark, of at most `bytes_max` bytes, measured as UTF-8.
///
/// # Errors
/// See [`TextFileError`].
pub fn read_text_file(path: &Path, bytes_max: usize) -> Result<String, TextFileError> {
    read_text(File::open(path)?, bytes_max)
}

fn read_text(source: impl Read, bytes_max: usize) -> Result<String, TextFileError> {
    let mut bytes = Vec::new();
    TextReader::new(source)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(TextFileError::TooLong { bytes_max });
    }
    String::from_utf8(bytes).map_err(|error| {
        let (good, bytes) = (error.utf8_error().valid_up_to(), error.as_bytes());
        let line = 1 + bytes[..good].iter().filter(|&&byte| byte == b'\n').count();
        TextFileError::NotText { line, byte: bytes[good] }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_encoding_is_named_with_its_line() {
        let error = read_text(&b"a = 1\nb = \"gr\xfcn\"\n"[..], 100).expect_err("it is Latin-1");
        assert!(matches!(error, TextFileError::NotText { line: 2, byte: 0xfc }), "{error}");
    }

    #[test]
    fn a_file_without_end_is_refused() {
        let error = read_text(io::repeat(b'a'), 1000).expect_err("it has no end");
        assert!(matches!(error, TextFileError::TooLong { bytes_max: 1000 }), "{error}");
        assert_eq!(read_text(&b"1234"[..], 4).expect("it fits"), "1234");
    }
}
