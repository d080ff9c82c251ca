//! The decoded fields of a hash, in the order in which they were created.
//!
//! A hash is stored as one value: `u32 length | name | u32 length | value` for each field.

use ahash::AHashMap;
use bytes::{BufMut, Bytes, BytesMut};

use crate::error::CommandError;
use crate::expiry::Moment;
use crate::key_state::KeyState;
use crate::limits::VALUE_BYTES_MAX;
use crate::stored;

/// The number of look-ups that search the fields one by one. Building the index costs about as much.
const LOOKUPS_WITHOUT_INDEX: u32 = 8;

/// The names and values of a hash. They are slices of the stored value, not copies. Reading, setting and deleting a
/// field take amortised constant time.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    /// `None` for a deleted field. At least half of the slots are in use.
    slots: Vec<Option<(Bytes, Bytes)>>,
    count: usize,
    /// The size of the encoded fields.
    bytes: usize,
    lookups: u32,
    /// The slot of each name.
    index: Option<AHashMap<Bytes, usize>>,
}

impl Fields {
    /// Decodes the hash of a key. An absent key has no fields.
    pub(crate) fn of(state: &KeyState) -> Result<Fields, CommandError> {
        Fields::decode(state.hash()?.unwrap_or_default()).ok_or(CommandError::WRONG_TYPE)
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        self.slots.iter().flatten()
    }

    pub(crate) fn get(&mut self, name: &[u8]) -> Option<&Bytes> {
        let slot = self.find(name)?;
        self.slots[slot].as_ref().map(|(_, value)| value)
    }

    pub(crate) fn set(&mut self, name: &Bytes, value: Bytes) {
        if let Some((_, known)) = self.find(name).and_then(|slot| self.slots[slot].as_mut()) {
            self.bytes = self.bytes - known.len() + value.len();
            *known = value;
            return;
        }
        if let Some(index) = &mut self.index {
            index.insert(name.clone(), self.slots.len());
        }
        self.count += 1;
        self.bytes += encoded_length(name, &value);
        self.slots.push(Some((name.clone(), value)));
    }

    pub(crate) fn delete(&mut self, name: &[u8]) {
        let Some((name, value)) = self.find(name).and_then(|slot| self.slots[slot].take()) else { return };
        if let Some(index) = &mut self.index {
            index.remove(&name);
        }
        self.count -= 1;
        self.bytes -= encoded_length(&name, &value);
        if 2 * self.count < self.slots.len() {
            self.slots.retain(Option::is_some);
            self.index = None;
        }
    }

    /// Fails if the fields exceed the maximum value size.
    pub(crate) fn check_size(&self) -> Result<(), CommandError> {
        if fits(self.bytes) { Ok(()) } else { Err(CommandError::HASH_TOO_LONG) }
    }

    /// Writes the fields as the key's value. Deletes the key if no field is left, because Redis has no empty hashes.
    pub(crate) fn store(&self, moment: &Moment, state: &mut KeyState) {
        if self.count == 0 {
            return state.delete();
        }
        crate::strings::prepare(moment, state);
        state.put_hash(&encode(self.iter(), self.bytes));
    }

    fn find(&mut self, name: &[u8]) -> Option<usize> {
        let names = self.slots.iter().enumerate();
        let mut names = names.filter_map(|(slot, field)| field.as_ref().map(|(name, _)| (name, slot)));
        if self.lookups < LOOKUPS_WITHOUT_INDEX {
            self.lookups += 1;
            return names.find(|(known, _)| *known == name).map(|(_, slot)| slot);
        }
        let index = self.index.get_or_insert_with(|| names.map(|(name, slot)| (name.clone(), slot)).collect());
        index.get(name).copied()
    }

    fn decode(mut rest: Bytes) -> Option<Fields> {
        let mut fields = Fields { bytes: rest.len(), ..Fields::default() };
        while !rest.is_empty() {
            fields.slots.push(Some((take_run(&mut rest)?, take_run(&mut rest)?)));
            fields.count += 1;
        }
        Some(fields)
    }
}

/// Encodes a hash with these fields as a stored value. Returns `None` if it exceeds the maximum value size.
pub fn value_of_hash(fields: &[(Bytes, Bytes)]) -> Option<Bytes> {
    fitting_length(fields).map(|bytes| stored::encode_hash(&encode(fields.iter(), bytes)))
}

/// Decodes the fields of the hash in a stored value. Returns `None` if the value is not a hash.
pub fn hash_of(value: &Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    let fields = Fields::decode(value.slice_ref(stored::fields_of(value)?))?;
    Some(fields.slots.into_iter().flatten().collect())
}

/// The bytes of the encoded fields; `None` if they exceed the maximum value size.
pub(crate) fn fitting_length(fields: &[(Bytes, Bytes)]) -> Option<usize> {
    let bytes = fields.iter().map(|(name, value)| encoded_length(name, value)).sum();
    fits(bytes).then_some(bytes)
}

fn fits(bytes: usize) -> bool {
    bytes <= VALUE_BYTES_MAX - stored::HEADER_BYTES
}

fn encoded_length(name: &[u8], value: &[u8]) -> usize {
    name.len() + value.len() + 2 * size_of::<u32>()
}

fn encode<'a>(fields: impl Iterator<Item = &'a (Bytes, Bytes)>, bytes: usize) -> BytesMut {
    let mut encoded = BytesMut::with_capacity(bytes);
    for run in fields.flat_map(|(name, value)| [name, value]) {
        encoded.put_u32_le(run.len() as u32);
        encoded.put_slice(run);
    }
    debug_assert_eq!(encoded.len(), bytes);
    encoded
}

fn take_run(rest: &mut Bytes) -> Option<Bytes> {
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let end = length.checked_add(size_of::<u32>()).filter(|end| *end <= rest.len())?;
    Some(rest.split_to(end).slice(size_of::<u32>()..))
}
