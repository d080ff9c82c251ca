//! Expresses read-modify-write Redis commands as edits: functions that the protocol core applies to the current content
//! of a register.

use bytes::Bytes;
use rondo_protocol::causality::{Ballot, Hlc};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::register::{Edit, Held, RegisterRecord};
use rondo_protocol::wire::reply::DataReply;
use rondo_redis::{CommandError, KeyCommand, KeyState, Lifetimes, Moment, OpenKey, Protocol, Queued, Reply};

use crate::clients::limits::{JOINED_REPLY_BYTES_MAX, JOINED_WORK_BYTES_MAX, TRANSACTION_WORK_BYTES_MAX};

const TRANSACTION_TOO_LARGE: &str = "it exceeds the limits for one key (8 MiB of replies, 1 GiB of values processed)";

/// One Redis command, wrapped as a function that atomically updates a register.
#[derive(Debug)]
pub(super) struct KeyEdit {
    pub(super) command: KeyCommand,
    pub(super) lifetimes: Lifetimes,
    pub(super) protocol: Protocol,
}

/// Several Redis commands of one connection on the same register, combined into one atomic edit. The edit's answer is
/// the commands' replies, as encoded by [`apply_joined`].
#[derive(Debug)]
pub(super) struct JoinedEdit {
    pub(super) commands: Vec<KeyCommand>,
    pub(super) lifetimes: Lifetimes,
    pub(super) protocol: Protocol,
}

/// A Redis transaction that is applied atomically to one register.
#[derive(Debug)]
pub(super) struct TransactionEdit {
    pub(super) queued: Vec<Queued>,
    /// The version that the key had at `WATCH`. The transaction runs only if the key still has it. `None` if the key is
    /// not watched.
    pub(super) watched: Option<[u64; 2]>,
    pub(super) lifetimes: Lifetimes,
    pub(super) protocol: Protocol,
}

/// Replaces the content of a register if it matches the expected content (compare-and-set). [`replaced_as`] decodes its
/// answer.
#[derive(Debug)]
pub(super) struct ReplaceEdit {
    pub(super) before: KeyState,
    pub(super) after: KeyState,
    /// The version that `WATCH` requires the register to have; `None` if any version will do.
    pub(super) watched: Option<[u64; 2]>,
}

/// The result of [`apply_joined`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Applied {
    pub(super) count: usize,
    is_written: bool,
}

impl Edit for KeyEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let (mut state, mut reply) = (state_of(&held), Vec::new());
        let moment = moment_at(now, self.lifetimes);
        let is_written = self.command.apply(&moment, &mut state, &mut Reply::new(&mut reply, self.protocol));
        (held_of(state, is_written, held), reply.into())
    }

    fn bytes(&self) -> usize {
        self.command.size()
    }

    fn may_add(&self) -> bool {
        self.command.may_add()
    }
}

impl Edit for JoinedEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let (mut state, mut replies) = (state_of(&held), Vec::new());
        let applied = apply_joined(
            self.commands.iter(),
            (&moment_at(now, self.lifetimes), self.protocol),
            &mut state,
            &mut replies,
        );
        (held_of(state, applied.is_written, held), replies.into())
    }

    fn bytes(&self) -> usize {
        self.commands.iter().map(|command| size_of_val(command) + command.size()).sum()
    }

    fn may_add(&self) -> bool {
        self.commands.iter().any(KeyCommand::may_add)
    }
}

impl TransactionEdit {
    pub(super) fn operations(&self) -> usize {
        operations_in(&self.queued)
    }

    /// Applies the commands, and appends the reply to `EXEC`. Fails with the limit that the transaction or one of its
    /// commands exceeds. The caller then discards `key` and `out`.
    fn apply_all(&self, key: &mut OpenKey, out: &mut Vec<u8>) -> Result<(), String> {
        Reply::new(out, self.protocol).array(self.queued.len());
        for queued in &self.queued {
            let start = out.len();
            match queued {
                Queued::Answered(reply) => out.extend_from_slice(reply),
                Queued::Keys(request) => key.apply(request, self.protocol, out),
                // Nothing to do here: a transaction that contains scripts is run by the script interpreter instead.
                Queued::Script(_) => {}
            }
            if let Some(limit) = CommandError::limit_in(&out[start..]) {
                return Err(limit.to_owned());
            }
            if FRAME_BODY_BYTES_MAX < out.len() || TRANSACTION_WORK_BYTES_MAX < key.work() {
                return Err(TRANSACTION_TOO_LARGE.to_owned());
            }
        }
        Ok(())
    }
}

/// The number of requests that a transaction on one key counts as.
pub(super) fn operations_in(queued: &[Queued]) -> usize {
    let operations = |queued: &Queued| match queued {
        Queued::Answered(_) => 0,
        Queued::Keys(request) => request.items().len(),
        Queued::Script(_) => 1,
    };
    queued.iter().map(operations).sum::<usize>().max(1)
}

impl Edit for TransactionEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let mut out = Vec::new();
        if self.watched.is_some_and(|version| version != version_of(&held)) {
            Reply::new(&mut out, self.protocol).null_array();
            return (held, out.into());
        }
        let mut key = OpenKey::new(state_of(&held), moment_at(now, self.lifetimes));
        match self.apply_all(&mut key, &mut out) {
            Ok(()) => {
                let (state, is_written) = key.close();
                (held_of(state, is_written, held), out.into())
            }
            Err(limit) => {
                let mut out = Vec::new();
                Reply::new(&mut out, self.protocol).error(&CommandError::discarded(&limit).to_string());
                (held, out.into())
            }
        }
    }

    fn bytes(&self) -> usize {
        self.queued.iter().map(Queued::size).sum()
    }

    fn may_add(&self) -> bool {
        self.queued.iter().any(|queued| match queued {
            Queued::Answered(_) => false,
            Queued::Keys(request) => request.items().any(|(_, command)| command.may_add()),
            Queued::Script(_) => true,
        })
    }
}

impl Edit for ReplaceEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        self.apply_under(&Ballot::default(), now, held)
    }

    fn apply_under(&self, ballot: &Ballot, _: Hlc, held: Held) -> (Held, Bytes) {
        let has_version = self.watched.is_none_or(|version| version == version_of(&held));
        if !has_version || state_of(&held) != self.before {
            return (held, Bytes::new());
        }
        let version = [ballot.dot.hlc.0, ballot.dot.actor.to_u64()].map(u64::to_le_bytes).concat();
        (held_of(self.after.clone(), true, held), version.into())
    }

    fn bytes(&self) -> usize {
        value_bytes(&self.before) + value_bytes(&self.after)
    }

    fn may_add(&self) -> bool {
        let bytes = |state: &KeyState| state.value.as_ref().map(Bytes::len);
        bytes(&self.before) < bytes(&self.after)
    }
}

/// The version that a [`ReplaceEdit`] has given to the value it wrote; `None` if it has changed nothing.
pub(super) fn replaced_as(answer: &DataReply) -> Option<[u64; 2]> {
    let DataReply::Edited { answer, .. } = answer else { return None };
    let ([time, actor], []) = answer.as_chunks() else { return None };
    Some([*time, *actor].map(u64::from_le_bytes))
}

/// Applies Redis commands in order to the `state` of one key, and appends their replies to `out`. Stops early at the
/// limit on reply bytes or on processed value bytes, but always applies the first command. Each reply gets a length
/// prefix, for [`split_replies`].
pub(super) fn apply_joined<'a>(
    commands: impl Iterator<Item = &'a KeyCommand>,
    (moment, protocol): (&Moment, Protocol),
    state: &mut KeyState,
    out: &mut Vec<u8>,
) -> Applied {
    let (mut applied, mut work) = (Applied::default(), 0);
    for command in commands {
        let (start, mut after) = (out.len(), state.clone());
        out.extend_from_slice(&[0; 4]);
        let is_written = command.apply(moment, &mut after, &mut Reply::new(out, protocol));
        if applied.count != 0 && JOINED_REPLY_BYTES_MAX < out.len() {
            out.truncate(start);
            out.shrink_to_fit();
            break;
        }
        let length = (out.len() - start - 4) as u32;
        out[start..start + 4].copy_from_slice(&length.to_le_bytes());
        (*state, applied) = (after, Applied { count: applied.count + 1, is_written: applied.is_written || is_written });
        work += command.work(value_bytes(state));
        if JOINED_WORK_BYTES_MAX <= work {
            break;
        }
    }
    applied
}

/// Splits the output of [`apply_joined`] into the individual replies.
pub(super) fn split_replies(mut replies: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        let (length, rest) = replies.split_first_chunk()?;
        let (reply, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        replies = rest;
        Some(reply)
    })
}

/// Extracts the version that `WATCH` compares from the answer to a get. If the key has a value, the version is that
/// value's timestamp and writer. Otherwise it is `[trace, 0]`, where `trace` changes with each write to the key.
pub(super) fn version_in(answer: &DataReply) -> [u64; 2] {
    match answer {
        DataReply::Found { object, .. } => [object.newest().hlc.0, object.newest().actor.to_u64()],
        DataReply::NotFound { object: Some(object), .. } => {
            [RegisterRecord::of(object).map_or(0, |record| record.write_trace()), 0]
        }
        _ => [0, 0],
    }
}

/// True if `version` is the `WATCH` version of a key that has no value.
pub(super) fn is_of_absent_key(version: [u64; 2]) -> bool {
    version[1] == 0
}

fn version_of(held: &Held) -> [u64; 2] {
    let dot = held.version.dot;
    if held.value.is_some() { [dot.hlc.0, dot.actor.to_u64()] } else { [held.write_trace, 0] }
}

fn moment_at(now: Hlc, lifetimes: Lifetimes) -> Moment {
    Moment { now: now.millis(), lifetimes, ..Moment::default() }
}

fn value_bytes(state: &KeyState) -> usize {
    state.value.as_ref().map_or(0, Bytes::len)
}

fn state_of(held: &Held) -> KeyState {
    KeyState { value: held.value.clone(), expires_at: held.expires_at.map(Hlc::millis) }
}

/// Converts a key's state after a Redis command into the content to store in its register.
///
/// An unchanged value keeps its buffer, because the register code detects an unchanged value by its address. A new
/// value is copied. Otherwise the long-lived value would keep the connection's whole receive buffer in memory.
fn held_of(state: KeyState, is_written: bool, before: Held) -> Held {
    let is_same = |value: &Bytes| {
        before.value.as_ref().is_some_and(|known| (known.as_ptr(), known.len()) == (value.as_ptr(), value.len()))
    };
    let value = state.value.map(|value| if is_same(&value) { value } else { Bytes::copy_from_slice(&value) });
    Held { value, expires_at: state.expires_at.map(Hlc::from_millis), is_written, ..before }
}
