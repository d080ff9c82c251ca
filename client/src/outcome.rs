//! Operations and their successful results.

use core::time::Duration;
use std::time::SystemTime;

use bytes::Bytes;
use rondo_protocol::limits::CONTEXT_BYTES_MAX;
use rondo_protocol::wire::reply::{Receipt, Refusal};
use rondo_protocol::wire::request::{Action, Condition};

use crate::error::{BadInput, Error};

/// A causal context: opaque bytes that identify the versions that a client has seen. Pass it with the next put or
/// delete of the same key. At most 16,448 bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Context(Bytes);

impl Context {
    /// Restores a context from the bytes of [`Context::as_bytes`]. The cluster validates them when the context is used.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Context {
        Context(bytes.into())
    }

    /// Returns the bytes, for example to store them.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// True for the empty context, which covers no version.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the context's bytes for use in a request, or an error if they exceed `CONTEXT_BYTES_MAX`.
    pub(crate) fn checked(self) -> Result<Bytes, BadInput> {
        if self.0.len() > CONTEXT_BYTES_MAX { Err(BadInput::Context { bytes: self.0.len() }) } else { Ok(self.0) }
    }
}

/// The result of a get.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Get {
    /// The live values: none if the key is absent, usually one, and several after concurrent writes in a siblings
    /// keyspace.
    pub values: Vec<Bytes>,
    /// The context for a later put that replaces exactly these values.
    pub context: Context,
    /// The earliest expiry time of the values, by the cluster's clocks; `None` if none expires.
    pub expires_at: Option<SystemTime>,
    /// How the request was executed: the coordinating node, the topology epoch, and how many replicas were required and
    /// answered.
    pub receipt: Receipt,
}

impl Get {
    /// True if the key holds a value.
    pub fn is_found(&self) -> bool {
        !self.values.is_empty()
    }

    /// Returns the first value, if any. It is the only one unless the key has siblings.
    pub fn value(&self) -> Option<&Bytes> {
        self.values.first()
    }
}

/// The result of a put or delete, which is durable on `receipt.answered` replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    /// The causal context to pass with the next write of this key. It is empty if the write was part of a batch and the
    /// reply had no space for it.
    pub context: Context,
    /// How the request was executed: the coordinating node, the topology epoch, and how many replicas were required and
    /// answered.
    pub receipt: Receipt,
    /// The number of live versions of the key after the write. More than 1 means that the key has siblings, which this
    /// writer may not have seen. A put with the `context` of this result would replace those siblings too, so read and
    /// merge them first.
    pub versions: u16,
}

/// The result of a register change. It was applied only if [`Change::is_made`] is true.
#[must_use = "a change is not made if the register held something else: look at `is_made`"]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// True if the change was applied. If false, nothing was written: either the condition failed, or an `Add` found a
    /// non-integer value or would overflow.
    pub is_made: bool,
    /// The register's value, in two cases. After a successful `Add`, it is the new sum in decimal digits. After a
    /// change that was not applied, it is the current value.
    pub value: Option<Bytes>,
    /// The context for the next write of this key.
    pub context: Context,
    /// How the request was executed: the coordinating node, the topology epoch, and how many replicas were required and
    /// answered.
    pub receipt: Receipt,
}

/// One operation of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Reads a key.
    Get {
        /// The key, 1 B to 4 KiB.
        key: Bytes,
    },
    /// Writes a key.
    Put {
        /// The key, 1 B to 4 KiB.
        key: Bytes,
        /// The value, at most 1 MiB.
        value: Bytes,
        /// The causal context; empty for a blind write.
        context: Context,
        /// The TTL, greater than zero. Overrides the TTL in the batch's options.
        ttl: Option<Duration>,
    },
    /// Deletes a key.
    Delete {
        /// The key, 1 B to 4 KiB.
        key: Bytes,
        /// The causal context; empty for a blind delete.
        context: Context,
    },
    /// Changes a register. Applied at most once, even if it is retried.
    Change {
        /// The key, 1 B to 4 KiB.
        key: Bytes,
        /// The condition that the register must meet.
        condition: Condition,
        /// The action to apply if the condition holds.
        action: Action,
        /// The context from the last reply for this key, or empty.
        context: Context,
    },
}

impl Operation {
    /// A get. Takes ownership of `key` without copying; for a borrowed key, use [`Operation::get_slice`].
    pub fn get(key: impl Into<Bytes>) -> Operation {
        Operation::Get { key: key.into() }
    }

    /// A put without a context (a blind write).
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
        Operation::Put { key: key.into(), value: value.into(), context: Context::default(), ttl: None }
    }

    /// A delete without a context.
    pub fn delete(key: impl Into<Bytes>) -> Operation {
        Operation::Delete { key: key.into(), context: Context::default() }
    }

    /// A get. Copies a borrowed key, such as a `&str` or `&String`.
    pub fn get_slice(key: impl AsRef<[u8]>) -> Operation {
        Operation::get(Bytes::copy_from_slice(key.as_ref()))
    }

    /// A put without a context (a blind write). Copies `key` and `value`.
    pub fn put_slice(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Operation {
        Operation::put(Bytes::copy_from_slice(key.as_ref()), Bytes::copy_from_slice(value.as_ref()))
    }

    /// A delete without a context. Copies `key`.
    pub fn delete_slice(key: impl AsRef<[u8]>) -> Operation {
        Operation::delete(Bytes::copy_from_slice(key.as_ref()))
    }

    /// Sets the causal context. Has no effect on a get.
    #[must_use]
    pub fn seen(self, context: Context) -> Operation {
        match self {
            Operation::Get { key } => Operation::Get { key },
            Operation::Put { key, value, ttl, .. } => Operation::Put { key, value, context, ttl },
            Operation::Delete { key, .. } => Operation::Delete { key, context },
            Operation::Change { key, condition, action, .. } => Operation::Change { key, condition, action, context },
        }
    }

    /// Sets the TTL of a put (see [`Options::ttl`](crate::Options::ttl)). Has no effect on other operations.
    #[must_use]
    pub fn ttl(mut self, time: impl Into<Option<Duration>>) -> Operation {
        if let Operation::Put { ttl, .. } = &mut self {
            *ttl = time.into();
        }
        self
    }

    /// The key.
    pub fn key(&self) -> &Bytes {
        match self {
            Operation::Get { key }
            | Operation::Put { key, .. }
            | Operation::Delete { key, .. }
            | Operation::Change { key, .. } => key,
        }
    }
}

/// The successful result of one [`Operation`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The result of a get, whether or not the key was found.
    Get(Get),
    /// The result of a put or delete.
    Written(Written),
    /// The result of a register change.
    Change(Change),
}

impl Outcome {
    /// Converts the outcome back to the kind of operation that the caller requested. In a register keyspace, a put or
    /// delete is sent as a `Change`; pass `is_change` as false for those. An applied `Change` then becomes `Written`.
    /// One that failed because of an outdated causal context becomes the error `BadContext`.
    pub(crate) fn for_whom(self, is_change: bool) -> Result<Outcome, Error> {
        match self {
            Outcome::Change(Change { is_made: false, .. }) if !is_change => {
                Err(Error::Refused { refusal: Refusal::BadContext, retry_after: None })
            }
            Outcome::Change(Change { context, receipt, .. }) if !is_change => {
                Ok(Outcome::Written(Written { context, receipt, versions: 1 }))
            }
            outcome => Ok(outcome),
        }
    }

    /// Returns how the request was executed: the coordinating node, the topology epoch, and how many replicas were
    /// required and answered.
    pub fn receipt(&self) -> &Receipt {
        match self {
            Outcome::Get(get) => &get.receipt,
            Outcome::Written(written) => &written.receipt,
            Outcome::Change(change) => &change.receipt,
        }
    }
}
