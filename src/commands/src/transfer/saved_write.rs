//! The lines in which `rondo standby rejoin` saves a write, and from which `rondo import` applies it.

use std::io::{self, Write};

use bytes::Bytes;
use rondo_common::text::text_or_base64;
use rondo_protocol::causality::Hlc;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{ExpiringValue, Line, bytes_of, without_position};

/// The file in the directory of `rejoin` that has the settings of the keyspaces which the new primary lacks.
pub(crate) const KEYSPACES_FILE: &str = "keyspaces.json";
/// The file that this directory has until `rejoin` has ended.
pub(crate) const PROGRESS_FILE: &str = "rejoin.progress";

/// A write of a former primary, and the state of its key at the new one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SavedWrite {
    pub(crate) keyspace: String,
    pub(crate) key: Bytes,
    /// Without values for a delete.
    pub(crate) own: KeyState,
    pub(crate) primary: KeyState,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyState {
    pub(crate) values: Vec<ExpiringValue>,
    /// The time of the last write; 0 if there is no trace of one.
    pub(crate) written: Hlc,
}

#[derive(Serialize)]
struct SavedLine<'a> {
    keyspace: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    op: Option<&'a str>,
    #[serde(flatten)]
    own: StateLine<'a>,
    primary: StateLine<'a>,
}

#[derive(Serialize)]
struct StateLine<'a> {
    #[serde(flatten)]
    line: Line<'a>,
    /// In milliseconds since 1970, for people.
    written_at: Option<u64>,
    /// A string, because tools such as jq round large numbers.
    version: String,
}

impl SavedWrite {
    pub(crate) fn bytes(&self) -> usize {
        self.key.len()
            + self.own.values.iter().chain(&self.primary.values).map(|value| value.bytes.len()).sum::<usize>()
    }

    pub(crate) fn write_line(&self, out: &mut impl Write) -> io::Result<()> {
        let (mut own, op) = (self.own.line(), self.own.values.is_empty().then_some("delete"));
        (own.line.key, own.line.key_base64) = text_or_base64(&self.key);
        serde_json::to_writer(
            &mut *out,
            &SavedLine { keyspace: &self.keyspace, op, own, primary: self.primary.line() },
        )?;
        out.write_all(b"\n")
    }

    /// True if the first object in `text` is such a line, also after a tool has sorted or indented its fields.
    pub(crate) fn begins(text: &[u8]) -> bool {
        let first = serde_json::Deserializer::from_slice(text).into_iter::<Map<String, Value>>().next();
        match first {
            Some(Ok(fields)) => ["keyspace", "primary", "version"].iter().all(|name| fields.contains_key(*name)),
            // The text ends within a large value.
            Some(Err(error)) => error.is_eof() && text.starts_with(b"{\"keyspace\":"),
            None => false,
        }
    }

    pub(crate) fn parse(line: &[u8]) -> Result<SavedWrite, String> {
        let mut fields: Map<String, Value> = serde_json::from_slice(line).map_err(|error| without_position(&error))?;
        let (Some(Value::String(keyspace)), Some(Value::Object(primary))) =
            (fields.remove("keyspace"), fields.remove("primary"))
        else {
            return Err(
                "expected the fields \"keyspace\" and \"primary\", as `rondo standby rejoin` writes them".to_owned()
            );
        };
        let is_delete = fields.remove("op").is_some_and(|op| op == "delete");
        let mut text = |name: &str| fields.remove(name).and_then(|value| Some(value.as_str()?.to_owned()));
        let key = bytes_of("key", text("key").map(Into::into), text("key_base64"))?;
        let own = KeyState::parse(fields)?;
        if is_delete != own.values.is_empty() {
            return Err("expected either a value or \"op\":\"delete\"".to_owned());
        }
        Ok(SavedWrite { keyspace, key, own, primary: KeyState::parse(primary)? })
    }
}

impl KeyState {
    /// True if this state has the same values as `values`, in any order.
    pub(crate) fn has_values(&self, values: &[Bytes]) -> bool {
        let (mut own, mut other): (Vec<&Bytes>, Vec<&Bytes>) =
            (self.values.iter().map(|value| &value.bytes).collect(), values.iter().collect());
        own.sort_unstable();
        other.sort_unstable();
        own == other
    }

    fn line(&self) -> StateLine<'_> {
        let written_at = Some(self.written.millis()).filter(|millis| *millis != 0);
        StateLine { line: Line::of_all(&self.values), written_at, version: self.written.0.to_string() }
    }

    fn parse(mut fields: Map<String, Value>) -> Result<KeyState, String> {
        fields.remove("written_at");
        let version = fields.remove("version").and_then(|version| version.as_str()?.parse().ok());
        let written = Hlc(version.ok_or("expected the field \"version\", with the digits that were saved")?);
        if fields.is_empty() {
            return Ok(KeyState { values: Vec::new(), written });
        }
        let line = Line::deserialize(Value::Object(fields)).map_err(|error| error.to_string())?;
        Ok(KeyState { values: line.into_values()?, written })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_both_states_and_no_export_is_taken_for_one() {
        let value = |bytes: &'static [u8], expires_at| ExpiringValue { bytes: Bytes::from_static(bytes), expires_at };
        let states = [vec![], vec![value(b"", None)], vec![value(b"\xff", Some(7)), value(b"b", None)]];
        for (own, primary) in states.iter().flat_map(|own| states.iter().map(move |primary| (own, primary))) {
            let [own, primary] =
                [own, primary].map(|values| KeyState { values: values.clone(), written: Hlc(1 << 60) });
            let (write, mut line) =
                (SavedWrite { keyspace: "carts".into(), key: "k".into(), own, primary }, Vec::new());
            write.write_line(&mut line).expect("a vector takes all");
            assert!(SavedWrite::begins(&line) && SavedWrite::begins(&line[..30]));
            assert_eq!(SavedWrite::parse(&line), Ok(write));
            assert!((0..line.len() - 1).all(|length| SavedWrite::parse(&line[..length]).is_err()));
        }
        assert!(!SavedWrite::begins(br#"{"key":"keyspace","value":"primary"}"#));
    }
}
