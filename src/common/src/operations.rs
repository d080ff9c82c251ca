//! The JSON form of operations, used by the input lines of `rondo batch` and by REST batches.
//!
//! Consecutive operations are grouped, and the operations in a group are sent concurrently. A new group starts wherever
//! order matters: between reads and writes, and before a second write of the same key. A batch therefore has the same
//! effect as running its operations one at a time.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use rondo_client::Operation;
use serde::Deserialize;
use serde_json::Number;

use crate::limits::BATCH_OPERATIONS_AT_ONCE;
use crate::text::{parse_base64, parse_context};

/// An operation in its JSON form, not yet validated.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub struct WrittenOperation {
    op: Verb,
    keyspace: Option<String>,
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    context: Option<String>,
    ttl_ms: Option<Number>,
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
enum Verb {
    Get,
    Put,
    Delete,
}

/// One operation of a batch, with its keyspace if the operation names one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub keyspace: Option<String>,
    pub operation: Operation,
}

/// Operations of a batch that can be sent concurrently: they share one keyspace, are all reads or all writes, and write
/// no key twice.
#[derive(Default)]
pub struct Group {
    pub keyspace: Option<String>,
    pub operations: Vec<Operation>,
    keys: HashSet<Bytes>,
}

impl WrittenOperation {
    /// Validates an operation in its JSON form, and converts it into an executable batch operation (`Step`).
    pub fn step(self) -> Result<Step, String> {
        let key = one_of("key", self.key, self.key_base64)?.ok_or("the operation needs `key` or `key_base64`")?;
        let value = one_of("value", self.value, self.value_base64)?;
        let context = self.context.as_deref().map(parse_context).transpose()?.unwrap_or_default();
        let ttl = self.ttl_ms.as_ref().map(parse_ttl).transpose()?;
        let operation = match (self.op, value) {
            (Verb::Get | Verb::Delete, _) if ttl.is_some() => return Err("`ttl_ms` is only valid for a put".to_owned()),
            (Verb::Get, None) if context.is_empty() => Operation::get(key),
            (Verb::Get, None) => return Err("`context` is not valid for a get".to_owned()),
            (Verb::Put, Some(value)) => Operation::put(key, value).seen(context).ttl(ttl),
            (Verb::Put, None) => return Err("a put needs `value` or `value_base64`".to_owned()),
            (Verb::Delete, None) => Operation::delete(key).seen(context),
            (Verb::Get | Verb::Delete, Some(_)) => return Err("`value` is only valid for a put".to_owned()),
        };
        Ok(Step { keyspace: self.keyspace, operation })
    }
}

/// Parses `ttl_ms` as a positive whole number of milliseconds. A float without a fraction, such as 5.0, is accepted
/// too.
fn parse_ttl(number: &Number) -> Result<Duration, String> {
    let is_whole = |number: &f64| number.fract() == 0.0 && 0.0 <= *number;
    let millis = number.as_u64().or_else(|| number.as_f64().filter(is_whole).map(|number| number as u64));
    let millis = millis.filter(|millis| *millis != 0);
    millis
        .map(Duration::from_millis)
        .ok_or_else(|| "`ttl_ms` must be a whole number of milliseconds, 1 or more".to_owned())
}

fn one_of(name: &str, text: Option<String>, base64: Option<String>) -> Result<Option<Vec<u8>>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("specify `{name}` or `{name}_base64`, not both")),
        (Some(text), None) => Ok(Some(text.into_bytes())),
        (None, Some(base64)) => parse_base64(&base64).map(Some),
        (None, None) => Ok(None),
    }
}

impl Group {
    /// True if `step` can be added to this group and sent concurrently with its other operations.
    pub fn has_room_for(&self, step: &Step) -> bool {
        let Some(first) = self.operations.first() else { return true };
        self.operations.len() < BATCH_OPERATIONS_AT_ONCE
            && self.keyspace == step.keyspace
            && is_read(first) == is_read(&step.operation)
            && (is_read(first) || !self.keys.contains(step.operation.key()))
    }

    pub fn add(&mut self, step: Step) {
        self.keyspace = step.keyspace;
        self.keys.insert(step.operation.key().clone());
        self.operations.push(step.operation);
    }

    pub fn is_read(&self) -> bool {
        self.operations.first().is_some_and(is_read)
    }
}

pub fn is_read(operation: &Operation) -> bool {
    matches!(operation, Operation::Get { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Step, String> {
        serde_json::from_str::<WrittenOperation>(text).map_err(|error| error.to_string())?.step()
    }

    fn step(keyspace: Option<&str>, operation: Operation) -> Step {
        Step { keyspace: keyspace.map(str::to_owned), operation }
    }

    #[test]
    fn an_object_is_an_operation() {
        assert_eq!(parse(r#"{"op":"get","key":"a"}"#), Ok(step(None, Operation::get("a"))));
        let put = r#"{"op":"put","keyspace":"carts","key_base64":"/w==","value":"v"}"#;
        assert_eq!(parse(put), Ok(step(Some("carts"), Operation::put(vec![255], "v"))));
        let brief = step(None, Operation::put("a", "v").ttl(Duration::from_millis(5)));
        for ttl in ["5", "5.0"] {
            assert_eq!(parse(&format!(r#"{{"op":"put","key":"a","value":"v","ttl_ms":{ttl}}}"#)).as_ref(), Ok(&brief));
        }
        assert_eq!(parse(r#"{"op":"delete","key":"a"}"#), Ok(step(None, Operation::delete("a"))));
    }

    #[test]
    fn an_object_that_is_none_says_why() {
        for text in [
            "",
            "{",
            "[]",
            r#"{"op":"get"}"#,
            r#"{"op":"take","key":"a"}"#,
            r#"{"op":"put","key":"a"}"#,
            r#"{"op":"get","key":"a","value":"v"}"#,
            r#"{"op":"get","key":"a","key_base64":"YQ=="}"#,
            r#"{"op":"get","key":"a","colour":"red"}"#,
            r#"{"op":"put","key":"a","value_base64":"?"}"#,
            r#"{"op":"delete","key":"a","context":"?"}"#,
            r#"{"op":"put","key":"a","value":"v","ttl_ms":0}"#,
            r#"{"op":"put","key":"a","value":"v","ttl_ms":1.5}"#,
            r#"{"op":"put","key":"a","value":"v","ttl_ms":-1}"#,
            r#"{"op":"get","key":"a","ttl_ms":1}"#,
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_group_ends_where_the_order_matters() {
        let mut group = Group::default();
        group.add(step(None, Operation::put("a", "1")));
        assert!(group.has_room_for(&step(None, Operation::put("b", "1"))));
        assert!(!group.has_room_for(&step(None, Operation::put("a", "2"))), "a second write comes after the first");
        assert!(!group.has_room_for(&step(None, Operation::get("b"))), "a read sees the writes before it");
        assert!(!group.has_room_for(&step(Some("carts"), Operation::put("b", "1"))), "another keyspace is asked apart");
    }
}
