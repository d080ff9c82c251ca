//! Reads JSON lines and JSON arrays. Values keep their text: numbers are not parsed, and fields keep their order.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, Read};

use rondo_client::BadInput;
use rondo_common::exit::Failure;
use rondo_protocol::limits::KEY_BYTES_MAX;
use serde::de::{Deserializer, Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::chunks::{Origin, Reject, Sink};
use super::input::{FileFlags, Text, text_of, too_long};
use crate::limits::{IMPORT_LONG_ROW_BYTES_MAX, IMPORT_ROW_BYTES_MAX};
use crate::transfer::{Record, bad_input, without_position};

pub(super) fn read_lines(text: Text, flags: &FileFlags, sink: &mut Sink) -> Result<(), Failure> {
    let (mut text, mut is_first) = (BufReader::with_capacity(64 * 1024, text), true);
    for number in 1.. {
        let mut line = Vec::new();
        let is_kept = read_line(&mut text, flags, &mut line);
        if !is_kept.map_err(|error| bad_input(format!("line {number}: {error}")))? {
            sink.push(Origin::Line(number), Err(Reject::new(too_long(line.len() - 1), &[])))?;
            continue;
        }
        if line.is_empty() {
            break;
        }
        // Concatenated files can have a byte-order mark at the start of each original file.
        let row = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii();
        if row.is_empty() {
            continue;
        }
        if core::mem::take(&mut is_first) {
            check_first(row, flags).map_err(|reason| bad_input(format!("line {number}: {reason}")))?;
        }
        sink.push(Origin::Line(number), record_of(row, flags))?;
    }
    Ok(())
}

/// Reads a line with its line end. If it is too long, keeps only one byte more than its limit, and returns false.
fn read_line(text: &mut impl BufRead, flags: &FileFlags, line: &mut Vec<u8>) -> io::Result<bool> {
    let mut bytes_max = IMPORT_ROW_BYTES_MAX;
    while line.len() <= bytes_max && line.last() != Some(&b'\n') {
        if text.take((bytes_max + 1 - line.len()) as u64).read_until(b'\n', line)? == 0 {
            return Ok(true);
        }
        if bytes_max < line.len() {
            bytes_max = bytes_max_of(line, flags);
            // Doubling the capacity would take a third more than the limit.
            line.reserve_exact(bytes_max + 1 - line.len());
        }
    }
    if line.last() == Some(&b'\n') { Ok(true) } else { text.skip_until(b'\n').map(|_| false) }
}

/// The limit for the row that begins with `start`. An export's line with siblings holds many values.
fn bytes_max_of(start: &[u8], flags: &FileFlags) -> usize {
    // The key comes first, and a byte of it takes at most six bytes of JSON.
    let has_siblings = || start.windows(10).take(8 * KEY_BYTES_MAX).any(|field| field == b"\"siblings\"");
    if flags.key.is_none() && has_siblings() { IMPORT_LONG_ROW_BYTES_MAX } else { flags.row_bytes_max() }
}

pub(super) fn read_array(text: Text, flags: &FileFlags, sink: &mut Sink) -> Result<(), Failure> {
    let (line, row_bytes) = (Cell::new(1), Cell::new(0));
    let mut json = serde_json::Deserializer::from_reader(Counted {
        text: BufReader::new(text),
        line: &line,
        row_bytes: &row_bytes,
    });
    let read = json.deserialize_seq(Elements { flags, sink, line: &line, row_bytes: &row_bytes });
    read.and_then(|()| json.end())
        .map_err(|error| bad_input(format!("line {}: {}", line.get(), without_position(&error))))
}

/// Checks the first row for errors that would make every row of the file fail.
fn check_first(row: &[u8], flags: &FileFlags) -> Result<(), String> {
    match serde_json::from_slice::<BTreeMap<String, &RawValue>>(row) {
        Err(error) if error.is_eof() && [b"{", b",", b"["].iter().any(|end| row.ends_with(*end)) => {
            Err("expected one object per line, or an array of objects; `jq -c` converts other JSON".to_owned())
        }
        Err(_) if row.contains(&b'\r') => {
            Err("the input's lines end with CR alone; convert them with tr '\\r' '\\n'".to_owned())
        }
        Ok(fields) if flags.key.is_none() && !fields.contains_key("key") && !fields.contains_key("key_base64") => {
            Err(format!("specify the key field with --key; the fields are {}", names_of(&fields)))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

fn record_of(row: &[u8], flags: &FileFlags) -> Result<Record, Reject> {
    if IMPORT_ROW_BYTES_MAX < row.len() && bytes_max_of(row, flags) < row.len() {
        return Err(Reject::new(too_long(IMPORT_ROW_BYTES_MAX), &[]));
    }
    let text = text_of(row).map_err(|reason| Reject::new(reason, row))?;
    let record = match &flags.key {
        _ if !text.starts_with('{') => Err("expected a JSON object".to_owned()),
        Some(key) => select(text, key, flags.value.as_deref()),
        None => Record::parse(text).map_err(|reason| {
            format!("{reason}; if the JSON is not from `rondo export`, specify the key field with --key")
        }),
    };
    record.map_err(|reason| Reject::new(reason, row))
}

/// Builds a record from a JSON object. The key comes from the field `key`; the value comes from the field `value`, or
/// is the whole object if `value` is `None`.
fn select(object: &str, key: &str, value: Option<&str>) -> Result<Record, String> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(object).map_err(|error| without_position(&error))?;
    let field = |name: &str| {
        let json = fields.get(name).map(|json| json.get());
        json.ok_or_else(|| format!("the object has no field {name:?}; its fields are {}", names_of(&fields)))
    };
    let is_key = |json: &&str| *json != "\"\"" && json.starts_with(|first| matches!(first, '"' | '-' | '0'..='9'));
    let key = Some(field(key)?)
        .filter(is_key)
        .ok_or_else(|| format!("the key field {key:?} must be a non-empty string or a number"))?;
    let value = value.map_or(Ok(object), field)?;
    if IMPORT_ROW_BYTES_MAX < key.len() {
        return Err(BadInput::Key { bytes: key.len() }.to_string());
    }
    if IMPORT_ROW_BYTES_MAX < value.len() {
        return Err(BadInput::Value { bytes: value.len() }.to_string());
    }
    Ok(Record::new(bytes_of(key)?, bytes_of(value)?))
}

/// Converts JSON to the bytes to store: a string yields its content, and any other JSON is minified.
fn bytes_of(json: &str) -> Result<Vec<u8>, String> {
    if json.starts_with('"') {
        return serde_json::from_str(json).map(String::into_bytes).map_err(|error| without_position(&error));
    }
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_kept = |byte: &u8| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    };
    Ok(json.bytes().filter(is_kept).collect())
}

fn names_of(fields: &BTreeMap<String, &RawValue>) -> String {
    format!("{:?}", fields.keys().collect::<Vec<_>>()).chars().take(400).collect()
}

/// A reader that wraps a JSON array input, to count lines and to limit the size of each element. It relies on the JSON
/// parser reading one byte at a time; read-ahead would make the counts inexact.
struct Counted<'a> {
    text: BufReader<Text>,
    line: &'a Cell<u64>,
    row_bytes: &'a Cell<usize>,
}

impl Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if IMPORT_LONG_ROW_BYTES_MAX < self.row_bytes.get() {
            return Err(io::Error::other(format!(
                "an element of the JSON array has more than {IMPORT_LONG_ROW_BYTES_MAX} bytes"
            )));
        }
        let count = self.text.read(buffer)?;
        self.line.update(|line| line + lines_in(&buffer[..count]));
        self.row_bytes.update(|bytes| bytes + count);
        Ok(count)
    }
}

fn lines_in(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Passes each element of a JSON array to the import as soon as it is parsed.
struct Elements<'a> {
    flags: &'a FileFlags,
    sink: &'a mut Sink,
    line: &'a Cell<u64>,
    row_bytes: &'a Cell<usize>,
}

impl<'de> Visitor<'de> for Elements<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let mut is_first = true;
        while let Some(element) = elements.next_element::<Box<RawValue>>().map_err(explain_encoding)? {
            let row = element.get().as_bytes();
            self.row_bytes.set(0);
            if core::mem::take(&mut is_first) {
                check_first(row, self.flags).map_err(A::Error::custom)?;
            }
            let pushed = self.sink.push(Origin::Line(self.line.get() - lines_in(row)), record_of(row, self.flags));
            pushed.map_err(|failure| A::Error::custom(failure.message))?;
        }
        Ok(())
    }
}

fn explain_encoding<E: serde::de::Error>(error: E) -> E {
    match error.to_string().contains("invalid unicode") {
        true => E::custom("the text is not UTF-8; specify the encoding, such as --encoding windows-1252"),
        false => error,
    }
}

#[cfg(test)]
mod tests {
    use crate::import::input::tests::read;

    #[test]
    fn lines_and_arrays_give_the_same_records_and_keep_their_text() {
        let records =
            [r#"a={"z":1.10,"id":"a","s":"x \" y\\"}"#, r#"12345678901234567890123={"id":12345678901234567890123}"#];
        for json in [
            "{\"z\": 1.10, \"id\": \"a\", \"s\": \"x \\\" y\\\\\" }\r\n\r\n{\"id\":12345678901234567890123}",
            " [\n {\n  \"z\": 1.10,\n  \"id\": \"a\", \"s\": \"x \\\" y\\\\\"\n },\n {\"id\": 12345678901234567890123}\n]\n",
        ] {
            assert_eq!(read(json, "--key id"), Ok(records.map(str::to_owned).to_vec()), "{json}");
        }
        let values = read("{\"k\":1,\"v\":\"007\"}\n{\"k\":2,\"v\":[1, 2]}", "--key k --value v");
        assert_eq!(values, Ok(vec!["1=007".to_owned(), "2=[1,2]".to_owned()]));
    }

    #[test]
    fn bad_rows_are_named_by_their_first_line() {
        let items = read("[{\"id\":1},\n{\n\"id\":null},\n{\"ID\":2},\n[]]", "--key id").expect("it is JSON");
        let expected = [
            "1={",
            "2: the key field \"id\" must be",
            "4: the object has no field \"id\"; its fields are [\"ID\"]",
            "5: expected",
        ];
        assert!(
            items.len() == 4 && items.iter().zip(expected).all(|(item, start)| item.starts_with(start)),
            "{items:?}"
        );
    }

    #[test]
    fn json_of_another_shape_stops_the_import() {
        for (json, flags, words) in [
            ("{\n \"id\": 1\n}", "--key id", "one object per line"),
            ("{\"id\":1}\r{\"id\":2}", "--key id", "CR alone"),
            ("// users\n{\"id\":1,\"v\":2}", "--key id", "looks like JSON"),
            ("{\"id\":1}", "", "with --key; the fields are [\"id\"]"),
            ("[{\"id\":1},\n{\"id\":2", "--key id", "line 2: EOF"),
            ("[{\"id\":1}]\n[{\"id\":2}]", "--key id", "line 2: trailing"),
        ] {
            let error = read(json, flags).expect_err(json);
            assert!(error.contains(words), "{error}");
        }
    }
}
