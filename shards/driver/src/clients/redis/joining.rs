//! Combines consecutive Redis operations on one key into one request, and splits the answer into one reply per
//! operation. The operations come from the front of a *lane*, a connection's queue for that key.
//!
//! | First operation | Combined with | Request |
//! |---|---|---|
//! | a read, `WATCH` | reads that need the same number of replicas | one get |
//! | a change of a register | changes and reads | one edit, which applies them in order |
//! | `SET` or `DEL` where the last write wins | `SET`, `DEL` and reads | a put or delete of the final state |
//! | a transaction | nothing | its edit |
//!
//! Operations whose replies would be too large stay in the lane for the next request.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::Now;
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::{KeyCommand, KeyState, Moment, Protocol, Reply, encode_string};

use super::edit::{JoinedEdit, KeyEdit, apply_joined, split_replies, version_in};
use super::lanes::{KeyAction, KeyOperation, Lane, Sent};
use super::replies::{ReplyAddress, append_read};
use super::texts::{READ_IN_DOUBT, SEQUENCE_FAILED, append_error, error_of};
use super::{RedisClient, RedisConnection};
use crate::clients::calls::{Call, CallAnswers, Finished, RequestKind, found_bytes};
use crate::clients::limits::{JOINED_OPERATIONS_MAX, JOINED_REPLY_BYTES_MAX, JOINED_WORK_BYTES_MAX};
use crate::clients::{Answered, ClientWork, Connections, busy};

/// The number of Redis reads and the number of Redis writes that were completed by the answer to one combined request.
#[derive(Clone, Copy, Debug, Default)]
struct Ended {
    reads: u32,
    writes: u32,
    /// The bytes of the replies to the reads.
    read_bytes: usize,
}

impl RedisClient<'_> {
    /// Builds one request from the next lane that has operations and no request in progress. Returns `None` if there is
    /// no such lane, or if the connection's limits allow no further request.
    pub(super) fn send_lane(&mut self, now: Now) -> Option<ClientWork> {
        let client = self.state.client;
        while self.state.may_send(self.connections.all.get(client)?) && self.has_room() {
            if self.state.is_congested() {
                self.state.lanes.prefer_oldest(self.state.replies.first_number());
            }
            let (token, lane) = self.state.lanes.next_ready()?;
            let number = lane.operations.front()?.address.number;
            let (request, sent) = join(lane, now.wall.millis(), self.state.session.protocol())?;
            let (kind, bytes) = (RequestKind::of(&request), sent.bytes);
            let has_room = self.connections.has_request_room(kind, bytes);
            if !has_room && self.waits_for_room() {
                return None;
            }
            self.state.room_until = None;
            self.state.lanes.mark_sent(sent);
            let keyspace = self.connections.answers.place_of(request.key().keyspace());
            if has_room {
                let call = Call::new((client, number), kind, (keyspace, token), bytes, self.now);
                let call = self.connections.register(Call { prepaid: Some(bytes as u32), ..call })?;
                return self.connections.dispatch_with_retry(client, (call, 0), request, self.now);
            }
            self.connections.answers.count(keyspace, kind, &busy());
            let Connections { all, accounts, .. } = &mut *self.connections;
            all.get_mut(client)?.count_refusal(accounts, false, true);
            self.send(|state, out| _ = state.settle(token, &busy(), None, out));
            self.state.is_woken = true;
        }
        None
    }

    /// Handles the answers to a completed request or batch of this Redis connection, and replies to the commands that
    /// they finish.
    pub(in crate::clients) fn answer(&mut self, finished: &Finished) {
        let Finished { request_id, keyspace, token, key, arrived, answers, .. } = finished;
        let is_of_task = self.state.task.as_ref().is_some_and(|task| task.number == *request_id);
        let (CallAnswers::One(answer), false) = (answers, is_of_task) else { return self.answer_task(answers) };
        self.state.note_written(answer);
        let mut ended = Ended::default();
        let demoted = self.error_after_switch(answer);
        self.send(|state, out| ended = state.settle(*token, answer, demoted, out));
        // Count each of the combined reads and writes in the metrics. Subtract one, because the request that carried
        // them was already counted.
        let Ended { reads, writes, read_bytes } = ended;
        let (reads, writes) = if writes == 0 { (reads.saturating_sub(1), 0) } else { (reads, writes - 1) };
        let Some(key) = key.as_ref().filter(|_| reads + writes != 0) else { return };
        for (kind, count) in [(RequestKind::Get, reads), (RequestKind::Put, writes)] {
            (0..count).for_each(|_| self.connections.answers.count(*keyspace, kind, answer));
            self.connections.answered.extend((count != 0).then_some(Answered {
                keyspace: *keyspace,
                kind,
                arrived: *arrived,
                count,
            }));
        }
        let bytes = read_bytes.saturating_sub(found_bytes(answer));
        self.charge(0, bytes);
        self.connections.hot_bytes.count_bytes(key.borrowed(), bytes, self.now);
        self.connections.hot_joined.count_bytes(key.borrowed(), (reads + writes) as usize, self.now);
    }

    /// The error for a write that was refused during the pause of a switch, if the cluster has become a standby since.
    /// It makes a Sentinel client look for the new master.
    #[inline]
    pub(super) fn error_after_switch(&self, answer: &DataReply) -> Option<String> {
        let read_only = self.connections.read_only.as_ref()?;
        let is_refused = matches!(answer, DataReply::Refused { refusal: Refusal::Busy | Refusal::EpochTooOld, .. });
        is_refused.then(|| format!("READONLY {}", read_only.reason))
    }

    /// Handles a request that cannot start because the shard is out of request memory. Schedules the connection to
    /// retry at the next timer tick, and returns true. Returns false instead once the wait has timed out.
    fn waits_for_room(&mut self) -> bool {
        if *self.state.room_until.get_or_insert(self.now + REQUEST_TIMEOUT_DEFAULT) <= self.now {
            return false;
        }
        if !core::mem::replace(&mut self.state.awaits_tick, true) {
            self.shared.without_room.push(self.state.client);
        }
        self.state.is_woken = false;
        true
    }
}

/// Combines the operations at the front of a lane into one request. `now` is Unix time in milliseconds.
fn join(lane: &Lane, now: u64, protocol: Protocol) -> Option<(DataRequest, Sent)> {
    let first = lane.operations.front()?;
    let joins = |other: &&KeyOperation| other.key == first.key && first.action.is_joined_by(&other.action);
    let mut count = 1 + lane.operations.iter().take(JOINED_OPERATIONS_MAX).skip(1).take_while(joins).count();
    let commands = || lane.operations.iter().take(count).filter_map(|operation| operation.action.command());
    let (key, options, mut replies) = (first.key.clone(), RequestOptions::default(), Vec::new());
    let request = match &first.action {
        KeyAction::Read { takes_any_copy, .. } => {
            DataRequest::Get { key, options: RequestOptions { takes_any_copy: *takes_any_copy, ..options } }
        }
        KeyAction::Watch | KeyAction::Delete { existed: None } => DataRequest::Get { key, options },
        KeyAction::Transaction(edit) => DataRequest::Edit { key, options, edit: Arc::clone(edit) as _ },
        KeyAction::Edit { command, lifetimes } if count == 1 => {
            let edit = KeyEdit { command: command.clone(), lifetimes: *lifetimes, protocol };
            DataRequest::Edit { key, options, edit: Arc::new(edit) }
        }
        KeyAction::Edit { lifetimes, .. } => {
            let edit = JoinedEdit { commands: commands().cloned().collect(), lifetimes: *lifetimes, protocol };
            DataRequest::Edit { key, options, edit: Arc::new(edit) }
        }
        KeyAction::Overwrite(KeyCommand::Set(set)) if count == 1 => {
            write_of(key, KeyState { value: Some(encode_string(set.value.clone())), expires_at: set.expires_at }, now)
        }
        KeyAction::Overwrite(_) | KeyAction::Delete { existed: Some(_) } => {
            // The first operation overwrites the key, so the later ones do not depend on the stored value. All their
            // replies can therefore be computed in advance.
            let existed = matches!(first.action, KeyAction::Delete { existed: Some(true) });
            let mut state = KeyState { value: existed.then(Bytes::new), expires_at: None };
            let moment = Moment { now, ..Moment::default() };
            count = apply_joined(commands(), (&moment, protocol), &mut state, &mut replies).count;
            write_of(key, state, now)
        }
    };
    let bytes = lane.operations.iter().take(count).map(KeyOperation::bytes).sum();
    Some((request, Sent { operations: count, bytes, begun: now, replies, lone_set: None }))
}

/// Builds the put or delete that sets a key of a last-write-wins keyspace to `state`.
fn write_of(key: ObjectKey, state: KeyState, now: u64) -> DataRequest {
    let (options, context) = (RequestOptions::default(), Bytes::new());
    let Some(value) = state.value else { return DataRequest::Delete { key, options, context } };
    let ttl = state.expires_at.map(|at| Duration::from_millis(at.saturating_sub(now).max(1)));
    DataRequest::Put { key, options: RequestOptions { ttl, ..options }, context, value }
}

impl KeyAction {
    /// True if the operation `later` can share one request with `self`, an earlier operation on the same key.
    fn is_joined_by(&self, later: &KeyAction) -> bool {
        use KeyAction::{Delete, Edit, Overwrite, Read, Transaction, Watch};
        let takes_any_copy = |action: &KeyAction| matches!(action, Read { takes_any_copy: true, .. });
        match self {
            Read { .. } | Watch => {
                matches!(later, Read { .. } | Watch) && takes_any_copy(self) == takes_any_copy(later)
            }
            Edit { .. } => matches!(later, Edit { .. } | Read { .. }),
            Overwrite(_) | Delete { existed: Some(_) } => matches!(later, Overwrite(_) | Delete { .. } | Read { .. }),
            Transaction(_) | Delete { existed: None } => false,
        }
    }

    fn command(&self) -> Option<&KeyCommand> {
        match self {
            KeyAction::Read { command, .. } | KeyAction::Edit { command, .. } | KeyAction::Overwrite(command) => {
                Some(command)
            }
            KeyAction::Delete { .. } => Some(&KeyCommand::Delete),
            KeyAction::Watch | KeyAction::Transaction(_) => None,
        }
    }
}

impl RedisConnection {
    /// Records how many other replicas have acknowledged a write, for a later Redis `WAIT`.
    pub(super) fn note_written(&mut self, answer: &DataReply) {
        if let DataReply::Stored { receipt, .. } | DataReply::Edited { receipt, .. } = answer {
            self.replicas = i64::from(receipt.answered) - 1;
        }
    }

    /// Handles the answer to the request for the key with this `token`. Replies to the queued Redis operations that the
    /// answer completes. `demoted` replaces the error of a write.
    fn settle(&mut self, token: Token, answer: &DataReply, demoted: Option<String>, out: &mut Vec<u8>) -> Ended {
        let mut ended = Ended::default();
        let Some(mut lane) = self.lanes.take(token) else { return ended };
        if let Some(address) = lane.sent.as_ref().and_then(|sent| sent.lone_set) {
            let error = demoted.or_else(|| error_of(answer, false));
            ended.writes = u32::from(error.is_none());
            self.complete(address, out, |out| match &error {
                Some(error) => append_error(error, out),
                None => out.extend_from_slice(b"+OK\r\n"),
            });
            self.lanes.restore(token, lane);
            return ended;
        }
        let (Some(sent), Some(first)) = (lane.sent.take(), lane.operations.front_mut()) else {
            unreachable!("an answer is for a lane that was sent");
        };
        let is_get = first.is_read() || matches!(first.action, KeyAction::Delete { existed: None });
        if let Some(error) = demoted.filter(|_| !is_get).or_else(|| error_of(answer, is_get)) {
            self.fail_request(&mut lane, sent.operations, (answer, &error), out);
            self.lanes.restore(token, lane);
            return ended;
        }
        match (&mut first.action, answer) {
            (KeyAction::Delete { existed: existed @ None }, _) => {
                *existed = Some(matches!(answer, DataReply::Found { .. }))
            }
            (KeyAction::Read { .. } | KeyAction::Watch, _) => {
                (ended.reads, ended.read_bytes) = self.answer_reads(&mut lane, &sent, answer, out)
            }
            (_, DataReply::Edited { answer, .. }) if sent.operations == 1 => {
                self.answer_next(&mut lane, answer, &mut ended, out)
            }
            (_, DataReply::Edited { answer, .. }) => {
                split_replies(answer).for_each(|reply| self.answer_next(&mut lane, reply, &mut ended, out));
            }
            _ if sent.replies.is_empty() => self.answer_next(&mut lane, b"+OK\r\n", &mut ended, out),
            _ => split_replies(&sent.replies).for_each(|reply| self.answer_next(&mut lane, reply, &mut ended, out)),
        }
        self.lanes.restore(token, lane);
        ended
    }

    fn answer_next(&mut self, lane: &mut Lane, reply: &[u8], ended: &mut Ended, out: &mut Vec<u8>) {
        let Some(operation) = lane.pop() else { return };
        *if operation.is_read() { &mut ended.reads } else { &mut ended.writes } += 1;
        ended.read_bytes += if operation.is_read() { reply.len() } else { 0 };
        self.complete(operation.address, out, |out| out.extend_from_slice(reply));
    }

    /// Replies to the reads at the front of a lane, using the answer to one get. Returns the number of reads answered,
    /// and the bytes of their replies.
    fn answer_reads(&mut self, lane: &mut Lane, sent: &Sent, answer: &DataReply, out: &mut Vec<u8>) -> (u32, usize) {
        let (protocol, value_bytes) = (self.session.protocol(), found_bytes(answer));
        let (mut count, mut reply_bytes, mut work) = (0, 0, 0);
        while count < sent.operations
            && reply_bytes < JOINED_REPLY_BYTES_MAX
            && work < JOINED_WORK_BYTES_MAX
            && let Some(KeyOperation { address, action, .. }) = lane.pop()
        {
            if let KeyAction::Watch = action {
                self.session.watch().finish(address.number, Some(version_in(answer)));
            }
            count += 1;
            work += action.command().map_or(0, |command| command.work(value_bytes));
            reply_bytes += self.complete(address, out, |out| match action.command() {
                Some(command) => append_read(command, answer, sent.begun, &mut Reply::new(out, protocol)),
                None => Reply::new(out, protocol).ok(),
            });
        }
        (count as u32, reply_bytes)
    }

    /// Replies with `error` to the first `count` operations of a lane, whose request was refused or has an unknown
    /// outcome.
    fn fail_request(&mut self, lane: &mut Lane, count: usize, (answer, error): (&DataReply, &str), out: &mut Vec<u8>) {
        let is_write = lane.operations.front().is_some_and(|first| !first.is_read());
        let is_unknown = matches!(answer, DataReply::Unknown { .. });
        let (mut index, mut sequences) = (0, Vec::new());
        for _ in 0..count {
            // If the write was refused, keep the reads that were combined with it in the queue. The write changed
            // nothing, and a node that refuses writes may still answer reads.
            if is_write && !is_unknown && lane.operations[index].is_read() {
                index += 1;
                continue;
            }
            let Some(operation) = lane.remove(index) else { break };
            if let KeyAction::Watch = operation.action {
                self.session.watch().finish(operation.address.number, None);
            }
            sequences.extend(operation.sequence.filter(|sequence| !sequences.contains(sequence)));
            let error = if is_unknown && operation.is_read() { READ_IN_DOUBT } else { error };
            self.complete(operation.address, out, |out| append_error(error, out));
        }
        for sequence in sequences {
            self.sequence.fail(sequence);
            while let Some(index) = lane.operations.iter().position(|operation| operation.sequence == Some(sequence))
                && let Some(operation) = lane.remove(index)
            {
                self.complete(operation.address, out, |out| append_error(SEQUENCE_FAILED, out));
            }
        }
    }

    /// Completes a command, or one key of a multi-key command, with the reply that `encode` writes. `address` is its
    /// slot in the connection's reply queue. Appends to `out` all replies that can now be sent in order. Returns the
    /// length of the new reply.
    pub(super) fn complete(
        &mut self,
        address: ReplyAddress,
        out: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        let protocol = self.session.protocol();
        let Some((_, ending)) = self.ending.take_if(|(number, _)| *number == address.number) else {
            return self.replies.complete(address, protocol, out, encode);
        };
        let mut reply = Vec::new();
        encode(&mut reply);
        self.end_transaction(*ending, &mut reply);
        self.replies.complete(address, protocol, out, |out| out.extend_from_slice(&reply))
    }
}
