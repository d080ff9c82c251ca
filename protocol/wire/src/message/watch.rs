//! The wire encoding of key watches: the `CHANGES` request, its reply, and the extra fields in the reply to
//! `WATCH_GET`.

use bytes::Bytes;
use core::time::Duration;

use super::frame::append_frame;
use super::reply::Refusal;
use super::{ClientMessage, DecodeError, Decoded, Opcode, begin_frame};
use crate::encoding::{Field, Reader, fields};
use crate::limits::{
    KEY_BYTES_MAX, KEYSPACE_NAME_BYTES_MAX, WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX, WATCH_POSITION_BYTES_MAX,
};
use crate::ring::ObjectKey;
use crate::watch::feed::{FeedFilter, FeedSelection};
use crate::watch::{ChangesFilter, ChangesQuery, ChangesReply, Notification, StateIdentity};

/// The first version of the client protocol that has watches.
pub const WATCH_SINCE_VERSION: u8 = 3;
/// The wire code for a `CHANGES` request that watches individual keys. If the decoder meets an unknown code, it ignores
/// the rest of the request, so that later versions can add kinds of filters.
const FILTER_KEYS: u8 = 1;
const FILTER_FEED: u8 = 2;

fields!(ChangesReply: epoch, is_moving, position, notifications, feed);
fields!(Notification: key, digest);
fields!(StateIdentity: digest, live_digest, expired_until, expires_in);

impl ChangesQuery {
    /// Appends this query to `out` as a `CHANGES` frame. The body's fields are, in order: `u64 epoch | u32 wait | u32
    /// length | position | u8 kind | filter`.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        let frame = begin_frame(out, Opcode::KeyChanges, request_id);
        self.epoch.append(out);
        self.wait.append(out);
        self.position.append(out);
        match &self.filter {
            ChangesFilter::Keys(keys) => {
                FILTER_KEYS.append(out);
                let append_run = |run: &[u8], out: &mut Vec<u8>| {
                    (run.len() as u32).append(out);
                    out.extend_from_slice(run);
                };
                append_run(keys.first().map_or(&[][..], ObjectKey::keyspace), out);
                (keys.len() as u32).append(out);
                keys.iter().for_each(|key| append_run(key.key(), out));
            }
            ChangesFilter::Feed(filter) => {
                FILTER_FEED.append(out);
                filter.append(out);
            }
        }
        frame.finish(out);
    }
}

/// Decodes the body of `CHANGES`. All fields are copied, because the request may wait for seconds.
pub(super) fn decode_changes(body: Bytes) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(body);
    let (epoch, wait): (u64, Duration) = (reader.read("epoch")?, reader.read("wait")?);
    let position = reader.run("position")?;
    let filter = match reader.read("filter")? {
        FILTER_KEYS => read_keys(reader)?,
        FILTER_FEED => read_feed(reader)?,
        _ => Err(Refusal::BadRequest),
    };
    Ok(match filter {
        Ok(_) if WATCH_POSITION_BYTES_MAX < position.len() => Decoded::Refused(Refusal::BadRequest),
        Ok(filter) => {
            let position = Bytes::copy_from_slice(&position);
            Decoded::Message(ClientMessage::Changes(ChangesQuery { epoch, wait, position, filter }))
        }
        Err(refusal) => Decoded::Refused(refusal),
    })
}

fn read_feed(mut reader: Reader) -> Result<Result<ChangesFilter, Refusal>, DecodeError> {
    let mut filter: Box<FeedFilter> = reader.read("feed")?;
    reader.finish()?;
    let FeedSelection { keyspace, prefix, tokens } = &mut filter.selection;
    if !(1..=KEYSPACE_NAME_BYTES_MAX).contains(&keyspace.len()) {
        return Ok(Err(Refusal::UnknownKeyspace));
    }
    if KEY_BYTES_MAX < prefix.len() || tokens.last < tokens.first {
        return Ok(Err(Refusal::BadRequest));
    }
    (*keyspace, *prefix) = (Bytes::copy_from_slice(keyspace), Bytes::copy_from_slice(prefix));
    Ok(Ok(ChangesFilter::Feed(filter)))
}

fn read_keys(mut reader: Reader) -> Result<Result<ChangesFilter, Refusal>, DecodeError> {
    let keyspace = reader.run("keyspace")?;
    let count = reader.length("number of keys")?;
    if !(1..=WATCH_KEYS_MAX).contains(&count) {
        return Ok(Err(Refusal::BadRequest));
    }
    let keys = reader.list(count, WATCH_KEYS_MAX, "keys", |reader| reader.run("key"))?;
    reader.finish()?;
    if !(1..=KEYSPACE_NAME_BYTES_MAX).contains(&keyspace.len()) {
        return Ok(Err(Refusal::UnknownKeyspace));
    }
    if WATCH_KEYS_BYTES_MAX < keys.iter().map(Bytes::len).sum() {
        return Ok(Err(Refusal::BadRequest));
    }
    let keys: Option<Vec<ObjectKey>> = keys.iter().map(|key| ObjectKey::new(&keyspace, key)).collect();
    Ok(keys.map(ChangesFilter::Keys).ok_or(Refusal::BadKey))
}

impl ChangesReply {
    /// Appends the frame that answers `CHANGES`.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        append_frame(Opcode::KeyChangesReply, request_id, self, out);
    }
}
