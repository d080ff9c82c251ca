//! The history of client requests and their outcomes, against which the guarantees are checked.
//!
//! Every value encodes the operation that wrote it, so a read identifies the write without relying on the cluster's
//! version metadata.

use bytes::Bytes;
use core::fmt;
use core::time::Duration;

use rondo_protocol::causality::VersionVector;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::{Receipt, Refusal};

/// An operation's index in the history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OpId(pub usize);

/// A key of the workload: its keyspace and its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    /// True for the last-write-wins keyspace.
    pub lww: bool,
    /// The key's number in its keyspace, counted from 0.
    pub number: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Get,
    /// Write a value of this many bytes.
    Put {
        /// The size of the value. At least 8, because the value starts with the id of its operation.
        value_bytes: usize,
    },
    Delete,
}

/// One operation of one client.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation {
    pub client: usize,
    pub key: Key,
    pub kind: Kind,
    /// The client's deadline. The operation must not start to take effect after it.
    pub until: Instant,
    /// R or W as a number.
    pub required: u8,
    pub replicas: u8,
    pub is_sloppy: bool,
    /// True for a read with R = 1 at a node that has missed a move, and cannot reach a member that knows of it.
    pub is_cut_off: bool,
    /// The TTL of the value.
    pub ttl: Option<Duration>,
    /// The version vector of the request's context; empty if it had none.
    pub context: VersionVector,
    pub started: Instant,
    /// The time at which the client learned the outcome.
    pub ended: Option<Instant>,
    pub outcome: Outcome,
}

/// The outcome of an operation, as its client saw it.
#[derive(Clone, PartialEq, Debug)]
pub enum Outcome {
    Pending,
    /// A get succeeded. Holds the writes of the returned values and the version vector of the returned context.
    Read {
        writers: Vec<OpId>,
        seen: VersionVector,
        /// The quorum that answered.
        receipt: Receipt,
    },
    /// A put or delete was acknowledged as durable.
    Written {
        seen: VersionVector,
        /// The quorum that answered.
        receipt: Receipt,
    },
    Refused(Option<Refusal>),
    /// The operation may or may not have taken effect.
    Unknown,
}

/// All operations, in the order in which they started.
#[derive(Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
}

impl Key {
    pub fn keyspace(self) -> &'static str {
        if self.lww { "lww" } else { "siblings" }
    }

    pub fn policy(self) -> ConflictPolicy {
        if self.lww { ConflictPolicy::Lww } else { ConflictPolicy::Siblings }
    }

    /// The corresponding key in the cluster.
    pub fn object_key(self) -> ObjectKey {
        ObjectKey::new(self.keyspace().as_bytes(), format!("k{}", self.number).as_bytes())
            .expect("the names of the workload are short")
    }

    /// The workload key for a cluster key, if it belongs to the workload.
    pub fn of(key: &ObjectKey) -> Option<Key> {
        let lww = match key.keyspace() {
            b"lww" => true,
            b"siblings" => false,
            _ => return None,
        };
        let digits = core::str::from_utf8(key.key().strip_prefix(b"k")?).ok()?;
        Some(Key { lww, number: digits.parse().ok()? })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/k{}", self.keyspace(), self.number)
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {}", self.0)
    }
}

impl Operation {
    /// Whether this is a put or a delete.
    pub fn is_write(&self) -> bool {
        self.kind != Kind::Get
    }

    /// Whether the operation succeeded. A get that found nothing counts as a success.
    pub fn is_done(&self) -> bool {
        matches!(self.outcome, Outcome::Read { .. } | Outcome::Written { .. })
    }

    /// Whether the operation is pending or its outcome is unknown.
    pub fn is_unsettled(&self) -> bool {
        matches!(self.outcome, Outcome::Pending | Outcome::Unknown)
    }

    /// Whether this operation ended before `other` started.
    pub fn is_before(&self, other: &Operation) -> bool {
        self.ended.is_some_and(|ended| ended < other.started)
    }

    /// Whether the quorums of this write and of `read` must share a replica.
    pub fn meets(&self, read: &Operation) -> bool {
        let are_of_most = self.is_of_most() && read.is_of_most();
        let is_enough = self.replicas == read.replicas && self.required + read.required > self.replicas;
        self.is_strict() && read.is_strict() && (are_of_most || is_enough)
    }

    /// Whether the operation required a majority of the replicas.
    pub fn is_of_most(&self) -> bool {
        self.replicas / 2 < self.required
    }

    /// Whether the operation succeeded with a strict quorum, that is, without fallback nodes.
    pub fn is_strict(&self) -> bool {
        match &self.outcome {
            Outcome::Read { receipt, .. } | Outcome::Written { receipt, .. } => receipt.strict,
            Outcome::Pending | Outcome::Refused(_) | Outcome::Unknown => false,
        }
    }

    /// Whether all replicas acknowledged this write.
    pub fn is_on_all(&self) -> bool {
        matches!(self.outcome, Outcome::Written { .. }) && self.required == self.replicas && self.is_strict()
    }
}

impl History {
    /// Adds an operation and returns its id.
    pub fn begin(&mut self, operation: Operation) -> OpId {
        self.operations.push(operation);
        OpId(self.operations.len() - 1)
    }

    /// Updates the quorum and N of `id` from its receipt, because the keyspace's N may have changed.
    pub fn measure(&mut self, id: OpId, receipt: &Receipt) {
        let operation = &mut self.operations[id.0];
        (operation.required, operation.replicas) = (receipt.required, receipt.replicas);
    }

    /// Withdraws the excuse of [`Operation::is_cut_off`].
    pub fn hold_to_account(&mut self, id: OpId) {
        self.operations[id.0].is_cut_off = false;
    }

    /// Records the outcome of `id`.
    pub fn end(&mut self, id: OpId, now: Instant, outcome: Outcome) {
        let operation = &mut self.operations[id.0];
        assert!(operation.outcome == Outcome::Pending, "{id} ended twice");
        operation.ended = Some(now);
        operation.outcome = outcome;
    }

    pub fn operation(&self, id: OpId) -> &Operation {
        &self.operations[id.0]
    }

    /// All operations with their ids.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (OpId, &Operation)> {
        self.operations.iter().enumerate().map(|(place, operation)| (OpId(place), operation))
    }

    /// The operations on `key` with their ids.
    pub fn of_key(&self, key: Key) -> impl Iterator<Item = (OpId, &Operation)> {
        self.iter().filter(move |(_, operation)| operation.key == key)
    }

    /// Whether a delete of `key` may still take effect.
    pub fn has_open_delete(&self, key: Key) -> bool {
        self.of_key(key).any(|(_, operation)| operation.kind == Kind::Delete && operation.is_unsettled())
    }

    /// All keys that occur in the history, sorted.
    pub fn keys(&self) -> Vec<Key> {
        let mut keys: Vec<Key> = self.operations.iter().map(|operation| operation.key).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// The value that the put `id` writes: its id, then bytes derived from it, so that a corrupted value matches no
    /// write. Three values in four compress.
    pub fn value_of(id: OpId, value_bytes: usize) -> Bytes {
        let number = (id.0 as u64).to_le_bytes();
        let period = if id.0.is_multiple_of(4) { 256 } else { 23 };
        let filler = (8..value_bytes.max(8)).map(|place| ((id.0.wrapping_mul(31) + place * 7) % period) as u8);
        number.into_iter().chain(filler).collect()
    }

    /// The put that wrote `value`, if any.
    pub fn writer_of(&self, key: Key, value: &[u8]) -> Option<OpId> {
        let number = u64::from_le_bytes(value.get(..8)?.try_into().ok()?);
        let id = OpId(usize::try_from(number).ok()?);
        let operation = self.operations.get(id.0).filter(|operation| operation.key == key)?;
        match operation.kind {
            Kind::Put { value_bytes } => (History::value_of(id, value_bytes) == value).then_some(id),
            Kind::Get | Kind::Delete => None,
        }
    }
}
