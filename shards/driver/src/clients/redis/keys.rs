//! Splits Redis commands into one operation per key, and appends each operation to its key's lane.

use std::sync::Arc;
use std::vec::IntoIter;

use bytes::{Bytes, BytesMut};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::{Level, RequestOptions};
use rondo_redis::{Joined, KeyCommand, KeyRequest, Lifetimes, RespSession, Step};

use super::commands::{BEGUN, Progress};
use super::keyspaces::lifetimes_of;
use super::lanes::{KeyAction, KeyOperation};
use super::replies::ReplyAddress;
use super::texts::{SEQUENCE_FAILED, append_error};
use super::{Held, RedisClient};
use crate::clients::limits::{KEY_ARENA_BYTES, TURN_REQUESTS_MAX};

/// Tracks the connection's latest group of commands that must take effect in order, even across keys. Such a group is a
/// multi-key transaction, or an `MSET` outside a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sequence {
    number: u32,
    /// True if a command of this multi-key transaction or `MSET` has failed or has an unknown outcome. Its remaining
    /// commands are then refused.
    has_failed: bool,
}

/// The keyspace and connection settings in effect when a Redis command is parsed. The command's operations use this
/// snapshot, even if the settings change before they run.
#[derive(Clone, Copy, Debug)]
struct Binding {
    is_register: bool,
    lifetimes: Lifetimes,
    takes_any_copy: bool,
    sequence: Option<u32>,
}

/// The keys of a multi-key command that have not yet been added to their lanes.
#[derive(Debug)]
pub(super) struct PendingItems {
    keyspace: Arc<str>,
    binding: Binding,
    /// The slot in the connection's reply queue for the result of the command's next key.
    address: ReplyAddress,
    items: IntoIter<(Bytes, KeyCommand)>,
    /// True if the command's keys must be written one after another, in order, as for `MSET`. If false, the keys may be
    /// processed concurrently. Only the first one then waits for earlier commands of the same transaction.
    is_ordered: bool,
    bytes: usize,
}

impl Sequence {
    pub(super) fn begin(&mut self) {
        *self = Sequence { number: self.number.wrapping_add(1), has_failed: false };
    }

    pub(super) fn fail_latest(&mut self) {
        self.has_failed = true;
    }

    /// Marks this multi-key transaction or `MSET` as failed. Does nothing unless `number` is its ID.
    pub(super) fn fail(&mut self, number: u32) {
        self.has_failed |= self.number == number;
    }
}

impl PendingItems {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl RedisClient<'_> {
    /// Starts a command that operates on keys, or defers it if it must wait for earlier commands.
    pub(super) fn begin_keys(&mut self, request: KeyRequest, keyspace: &Keyspace) -> Progress {
        let is_register = keyspace.policy == ConflictPolicy::Register;
        let needs_one = |command: &KeyCommand| {
            !command.is_read() && command.as_blind_set().is_none() && *command != KeyCommand::Delete
        };
        if !is_register && let Some((_, command)) = request.items().find(|(_, command)| needs_one(command)) {
            self.fail_without_register(command.name(), &keyspace.name);
            return BEGUN;
        }
        let is_in_transaction = self.state.transaction.is_some();
        let is_ordered = matches!(&request, KeyRequest::Many(items, Joined::Ok) if 1 < items.len());
        if is_ordered && !is_in_transaction {
            self.state.sequence.begin();
        }
        let binding = Binding {
            is_register,
            lifetimes: lifetimes_of(keyspace),
            takes_any_copy: !is_in_transaction && read_options(&self.state.session, keyspace).takes_any_copy,
            sequence: (is_ordered || is_in_transaction).then_some(self.state.sequence.number),
        };
        match request {
            KeyRequest::One(name, command) => {
                let key = match command.as_blind_set() {
                    Some(_) => self.key_of_set(&keyspace.name, &name),
                    None => object_key(&keyspace.name, &name),
                };
                if is_in_transaction && !self.is_next_in_sequence(&key) {
                    return self.hold(Held::Step(Step::Keys(KeyRequest::One(name, command))));
                }
                let address = self.state.replies.push();
                self.enqueue(binding.operation(address, key, command));
                BEGUN
            }
            KeyRequest::Many(items, joined) => {
                let bytes = items.iter().map(item_bytes).sum();
                let (keyspace, address) =
                    (Arc::clone(self.state.session.keyspace()), self.state.replies.push_joined(items.len(), joined));
                self.begin_items(Box::new(PendingItems {
                    keyspace,
                    binding,
                    address,
                    items: items.into_iter(),
                    is_ordered,
                    bytes,
                }))
            }
        }
    }

    /// Builds the `ObjectKey` for a `SET` in a small shared buffer, which avoids one allocation per key. The key keeps
    /// the whole buffer alive. That costs little in comparison, because the value already keeps the receive buffer
    /// alive.
    fn key_of_set(&mut self, keyspace: &str, key: &[u8]) -> ObjectKey {
        let arena = &mut self.shared.keys;
        if arena.capacity() < size_of::<u16>() + keyspace.len() + key.len() {
            *arena = BytesMut::with_capacity(KEY_ARENA_BYTES);
        }
        ObjectKey::new_in(keyspace.as_bytes(), key, arena).expect("the command has checked the key")
    }

    /// Adds the keys of a multi-key command to their lanes, as far as ordering and limits allow. The remaining keys are
    /// deferred.
    pub(super) fn begin_items(&mut self, mut pending: Box<PendingItems>) -> Progress {
        while let Some((name, _)) = pending.items.as_slice().first() {
            if TURN_REQUESTS_MAX <= self.connections.turn.begun {
                (self.state.held, self.state.is_woken) = (Some(Held::Items(pending)), true);
                return Progress::Stopped;
            }
            let (key, address) = (object_key(&pending.keyspace, name), pending.address);
            let is_in_sequence = pending.binding.sequence.is_some();
            // Check whether this key must wait for earlier operations. If the command's keys are unordered, only its
            // first key waits, and only inside a transaction. The other keys follow immediately.
            let is_early = match pending.is_ordered {
                true => !self.is_next_in_sequence(&key),
                false => is_in_sequence && address.item == 0 && !self.state.lanes.is_empty(),
            };
            if is_early || !self.state.lanes.has_space() {
                return self.hold(Held::Items(pending));
            }
            let Some(item) = pending.items.next() else { break };
            pending.bytes -= item_bytes(&item);
            pending.address.item += 1;
            self.connections.turn.begun += 1;
            if is_in_sequence && self.state.sequence.has_failed {
                self.send(|state, out| _ = state.complete(address, out, |out| append_error(SEQUENCE_FAILED, out)));
            } else {
                self.enqueue(pending.binding.operation(address, key, item.1));
            }
        }
        BEGUN
    }

    /// Starts a `WATCH` command by queueing a read of the watched key's version.
    pub(super) fn begin_watch(&mut self, keys: &[Bytes], keyspace: &Keyspace, epoch: u64) {
        if keyspace.policy != ConflictPolicy::Register {
            return self.fail_without_register("watch", &keyspace.name);
        }
        let (name, number) = (Arc::clone(self.state.session.keyspace()), self.state.replies.next_number());
        let Some(key) = self.state.session.watch().add(&name, keys, number) else {
            return self.reply(|reply| reply.ok());
        };
        self.state.watch_epoch = epoch;
        let address = self.state.replies.push();
        self.enqueue(KeyOperation::new(address, object_key(&name, key), KeyAction::Watch, None));
    }

    /// True if the connection is running a transaction command by command, and one of the commands has failed or has an
    /// unknown outcome.
    pub(super) fn has_sequence_failed(&self) -> bool {
        self.state.transaction.is_some() && self.state.sequence.has_failed
    }

    /// Records that the current Redis command has failed or has an unknown outcome. If the command is part of a
    /// transaction, the transaction's remaining commands are then refused.
    pub(super) fn fail_running_transaction(&mut self) {
        self.state.sequence.has_failed |= self.state.transaction.is_some();
    }

    /// True if an operation on `key` can be queued without overtaking an earlier operation of the connection. That is
    /// the case if no other key has pending operations.
    fn is_next_in_sequence(&self, key: &ObjectKey) -> bool {
        self.state.lanes.has_only(key.token())
    }
}

impl Binding {
    fn operation(self, address: ReplyAddress, key: ObjectKey, command: KeyCommand) -> KeyOperation {
        let action = match command {
            command if command.is_read() => KeyAction::Read { command, takes_any_copy: self.takes_any_copy },
            command if self.is_register => KeyAction::Edit { command, lifetimes: self.lifetimes },
            KeyCommand::Delete => KeyAction::Delete { existed: None },
            command => KeyAction::Overwrite(command),
        };
        KeyOperation::new(address, key, action, self.sequence)
    }
}

/// Returns the request options for a Redis read. After `WATCH`, a read must use a majority of the replicas, because
/// `EXEC` promises that the client has read current values.
pub(super) fn read_options(session: &RespSession, keyspace: &Keyspace) -> RequestOptions {
    let takes_any_copy = (session.reads_own_copy() || keyspace.read == Level::One) && !session.is_watching();
    RequestOptions { takes_any_copy, ..RequestOptions::default() }
}

/// Builds the object key from a keyspace name and a validated Redis key.
pub(super) fn object_key(keyspace: &str, key: &[u8]) -> ObjectKey {
    ObjectKey::new(keyspace.as_bytes(), key).expect("the command has checked the key")
}

fn item_bytes(item: &(Bytes, KeyCommand)) -> usize {
    size_of_val(item) + item.0.len() + item.1.size()
}
