//! The parts that the commands which copy keys share. This file has records and their JSON lines.

pub(super) mod bulk;
pub(super) mod changes;
pub(super) mod fence_counter;
mod progress_file;
pub(super) mod redis_server;
pub(super) mod retry;
pub(super) mod saved_write;
pub(super) mod written_file;

use std::borrow::Cow;
use std::io::{self, Write};
use std::time::SystemTime;

use bytes::Bytes;
use rondo_client::Refusal;
use rondo_client::blocking::Client;
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{parse_base64, text_or_base64, unix_millis_of};
use rondo_protocol::view::Keyspace;
use serde::{Deserialize, Serialize};

use super::output::refusal::explain;
pub(super) use progress_file::ProgressFile;

/// A key with its values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Record {
    pub(super) key: Bytes,
    /// The key's values. There is at least one; multiple values are siblings.
    pub(super) values: Vec<ExpiringValue>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExpiringValue {
    pub(super) bytes: Bytes,
    /// The expiry time in milliseconds since 1970, or `None` if the imported or exported record has none.
    pub(super) expires_at: Option<u64>,
}

/// One JSON line of an export file. The entries of its `siblings` list have the same structure.
#[derive(Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct Line<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    siblings: Vec<Line<'a>>,
}

impl Record {
    /// A record with one value and no expiry time.
    pub(super) fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Record {
        Record { key: key.into(), values: vec![ExpiringValue { bytes: value.into(), expires_at: None }] }
    }

    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.values.iter().map(|value| value.bytes.len()).sum::<usize>()
    }

    /// Writes the record as one line of JSON.
    pub(super) fn write_line(&self, out: &mut impl Write) -> io::Result<()> {
        let (key, key_base64) = text_or_base64(&self.key);
        serde_json::to_writer(&mut *out, &Line { key, key_base64, ..Line::of_all(&self.values) })?;
        out.write_all(b"\n")
    }

    /// Parses a line that [`Record::write_line`] has written.
    pub(super) fn parse(text: &str) -> Result<Record, String> {
        let mut line: Line<'_> = serde_json::from_str(text).map_err(|error| without_position(&error))?;
        let key = bytes_of("key", line.key.take(), line.key_base64.take())?;
        Ok(Record { key, values: line.into_values()? })
    }
}

impl Line<'_> {
    fn of_all(values: &[ExpiringValue]) -> Line<'_> {
        match values {
            [value] => Line::of(value),
            values => Line { siblings: values.iter().map(Line::of).collect(), ..Line::default() },
        }
    }

    /// The values of a line whose key is taken.
    fn into_values(mut self) -> Result<Vec<ExpiringValue>, String> {
        let siblings = core::mem::take(&mut self.siblings);
        if siblings.is_empty() {
            return Ok(vec![self.into_value()?]);
        }
        if self.value.is_some() || self.value_base64.is_some() || self.expires_at.is_some() {
            return Err("with \"siblings\", values and expiry times must be set inside each sibling".to_owned());
        }
        siblings.into_iter().map(Line::into_value).collect()
    }

    fn of(ExpiringValue { bytes, expires_at }: &ExpiringValue) -> Line<'_> {
        let (value, value_base64) = text_or_base64(bytes);
        Line { value, value_base64, expires_at: *expires_at, ..Line::default() }
    }

    fn into_value(self) -> Result<ExpiringValue, String> {
        if self.key.is_some() || self.key_base64.is_some() || !self.siblings.is_empty() {
            return Err("a sibling may only have a value and an expiry time".to_owned());
        }
        Ok(ExpiringValue { bytes: bytes_of("value", self.value, self.value_base64)?, expires_at: self.expires_at })
    }
}

fn bytes_of(name: &str, text: Option<Cow<'_, str>>, base64: Option<String>) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_owned().into()),
        (None, Some(base64)) => parse_base64(&base64).map(Bytes::from).map_err(|why| format!("{name}_base64 is {why}")),
        _ => Err(format!("expected either \"{name}\" or \"{name}_base64\"")),
    }
}

/// Returns the message of a JSON error without serde's position, which is relative to the record and not to the file.
pub(super) fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.clone(), |(message, _)| message.to_owned())
}

pub(super) fn now_millis() -> u64 {
    unix_millis_of(SystemTime::now())
}

pub(super) fn bad_input(message: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::BadInput, message)
}

/// The settings of a keyspace, or an error that lists the existing ones.
pub(super) fn find_keyspace(client: &Client, name: &str) -> Result<Keyspace, Failure> {
    let routing = client.routing();
    routing.keyspaces().iter().find(|keyspace| keyspace.name == name).cloned().ok_or_else(|| {
        let unknown = rondo_client::Error::Refused { refusal: Refusal::UnknownKeyspace, retry_after: None };
        Failure::new(Exit::Refused, explain(&unknown, &routing, name.as_bytes(), None).unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line_of(record: &Record) -> String {
        let mut line = Vec::new();
        record.write_line(&mut line).expect("memory takes it");
        String::from_utf8(line).expect("JSON is text")
    }

    #[test]
    fn a_record_survives_its_line() {
        let value = |bytes: &'static [u8], expires_at| ExpiringValue { bytes: bytes.into(), expires_at };
        let cart = Record { key: b"\xff"[..].into(), values: vec![value(b"\x80", Some(7)), value(b"", None)] };
        for (record, line) in [
            (Record::new("a\n", "007"), r#"{"key":"a\n","value":"007"}"#),
            (cart, r#"{"key_base64":"/w==","siblings":[{"value_base64":"gA==","expires_at":7},{"value":""}]}"#),
        ] {
            assert_eq!(line_of(&record), format!("{line}\n"));
            assert_eq!(Record::parse(line), Ok(record));
        }
    }

    #[test]
    fn a_line_that_would_lose_something_is_refused() {
        for line in [
            r#"{"key":"a"}"#,
            r#"{"key":"a","value":"b","more":1}"#,
            r#"{"key":"a","key_base64":"YQ==","value":"b"}"#,
            r#"{"key":"a","value":"b","siblings":[{"value":"c"}]}"#,
            r#"{"key":"a","siblings":[{"key":"b","value":"c"}]}"#,
            r#"{"key":"a","value":"b","value":"c"}"#,
        ] {
            assert!(Record::parse(line).is_err(), "{line}");
        }
    }
}
