//! The semantics of single-key commands, independent of their syntax.

use bytes::Bytes;

use crate::error::CommandError;
use crate::expiry::{Moment, TimeUnit};
use crate::hash::HashCommand;
use crate::key_state::KeyState;
use crate::reply::Reply;
use crate::strings;

/// A command on one key. It is deterministic, so it can be applied again on a retry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyCommand {
    Get,
    /// Reads one key for `MGET`. Unlike `GET`, it treats a value that is not a string as missing.
    GetAmongMany,
    Exists,
    Length,
    /// `GETRANGE`: returns the bytes of the value from `start` to `end`. Negative offsets count from the end of the
    /// value.
    Range {
        start: i64,
        end: i64,
    },
    Type,
    /// Returns the TTL or the expiry time of the value.
    Expiry(TimeUnit),
    MemoryUsage,
    Set(Box<Set>),
    Delete,
    /// Conditionally deletes the key. With `true`, deletes it if its value equals the given bytes. With `false`,
    /// deletes it if the value differs.
    DeleteIf(Bytes, bool),
    GetAndDelete,
    /// `GETEX`: returns the value and sets its expiry time, as Unix time in milliseconds. `None` means that it never
    /// expires.
    GetAndExpire(Option<u64>),
    /// Sets the value's expiry time, as Unix time in milliseconds, if the condition holds. `None` means that it never
    /// expires.
    ExpireAt(Option<u64>, ExpireCondition),
    Persist,
    Add(i64),
    /// `INCRBYFLOAT`, with the increment as the client's text.
    AddFloat(Bytes),
    Append(Bytes),
    /// `SETRANGE`: overwrites part of the value, starting at the given offset.
    Overwrite(usize, Bytes),
    Hash(Box<HashCommand>),
}

/// `SET` and its variants, such as `SETNX` and `GETSET`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Set {
    pub value: Bytes,
    /// The expiry time, as Unix time in milliseconds. `None` means that the value never expires.
    pub expires_at: Option<u64>,
    /// Whether to keep the existing value's expiry time, if it has one (`KEEPTTL`).
    pub keeps_expiry: bool,
    pub condition: SetCondition,
    pub reply: SetReply,
}

/// The condition under which a `SET` takes effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SetCondition {
    Always,
    Absent,
    Present,
    Equal(Bytes),
    /// Set only if the key is absent or its value differs from these bytes.
    Different(Bytes),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetReply {
    /// Reply with `OK` if the value was set, or with null if a condition such as `NX` prevented it.
    Ok,
    /// Reply with the previous value.
    Old,
    /// Reply with 1 if the value was set, otherwise with 0.
    Flag,
}

/// The conditions `NX`, `XX`, `GT` and `LT` of the `EXPIRE` command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExpireCondition {
    pub(crate) is_absent: bool,
    pub(crate) is_present: bool,
    pub(crate) is_later: bool,
    pub(crate) is_earlier: bool,
}

impl KeyCommand {
    /// Returns true if the command never changes the key.
    pub fn is_read(&self) -> bool {
        match self {
            KeyCommand::Get
            | KeyCommand::GetAmongMany
            | KeyCommand::Exists
            | KeyCommand::Length
            | KeyCommand::Range { .. }
            | KeyCommand::Type
            | KeyCommand::Expiry(_)
            | KeyCommand::MemoryUsage => true,
            KeyCommand::Set(_)
            | KeyCommand::Delete
            | KeyCommand::DeleteIf(..)
            | KeyCommand::GetAndDelete
            | KeyCommand::GetAndExpire(_)
            | KeyCommand::ExpireAt(..)
            | KeyCommand::Persist
            | KeyCommand::Add(_)
            | KeyCommand::AddFloat(_)
            | KeyCommand::Append(_)
            | KeyCommand::Overwrite(..) => false,
            KeyCommand::Hash(command) => command.is_read(),
        }
    }

    /// False if the command only reads, deletes, or changes the time of expiry.
    pub fn may_add(&self) -> bool {
        match self {
            KeyCommand::Set(_)
            | KeyCommand::Add(_)
            | KeyCommand::AddFloat(_)
            | KeyCommand::Append(_)
            | KeyCommand::Overwrite(..) => true,
            KeyCommand::Hash(command) => {
                !command.is_read() && !matches!(**command, HashCommand::Delete(_) | HashCommand::GetAndDelete(_))
            }
            KeyCommand::Get
            | KeyCommand::GetAmongMany
            | KeyCommand::Exists
            | KeyCommand::Length
            | KeyCommand::Range { .. }
            | KeyCommand::Type
            | KeyCommand::Expiry(_)
            | KeyCommand::MemoryUsage
            | KeyCommand::Delete
            | KeyCommand::DeleteIf(..)
            | KeyCommand::GetAndDelete
            | KeyCommand::GetAndExpire(_)
            | KeyCommand::ExpireAt(..)
            | KeyCommand::Persist => false,
        }
    }

    /// Returns the lower-case name of a Redis command that this variant stands for, such as `get`.
    pub fn name(&self) -> &'static str {
        match self {
            KeyCommand::Get => "get",
            KeyCommand::GetAmongMany => "mget",
            KeyCommand::Exists => "exists",
            KeyCommand::Length => "strlen",
            KeyCommand::Range { .. } => "getrange",
            KeyCommand::Type => "type",
            KeyCommand::Expiry(_) => "ttl",
            KeyCommand::MemoryUsage => "memory",
            KeyCommand::Set(set) if set.reply == SetReply::Old => "set with get",
            KeyCommand::Set(set) if set.keeps_expiry => "set with keepttl",
            KeyCommand::Set(_) => "set under a condition",
            KeyCommand::Delete => "del",
            KeyCommand::DeleteIf(..) => "delex",
            KeyCommand::GetAndDelete => "getdel",
            KeyCommand::GetAndExpire(_) => "getex",
            KeyCommand::ExpireAt(..) => "expire",
            KeyCommand::Persist => "persist",
            KeyCommand::Add(_) => "incr",
            KeyCommand::AddFloat(_) => "incrbyfloat",
            KeyCommand::Append(_) => "append",
            KeyCommand::Overwrite(..) => "setrange",
            KeyCommand::Hash(_) => "hset",
        }
    }

    /// Returns the inner `Set` if this command is a blind write, and otherwise `None`. A write is blind if neither its
    /// effect nor its reply depends on the key's current value.
    pub fn as_blind_set(&self) -> Option<&Set> {
        match self {
            KeyCommand::Set(set)
                if set.condition == SetCondition::Always && set.reply == SetReply::Ok && !set.keeps_expiry =>
            {
                Some(set)
            }
            _ => None,
        }
    }

    /// Returns the total size of the command's arguments, in bytes.
    pub fn size(&self) -> usize {
        match self {
            KeyCommand::Set(set) => match &set.condition {
                SetCondition::Equal(value) | SetCondition::Different(value) => set.value.len() + value.len(),
                SetCondition::Always | SetCondition::Absent | SetCondition::Present => set.value.len(),
            },
            KeyCommand::DeleteIf(value, _)
            | KeyCommand::AddFloat(value)
            | KeyCommand::Append(value)
            | KeyCommand::Overwrite(_, value) => value.len(),
            KeyCommand::Hash(command) => command.size(),
            _ => 0,
        }
    }

    /// Estimates the work of applying the command to a value of `value_bytes`, in bytes processed.
    pub fn work(&self, value_bytes: usize) -> usize {
        let KeyCommand::Hash(command) = self else { return value_bytes };
        value_bytes + command.steps(value_bytes)
    }

    /// Applies the command to `state`, and appends the reply. After an error the state is unchanged.
    ///
    /// Returns true if the key was written, even with the same value as before. Redis's `WATCH` must detect such writes
    /// too.
    pub fn apply(&self, moment: &Moment, state: &mut KeyState, reply: &mut Reply<'_>) -> bool {
        state.expire(moment.now);
        let (before, rewrites) = (state.identity(), self.rewrites(state));
        match self.try_apply(moment, state, reply) {
            Ok(()) => rewrites || state.identity() != before,
            Err(error) => {
                reply.error(&error.to_string());
                false
            }
        }
    }

    /// Returns true if the command counts as a write even when the key's state looks unchanged. A write is normally
    /// detected by comparing the value's buffer address and expiry time before and after the command. Some writes
    /// change neither: for example, all empty strings share one buffer.
    fn rewrites(&self, state: &KeyState) -> bool {
        match self {
            KeyCommand::Set(set) => set.condition.holds(state).unwrap_or(false),
            KeyCommand::ExpireAt(at, condition) => state.value.is_some() && condition.holds(state.expires_at, *at),
            KeyCommand::GetAndExpire(Some(_)) | KeyCommand::Append(_) => state.value.is_some(),
            _ => false,
        }
    }

    fn try_apply(&self, moment: &Moment, state: &mut KeyState, reply: &mut Reply<'_>) -> Result<(), CommandError> {
        match self {
            KeyCommand::Get => match state.text()? {
                Some(text) => reply.bulk(text),
                None => reply.null(),
            },
            KeyCommand::GetAmongMany => match state.text() {
                Ok(Some(text)) => reply.bulk(text),
                Ok(None) | Err(_) => reply.null(),
            },
            KeyCommand::Exists => reply.integer(state.value.is_some().into()),
            KeyCommand::Length => reply.integer(state.text()?.map_or(0, <[u8]>::len) as i64),
            KeyCommand::Range { start, end } => {
                let text = state.text()?.unwrap_or_default();
                reply.bulk(&text[crate::expiry::range_of(*start, *end, text.len())]);
            }
            KeyCommand::Type => reply.simple(state.type_name()),
            KeyCommand::Expiry(unit) => reply.integer(expiry_in(*unit, moment, state)),
            KeyCommand::MemoryUsage => match &state.value {
                Some(value) => reply.integer(value.len() as i64),
                None => reply.null(),
            },
            KeyCommand::Set(set) => strings::set(set, state, reply)?,
            KeyCommand::Delete => {
                reply.integer(state.value.is_some().into());
                state.delete();
            }
            KeyCommand::DeleteIf(value, is_equal) => {
                let is_deleted = state.text()?.is_some_and(|text| (text == value) == *is_equal);
                reply.integer(is_deleted.into());
                if is_deleted {
                    state.delete();
                }
            }
            KeyCommand::GetAndDelete => {
                match state.text()? {
                    Some(text) => reply.bulk(text),
                    None => reply.null(),
                }
                state.delete();
            }
            KeyCommand::GetAndExpire(expires_at) => match state.text()? {
                Some(text) => {
                    reply.bulk(text);
                    state.expires_at = *expires_at;
                }
                None => reply.null(),
            },
            KeyCommand::ExpireAt(at, condition) => {
                let is_changed = state.value.is_some() && condition.holds(state.expires_at, *at);
                reply.integer(is_changed.into());
                match at {
                    _ if !is_changed => {}
                    Some(at) if *at <= moment.now => state.delete(),
                    at => state.expires_at = *at,
                }
            }
            KeyCommand::Persist => {
                let is_changed = state.value.is_some() && state.expires_at.is_some();
                if is_changed && moment.lifetimes.longest.is_some() {
                    return Err(CommandError::no_eternity(moment.lifetimes.longest));
                }
                reply.integer(is_changed.into());
                state.expires_at = None;
            }
            KeyCommand::Add(more) => strings::add(*more, moment, state, reply)?,
            KeyCommand::AddFloat(more) => strings::add_float(more, moment, state, reply)?,
            KeyCommand::Append(more) => strings::append(more, moment, state, reply)?,
            KeyCommand::Overwrite(offset, bytes) => strings::overwrite(*offset, bytes, moment, state, reply)?,
            KeyCommand::Hash(command) => command.apply(moment, state, reply)?,
        }
        Ok(())
    }
}

impl SetCondition {
    pub(crate) fn holds(&self, state: &KeyState) -> Result<bool, CommandError> {
        Ok(match self {
            SetCondition::Always => true,
            SetCondition::Absent => state.value.is_none(),
            SetCondition::Present => state.value.is_some(),
            SetCondition::Equal(value) => state.text()? == Some(value),
            SetCondition::Different(value) => state.text()? != Some(value),
        })
    }
}

impl ExpireCondition {
    /// Returns true if the condition allows the new expiry time to replace the current one. Having no expiry counts as
    /// later than any time.
    fn holds(self, current: Option<u64>, new: Option<u64>) -> bool {
        let (before, after) = (current.unwrap_or(u64::MAX), new.unwrap_or(u64::MAX));
        (!self.is_absent || current.is_none())
            && (!self.is_present || current.is_some())
            && (!self.is_later || before < after)
            && (!self.is_earlier || after < before)
    }
}

/// The reply to `TTL` and its variants: -2 if there is no value, -1 if it does not expire.
fn expiry_in(unit: TimeUnit, moment: &Moment, state: &KeyState) -> i64 {
    match (&state.value, state.expires_at) {
        (None, _) => -2,
        (Some(_), None) => -1,
        (Some(_), Some(at)) => {
            let time = if unit.is_absolute { at } else { at.saturating_sub(moment.now) };
            (time as i64 + unit.length / 2) / unit.length
        }
    }
}
