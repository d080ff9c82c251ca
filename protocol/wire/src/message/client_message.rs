//! Encodes and decodes client requests.
//!
//! Invalid bytes cause a [`DecodeError`], after which the stream cannot be decoded any further. A well-formed message
//! may still hold an invalid request, such as an empty key or an oversized value. It becomes [`Decoded::Refused`] or a
//! refused batch item, and the connection stays open.
//!
//! A request stores the keyspace name and the key contiguously; this is called the *routed* key. The key's token can
//! therefore be computed from the read buffer without a copy.

use bytes::Bytes;

use super::data_body;
pub use super::data_body::item_bytes as batch_item_bytes;
use super::request::{DataRequest, RequestOptions};
use super::{ClientHello, DecodeError, EncodeError, Header, Opcode, begin_frame, reply::Refusal};
use crate::encoding::{Field, Reader, numbered};
use crate::key_list::{KeyCursor, KeyQuery};
use crate::limits;
use crate::watch::ChangesQuery;

/// The first version of the client protocol that supports listing keys.
pub const KEYS_SINCE_VERSION: u8 = 2;

/// A message from a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientMessage {
    Hello(ClientHello),
    /// Asks the node to echo these bytes (at most [`limits::PING_BYTES_MAX`]).
    Ping {
        echo: Bytes,
    },
    /// Asks for the cluster's topology.
    Topology,
    Data(DataRequest),
    Batch(BatchRequest),
    /// List keys. Since version [`KEYS_SINCE_VERSION`].
    Keys(KeyQuery),
    /// Wait for notifications about keys. Since version [`super::WATCH_SINCE_VERSION`].
    Changes(ChangesQuery),
    /// The body of a standby's request, since version 5. Only nodes send one, and `StandbyRequest` decodes it.
    Standby(Bytes),
}

numbered! {
    /// The kind of all items of a batch.
    BatchKind: u8 {
        Get = 1,
        Put = 2,
        Delete = 3,
        /// Each item of the batch changes a register.
        Change = 4,
    }
}

/// A batch of 1 to [`limits::BATCH_ITEMS_MAX`] requests of one kind. One reply answers them all, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BatchRequest {
    pub kind: BatchKind,
    /// The options that apply to all requests of the batch. Each valid request in `items` also holds a copy of the
    /// options.
    pub options: RequestOptions,
    /// The requests of the batch. An invalid item is decoded as a refusal, and does not affect the other items.
    pub items: Vec<Result<DataRequest, Refusal>>,
}

/// A decoded frame of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decoded {
    Message(ClientMessage),
    /// A well-formed but invalid request or batch, to be answered with [`super::reply::DataReply::Refused`]. The
    /// connection stays open.
    Refused(Refusal),
}

/// Decodes a client's frame, without copying keys, contexts or values.
///
/// # Errors
/// The body is invalid, or clients do not send this opcode (see [`DecodeError::ends_connection`]).
pub fn decode_client(header: Header, body: Bytes) -> Result<Decoded, DecodeError> {
    match header.known_opcode()? {
        Opcode::Hello => ClientHello::decode(body).map(|hello| Decoded::Message(ClientMessage::Hello(hello))),
        Opcode::Ping => decode_ping(body),
        Opcode::Topology => {
            Reader::new(body).finish()?;
            Ok(Decoded::Message(ClientMessage::Topology))
        }
        Opcode::Get => decode_data(BatchKind::Get, body),
        Opcode::Put => decode_data(BatchKind::Put, body),
        Opcode::Delete => decode_data(BatchKind::Delete, body),
        Opcode::BatchGet => decode_batch(BatchKind::Get, body),
        Opcode::BatchPut => decode_batch(BatchKind::Put, body),
        Opcode::BatchDelete => decode_batch(BatchKind::Delete, body),
        Opcode::Keys => decode_keys(body),
        Opcode::KeyChanges => super::watch::decode_changes(body),
        Opcode::WatchGet => decode_watch_get(body),
        Opcode::Standby => Ok(Decoded::Message(ClientMessage::Standby(body))),
        Opcode::Change => decode_data(BatchKind::Change, body),
        Opcode::BatchChange => decode_batch(BatchKind::Change, body),
        _ => Err(DecodeError::UnknownOpcode { found: header.opcode }),
    }
}

fn decode_ping(echo: Bytes) -> Result<Decoded, DecodeError> {
    if echo.len() > limits::PING_BYTES_MAX {
        return Err(DecodeError::TooLong { what: "ping", found: echo.len(), max: limits::PING_BYTES_MAX });
    }
    Ok(Decoded::Message(ClientMessage::Ping { echo }))
}

/// Decodes the body of a key listing request: `options | text keyspace | u64 cursor | u16 keys | u32 length | prefix`.
fn decode_keys(body: Bytes) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(body);
    let options = data_body::read_options(&mut reader)?;
    let keyspace: String = reader.read("keyspace")?;
    let (cursor, keys_max, prefix): (u64, u16, Bytes) =
        (reader.read("cursor")?, reader.read("number of keys")?, reader.read("prefix")?);
    reader.finish()?;
    let query = options.and_then(|options| {
        let cursor = KeyCursor::from_number(cursor).ok_or(Refusal::BadRequest)?;
        let query = KeyQuery { keyspace: keyspace.into(), options, cursor, prefix, keys_max };
        if query.is_valid() { Ok(query) } else { Err(Refusal::BadRequest) }
    });
    Ok(match query {
        Ok(query) => Decoded::Message(ClientMessage::Keys(query)),
        Err(refusal) => Decoded::Refused(refusal),
    })
}

/// Appends the frame of a key listing request. `options` overrides the options of `query`.
pub fn encode_keys(request_id: u32, options: &RequestOptions, query: &KeyQuery, out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::Keys, request_id);
    data_body::append_options(options, out);
    String::from_utf8_lossy(&query.keyspace).into_owned().append(out);
    query.cursor.append(out);
    query.keys_max.append(out);
    query.prefix.append(out);
    frame.finish(out);
}

fn decode_data(kind: BatchKind, body: Bytes) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(body);
    let options = match data_body::read_options(&mut reader)? {
        Ok(options) => options,
        Err(refusal) => return Ok(Decoded::Refused(refusal)),
    };
    let item = data_body::read_item(&mut reader, kind, options)?;
    reader.finish()?;
    Ok(match item {
        Ok(request) => Decoded::Message(ClientMessage::Data(request)),
        Err(refusal) => Decoded::Refused(refusal),
    })
}

/// Decodes a `WATCH_GET` request, whose body has the same format as that of a get.
fn decode_watch_get(body: Bytes) -> Result<Decoded, DecodeError> {
    Ok(match decode_data(BatchKind::Get, body)? {
        Decoded::Message(ClientMessage::Data(DataRequest::Get { key, options })) => {
            Decoded::Message(ClientMessage::Data(DataRequest::WatchGet { key, options }))
        }
        refused => refused,
    })
}

fn decode_batch(kind: BatchKind, body: Bytes) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(body);
    let options = match data_body::read_options(&mut reader)? {
        Ok(options) => options,
        Err(refusal) => return Ok(Decoded::Refused(refusal)),
    };
    let count = reader.length("batch item count")?;
    if count == 0 || count > limits::BATCH_ITEMS_MAX {
        return Ok(Decoded::Refused(Refusal::BadRequest));
    }
    let read_item = |reader: &mut Reader| data_body::read_item(reader, kind, options);
    let items = reader.list(count, limits::BATCH_ITEMS_MAX, "batch items", read_item)?;
    reader.finish()?;
    Ok(Decoded::Message(ClientMessage::Batch(BatchRequest { kind, options, items })))
}

/// Appends a ping frame. `echo` is cut at [`limits::PING_BYTES_MAX`] bytes.
pub fn encode_ping(request_id: u32, echo: &[u8], out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::Ping, request_id);
    out.extend_from_slice(&echo[..echo.len().min(limits::PING_BYTES_MAX)]);
    frame.finish(out);
}

pub fn encode_topology_request(request_id: u32, out: &mut Vec<u8>) {
    begin_frame(out, Opcode::Topology, request_id).finish(out);
}

/// Appends the frame of one data request. `options` overrides the options of `request`.
///
/// # Errors
/// The body would exceed [`limits::FRAME_BODY_BYTES_MAX`]. `out` is unchanged.
pub fn encode_data(
    request_id: u32,
    options: &RequestOptions,
    request: &DataRequest,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    check_body(data_body::options_bytes(options) + data_body::item_bytes(request))?;
    let is_watch_get = matches!(request, DataRequest::WatchGet { .. });
    let opcode = if is_watch_get { Opcode::WatchGet } else { BatchKind::of(request).opcodes().0 };
    let frame = begin_frame(out, opcode, request_id);
    data_body::append_options(options, out);
    data_body::append_item(request, out);
    frame.finish(out);
    Ok(())
}

/// Appends the frame of a get request. `routed` is the key in routed form (keyspace length, keyspace, key), and its
/// lengths must be valid.
pub fn encode_get(request_id: u32, options: &RequestOptions, routed: &[u8], out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::Get, request_id);
    data_body::append_options(options, out);
    out.extend_from_slice(&(routed.len() as u32).to_le_bytes());
    out.extend_from_slice(routed);
    frame.finish(out);
}

/// Appends the frame of a batch. `options` replace the options of each of the `items`.
///
/// # Panics
/// If an item is of another kind than `kind`.
///
/// # Errors
/// There are no items or too many, or the body would exceed [`limits::FRAME_BODY_BYTES_MAX`] (see [`batch_bytes`]).
/// `out` is unchanged.
pub fn encode_batch(
    request_id: u32,
    kind: BatchKind,
    options: &RequestOptions,
    items: &[DataRequest],
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    if items.is_empty() || items.len() > limits::BATCH_ITEMS_MAX {
        let (found, max) = (items.len(), limits::BATCH_ITEMS_MAX);
        return Err(EncodeError::TooLong { what: "number of batch items", found, max });
    }
    check_body(batch_bytes(options, items))?;
    let frame = begin_frame(out, kind.opcodes().1, request_id);
    data_body::append_options(options, out);
    out.extend_from_slice(&(items.len() as u32).to_le_bytes());
    for item in items {
        assert_eq!(BatchKind::of(item), kind, "a batch has items of one kind");
        data_body::append_item(item, out);
    }
    frame.finish(out);
    Ok(())
}

/// The size of the batch's body in bytes. At most [`limits::FRAME_BODY_BYTES_MAX`] can be sent.
pub fn batch_bytes(options: &RequestOptions, items: &[DataRequest]) -> usize {
    data_body::options_bytes(options) + 4 + items.iter().map(batch_item_bytes).sum::<usize>()
}

fn check_body(found: usize) -> Result<(), EncodeError> {
    let max = limits::FRAME_BODY_BYTES_MAX;
    if found > max {
        return Err(EncodeError::TooLong { what: "frame body", found, max });
    }
    Ok(())
}

impl BatchKind {
    pub fn of(request: &DataRequest) -> BatchKind {
        match request {
            DataRequest::Get { .. } => BatchKind::Get,
            DataRequest::Put { .. } => BatchKind::Put,
            DataRequest::Delete { .. } => BatchKind::Delete,
            DataRequest::Change { .. } => BatchKind::Change,
            DataRequest::WatchGet { .. } => unreachable!("a watch get is neither batched nor forwarded"),
            DataRequest::Edit { .. } | DataRequest::ListKeys { .. } => {
                unreachable!("requests of this kind do not leave their node")
            }
        }
    }

    /// The opcodes of a single request and of a batch.
    fn opcodes(self) -> (Opcode, Opcode) {
        match self {
            BatchKind::Get => (Opcode::Get, Opcode::BatchGet),
            BatchKind::Put => (Opcode::Put, Opcode::BatchPut),
            BatchKind::Delete => (Opcode::Delete, Opcode::BatchDelete),
            BatchKind::Change => (Opcode::Change, Opcode::BatchChange),
        }
    }
}
