//! Operations and their successful results.

use core::time::Duration;
use std::time::SystemTime;

use bytes::Bytes;
use rondo_wire::limits::CONTEXT_BYTES_MAX;
use rondo_wire::message::reply::{Receipt, Refusal};
use rondo_wire::message::request::{Action, Condition};

use crate::error::{BadInput, Error};

/// A causal context: opaque bytes that identify the versions that a client has seen. Pass it with the next put or
/// delete of the same key. At most 16,448 bytes.
///
/// The default is no context: a delete without one deletes all values. The context of a key that was read as absent
/// differs from it, also as bytes. A delete with that context deletes nothing, a put with it replaces no sibling, and
/// both fail with [`Refusal::BadContext`] if a register has been written since.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Context(Bytes);

/// The bytes of the context of a key that has no version at all. Nodes issue no such context, and never receive it.
const ABSENT: &[u8] = &[0];

impl Context {
    /// Restores a context from the bytes of [`Context::as_bytes`]. The cluster validates them when the context is used.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Context {
        Context(bytes.into())
    }

    /// Returns the bytes, for example to store them.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// True if the context covers no version: it is the default, or the key had none when it was read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty() || self.is_of_absent_key()
    }

    pub(crate) fn is_of_absent_key(&self) -> bool {
        self.0 == ABSENT
    }

    /// Returns the context's bytes for use in a request, or an error if they exceed `CONTEXT_BYTES_MAX`.
    pub(crate) fn checked(self) -> Result<Bytes, BadInput> {
        if self.0.len() > CONTEXT_BYTES_MAX {
            return Err(BadInput::Context { bytes: self.0.len() });
        }
        Ok(if self.is_of_absent_key() { Bytes::new() } else { self.0 })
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

    /// Returns the value, or `None` if the key is absent.
    ///
    /// # Panics
    /// If the key has siblings, because none of them is the value. In a keyspace of siblings, merge [`Get::values`] or
    /// use [`Client::update`](crate::Client::update). Keys of other keyspaces never have siblings.
    #[track_caller]
    pub fn value(&self) -> Option<&Bytes> {
        let count = self.values.len();
        assert!(count <= 1, "the key has {count} siblings: merge `Get::values`, or use `Client::update`");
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
    /// The number of live versions of the key after the write. Apart from this writer's own value, they are siblings
    /// that it has not seen. A write with `context` keeps them; a get returns them.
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
    /// Gives the read of a key without any version a context that differs from no context.
    pub(crate) fn with_context_of_absence(mut self) -> Outcome {
        if let Outcome::Get(get) = &mut self
            && !get.is_found()
            && get.context.is_empty()
        {
            get.context = Context::from_bytes(ABSENT);
        }
        self
    }

    /// The outcome of a delete with the context of an absent key, which needs no replica.
    pub(crate) fn of_empty_delete(epoch: u64) -> Outcome {
        let receipt = Receipt { epoch, ..Receipt::default() };
        Outcome::Written(Written { context: Context::from_bytes(ABSENT), receipt, versions: 0 })
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the key has 2 siblings")]
    fn one_of_several_siblings_is_not_the_value() {
        let values = vec!["apples".into(), "pears".into()];
        Get { values, context: Context::default(), expires_at: None, receipt: Receipt::default() }.value();
    }
}
