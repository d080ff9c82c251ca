//! The encoding of data requests. A request consists of options and items, where an item is the operation on one key.
//!
//! A single request has options and one item. A batch has options, a count and its items. A request that is forwarded
//! between nodes is encoded in the same way. An item consists of the lengths of its byte strings (such as key, context
//! and value), followed by the strings themselves.

use bytes::Bytes;
use core::time::Duration;

use super::DecodeError;
use super::client_message::BatchKind;
use super::reply::Refusal;
use super::request::{Action, Change, Condition, DataRequest, Level, QuorumKind, RequestOptions};
use crate::deadline::Deadline;
use crate::encoding::{Field, Reader, fields, kinds};
use crate::limits;
use crate::ring::ObjectKey;

/// The encoded size of the request options in bytes, which depends on whether they have a time to live.
pub(super) fn options_bytes(options: &RequestOptions) -> usize {
    if options.ttl.is_some() { 16 } else { 8 }
}

/// The size in bytes of the length prefix in an encoded key. The encoding consists of the keyspace name's length, the
/// keyspace name, and the key.
const ROUTED_PREFIX_BYTES: usize = 2;

/// One decoded item of a data request or batch: either a valid request, or the reason why it is refused.
pub(super) type Item = Result<DataRequest, Refusal>;

/// Appends the request options: `u8 level | u8 quorum | u8 kind of expiry | u8 backdated | u32 deadline`. A time to live
/// (kind 1) or a time of expiry (kind 2) follows as `u64` milliseconds.
pub(super) fn append_options(options: &RequestOptions, out: &mut Vec<u8>) {
    let expiry = options.ttl.map_or(0, |_| 1 + u8::from(options.is_ttl_absolute));
    out.extend_from_slice(&[options.level.code(), options.quorum as u8, expiry, options.is_backdated.into()]);
    out.extend_from_slice(&options.deadline.0.to_le_bytes());
    if options.ttl.is_some() {
        options.ttl.append(out);
    }
}

/// The inverse of [`append_options`]. Invalid options are refused.
pub(super) fn read_options(reader: &mut Reader) -> Result<Result<RequestOptions, Refusal>, DecodeError> {
    let level = Level::from_code(reader.read("level")?);
    let quorum = QuorumKind::from_number(reader.read("quorum")?);
    let (has_ttl, is_ttl_absolute) = match reader.read("option flags")? {
        0u8 => (false, false),
        1 => (true, false),
        2 => (true, true),
        found => return Err(DecodeError::BadValue { what: "option flags", found: found.into() }),
    };
    let is_backdated = match reader.read("backdating")? {
        0u8 => false,
        1 => true,
        found => return Err(DecodeError::BadValue { what: "backdating", found: found.into() }),
    };
    let deadline = Deadline(reader.read("deadline")?);
    let ttl: Option<Duration> = if has_ttl { reader.read("time to live")? } else { None };
    if has_ttl && ttl.is_none() {
        return Ok(Err(Refusal::BadTtl));
    }
    let takes_any_copy = false;
    let options = level.zip(quorum).map(|(level, quorum)| RequestOptions {
        level,
        quorum,
        deadline,
        ttl,
        is_ttl_absolute,
        is_backdated,
        takes_any_copy,
    });
    Ok(options.ok_or(Refusal::BadQuorum))
}

/// Returns the byte strings that a request encodes for its key, and their count. The first is always the key with its
/// keyspace prefix. A put or delete adds a causal context, and a put also adds a value.
fn runs(request: &DataRequest) -> ([&[u8]; 3], usize) {
    let routed = request.key().routed();
    match request {
        DataRequest::Get { .. } | DataRequest::WatchGet { .. } => ([routed, &[], &[]], 1),
        DataRequest::Put { context, value, .. } => ([routed, context, value], 3),
        DataRequest::Delete { context, .. } => ([routed, context, &[]], 2),
        DataRequest::Change { .. } | DataRequest::Edit { .. } | DataRequest::ListKeys { .. } => ([routed, &[], &[]], 1),
    }
}

/// Returns the encoded size in bytes of one request item in a frame's body.
pub fn item_bytes(request: &DataRequest) -> usize {
    let (runs, count) = runs(request);
    let change_bytes = if let DataRequest::Change { change, .. } = request { change_bytes(change) } else { 0 };
    change_bytes + runs[..count].iter().map(|run| 4 + run.len()).sum::<usize>()
}

/// Appends one request item: first the lengths of its byte strings (such as key, context and value), then the byte
/// strings themselves.
pub(super) fn append_item(request: &DataRequest, out: &mut Vec<u8>) {
    let (runs, count) = runs(request);
    for run in &runs[..count] {
        let length = u32::try_from(run.len()).expect("the caller bounded the body");
        out.extend_from_slice(&length.to_le_bytes());
    }
    runs.iter().for_each(|run| out.extend_from_slice(run));
    if let DataRequest::Change { change, .. } = request {
        change.append(out);
    }
}

/// The inverse of [`append_item`], without a copy.
pub(super) fn read_item(reader: &mut Reader, kind: BatchKind, options: RequestOptions) -> Result<Item, DecodeError> {
    let routed_bytes = reader.length("routed key length")?;
    let context_bytes = match kind {
        BatchKind::Get | BatchKind::Change => 0,
        BatchKind::Put | BatchKind::Delete => reader.length("context length")?,
    };
    let value_bytes = match kind {
        BatchKind::Get | BatchKind::Delete | BatchKind::Change => 0,
        BatchKind::Put => reader.length("value length")?,
    };
    let key = read_key(reader, routed_bytes)?;
    if kind == BatchKind::Change {
        let change: Change = reader.read("change")?;
        return Ok(key.and_then(|key| check_change(&change).map(|()| key)).map(|key| {
            let change = Box::new(change);
            DataRequest::Change { key, options, change }
        }));
    }
    let context = reader.bytes(context_bytes, "context")?;
    let value = reader.bytes(value_bytes, "value")?;
    Ok(key.and_then(|key| request_of(kind, key, options, context, value)))
}

/// Reads a key with its keyspace prefix: name length, keyspace name, key. Returns a decoding error if the name is
/// longer than the remaining bytes. Returns a refusal if the name's length is invalid, or if the key is empty or too
/// long.
fn read_key(reader: &mut Reader, routed_bytes: usize) -> Result<Result<ObjectKey, Refusal>, DecodeError> {
    let routed = reader.bytes(routed_bytes, "routed key")?;
    let Some(prefix) = routed.first_chunk::<ROUTED_PREFIX_BYTES>() else {
        return Err(DecodeError::BadValue { what: "routed key length", found: routed_bytes as u64 });
    };
    let keyspace_bytes = usize::from(u16::from_le_bytes(*prefix));
    let rest = routed_bytes - ROUTED_PREFIX_BYTES;
    if keyspace_bytes > rest {
        return Err(DecodeError::TooLong {
            what: "keyspace name inside a routed key",
            found: keyspace_bytes,
            max: rest,
        });
    }
    if !(1..=limits::KEYSPACE_NAME_BYTES_MAX).contains(&keyspace_bytes) {
        return Ok(Err(Refusal::UnknownKeyspace));
    }
    Ok(ObjectKey::from_routed(routed).ok_or(Refusal::BadKey))
}

fn request_of(kind: BatchKind, key: ObjectKey, options: RequestOptions, context: Bytes, value: Bytes) -> Item {
    if kind != BatchKind::Put && options.ttl.is_some() {
        return Err(Refusal::BadTtl);
    }
    if context.len() > limits::CONTEXT_BYTES_MAX {
        return Err(Refusal::BadContext);
    }
    if value.len() > limits::VALUE_BYTES_MAX {
        return Err(Refusal::ValueTooLarge);
    }
    Ok(match kind {
        BatchKind::Get | BatchKind::Change => DataRequest::Get { key, options },
        BatchKind::Put => DataRequest::Put { key, options, context, value },
        BatchKind::Delete => DataRequest::Delete { key, options, context },
    })
}

fields!(Change: client, number, since, context, condition, action);

/// Returns the encoded size in bytes of a register change in a frame's body.
fn change_bytes(change: &Change) -> usize {
    let condition = if let Condition::Value(_) = change.condition { 4 } else { 0 };
    let action = match change.action {
        Action::Put(_) => 4,
        Action::Delete => 0,
        Action::Add(_) => 8,
    };
    24 + 4 + 2 + condition + action + change.payload_bytes()
}

fn check_change(change: &Change) -> Result<(), Refusal> {
    let is_long = |value: &Bytes| limits::VALUE_BYTES_MAX < value.len();
    match (&change.condition, &change.action) {
        (Condition::Value(value), _) | (_, Action::Put(value)) if is_long(value) => Err(Refusal::ValueTooLarge),
        (_, _) if limits::CONTEXT_BYTES_MAX < change.context.len() => Err(Refusal::BadContext),
        (_, _) => Ok(()),
    }
}

/// Encoded as `u8 kind`, followed by the expected value if there is one.
impl Field for Condition {
    fn append(&self, out: &mut Vec<u8>) {
        match self {
            Condition::Always => out.push(0),
            Condition::Absent => out.push(1),
            Condition::Unchanged => out.push(2),
            Condition::Value(value) => {
                out.push(3);
                value.append(out);
            }
        }
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Condition, DecodeError> {
        match reader.read(what)? {
            0u8 => Ok(Condition::Always),
            1 => Ok(Condition::Absent),
            2 => Ok(Condition::Unchanged),
            3 => reader.read("expected value").map(Condition::Value),
            found => Err(DecodeError::BadValue { what, found: found.into() }),
        }
    }
}

kinds!(Action: Put(value) = 1, Delete = 2, Add(number) = 3);
