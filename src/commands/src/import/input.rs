//! Opens the input of an import, a file or pipe, as UTF-8 text, and detects its format.
//!
//! The input is decompressed if it is gzipped, and converted from UTF-16 or the given `--encoding` to UTF-8. Its first
//! non-blank character then shows whether it is JSON or a table (CSV or TSV).

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use indicatif::{ProgressBar, ProgressStyle};
use rondo_common::exit::Failure;
use rondo_protocol::text::TextReader;

use super::chunks::Sink;
use super::json;
use super::table::{self, Escapes};
use crate::data::lines::open;
use crate::limits::{IMPORT_HEAD_BYTES, IMPORT_LONG_ROW_BYTES_MAX, IMPORT_ROW_BYTES_MAX};
use crate::transfer::bad_input;
use crate::transfer::saved_write::SavedWrite;

pub(super) type Text = Box<dyn Read + Send>;

/// Magic bytes of binary file formats, each with advice on how to convert the file.
const SIGNATURES: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet: unpack it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook: save it as CSV"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: pipe it through zstdcat"),
    (b"\xfd7zXZ", "compressed with xz: pipe it through xzcat"),
    (b"BZh91AY", "compressed with bzip2: pipe it through bzcat"),
    (b"REDIS00", "a Redis dump: load it into a Redis server, and use --from redis://…"),
    (b"PAR1\x15", "a Parquet file: convert it to CSV"),
];

/// The flags that describe the format of an input file.
#[derive(clap::Args, Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct FileFlags {
    /// The column or JSON field with the key [default: the columns `key` and `value`, or the fields of an export]
    #[arg(long, value_name = "NAME")]
    pub(super) key: Option<String>,
    /// The column or JSON field with the value [default: the whole row as a JSON object]
    #[arg(long, value_name = "NAME", requires = "key")]
    pub(super) value: Option<String>,
    /// The format [default: detected]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// The character between columns, `tab` or `space` [default: comma, semicolon, tab or |, as the rows show]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    delimiter: Option<u8>,
    /// The table has no header: its columns are named 1, 2, …
    #[arg(long)]
    pub(super) no_header: bool,
    /// Quotation marks in the table are ordinary characters
    #[arg(long)]
    pub(super) no_quotes: bool,
    /// The encoding of a file without a byte-order mark, such as windows-1252 [default: UTF-8]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    #[command(flatten)]
    pub(super) table: TableFlags,
}

/// The flags that decide between two readings of a table.
#[derive(clap::Args, Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct TableFlags {
    /// Quotation marks around a cell of the table are quoting [default: detected]
    #[arg(long, conflicts_with = "no_quotes")]
    pub(super) quotes: bool,
    /// The meaning of backslashes in the table [default: none, if the rows leave no doubt]
    #[arg(long, value_name = "KIND")]
    pub(super) escapes: Option<Escapes>,
    /// What to do with spaces around the cells of the table [default: trim if the header has them too]
    #[arg(long, value_name = "ACTION")]
    pub(super) spaces: Option<Spaces>,
    /// The line of the table's header; the lines above it are skipped [default: detected]
    #[arg(long, value_name = "NUMBER", conflicts_with = "no_header", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) header_line: Option<u64>,
    /// The header has no cell for the first column, which is named 1
    #[arg(long, conflicts_with = "no_header")]
    pub(super) row_names: bool,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Spaces {
    /// They are part of the cell
    Keep,
    /// They are padding
    Trim,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Format {
    /// A table with any delimiter
    Csv,
    /// A table with tabs
    Tsv,
    /// One JSON object per line
    #[value(alias = "ndjson")]
    Jsonl,
    /// A JSON array of objects
    Json,
}

pub(super) struct Input {
    name: String,
    format: Format,
    /// A copy of the first [`IMPORT_HEAD_BYTES`] bytes of the input, used to detect its format and header.
    head: Vec<u8>,
    text: Text,
}

impl FileFlags {
    /// The delimiter that the flags require.
    pub(super) fn given_delimiter(&self) -> Option<u8> {
        self.delimiter.or((self.format == Some(Format::Tsv)).then_some(b'\t'))
    }

    /// The size of the longest row that is kept in memory. Only a row of which a part is stored can be long and valid.
    pub(super) fn row_bytes_max(&self) -> usize {
        if self.value.is_some() { IMPORT_LONG_ROW_BYTES_MAX } else { IMPORT_ROW_BYTES_MAX }
    }

    fn are_for_tables(&self) -> bool {
        self.delimiter.is_some() || self.no_header || self.no_quotes || self.table != TableFlags::default()
    }
}

impl Input {
    /// Opens the file `name`, or standard input for `-`. For a regular file, `bar` shows how much has been read.
    pub(super) fn open(name: &str, flags: &FileFlags, bar: &ProgressBar) -> Result<Input, Failure> {
        let file: File = open(name)?;
        if let Some(metadata) = file.metadata().ok().filter(std::fs::Metadata::is_file) {
            bar.set_length(metadata.len());
            bar.set_style(ProgressStyle::with_template("{bar:40} {msg}, {eta} left").expect("the template is valid"));
        }
        Input::new(name, Box::new(bar.wrap_read(file)), flags)
    }

    pub(super) fn new(name: &str, bytes: Text, flags: &FileFlags) -> Result<Input, Failure> {
        let shown = if name == "-" { "standard input" } else { name };
        let unreadable = |error| bad_input(format!("cannot read {shown}: {error}"));
        let (mut head, mut bytes) = peek(bytes, 8).map_err(unreadable)?;
        if head.starts_with(b"\x1f\x8b") {
            (head, bytes) = peek(Box::new(MultiGzDecoder::new(bytes)), 8).map_err(unreadable)?;
        }
        if let Some((_, what)) = SIGNATURES.iter().find(|(signature, _)| head.starts_with(signature)) {
            return Err(bad_input(format!("{shown} is {what}")));
        }
        let text = TextReader::with_encoding(bytes, flags.encoding.unwrap_or(UTF_8)).map_err(unreadable)?;
        let (head, text) = peek(Box::new(text), IMPORT_HEAD_BYTES).map_err(unreadable)?;
        Ok(Input { name: name.to_owned(), format: flags.format.unwrap_or_else(|| detect(&head, flags)), head, text })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The input's file name without its directory, or `stdin`. The names of the progress file and of the file of
    /// rejected rows start with it.
    pub(super) fn stem(&self) -> String {
        let name = Path::new(&self.name).file_name().filter(|_| self.name != "-");
        name.map_or_else(|| "stdin".to_owned(), |name| name.to_string_lossy().into_owned())
    }

    /// True if the input is expected to be in the format that `rondo export` writes.
    pub(super) fn is_export(&self, flags: &FileFlags) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl) && flags.key.is_none()
    }

    /// True if the input is a file of `rondo standby rejoin`.
    pub(super) fn has_saved_writes(&self, flags: &FileFlags) -> bool {
        self.is_export(flags) && SavedWrite::begins(&self.head)
    }

    pub(super) fn into_text(self) -> Text {
        self.text
    }

    /// Parses the input file, and passes all its rows to `sink`. Returns notes to print in the import's final summary.
    pub(super) fn read(self, flags: &FileFlags, sink: &mut Sink) -> Result<Vec<String>, Failure> {
        match self.format {
            _ if self.head.len() < IMPORT_HEAD_BYTES && self.head.trim_ascii().is_empty() => {
                Ok(vec!["the input is empty".to_owned()])
            }
            Format::Csv | Format::Tsv => table::read(&self.head, self.text, flags, sink),
            _ if flags.are_for_tables() => Err(bad_input(
                "flags such as --delimiter and --no-header apply only to tables, but the input looks like JSON; if it \
                 is a table, add --format csv",
            )),
            Format::Jsonl => json::read_lines(self.text, flags, sink).map(|()| Vec::new()),
            Format::Json => json::read_array(self.text, flags, sink).map(|()| Vec::new()),
        }
    }
}

fn detect(head: &[u8], flags: &FileFlags) -> Format {
    let mut characters = head.iter().filter(|byte| !byte.is_ascii_whitespace());
    match (characters.next(), characters.next()) {
        (Some(b'{'), next) if next == Some(&b'"') || !flags.are_for_tables() => Format::Jsonl,
        (Some(b'['), Some(b'{' | b'[' | b']' | b'"')) => Format::Json,
        _ => Format::Csv,
    }
}

/// Returns the first `count` bytes, and a reader that still yields the whole input.
fn peek(mut bytes: Text, count: usize) -> io::Result<(Vec<u8>, Text)> {
    let mut head = Vec::new();
    bytes.by_ref().take(count as u64).read_to_end(&mut head)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(bytes))))
}

/// The text of a row, or the reason why it is not text.
pub(super) fn text_of(row: &[u8]) -> Result<&str, String> {
    str::from_utf8(row).map_err(|error| {
        let byte = row[error.valid_up_to()];
        format!("it is not UTF-8 (byte 0x{byte:02x}); specify the encoding, such as --encoding windows-1252")
    })
}

/// The reason for rejecting a row that was too long to keep in memory.
pub(super) fn too_long(bytes_max: usize) -> String {
    format!("the row has more than {bytes_max} bytes; a value must have at most 1048576 bytes")
}

fn parse_delimiter(typed: &str) -> Result<u8, String> {
    match typed.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"space" => Ok(b' '),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, `tab` or `space`".to_owned()),
    }
}

fn parse_encoding(typed: &str) -> Result<&'static Encoding, String> {
    let is_supported = |encoding: &&'static Encoding| encoding.is_single_byte() || encoding.name().starts_with("UTF");
    let known = Encoding::for_label(typed.as_bytes()).filter(is_supported);
    known.ok_or_else(|| "expected UTF-8, UTF-16 or a single-byte encoding; convert others with iconv".to_owned())
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Write;

    use clap::Parser;

    use super::*;
    use crate::import::chunks::{Item, Origin};

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        flags: FileFlags,
    }

    /// Test helper that parses `bytes` as an import file. Returns `key=value` for each record and `line: reason` for
    /// each rejected row, or the error that stopped the parsing.
    pub(in crate::import) fn read(bytes: impl Into<Vec<u8>>, flags: &str) -> Result<Vec<String>, String> {
        read_with_notes(bytes, flags).map(|(items, _)| items)
    }

    /// Like [`read`], but also returns the notes for the summary.
    pub(in crate::import) fn read_with_notes(
        bytes: impl Into<Vec<u8>>,
        flags: &str,
    ) -> Result<(Vec<String>, Vec<String>), String> {
        let Flags { flags } = Flags::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
        let (mut sink, chunks) = Sink::unbounded();
        let input = Input::new("file", Box::new(Cursor::new(bytes.into())), &flags).map_err(|it| it.message)?;
        let notes = input.read(&flags, &mut sink).map_err(|failure| failure.message)?;
        sink.flush().map_err(|failure| failure.message)?;
        let shown = |Item { origin, content }| match (origin, content) {
            (_, Ok(record)) => [&record.key[..], b"=", &record.values[0].bytes].concat(),
            (Origin::Line(line), Err(reject)) => format!("{line}: {}", reject.reason).into_bytes(),
            (Origin::Key(_), Err(_)) => panic!("files have lines"),
        };
        let items = chunks.try_iter().flat_map(|chunk| chunk.items).map(shown);
        Ok((items.map(|item| String::from_utf8_lossy(&item).into_owned()).collect(), notes))
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("memory takes it")
    }

    #[test]
    fn encodings_and_compression_give_the_same_records() {
        let text = "key,value\nMüller,5 €\n";
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let windows = b"key,value\nM\xfcller,5 \x80\n";
        for (bytes, flags) in [
            (format!("\u{feff}{text}").into_bytes(), "--encoding windows-1252"),
            (gzip(&utf16), ""),
            (utf16[2..].to_vec(), "--encoding utf-16le"),
            (utf16.clone(), ""),
            ([gzip(&text.as_bytes()[..12]), gzip(&text.as_bytes()[12..])].concat(), ""),
            (windows.to_vec(), "--encoding cp1252"),
        ] {
            assert_eq!(read(bytes, flags), Ok(vec!["Müller=5 €".to_owned()]));
        }
        assert!(read(&utf16[2..], "--no-header").expect_err("it has no mark").contains("save the file as UTF-8"));
        assert!(read(*windows, "").expect("the header is text")[0].contains("2: it is not UTF-8 (byte 0xfc)"));
    }

    #[test]
    fn files_that_are_not_text_or_are_cut_off_are_named() {
        assert!(read(*b"PK\x03\x04....", "").expect_err("a workbook").contains("save it as CSV"));
        let whole = gzip(b"key,value\na,1\n");
        assert!(read(&whole[..whole.len() - 4], "").expect_err("cut off").contains("cannot read"));
    }

    #[test]
    fn no_mutation_of_a_file_causes_a_panic() {
        let samples: [&[u8]; 3] = [
            b"t\r\nid;v\r\n1;\"a\r\n\"\"b\"\r\n2;c",
            b"{\"id\":1,\"v\":[1, \"\\\"\"]}\n{\"id\":\"x\"}",
            b"[{\"id\":1},\n {\"id\":\"b\"}]",
        ];
        for (sample, byte) in samples.iter().flat_map(|sample| b"\"\n\r;\\{]\0\xff ".map(|byte| (sample, byte))) {
            for at in 0..sample.len() {
                let _ = read([&sample[..at], &[byte], &sample[at + 1..]].concat(), "--key id");
                let _ = read([&sample[..at], &[byte]].concat(), "--key id --value v");
            }
        }
    }
}
