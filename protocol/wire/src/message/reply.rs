//! The replies to clients.

use crate::encoding::{DecodeError, Field, Reader, fields, numbered};
use crate::key_list::KeyCursor;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::ring::ObjectKey;
use crate::watch::StateIdentity;
use bytes::Bytes;
use core::time::Duration;

/// Describes how a request was executed: its coordinator, the topology version, and how many replicas answered. Every
/// reply to a request for a key includes one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Receipt {
    /// The topology version under which the request was executed.
    pub epoch: u64,
    pub coordinator: NodeId,
    /// The keyspace's replication factor (N), or the number of nodes if that is smaller.
    pub replicas: u8,
    /// The required number of answers, R or W.
    pub required: u8,
    /// The number of replicas that had answered, or acknowledged durably, when the reply was sent.
    pub answered: u8,
    /// True if only the key's own replicas counted towards the quorum, and no fallback nodes.
    pub strict: bool,
}

fields!(Receipt: epoch, coordinator, replicas, required, answered, strict);

/// The reply to a request for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataReply {
    /// A get has found at least one value. `object` holds the key's versions, which may include tombstones. The
    /// client's causal context is computed from `object` and `token_low`.
    Found {
        receipt: Receipt,
        /// The low 32 bits of the key's token.
        token_low: u32,
        object: EncodedObject,
    },
    /// A get has found no live version. If `object` is set, it contains only tombstones, from which the causal context
    /// is encoded.
    NotFound {
        receipt: Receipt,
        /// The low 32 bits of the key's token.
        token_low: u32,
        object: Option<EncodedObject>,
    },
    /// A put or delete has succeeded, and is durable on `receipt.answered` replicas. `object` is the coordinating
    /// replica's copy, from which the causal context for the client is computed. Its newest version must be this
    /// write: see [`EncodedObject::seen_by_writer`].
    Stored {
        receipt: Receipt,
        /// The low 32 bits of the key's token.
        token_low: u32,
        object: EncodedObject,
    },
    /// A register was changed, by this request or by an earlier attempt of it.
    Changed {
        receipt: Receipt,
        /// The low 32 bits of the key's token.
        token_low: u32,
        /// The register after the change. It holds the version that the change has created and, for an `Add`, the
        /// resulting sum.
        object: EncodedObject,
    },
    /// The condition of a change was not met, and the register is unchanged.
    Conflict {
        receipt: Receipt,
        /// The low 32 bits of the key's token.
        token_low: u32,
        object: EncodedObject,
    },
    /// The result of a successful `Edit` request, which applies a function to a register. This reply is used only
    /// inside a node, and has no wire encoding.
    Edited {
        receipt: Receipt,
        answer: Bytes,
        /// The size of the value that the edit has written, or 0.
        written_bytes: u32,
    },
    /// The result of a `WatchGet` request, which reads a watched key. The inner `reply` is `Found` or `NotFound`.
    Watched { identity: StateIdentity, reply: Box<DataReply> },
    /// One shard's contribution to a page of a key listing ([`crate::key_list::KeyPage`]). It holds keys from that
    /// shard's virtual nodes.
    Keys {
        receipt: Receipt,
        /// The keys, sorted by token.
        keys: Vec<ObjectKey>,
        /// The ring position at which the key listing continues. This shard has listed all its keys before that
        /// position.
        next: KeyCursor,
    },
    Refused {
        refusal: Refusal,
        /// The time to wait before a retry, if the node suggests one.
        retry_after: Option<Duration>,
    },
    /// The outcome is unknown: fewer than `receipt.required` acknowledgements have arrived in time.
    Unknown { receipt: Receipt },
}

impl DataReply {
    /// The object of the reply, and the low 32 bits of the key's token.
    #[inline]
    pub fn object(&self) -> Option<(&EncodedObject, u32)> {
        match self {
            DataReply::Found { object, token_low, .. }
            | DataReply::Stored { object, token_low, .. }
            | DataReply::Changed { object, token_low, .. }
            | DataReply::Conflict { object, token_low, .. } => Some((object, *token_low)),
            DataReply::NotFound { object, token_low, .. } => object.as_ref().map(|object| (object, *token_low)),
            DataReply::Edited { .. }
            | DataReply::Watched { .. }
            | DataReply::Keys { .. }
            | DataReply::Refused { .. }
            | DataReply::Unknown { .. } => None,
        }
    }
}

numbered! {
    /// Why a request was refused. Nothing has changed. The numbers are those on the wire.
    Refusal: u16 {
        /// Fewer replicas are available than the request requires. A later retry may help.
        NotEnoughReplicas = 1,
        /// A queue is full. The reply says when a retry may help.
        Busy = 2,
        /// The deadline passed before any work was done. A retry may help.
        DeadlinePassed = 3,
        /// No keyspace of that name.
        UnknownKeyspace = 4,
        /// Key empty or longer than [`crate::limits::KEY_BYTES_MAX`].
        BadKey = 5,
        /// Value longer than [`crate::limits::VALUE_BYTES_MAX`].
        ValueTooLarge = 6,
        /// The context is invalid, or belongs to another key.
        BadContext = 7,
        /// The causal context contains a timestamp that is more than [`crate::limits::CLOCK_SKEW_MAX`] in the future.
        ContextFromFuture = 8,
        /// The read or write quorum size (R or W) is 0, exceeds the replication factor N, or is otherwise invalid.
        BadQuorum = 9,
        /// The key already has [`crate::limits::SIBLINGS_MAX`] siblings (concurrent versions), or its object has the
        /// maximum size. A put with a causal context merges the siblings.
        TooManySiblings = 10,
        /// The clocks of this node and its peers differ too much. Another node may accept the request.
        ClockSkew = 11,
        /// The disk is failing or unresponsive, so the node accepts no writes. Another node may accept the request.
        DiskFailed = 12,
        /// The stored bytes are unreadable. Another node may accept the request.
        Unreadable = 13,
        /// The node is stopping. Another node may accept the request.
        Stopping = 14,
        /// The batch, option or opcode is invalid.
        BadRequest = 15,
        /// The reply does not fit into the frame: earlier replies of the batch have filled it, or the siblings of one
        /// key exceed a frame. Nothing has changed. The client should request this key in a smaller batch.
        ReplyFull = 16,
        /// The disk is full, and only deletes are accepted. Another node may accept the request.
        DiskFull = 17,
        /// The node and the sender disagree on the topology, usually because the node has not learned the current
        /// version yet. Another node may accept the request.
        EpochTooOld = 18,
        /// The node has no space for more hints. Used only between nodes.
        HintsFull = 19,
        /// The keyspace's conflict policy does not support this operation. Registers accept only register changes as
        /// writes, and other keys accept only puts and deletes.
        OtherPolicy = 20,
        /// The register cannot tell whether this change is a retry that it has already applied. It remembers only a
        /// limited number of changes. If this was the first attempt, the change has had no effect. The client should
        /// read the key and send a new change.
        NotRemembered = 21,
        /// The time to live is 0, longer than the keyspace allows, or set for a request that writes no value.
        BadTtl = 22,
    }
}

/// Encoded as the `u16` code of the refusal; 0 means `Ok`.
impl Field for Result<(), Refusal> {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.err().map_or(0, |refusal| refusal as u16).append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Result<(), Refusal>, DecodeError> {
        match reader.read(what)? {
            0 => Ok(Ok(())),
            number => match Refusal::from_number(number) {
                Some(refusal) => Ok(Err(refusal)),
                None => Err(DecodeError::BadValue { what, found: number.into() }),
            },
        }
    }
}
