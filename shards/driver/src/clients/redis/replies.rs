//! Puts the replies of a Redis connection into the order of its commands.

use std::collections::VecDeque;

use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::wire::reply::DataReply;
use rondo_redis::{CommandIndex, CommandStats, Joined, KeyCommand, KeyState, Moment, Protocol, Reply};

use super::texts::{REPLY_TOO_LONG, append_error};

/// Reorder buffer that releases a Redis connection's replies in command order. It has one slot for each unsent reply.
#[derive(Debug, Default)]
pub(super) struct ReplyQueue {
    /// The sequence number, on its connection, of the oldest command in the reply queue.
    first: u32,
    slots: VecDeque<Slot>,
    /// Bytes buffered in the queue: replies that wait for earlier ones, and the parts of incomplete multi-key replies.
    bytes: usize,
    /// The command that was read last, until it has a reply or a slot.
    expected: Timed,
    /// The commands that were answered since [`ReplyQueue::count_ended`], and whether with an error.
    ended: Vec<(CommandIndex, Instant, bool)>,
}

/// A command and the time at which it was read. `None` for a command that `INFO commandstats` does not time.
type Timed = Option<(CommandIndex, Instant)>;

/// The position of a reply in the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ReplyAddress {
    /// The command's sequence number on its connection, which determines the order of the replies.
    pub(super) number: u32,
    /// The index of the key within a multi-key command.
    pub(super) item: u32,
}

#[derive(Debug)]
enum Slot {
    Awaited(Timed),
    Parts(Box<Parts>),
    /// An encoded reply that waits for earlier replies.
    Complete(Vec<u8>),
}

/// Collects the per-key replies of a multi-key command, until they can be combined into the command's reply.
#[derive(Debug)]
struct Parts {
    timed: Timed,
    joined: Joined,
    /// The encoded reply for each key; empty until it arrives.
    replies: Vec<Vec<u8>>,
    missing: usize,
    reply_bytes: usize,
}

impl ReplyQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the total size of the buffered replies that are blocked behind the oldest unanswered command.
    pub(super) fn bytes_behind_first(&self) -> usize {
        self.bytes - self.slots.front().map_or(0, Slot::bytes)
    }

    /// True if the queue is empty but still holds allocated memory.
    pub(super) fn is_spare(&self) -> bool {
        self.is_empty() && self.slots.capacity() != 0
    }

    pub(super) fn release_memory(&mut self) {
        self.slots.shrink_to_fit();
        self.ended.shrink_to_fit();
    }

    pub(super) fn first_number(&self) -> u32 {
        self.first
    }

    pub(super) fn next_number(&self) -> u32 {
        self.first.wrapping_add(self.slots.len() as u32)
    }

    /// Announces that the next reply or slot is that of `command`, which was read `now`.
    pub(super) fn expect(&mut self, command: Option<CommandIndex>, now: Instant) {
        self.expected = command.map(|command| (command, now));
    }

    /// Counts the commands that were answered since the last call.
    #[inline]
    pub(super) fn count_ended(&mut self, stats: &mut CommandStats, now: Instant) {
        while let Some((command, read_at, is_error)) = self.ended.pop() {
            stats.count_reply(command, now - read_at, is_error);
        }
    }

    fn note_ended(ended: &mut Vec<(CommandIndex, Instant, bool)>, timed: Timed, reply: &[u8]) {
        ended.extend(timed.map(|(command, read_at)| (command, read_at, reply.starts_with(b"-"))));
    }

    /// Reserves the next position in the reply queue for a command with a single reply, and returns that position.
    pub(super) fn push(&mut self) -> ReplyAddress {
        let timed = self.expected.take();
        self.push_slot(Slot::Awaited(timed))
    }

    /// Reserves the next position in the reply queue for a command whose reply is combined from one part per key.
    /// Returns the address of the first part.
    pub(super) fn push_joined(&mut self, keys: usize, joined: Joined) -> ReplyAddress {
        let timed = self.expected.take();
        self.push_slot(Slot::Parts(Box::new(Parts {
            timed,
            joined,
            replies: vec![Vec::new(); keys],
            missing: keys,
            reply_bytes: 0,
        })))
    }

    /// Adds the reply of a command that is answered immediately. If no earlier command awaits its reply, the reply is
    /// appended to `out`. Otherwise it is queued.
    #[inline]
    pub(super) fn push_complete(&mut self, out: &mut Vec<u8>, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.is_empty() {
            let start = out.len();
            encode(out);
            return ReplyQueue::note_ended(&mut self.ended, self.expected.take(), &out[start..]);
        }
        let reply = encoded(encode);
        ReplyQueue::note_ended(&mut self.ended, self.expected.take(), &reply);
        self.push_slot(Slot::Complete(reply));
    }

    /// Stores a reply at `address`. Then appends to `out`, in order, all replies that no longer wait for an earlier
    /// one. Returns the length of the stored reply.
    #[inline]
    pub(super) fn complete(
        &mut self,
        address: ReplyAddress,
        protocol: Protocol,
        out: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        let index = address.number.wrapping_sub(self.first) as usize;
        let slot = &mut self.slots[index];
        self.bytes -= slot.bytes();
        let length = match slot {
            Slot::Awaited(timed) if index == 0 => {
                let start = out.len();
                encode(out);
                ReplyQueue::note_ended(&mut self.ended, *timed, &out[start..]);
                let length = out.len() - start;
                self.remove_first();
                self.advance(out);
                return length;
            }
            Slot::Awaited(timed) => {
                let reply = encoded(encode);
                ReplyQueue::note_ended(&mut self.ended, *timed, &reply);
                let length = reply.len();
                *slot = Slot::Complete(reply);
                length
            }
            Slot::Parts(parts) => {
                let length = parts.add(address.item, encoded(encode));
                if parts.missing == 0 {
                    let reply = parts.join(protocol);
                    ReplyQueue::note_ended(&mut self.ended, parts.timed, &reply);
                    *slot = Slot::Complete(reply);
                }
                length
            }
            Slot::Complete(_) => unreachable!("a command is answered once"),
        };
        self.bytes += slot.bytes();
        self.advance(out);
        length
    }

    fn push_slot(&mut self, slot: Slot) -> ReplyAddress {
        let number = self.next_number();
        self.bytes += slot.bytes();
        self.slots.push_back(slot);
        ReplyAddress { number, item: 0 }
    }

    fn advance(&mut self, out: &mut Vec<u8>) {
        while let Some(slot @ Slot::Complete(reply)) = self.slots.front() {
            out.extend_from_slice(reply);
            self.bytes -= slot.bytes();
            self.remove_first();
        }
    }

    fn remove_first(&mut self) {
        self.slots.pop_front();
        self.first = self.first.wrapping_add(1);
    }
}

impl Slot {
    fn bytes(&self) -> usize {
        match self {
            Slot::Awaited(_) => 0,
            Slot::Parts(parts) => size_of_val(&parts.replies[..]) + parts.reply_bytes,
            Slot::Complete(reply) => size_of::<Slot>() + reply.len(),
        }
    }
}

impl Parts {
    /// Stores the reply for one key of a multi-key command. If the combined reply would become too large, stores an
    /// error instead. Always returns the original length of `reply`.
    fn add(&mut self, item: u32, mut reply: Vec<u8>) -> usize {
        let length = reply.len();
        if FRAME_BODY_BYTES_MAX < self.reply_bytes + length {
            reply = encoded(|out| append_error(REPLY_TOO_LONG, out));
        }
        self.missing -= 1;
        self.reply_bytes += reply.len();
        self.replies[item as usize] = reply;
        length
    }

    fn join(&self, protocol: Protocol) -> Vec<u8> {
        let mut out = Vec::new();
        self.joined
            .join(self.replies.len(), protocol, &mut out, |index, out| out.extend_from_slice(&self.replies[index]));
        out
    }
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut reply = Vec::new();
    encode(&mut reply);
    reply
}

/// Evaluates a Redis read `command` on `answer`, the result of fetching its key, and appends the reply. `now` is the
/// time when the fetch began.
pub(super) fn append_read(command: &KeyCommand, answer: &DataReply, now: u64, reply: &mut Reply<'_>) {
    if let (KeyCommand::Get, DataReply::Found { object, .. }) = (command, answer) {
        return append_text(object, reply);
    }
    let mut state = state_of(answer);
    let moment = Moment { now: state.time_of_reading(now), ..Moment::default() };
    command.apply(&moment, &mut state, reply);
}

/// Appends the string value stored in `object` to the Redis reply, without an intermediate copy.
fn append_text(object: &EncodedObject, reply: &mut Reply<'_>) {
    match object.siblings().filter_map(|sibling| sibling.kind.value()).last().map(rondo_redis::text_of) {
        Some(Some(text)) => reply.bulk(text),
        Some(None) => reply.error(&rondo_redis::CommandError::WRONG_TYPE.to_string()),
        None => reply.null(),
    }
}

/// Extracts a key's newest value and its expiry time from the answer to a get request.
pub(super) fn state_of(answer: &DataReply) -> KeyState {
    let DataReply::Found { object, .. } = answer else { return KeyState::default() };
    let newest = object.siblings().filter(|sibling| sibling.kind.value().is_some()).last();
    let Some(newest) = newest else { return KeyState::default() };
    KeyState {
        value: newest.kind.value().map(|value| object.bytes().slice_ref(value)),
        expires_at: newest.kind.expires_at().map(Hlc::millis),
    }
}
