//! Encodes the small named values that a shard keeps across restarts.
//!
//! They have a file of their own, because an engine may not survive a power cut. Without them, repair would compare all
//! keys, and a standby would get all recent writes again.

use super::codec::Codec;
use bytes::Bytes;
use std::collections::BTreeMap;

const VERSION: u8 = 1;

/// Small values, by name, that a shard keeps across restarts, such as its repair progress. Losing them costs only work.
pub type NamedValues = BTreeMap<String, Bytes>;

pub(super) fn encode(values: &NamedValues, codec: &Codec) -> Vec<u8> {
    let mut plain = vec![VERSION];
    for part in values.iter().flat_map(|(name, value)| [name.as_bytes(), value]) {
        plain.extend((part.len() as u32).to_le_bytes());
        plain.extend(part);
    }
    codec.protect(&plain)
}

/// `None` if `stored` is damaged, or has another cluster key or version.
pub(super) fn decode(stored: &[u8], codec: &Codec) -> Option<NamedValues> {
    let plain = codec.verify(stored).ok()?;
    let mut rest = plain.strip_prefix(&[VERSION])?;
    let mut values = NamedValues::new();
    while !rest.is_empty() {
        let name = str::from_utf8(take_part(&mut rest)?).ok()?;
        values.insert(name.to_owned(), Bytes::copy_from_slice(take_part(&mut rest)?));
    }
    Some(values)
}

fn take_part<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(rest.split_off(..size_of::<u32>())?.try_into().ok()?);
    rest.split_off(..length as usize)
}
