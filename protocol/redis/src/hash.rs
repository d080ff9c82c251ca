//! Redis hashes and their commands. Fields are kept in the order in which they were created.
//!
//! A hash is stored as one value: `u32 length | name | u32 length | value` for each field.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};

use crate::decimal;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::glob::matches;
use crate::key_state::KeyState;
use crate::limits::{COMMAND_BYTES_MAX, VALUE_BYTES_MAX};
use crate::random_fields::RandomFields;
use crate::reply::Reply;
use crate::stored;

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

    /// True for an `HSET` whose own fields exceed the size of a hash, whatever the key holds.
    pub(crate) fn never_fits(&self) -> bool {
        let HashCommand::Set { fields, .. } = self else { return false };
        let distinct = || {
            let mut distinct = Fields(Vec::new());
            distinct.set_many(fields);
            distinct.0
        };
        encoded_length(fields).is_none() && encoded_length(&distinct()).is_none()
    }

    pub(crate) fn apply(
        &self,
        moment: &Moment,
        state: &mut KeyState,
        reply: &mut Reply<'_>,
    ) -> Result<(), CommandError> {
        let mut fields = Fields::of(state)?;
        match self {
            HashCommand::Get(name) => append_value(fields.get(name), reply),
            HashCommand::GetMany(names) => {
                let values = fields.get_many(names)?;
                reply.array(values.len());
                values.iter().for_each(|value| append_value(value.as_ref(), reply));
            }
            HashCommand::All { names, values } => {
                match *names && *values {
                    true => reply.map(fields.0.len()),
                    false => reply.array(fields.0.len()),
                }
                for (name, value) in &fields.0 {
                    names.then(|| reply.bulk(name));
                    values.then(|| reply.bulk(value));
                }
            }
            HashCommand::Scan { pattern, has_values } => {
                let is_wanted = |name: &[u8]| pattern.as_ref().is_none_or(|pattern| matches(pattern, name));
                let found: Vec<_> = fields.0.iter().filter(|(name, _)| is_wanted(name)).collect();
                reply.array(2);
                reply.bulk(b"0");
                reply.array(found.len() * (1 + usize::from(*has_values)));
                for (name, value) in found {
                    reply.bulk(name);
                    has_values.then(|| reply.bulk(value));
                }
            }
            HashCommand::Count => reply.integer(fields.0.len() as i64),
            HashCommand::Exists(name) => reply.integer(fields.get(name).is_some().into()),
            HashCommand::Length(name) => reply.integer(fields.get(name).map_or(0, Bytes::len) as i64),
            HashCommand::Random(drawn) => drawn.apply(&fields.0, reply)?,
            HashCommand::Set { fields: new, says_ok } => {
                let created = fields.set_many(new);
                fields.store(moment, state)?;
                if *says_ok { reply.ok() } else { reply.integer(created as i64) }
            }
            HashCommand::SetAbsent(name, value) => {
                let is_absent = fields.get(name).is_none();
                if is_absent {
                    fields.set(name, value.clone());
                    fields.store(moment, state)?;
                }
                reply.integer(is_absent.into());
            }
            HashCommand::Delete(names) => reply.integer(fields.delete(names, moment, state)? as i64),
            HashCommand::GetAndDelete(names) => {
                let values = fields.get_many(names)?;
                fields.delete(names, moment, state)?;
                reply.array(values.len());
                values.iter().for_each(|value| append_value(value.as_ref(), reply));
            }
            HashCommand::Add(name, more) => {
                let number = match fields.get(name) {
                    Some(value) => decimal::integer(value).ok_or(CommandError::NO_HASH_INTEGER)?,
                    None => 0,
                };
                let sum = number.checked_add(*more).ok_or(CommandError::OVERFLOW)?;
                fields.set(name, sum.to_string().into());
                fields.store(moment, state)?;
                reply.integer(sum);
            }
            HashCommand::AddFloat(name, more) => {
                let number = fields.get(name).map_or(&b"0"[..], |value| value);
                if decimal::float(number).is_none() {
                    return Err(CommandError::NO_HASH_FLOAT);
                }
                let sum = decimal::sum(number, more).ok_or(CommandError::INFINITE)?;
                fields.set(name, sum.clone().into());
                fields.store(moment, state)?;
                reply.bulk(sum.as_bytes());
            }
        }
        Ok(())
    }
}

/// Applies several `HSET` or `HMSET`, given as their fields and `says_ok`. It decodes and encodes the hash only once, so
/// that filling a hash field by field takes no quadratic time. After an error nothing is changed or appended.
pub(crate) fn set_together(
    sets: &[(&[(Bytes, Bytes)], bool)],
    moment: &Moment,
    state: &mut KeyState,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let mut fields = Fields::of(state)?;
    let known = fields.0.len();
    fields.set_many(&sets.iter().flat_map(|(new, _)| *new).cloned().collect::<Vec<_>>());
    // The created fields are in the order in which the commands first name them.
    let mut created = fields.0[known..].iter().map(|(name, _)| name).peekable();
    let count_created = |(new, _): &(&[(Bytes, Bytes)], bool)| {
        new.iter().filter(|(name, _)| created.next_if_eq(&name).is_some()).count()
    };
    let counts: Vec<usize> = sets.iter().map(count_created).collect();
    fields.store(moment, state)?;
    for ((_, says_ok), count) in sets.iter().zip(counts) {
        if *says_ok { reply.ok() } else { reply.integer(count as i64) }
    }
    Ok(())
}

/// The field names and values of a hash. They are slices of the stored value, not copies.
struct Fields(Vec<(Bytes, Bytes)>);

impl Fields {
    fn of(state: &KeyState) -> Result<Fields, CommandError> {
        decode_fields(state.hash()?.unwrap_or_default()).map(Fields).ok_or(CommandError::WRONG_TYPE)
    }

    fn get(&self, name: &[u8]) -> Option<&Bytes> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    fn set(&mut self, name: &Bytes, value: Bytes) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = value,
            None => self.0.push((name.clone(), value)),
        }
    }

    /// Returns the values of the named fields, or an error if they are too large for one reply. A name may occur more
    /// than once.
    fn get_many(&self, names: &[Bytes]) -> Result<Vec<Option<Bytes>>, CommandError> {
        let indexes = self.indexes(names.iter());
        let values: Vec<_> = names.iter().map(|name| indexes[&name[..]].map(|index| self.0[index].1.clone())).collect();
        let bytes: usize = values.iter().flatten().map(Bytes::len).sum();
        if COMMAND_BYTES_MAX < bytes { Err(CommandError::REPLY_TOO_LONG) } else { Ok(values) }
    }

    /// Sets the given fields, and returns how many of them did not exist before.
    fn set_many(&mut self, new: &[(Bytes, Bytes)]) -> usize {
        let (mut indexes, before) = (self.indexes(new.iter().map(|(name, _)| name)), self.0.len());
        for (name, value) in new {
            match indexes.entry(name).or_default() {
                Some(index) => self.0[*index].1 = value.clone(),
                absent => {
                    *absent = Some(self.0.len());
                    self.0.push((name.clone(), value.clone()));
                }
            }
        }
        self.0.len() - before
    }

    /// Maps each of `names` to the index of its field in the hash, or to `None` if there is no such field. Scans the
    /// hash only once, because both the hash and `names` may have thousands of entries.
    fn indexes<'a>(&self, names: impl Iterator<Item = &'a Bytes>) -> BTreeMap<&'a [u8], Option<usize>> {
        let mut indexes: BTreeMap<&[u8], Option<usize>> = names.map(|name| (&name[..], None)).collect();
        for (index, (name, _)) in self.0.iter().enumerate() {
            indexes.get_mut(&name[..]).into_iter().for_each(|found| *found = Some(index));
        }
        indexes
    }

    /// Deletes the named fields from the hash, and returns how many of them existed.
    fn delete(mut self, names: &[Bytes], moment: &Moment, state: &mut KeyState) -> Result<usize, CommandError> {
        let before = self.0.len();
        let names: BTreeSet<&Bytes> = names.iter().collect();
        self.0.retain(|(name, _)| !names.contains(name));
        let deleted = before - self.0.len();
        if deleted != 0 {
            self.store(moment, state)?;
        }
        Ok(deleted)
    }

    /// Writes the fields back as the key's value. Deletes the key if no field is left, because Redis has no empty
    /// hashes.
    fn store(self, moment: &Moment, state: &mut KeyState) -> Result<(), CommandError> {
        if self.0.is_empty() {
            state.delete();
            return Ok(());
        }
        let stored = encode_fields(&self.0).ok_or(CommandError::HASH_TOO_LONG)?;
        crate::strings::prepare(moment, state);
        state.put_hash(&stored);
        Ok(())
    }
}

/// Encodes a hash with these fields as a stored value. Returns `None` if it exceeds the maximum value size.
pub fn value_of_hash(fields: &[(Bytes, Bytes)]) -> Option<Bytes> {
    encode_fields(fields).map(|fields| stored::encode_hash(&fields))
}

/// Decodes the fields of the hash in a stored value. Returns `None` if the value is not a hash.
pub fn hash_of(value: &Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    decode_fields(value.slice_ref(stored::fields_of(value)?))
}

/// The bytes of the encoded fields; `None` if they exceed the maximum value size.
fn encoded_length(fields: &[(Bytes, Bytes)]) -> Option<usize> {
    let length = fields.iter().map(|(name, value)| name.len() + value.len() + 2 * size_of::<u32>()).sum();
    (length <= VALUE_BYTES_MAX - stored::HEADER_BYTES).then_some(length)
}

fn encode_fields(fields: &[(Bytes, Bytes)]) -> Option<BytesMut> {
    let mut encoded = BytesMut::with_capacity(encoded_length(fields)?);
    for run in fields.iter().flat_map(|(name, value)| [name, value]) {
        encoded.put_u32_le(run.len() as u32);
        encoded.put_slice(run);
    }
    Some(encoded)
}

fn decode_fields(mut rest: Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        fields.push((take_run(&mut rest)?, take_run(&mut rest)?));
    }
    Some(fields)
}

fn take_run(rest: &mut Bytes) -> Option<Bytes> {
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let end = length.checked_add(size_of::<u32>()).filter(|end| *end <= rest.len())?;
    Some(rest.split_to(end).slice(size_of::<u32>()..))
}

fn append_value(value: Option<&Bytes>, reply: &mut Reply<'_>) {
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}
