//! Reads CSV and TSV.
//!
//! The header is the first row that has the key column, with any of the usual delimiters. Rows above it and empty rows
//! are skipped. All cells are text.

use std::io::{self, Read};

use csv::{ByteRecord, ReaderBuilder};

use super::chunks::{Origin, Reject, Sink};
use super::input::{FileFlags, Text, text_of};
use crate::cli::Failure;
use crate::cli::transfer::{Record, bad_input};
use crate::limits::{IMPORT_ROW_BYTES_MAX, IMPORT_TITLE_ROWS_MAX};

const DELIMITERS: [u8; 4] = *b",;\t|";

struct Layout {
    delimiter: u8,
    /// The number of rows before the first record, including the header.
    head_rows: usize,
    names: Vec<String>,
    key: usize,
    /// The index of the value column. `None` means that the value is the whole row as JSON.
    value: Option<usize>,
    /// True if the header has spaces around its delimiters. Cells are then trimmed.
    is_padded: bool,
}

/// A reader that keeps a copy of the current CSV row's raw bytes. The copy is used to count lines, to report rejected
/// rows and to validate quoting.
struct Recorder {
    text: Text,
    kept: Vec<u8>,
    /// The byte offset in the input that corresponds to `kept[0]`, the first buffered byte.
    offset: u64,
    /// The index of the current CSV row's first byte in the buffer `kept`.
    row_start: usize,
    line: u64,
    is_after_return: bool,
}

/// Parses the CSV or TSV rows of `text`, and passes them to `sink`. `head` is a copy of the start of `text`, used to
/// find the header. Returns notes to print in the import's final summary.
pub(super) fn read(head: &[u8], text: Text, flags: &FileFlags, sink: &mut Sink) -> Result<Vec<String>, Failure> {
    let layout = Layout::find(head, flags)?;
    let recorder = Recorder { text, kept: Vec::new(), offset: 0, row_start: 0, line: 1, is_after_return: false };
    let mut reader = builder(layout.delimiter, flags).from_reader(recorder);
    let (mut cells, mut rows, mut notes, mut padded_keys) = (ByteRecord::new(), 0, Vec::new(), 0_u64);
    loop {
        let has_row = reader.read_byte_record(&mut cells);
        if !has_row.map_err(|error| bad_input(format!("line {}: {error}", reader.get_ref().line)))? {
            break;
        }
        let end = reader.position().byte();
        let (line, row) = reader.get_mut().take_row(end);
        rows += 1;
        if rows == layout.head_rows && 1 < rows {
            notes.push(format!("the header is in line {line}; the lines above it were skipped"));
        }
        if rows <= layout.head_rows || cells.iter().all(|cell| cell.trim_ascii().is_empty()) {
            continue;
        }
        let quotes = if flags.no_quotes { Ok(()) } else { check_quotes(row, layout.delimiter) };
        let record = text_of(row).and(quotes).and_then(|()| layout.record(&cells, flags));
        padded_keys += u64::from(record.as_ref().is_ok_and(|record| record.key.trim_ascii() != record.key));
        sink.push(Origin::Line(line), record.map_err(|reason| Reject::new(reason, row)))?;
    }
    notes.extend(
        layout.is_padded.then(|| "spaces around cells were removed, because the header has such spaces too".to_owned()),
    );
    notes
        .extend((0 < padded_keys).then(|| format!("{padded_keys} keys begin or end with white space, which was kept")));
    Ok(notes)
}

fn builder(delimiter: u8, flags: &FileFlags) -> ReaderBuilder {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter).quoting(!flags.no_quotes);
    builder
}

impl Layout {
    /// Finds the header row and the delimiter in `head`, the beginning of the input.
    ///
    /// Chooses the first row that qualifies as a header. Rows with fewer than two non-empty cells are tried last, so
    /// that a title line is not mistaken for the header. If the row qualifies with several delimiters, chooses the one
    /// that gives the most columns.
    fn find(head: &[u8], flags: &FileFlags) -> Result<Layout, Failure> {
        let delimiters = flags.delimiter.as_ref().map_or(&DELIMITERS[..], core::slice::from_ref);
        let mut rows = Vec::new();
        for delimiter in delimiters {
            let records = builder(*delimiter, flags).from_reader(head).into_byte_records().map_while(Result::ok);
            let records = records.take(if flags.no_header { 1 } else { IMPORT_TITLE_ROWS_MAX });
            rows.extend(records.enumerate().map(|(index, cells)| (*delimiter, index, cells)));
        }
        let width = |cells: &ByteRecord| cells.iter().filter(|cell| !cell.trim_ascii().is_empty()).count();
        // Sort the header candidates, best first. The sort is stable, so ties keep their original order.
        rows.sort_by_key(|(_, index, cells)| (width(cells) < 2, *index, core::cmp::Reverse(width(cells))));
        let layout = rows.iter().find_map(|(delimiter, index, cells)| Layout::of(*delimiter, *index, cells, flags));
        let layout = layout.ok_or_else(|| no_header(rows.first().map(|(.., cells)| cells), flags))?;
        let is_used = |(index, name): &(usize, &String)| {
            layout.value.map_or(!name.is_empty(), |value| *index == layout.key || *index == value)
        };
        for (_, name) in layout.names.iter().enumerate().filter(is_used) {
            if name.contains(char::REPLACEMENT_CHARACTER) {
                return Err(bad_input(
                    "the header is not UTF-8; specify the encoding, such as --encoding windows-1252",
                ));
            }
            if 1 < layout.names.iter().filter(|other| *other == name).count() {
                return Err(bad_input(format!("the header has several columns named {name:?}; rename them")));
            }
        }
        Ok(layout)
    }

    /// Returns the layout that results from treating the row at `index` as the header, or `None` if that row cannot be
    /// the header.
    fn of(delimiter: u8, index: usize, cells: &ByteRecord, flags: &FileFlags) -> Option<Layout> {
        let names = names_of(cells, flags);
        let column = |wanted: &str| {
            let exact = names.iter().position(|name| name == wanted);
            exact.or_else(|| names.iter().position(|name| name.to_lowercase() == wanted.trim().to_lowercase()))
        };
        let (key, value) = match (&flags.key, &flags.value) {
            (Some(key), Some(value)) => (column(key)?, Some(column(value)?)),
            (Some(key), None) => (column(key)?, None),
            // Without `--key`, only a key column and a value column are imported. Reject a header with more than two
            // columns, because the extra ones would be silently dropped.
            (None, _) if 2 < names.iter().filter(|name| !name.is_empty()).count() => return None,
            (None, _) if flags.no_header => (column("1")?, Some(column("2")?)),
            (None, _) => (column("key")?, Some(column("value")?)),
        };
        let is_padded = !flags.no_header && 1 < cells.len() && cells.iter().skip(1).all(|cell| cell.starts_with(b" "));
        Some(Layout { delimiter, head_rows: if flags.no_header { 0 } else { index + 1 }, names, key, value, is_padded })
    }

    fn record(&self, cells: &ByteRecord, flags: &FileFlags) -> Result<Record, String> {
        let cells: Vec<&str> = cells.iter().map(text_of).collect::<Result<_, _>>()?;
        let cells: Vec<&str> = if self.is_padded { cells.into_iter().map(str::trim).collect() } else { cells };
        let columns = self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let is_unnamed = |index: usize| columns <= index || self.value.is_none() && self.names[index].is_empty();
        if cells.len() < columns {
            return Err(format!("the row has {} of the header's {columns} columns", cells.len()));
        }
        if let Some(index) = (0..cells.len()).find(|index| is_unnamed(*index) && !cells[*index].trim().is_empty()) {
            return Err(format!(
                "column {} has no name in the header; does a cell contain an unquoted delimiter?",
                index + 1
            ));
        }
        let is_name = |(cell, name): (&&str, &String)| cell.trim_start_matches('\u{feff}').trim() == name;
        if !flags.no_header && cells.iter().zip(&self.names).all(is_name) {
            return Err("the row repeats the header".to_owned());
        }
        if cells[self.key].trim().is_empty() {
            return Err(format!("the row's key, column {:?}, is empty", self.names[self.key]));
        }
        let value = self.value.map_or_else(|| self.object_of(&cells), |value| cells[value].as_bytes().to_vec());
        Ok(Record::new(cells[self.key].to_owned(), value))
    }

    /// The row as a JSON object of strings, in the order of the columns.
    fn object_of(&self, cells: &[&str]) -> Vec<u8> {
        let mut object = Vec::with_capacity(cells.iter().map(|cell| cell.len() + 16).sum());
        let fields = self.names.iter().zip(cells).filter(|(name, _)| !name.is_empty());
        serde::Serializer::collect_map(&mut serde_json::Serializer::new(&mut object), fields)
            .expect("writing to memory cannot fail");
        object
    }
}

fn names_of(cells: &ByteRecord, flags: &FileFlags) -> Vec<String> {
    if flags.no_header {
        return (1..=cells.len()).map(|number| number.to_string()).collect();
    }
    cells.iter().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect()
}

fn no_header(likely: Option<&ByteRecord>, flags: &FileFlags) -> Failure {
    if let Some(Err(reason)) = likely.map(|cells| text_of(cells.as_slice())) {
        return bad_input(format!("cannot read the header: {reason}"));
    }
    if likely.is_some_and(|cells| [&b"{\""[..], b"[{"].iter().any(|start| cells.as_slice().starts_with(start))) {
        return bad_input("the input looks like JSON after other text; remove that text, or add --format jsonl");
    }
    let names = likely.map(|cells| names_of(cells, flags)).unwrap_or_default();
    let names: String = format!("{names:?}").chars().take(400).collect();
    let problem = match (&flags.key, &flags.value) {
        (None, _) => "specify the key column with --key, and a value column, if any, with --value".to_owned(),
        (Some(key), None) => format!("no header row with the column {key:?} was found"),
        (Some(key), Some(value)) => format!("no header row with the columns {key:?} and {value:?} was found"),
    };
    bad_input(format!("{problem}\n  the columns seem to be {names}; see also --no-header and --delimiter"))
}

/// Rejects malformed quoting that the CSV parser tolerates, because it can make one cell swallow the following rows.
fn check_quotes(row: &[u8], delimiter: u8) -> Result<(), String> {
    let wrong = |what: &str| {
        let lines = row.iter().filter(|byte| **byte == b'\n').count() + 1;
        let extent = if lines == 1 { String::new() } else { format!(", which affects {lines} lines") };
        Err(format!("a quoted cell {what}{extent}; use --no-quotes if quotes are ordinary characters"))
    };
    let mut rest = row;
    while rest.contains(&b'"') {
        if let Some(mut quoted) = rest.strip_prefix(b"\"") {
            rest = loop {
                let Some(quote) = quoted.iter().position(|byte| *byte == b'"') else { return wrong("is not closed") };
                match quoted[quote + 1..].strip_prefix(b"\"") {
                    Some(after_escape) => quoted = after_escape,
                    None => break &quoted[quote + 1..],
                }
            };
            if rest.first().is_some_and(|next| *next != delimiter) {
                return wrong("has text after its closing quote");
            }
        }
        rest = rest.iter().position(|byte| *byte == delimiter).map_or(&[], |end| &rest[end + 1..]);
    }
    Ok(())
}

impl Recorder {
    /// Returns the starting line number and the bytes of the row that ends at input offset `end`, without surrounding
    /// line breaks.
    fn take_row(&mut self, end: u64) -> (u64, &[u8]) {
        let (start, end) = (self.row_start, (end - self.offset) as usize);
        let is_text = |byte: &u8| !matches!(byte, b'\r' | b'\n');
        let first = self.kept[start..end].iter().position(is_text).map_or(end, |first| start + first);
        let last = self.kept[first..end].iter().rposition(is_text).map_or(first, |last| first + last + 1);
        self.count_lines(start..first);
        let line = self.line;
        self.count_lines(first..end);
        self.row_start = end;
        (line, &self.kept[first..last])
    }

    fn count_lines(&mut self, range: core::ops::Range<usize>) {
        for byte in &self.kept[range] {
            self.line += u64::from(*byte == b'\r' || *byte == b'\n' && !self.is_after_return);
            self.is_after_return = *byte == b'\r';
        }
    }
}

impl Read for Recorder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.kept.drain(..self.row_start);
        self.offset += core::mem::take(&mut self.row_start) as u64;
        if IMPORT_ROW_BYTES_MAX < self.kept.len() {
            let problem = format!("the row has more than {IMPORT_ROW_BYTES_MAX} bytes; is a closing quote missing?");
            return Err(io::Error::other(problem));
        }
        let count = self.text.read(buffer)?;
        self.kept.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use crate::cli::import::input::tests::read;

    #[test]
    fn tables_as_people_save_them_give_the_same_records() {
        let clean = [r#"007={"id":"007","name":"Bond, James"}"#, r#"8={"id":"8","name":"a\n\"b\""}"#];
        for table in [
            "id,name\n007,\"Bond, James\"\n8,\"a\n\"\"b\"\"\"\n",
            "id;name\r\n007;Bond, James\r\n;\r\n\r\n8;\"a\n\"\"b\"\"\"",
            "sep=;\nid;name;;\r007;Bond, James;;\r8;\"a\n\"\"b\"\"\";;\r",
            "Agents, 1962\nid\n\n\"id\"\t\"name\"\n007\tBond, James\n8\t\"a\n\"\"b\"\"\"\n\n",
        ] {
            assert_eq!(read(table, "--key ID"), Ok(clean.map(str::to_owned).to_vec()), "{table:?}");
        }
        assert_eq!(read("id, name\n1, Ada\n", "--key id --value name"), Ok(vec!["1=Ada".to_owned()]));
        assert_eq!(read("a\t\"1\n", "--no-header --no-quotes"), Ok(vec!["a=\"1".to_owned()]));
    }

    #[test]
    fn bad_rows_are_named_by_their_first_line() {
        let table = "key,value\r\n\r\na,\"1\r\n2\"\r\nb\r\nc,1,2\r\n,3\r\nkey,value\r\nd,\"4\r\ne,\"5\"\r\nf,6\r\ng,\"7\r\nh,8\r\n";
        let items = read(table, "").expect("it has a header");
        let expected = [
            "a=1\r\n2",
            "5: the row has 1 of",
            "6: column 3 has no name",
            "7: the row's key",
            "8: the row repeats",
            "9: a quoted cell has text after its closing quote, which affects 2 lines",
            "f=6",
            "12: a quoted cell is not closed",
        ];
        assert_eq!(items.len(), expected.len(), "{items:?}");
        assert!(items.iter().zip(expected).all(|(item, start)| item.starts_with(start)), "{items:?}");
    }

    #[test]
    fn an_unusable_header_stops_the_import() {
        for (table, flags, words) in [
            ("id;name\n1;a\n", "--key key", r#"seem to be ["id", "name"]"#),
            ("key,value,more\n", "", "with --key"),
            ("id,a,a\n", "--key id", "several columns named \"a\""),
        ] {
            assert!(read(table, flags).expect_err(table).contains(words), "{table}");
        }
        let endless = format!("key,value\na,\"{}", "x".repeat(crate::limits::IMPORT_ROW_BYTES_MAX + 70_000));
        assert!(read(endless, "").expect_err("too long").contains("line 2: the row has more than"));
    }
}
