//! Lanes: the per-key operation queues of one Redis connection. Only the front of each queue is in progress.
//!
//! A lane is *ready* while its operations wait to be sent, *sent* while its request is in progress, and *occupied*
//! while a script runs on its key. The arrows name the methods that change the state.
//!
//! ```text
//! (none) ──push──► ready ──next_ready, mark_sent──► sent ──take, restore──► ready, or (none) if it is empty
//!    ╰──occupy──► occupied by a script ──take, restore──╯
//! ```

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use ahash::AHashMap;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::register::Edit;
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_redis::{KeyCommand, Lifetimes};

use super::edit::TransactionEdit;
use super::replies::ReplyAddress;
use crate::clients::limits::{COPIER_BYTES_MAX, LANE_OPERATIONS_MAX};

/// The operation of a command on one of its keys.
#[derive(Debug)]
pub(super) struct KeyOperation {
    pub(super) address: ReplyAddress,
    pub(super) key: ObjectKey,
    pub(super) action: KeyAction,
    /// Identifies the multi-key transaction or `MSET` that the operation belongs to, if any.
    pub(super) sequence: Option<u32>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) enum KeyAction {
    Read {
        command: KeyCommand,
        takes_any_copy: bool,
    },
    /// Reads the key's current version for the Redis command `WATCH`.
    Watch,
    /// Changes a register.
    Edit {
        command: KeyCommand,
        lifetimes: Lifetimes,
    },
    /// A whole transaction on a register.
    Transaction(Arc<TransactionEdit>),
    /// A plain `SET` in a last-write-wins keyspace.
    Overwrite(KeyCommand),
    /// A `DEL` in a last-write-wins keyspace. The reply must say whether the key existed, so the key is read before it
    /// is deleted. `existed` is `None` until that read is done.
    Delete {
        existed: Option<bool>,
    },
}

/// The operations on one key, in the order of their commands.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) operations: VecDeque<KeyOperation>,
    /// The request in progress for this key. `None` while the queued operations wait to be sent, or while a script is
    /// using the key.
    pub(super) sent: Option<Sent>,
    /// Total bytes of the operations in this queue.
    bytes: usize,
    /// This queue's number of operations and bytes, as last included in the totals of [`Lanes`]. It is saved when the
    /// queue is temporarily taken out, so that the totals can be corrected when it is put back.
    counted: (usize, usize),
}

/// The in-flight request for the operations at the front of a lane.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) operations: usize,
    /// Bytes of the operations in the request.
    pub(super) bytes: usize,
    /// When the request began, in milliseconds of Unix time.
    pub(super) begun: u64,
    /// The precomputed Redis replies, to be sent if the write succeeds. Used only if the request combines several
    /// operations in a last-write-wins keyspace.
    pub(super) replies: Vec<u8>,
    /// The command's slot in the reply queue, if the request is a single plain `SET`. Such a `SET` is freed as soon as
    /// it is sent, and only this slot is kept. Freeing it later, after the log is synced, would cause cache misses.
    pub(super) lone_set: Option<ReplyAddress>,
}

/// The per-key operation queues of one Redis connection, indexed by the key's token. Keys with the same token share a
/// queue, which is harmless: their operations merely wait for each other.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    lanes: AHashMap<Token, Lane>,
    /// Tokens of the per-key queues that have operations and no request in progress.
    ready: VecDeque<Token>,
    operations: usize,
    /// Bytes of the operations that are not part of a request yet.
    unsent_bytes: usize,
}

impl KeyOperation {
    pub(super) fn new(address: ReplyAddress, key: ObjectKey, action: KeyAction, sequence: Option<u32>) -> KeyOperation {
        let payload = match &action {
            KeyAction::Read { command, .. } | KeyAction::Edit { command, .. } | KeyAction::Overwrite(command) => {
                command.size()
            }
            KeyAction::Transaction(edit) => edit.bytes(),
            KeyAction::Watch | KeyAction::Delete { .. } => 0,
        };
        KeyOperation { bytes: key.routed().len() + payload, address, key, action, sequence }
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.action, KeyAction::Read { .. } | KeyAction::Watch)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Lane {
    pub(super) fn pop(&mut self) -> Option<KeyOperation> {
        self.remove(0)
    }

    pub(super) fn remove(&mut self, index: usize) -> Option<KeyOperation> {
        self.operations.remove(index).inspect(|operation| self.bytes -= operation.bytes)
    }
}

impl Lanes {
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Returns the total number of operations in all per-key queues of the connection.
    pub(super) fn len(&self) -> usize {
        self.operations
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    pub(super) fn has_space(&self) -> bool {
        self.operations < LANE_OPERATIONS_MAX && self.unsent_bytes < COPIER_BYTES_MAX
    }

    #[inline]
    pub(super) fn has(&self, token: Token) -> bool {
        !self.lanes.is_empty() && self.lanes.contains_key(&token)
    }

    /// True if all pending operations of the connection are on the key with this `token`.
    pub(super) fn has_only(&self, token: Token) -> bool {
        self.lanes.len() == usize::from(self.has(token))
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn push(&mut self, operation: KeyOperation) {
        let mut token = operation.key.token();
        if is_planted(Planted::CommandsOvertake) {
            token.0 ^= u128::from(operation.address.number);
        }
        self.operations += 1;
        self.unsent_bytes += operation.bytes;
        let lane = match self.lanes.entry(token) {
            Entry::Occupied(lane) => lane.into_mut(),
            Entry::Vacant(slot) => {
                self.ready.push_back(token);
                slot.insert(Lane { operations: VecDeque::with_capacity(1), ..Lane::default() })
            }
        };
        lane.bytes += operation.bytes;
        lane.operations.push_back(operation);
    }

    /// Reserves a key for a script by creating an empty lane for it. Later operations on the key wait until
    /// [`Lanes::take`] and [`Lanes::restore`] are called. The key must not have a lane yet.
    pub(super) fn occupy(&mut self, token: Token) {
        let former = self.lanes.insert(token, Lane::default());
        debug_assert!(former.is_none(), "a script waits for the lane of its key");
    }

    /// Picks the per-key queue to send next. Among the queues that are ready to send, it moves the one with the oldest
    /// command to the front.
    pub(super) fn prefer_oldest(&mut self, first_number: u32) {
        let age = |token: &Token| {
            let first = self.lanes.get(token).and_then(|lane| lane.operations.front());
            first.map(|operation| operation.address.number.wrapping_sub(first_number))
        };
        if let Some(oldest) = (0..self.ready.len()).min_by_key(|index| age(&self.ready[*index])) {
            self.ready.swap(0, oldest);
        }
    }

    /// Returns the lane to send next, with its token.
    pub(super) fn next_ready(&self) -> Option<(Token, &Lane)> {
        let token = *self.ready.front()?;
        Some((token, self.lanes.get(&token)?))
    }

    /// Marks the queue returned by [`Lanes::next_ready`] as having a request in progress.
    pub(super) fn mark_sent(&mut self, mut sent: Sent) {
        let Some(lane) = self.ready.pop_front().and_then(|token| self.lanes.get_mut(&token)) else { return };
        debug_assert!(lane.sent.is_none(), "a lane has one request in progress");
        self.unsent_bytes -= sent.bytes;
        let is_plain_set =
            |only: &KeyOperation| matches!(only.action, KeyAction::Overwrite(_)) && only.sequence.is_none();
        if lane.operations.len() == 1 && is_plain_set(&lane.operations[0]) {
            (sent.lone_set, sent.bytes) = (lane.pop().map(|operation| operation.address), 0);
            lane.operations = VecDeque::new();
        }
        lane.sent = Some(sent);
    }

    /// Temporarily removes the lane whose request or script has finished. The caller must then call [`Lanes::restore`].
    pub(super) fn take(&mut self, token: Token) -> Option<Lane> {
        let mut lane = self.lanes.remove(&token)?;
        let (lone, sent_bytes) = lane.sent.as_ref().map_or((false, 0), |sent| (sent.lone_set.is_some(), sent.bytes));
        lane.counted = (lane.operations.len() + usize::from(lone), lane.bytes - sent_bytes);
        Some(lane)
    }

    /// Puts a per-key queue back with its unanswered operations. It is scheduled ahead of the other queues, because its
    /// operations are older than most of theirs.
    pub(super) fn restore(&mut self, token: Token, mut lane: Lane) {
        self.operations = self.operations - lane.counted.0 + lane.operations.len();
        self.unsent_bytes = self.unsent_bytes - lane.counted.1 + lane.bytes;
        if !lane.operations.is_empty() {
            lane.sent = None;
            self.lanes.insert(token, lane);
            self.ready.push_front(token);
        }
        debug_assert!(
            !self.is_empty() || (self.operations, self.unsent_bytes) == (0, 0),
            "all operations are in lanes"
        );
    }
}
