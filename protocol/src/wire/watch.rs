//! The encoding of `CHANGES`, its reply, and the fields that the reply to `WATCH_GET` adds to an answer.

use bytes::Bytes;
use core::time::Duration;

use super::frame::append_frame;
use super::reply::Refusal;
use super::{ClientMessage, DecodeError, Decoded, Opcode, begin_frame};
use crate::encoding::{Field, Reader, fields};
use crate::limits::{KEYSPACE_NAME_BYTES_MAX, WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX, WATCH_POSITION_BYTES_MAX};
use crate::ring::ObjectKey;
use crate::watch::{ChangesQuery, ChangesReply, Notification, StateIdentity};

/// The first version of the client protocol that has watches.
pub const WATCH_SINCE_VERSION: u8 = 3;
/// The filter that names single keys. The fields after an unknown filter are not read, so that later versions can
/// define them.
const FILTER_KEYS: u8 = 1;

fields!(ChangesReply: epoch, is_moving, position, notifications);
fields!(Notification: key, digest);
fields!(StateIdentity: digest, live_digest, expired_until, expires_in);

impl ChangesQuery {
    /// Appends the frame: `u64 epoch | u32 wait | text keyspace | u32 length | position | u8 filter | u32 count | keys`.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        let frame = begin_frame(out, Opcode::KeyChanges, request_id);
        self.epoch.append(out);
        self.wait.append(out);
        let keyspace = self.keys.first().map_or(&[][..], ObjectKey::keyspace);
        out.push(keyspace.len() as u8);
        out.extend_from_slice(keyspace);
        self.position.append(out);
        FILTER_KEYS.append(out);
        (self.keys.len() as u32).append(out);
        for key in &self.keys {
            (key.key().len() as u32).append(out);
            out.extend_from_slice(key.key());
        }
        frame.finish(out);
    }
}

/// Decodes the body of `CHANGES`. Keys and position are copied, because the request may wait for seconds.
pub(super) fn decode_changes(body: Bytes) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(body);
    let (epoch, wait): (u64, Duration) = (reader.read("epoch")?, reader.read("wait")?);
    let keyspace_bytes: u8 = reader.read("keyspace")?;
    let keyspace = reader.bytes(keyspace_bytes.into(), "keyspace")?;
    let position = reader.run("position")?;
    if reader.read::<u8>("filter")? != FILTER_KEYS {
        return Ok(Decoded::Refused(Refusal::BadRequest));
    }
    let count = reader.length("number of keys")?;
    if !(1..=WATCH_KEYS_MAX).contains(&count) {
        return Ok(Decoded::Refused(Refusal::BadRequest));
    }
    let keys = reader.list(count, WATCH_KEYS_MAX, "keys", |reader| reader.run("key"))?;
    reader.finish()?;
    if !(1..=KEYSPACE_NAME_BYTES_MAX).contains(&keyspace.len()) {
        return Ok(Decoded::Refused(Refusal::UnknownKeyspace));
    }
    if WATCH_KEYS_BYTES_MAX < keys.iter().map(Bytes::len).sum() || WATCH_POSITION_BYTES_MAX < position.len() {
        return Ok(Decoded::Refused(Refusal::BadRequest));
    }
    let Some(keys) = keys.iter().map(|key| ObjectKey::new(&keyspace, key)).collect() else {
        return Ok(Decoded::Refused(Refusal::BadKey));
    };
    let position = Bytes::copy_from_slice(&position);
    Ok(Decoded::Message(ClientMessage::Changes(ChangesQuery { epoch, wait, position, keys })))
}

impl ChangesReply {
    /// Appends the frame that answers `CHANGES`.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        append_frame(Opcode::KeyChangesReply, request_id, self, out);
    }
}
