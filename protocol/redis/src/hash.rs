//! The commands on hashes.

use bytes::Bytes;

use crate::decimal;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::glob::{GlobMatcher, matching_steps};
use crate::hash_fields::{Fields, fitting_length};
use crate::key_state::KeyState;
use crate::limits::COMMAND_BYTES_MAX;
use crate::random_fields::RandomFields;
use crate::reply::Reply;

/// A command on the fields of a hash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HashCommand {
    Get(Bytes),
    GetMany(Vec<Bytes>),
    /// Returns all field names, all values, or both. Implements `HKEYS`, `HVALS` and `HGETALL`.
    All {
        names: bool,
        values: bool,
    },
    /// `HSCAN`. Returns all matching fields in one reply, with cursor 0.
    Scan {
        pattern: Option<Bytes>,
        has_values: bool,
    },
    Count,
    Exists(Bytes),
    Length(Bytes),
    Random(RandomFields),
    /// Sets hash fields. If `says_ok` is true (`HMSET`), the reply is `OK`. Otherwise (`HSET`), it is the number of new
    /// fields.
    Set {
        fields: Vec<(Bytes, Bytes)>,
        says_ok: bool,
    },
    SetAbsent(Bytes, Bytes),
    Delete(Vec<Bytes>),
    /// `HGETDEL`: returns the values of the named hash fields, and deletes the fields.
    GetAndDelete(Vec<Bytes>),
    Add(Bytes, i64),
    /// `HINCRBYFLOAT`, with the increment as the client's text.
    AddFloat(Bytes, Bytes),
}

impl HashCommand {
    pub(crate) fn is_read(&self) -> bool {
        match self {
            HashCommand::Get(_)
            | HashCommand::GetMany(_)
            | HashCommand::All { .. }
            | HashCommand::Scan { .. }
            | HashCommand::Count
            | HashCommand::Exists(_)
            | HashCommand::Length(_)
            | HashCommand::Random(_) => true,
            HashCommand::Set { .. }
            | HashCommand::SetAbsent(..)
            | HashCommand::Delete(_)
            | HashCommand::GetAndDelete(_)
            | HashCommand::Add(..)
            | HashCommand::AddFloat(..) => false,
        }
    }

    /// Returns the total size of the command's arguments, in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            HashCommand::GetMany(names) | HashCommand::Delete(names) | HashCommand::GetAndDelete(names) => {
                names.iter().map(Bytes::len).sum()
            }
            HashCommand::Set { fields, .. } => fields.iter().map(|(name, value)| name.len() + value.len()).sum(),
            HashCommand::SetAbsent(name, value) | HashCommand::AddFloat(name, value) => name.len() + value.len(),
            HashCommand::Get(name)
            | HashCommand::Exists(name)
            | HashCommand::Length(name)
            | HashCommand::Add(name, _) => name.len(),
            HashCommand::Scan { pattern, .. } => pattern.as_ref().map_or(0, Bytes::len),
            HashCommand::All { .. } | HashCommand::Count | HashCommand::Random(_) => 0,
        }
    }

    /// Estimates the steps that the command takes on a decoded hash of `hash_bytes`, beyond those for its arguments. A
    /// step is about a nanosecond.
    pub(crate) fn steps(&self, hash_bytes: usize) -> usize {
        match self {
            HashCommand::All { .. } | HashCommand::Scan { pattern: None, .. } => hash_bytes,
            HashCommand::Scan { pattern: Some(pattern), .. } => hash_bytes + matching_steps(pattern, hash_bytes),
            HashCommand::Random(drawn) => hash_bytes + drawn.steps(),
            HashCommand::Get(_)
            | HashCommand::GetMany(_)
            | HashCommand::Count
            | HashCommand::Exists(_)
            | HashCommand::Length(_)
            | HashCommand::Set { .. }
            | HashCommand::SetAbsent(..)
            | HashCommand::Delete(_)
            | HashCommand::GetAndDelete(_)
            | HashCommand::Add(..)
            | HashCommand::AddFloat(..) => 0,
        }
    }

    /// True for an `HSET` whose own fields exceed the size of a hash, whatever the key holds.
    pub(crate) fn never_fits(&self) -> bool {
        let HashCommand::Set { fields, .. } = self else { return false };
        fitting_length(fields).is_none() && set_all(&mut Fields::default(), fields).is_err()
    }

    pub(crate) fn apply(
        &self,
        moment: &Moment,
        state: &mut KeyState,
        reply: &mut Reply<'_>,
    ) -> Result<(), CommandError> {
        let mut fields = Fields::of(state)?;
        if self.apply_to_fields(&mut fields, reply)? {
            fields.store(moment, state);
        }
        Ok(())
    }

    /// Applies the command to a decoded hash, and appends the reply. Returns true if the hash was written.
    ///
    /// # Errors
    /// Nothing is appended. After [`CommandError::HASH_TOO_LONG`] the caller must discard `fields`; the other errors
    /// leave them unchanged.
    pub(crate) fn apply_to_fields(&self, fields: &mut Fields, reply: &mut Reply<'_>) -> Result<bool, CommandError> {
        let count_before = fields.count();
        match self {
            HashCommand::Get(name) => append_value(fields.get(name), reply),
            HashCommand::GetMany(names) => append_values(fields, names, reply)?,
            HashCommand::All { names, values } => {
                match *names && *values {
                    true => reply.map(fields.count()),
                    false => reply.array(fields.count()),
                }
                for (name, value) in fields.iter() {
                    names.then(|| reply.bulk(name));
                    values.then(|| reply.bulk(value));
                }
            }
            HashCommand::Scan { pattern, has_values } => {
                let mut matcher = pattern.as_deref().map(GlobMatcher::new);
                let mut is_wanted = |name: &[u8]| matcher.as_mut().is_none_or(|matcher| matcher.matches(name));
                let found: Vec<_> = fields.iter().filter(|(name, _)| is_wanted(name)).collect();
                reply.array(2);
                reply.bulk(b"0");
                reply.array(found.len() * (1 + usize::from(*has_values)));
                for (name, value) in found {
                    reply.bulk(name);
                    has_values.then(|| reply.bulk(value));
                }
            }
            HashCommand::Count => reply.integer(fields.count() as i64),
            HashCommand::Exists(name) => reply.integer(fields.get(name).is_some().into()),
            HashCommand::Length(name) => reply.integer(fields.get(name).map_or(0, Bytes::len) as i64),
            HashCommand::Random(drawn) => drawn.apply(fields.iter().collect(), reply)?,
            HashCommand::Set { fields: new, says_ok } => {
                set_all(fields, new)?;
                if *says_ok {
                    reply.ok()
                } else {
                    reply.integer((fields.count() - count_before) as i64)
                }
                return Ok(true);
            }
            HashCommand::SetAbsent(name, value) => {
                let is_absent = fields.get(name).is_none();
                if is_absent {
                    set_all(fields, &[(name.clone(), value.clone())])?;
                }
                reply.integer(is_absent.into());
            }
            HashCommand::Delete(names) => {
                names.iter().for_each(|name| fields.delete(name));
                reply.integer((count_before - fields.count()) as i64);
            }
            HashCommand::GetAndDelete(names) => {
                append_values(fields, names, reply)?;
                names.iter().for_each(|name| fields.delete(name));
            }
            HashCommand::Add(name, more) => {
                let number = match fields.get(name) {
                    Some(value) => decimal::integer(value).ok_or(CommandError::NO_HASH_INTEGER)?,
                    None => 0,
                };
                let sum = number.checked_add(*more).ok_or(CommandError::OVERFLOW)?;
                set_all(fields, &[(name.clone(), sum.to_string().into())])?;
                reply.integer(sum);
                return Ok(true);
            }
            HashCommand::AddFloat(name, more) => {
                let number = fields.get(name).map_or(&b"0"[..], |value| value);
                if decimal::float(number).is_none() {
                    return Err(CommandError::NO_HASH_FLOAT);
                }
                let sum = decimal::sum(number, more).ok_or(CommandError::INFINITE)?;
                set_all(fields, &[(name.clone(), sum.clone().into())])?;
                reply.bulk(sum.as_bytes());
                return Ok(true);
            }
        }
        Ok(fields.count() != count_before)
    }
}

fn set_all(fields: &mut Fields, new: &[(Bytes, Bytes)]) -> Result<(), CommandError> {
    new.iter().for_each(|(name, value)| fields.set(name, value.clone()));
    fields.check_size()
}

/// Appends the values of the named fields, unless they are too large for one reply. A name may occur more than once.
fn append_values(fields: &mut Fields, names: &[Bytes], reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let values: Vec<_> = names.iter().map(|name| fields.get(name).cloned()).collect();
    if COMMAND_BYTES_MAX < values.iter().flatten().map(Bytes::len).sum() {
        return Err(CommandError::REPLY_TOO_LONG);
    }
    reply.array(values.len());
    values.iter().for_each(|value| append_value(value.as_ref(), reply));
    Ok(())
}

fn append_value(value: Option<&Bytes>, reply: &mut Reply<'_>) {
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}
