//! The replies of nodes to clients.
//!
//! A node encodes a reply from the stored object directly into the connection's buffer. A client decodes it into slices
//! of the frame's body.
//!
//! The replies to a batch of gets may exceed the maximum frame size. An item that does not fit is refused with
//! `ReplyFull`. The encoder reserves space for such a refusal for each remaining item.

mod decode;
mod encode;
mod found;

pub use decode::decode_reply;
pub use encode::{encode_batch_reply, encode_data_reply, encode_keys_reply, encode_own_copy, encode_pong};
pub use found::{FoundValue, take_found_value};

use bytes::Bytes;
use core::time::Duration;

use super::reply::{DataReply, Receipt, Refusal};
use super::{DecodeError, ErrorReply, ServerHello, TopologyReply};
use crate::causality::Hlc;
use crate::encoding::{Field, Reader, fields, numbered};
use crate::key_list::KeyCursor;
use crate::limits;
use crate::now::Instant;
use crate::object::{EncodedObject, SiblingKind};
use crate::watch::{ChangesReply, WatchedAnswer};

/// The encoded size of an [`AnswerHead`] in bytes.
const HEAD_BYTES: usize = 24;
/// The encoded size in bytes of an answer without context and values, such as a refusal.
const ANSWER_BYTES_MIN: usize = HEAD_BYTES + 8;

const _: () =
    assert!(ANSWER_BYTES_MIN + limits::OBJECT_BYTES_MAX + limits::CONTEXT_BYTES_MAX < limits::FRAME_BODY_BYTES_MAX);
const _: () = assert!(4 + limits::BATCH_ITEMS_MAX * ANSWER_BYTES_MIN < limits::FRAME_BODY_BYTES_MAX);

numbered! {
    /// The outcome of a request.
    Status: u8 {
        /// The key has values: [`DataReply::Found`].
        Found = 1,
        /// The key has no value: [`DataReply::NotFound`].
        NotFound = 2,
        /// The put or delete is durable: [`DataReply::Stored`].
        Stored = 3,
        /// The request was refused: [`DataReply::Refused`].
        Refused = 4,
        /// The outcome of the write is unknown: [`DataReply::Unknown`].
        Unknown = 5,
        /// The register was changed: [`DataReply::Changed`].
        Changed = 6,
        /// The condition of a register change was not met: [`DataReply::Conflict`].
        Conflict = 7,
    }
}

/// The fixed-size header of every answer for one key. Answers to clients have this header, and so do answers to peers
/// that have forwarded a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct AnswerHead {
    pub(super) status: Status,
    /// A field whose meaning depends on the status. For `Refused` it is the reason, for `Stored` the key's number of
    /// live versions, and for `Found` the low 16 bits of the expiry time.
    detail: u16,
    /// A second field whose meaning depends on the status. For `Refused` it is the delay in milliseconds until a retry
    /// may help, or 0. For `Found` it is the upper bits of the expiry time.
    more: u32,
    pub(super) receipt: Receipt,
}

/// Encoded as `u8 status | u8 zero | u16 detail | u32 more | receipt`. The header is assembled on the stack and
/// appended with a single copy, because every get needs it.
impl Field for AnswerHead {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        let Receipt { epoch, coordinator, replicas, required, answered, strict } = self.receipt;
        let mut head = [0; HEAD_BYTES];
        head[0] = self.status as u8;
        head[2..4].copy_from_slice(&self.detail.to_le_bytes());
        head[4..8].copy_from_slice(&self.more.to_le_bytes());
        head[8..16].copy_from_slice(&epoch.to_le_bytes());
        head[16..20].copy_from_slice(&coordinator.0.to_le_bytes());
        head[20..].copy_from_slice(&[replicas, required, answered, strict.into()]);
        out.extend_from_slice(&head);
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<AnswerHead, DecodeError> {
        let status = reader.read("status")?;
        reader.zeros(1, "reserved bytes")?;
        let (detail, more) = (reader.read("detail")?, reader.read("more")?);
        Ok(AnswerHead { status, detail, more, receipt: reader.read("receipt")? })
    }
}

impl AnswerHead {
    pub(super) fn of(reply: &DataReply) -> AnswerHead {
        let head = |status, receipt, detail| AnswerHead { status, detail, more: 0, receipt };
        match reply {
            DataReply::Found { receipt, object, .. } => {
                let expiry = object.expires_at().map_or(0, Hlc::millis);
                AnswerHead { more: (expiry >> 16) as u32, ..head(Status::Found, *receipt, expiry as u16) }
            }
            DataReply::NotFound { receipt, .. } => head(Status::NotFound, *receipt, 0),
            DataReply::Stored { receipt, object, .. } => head(Status::Stored, *receipt, live_versions(object)),
            DataReply::Refused { refusal, retry_after } => {
                // Round the retry delay up, so that a short delay does not become 0, which means that none is
                // suggested.
                let millis = retry_after.unwrap_or_default().as_nanos().div_ceil(1_000_000);
                let more = u32::try_from(millis).unwrap_or(u32::MAX);
                AnswerHead { more, ..head(Status::Refused, Receipt::default(), *refusal as u16) }
            }
            DataReply::Unknown { receipt } => head(Status::Unknown, *receipt, 0),
            DataReply::Changed { receipt, .. } => head(Status::Changed, *receipt, 0),
            DataReply::Conflict { receipt, .. } => head(Status::Conflict, *receipt, 0),
            DataReply::Watched { .. } => unreachable!("the reply to a watch get has a frame of its own"),
            DataReply::Edited { .. } | DataReply::Keys { .. } => {
                unreachable!("replies of this kind do not leave their node")
            }
        }
    }

    /// Decodes the header of a refusal. Returns the reason, and the delay after which a retry may help if the header
    /// has one.
    pub(super) fn refusal(&self) -> Result<(Refusal, Option<Duration>), DecodeError> {
        let unknown = DecodeError::BadValue { what: "refusal", found: self.detail.into() };
        let refusal = Refusal::from_number(self.detail).ok_or(unknown)?;
        Ok((refusal, (self.more != 0).then(|| Duration::from_millis(self.more.into()))))
    }

    /// Returns the earliest expiry time of the returned values, or `None` if none of them expires.
    fn expires_at(&self) -> Option<Hlc> {
        let millis = u64::from(self.more) << 16 | u64::from(self.detail);
        (millis != 0).then(|| Hlc::from_millis(millis))
    }

    /// Returns the decoding error for an answer with a field that its status does not allow.
    pub(super) fn makes_no_sense(&self) -> DecodeError {
        DecodeError::BadValue { what: "status", found: self.status as u64 }
    }
}

/// The number of values in `object`: at most [`limits::SIBLINGS_STORED_MAX`].
fn live_versions(object: &EncodedObject) -> u16 {
    object.siblings().filter(|sibling| sibling.kind != SiblingKind::Tombstone).count() as u16
}

/// A message from a node to a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientReply {
    /// The reply to `HELLO`.
    Hello(Box<ServerHello>),
    /// The reply to `PING`.
    Pong {
        /// The current reading of the node's monotonic clock. The client expresses its request deadlines in this
        /// clock's time.
        clock: Instant,
        echo: Bytes,
    },
    /// The reply to `TOPOLOGY`.
    Topology(Box<TopologyReply>),
    /// The reply to a request for one key, or to a batch that is refused as a whole.
    Data(DataAnswer),
    /// The replies to a batch, in its order.
    Batch(Vec<DataAnswer>),
    /// The reply to a query for keys.
    Keys(KeysReply),
    /// The reply to `CHANGES`.
    Changes(ChangesReply),
    /// The reply to `WATCH_GET`.
    Watched(Box<WatchedAnswer>),
    /// The reply to an invalid message.
    Error(ErrorReply),
}

/// One page of a keyspace's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeysReply {
    pub receipt: Receipt,
    /// The cursor at which the next page begins. After the last page, [`KeyCursor::is_end`] is true for it.
    pub next: KeyCursor,
    /// The keys of the page, in no particular order. They are slices of the frame's body.
    pub keys: Vec<Bytes>,
}

fields!(KeysReply: receipt, next, keys);

/// The answer for one key. Contexts and values are slices of the frame's body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DataAnswer {
    /// The live versions of the key. There is more than one only in a keyspace that keeps siblings.
    Found {
        receipt: Receipt,
        /// The causal context, to be sent with the next write that is based on these values.
        context: Bytes,
        values: Vec<Bytes>,
        /// The earliest expiry time of the values, in whole milliseconds; `None` if none expires.
        expires_at: Option<Hlc>,
    },
    /// The key has no live version.
    NotFound {
        receipt: Receipt,
        /// The causal context of the deleted versions; empty if the key never existed.
        context: Bytes,
    },
    /// The put or delete is durable.
    Stored {
        receipt: Receipt,
        /// The causal context: it covers this write, and no other live version. Empty if this answer is part of a
        /// batch reply that had no space left for the context.
        context: Bytes,
        /// The number of live versions (siblings) of the key. A write with `context` keeps those of other writes.
        versions: u16,
    },
    /// The change was applied to the register, exactly once.
    Changed {
        receipt: Receipt,
        /// The causal context of the register version that the change has created.
        context: Bytes,
        /// If the change was an increment of a number, the resulting value as decimal digits.
        sum: Option<Bytes>,
    },
    /// The condition of the change was not met, and the register is unchanged.
    Conflict {
        receipt: Receipt,
        /// The context of the register's current version.
        context: Bytes,
        value: Option<Bytes>,
    },
    Refused {
        refusal: Refusal,
        /// The time to wait before a retry, if the node suggests one.
        retry_after: Option<Duration>,
    },
    /// The write may or may not have been applied.
    Unknown { receipt: Receipt },
}
