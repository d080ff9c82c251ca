//! Reads the values of Redis keys in pipelines, and encodes them the way rondo's Redis port does.
//!
//! Each value's size is checked before it is fetched, so that an oversized value uses no memory. Each value is read
//! with a single command, so it is never stored partially. If the server refuses a command for a key, the key is
//! rejected: a refusal says nothing about the answer.

use bytes::Bytes;
use redis::{Value, cmd, pipe};
use rondo_common::exit::Failure;
use rondo_protocol::limits::VALUE_BYTES_MAX;
use rondo_redis::{encode_string, value_of_hash};

use super::chunks::{Origin, Reject, Sink};
use crate::limits::{REDIS_HASH_SCANS_AT_ONCE, REDIS_SCAN_COUNT, TRANSFER_CHUNK_BYTES};
use crate::transfer::redis_server::{RedisServer, is_unknown_command};
use crate::transfer::{ExpiringValue, Record, now_millis};

/// The bytes that an encoded hash needs for each field, in addition to the field's name and value.
const FIELD_OVERHEAD_BYTES: usize = 8;
/// The number of fields that the first `HSCAN` of a hash asks for, before their size is known.
const FIRST_SCAN_FIELDS: usize = 10;

/// A key, with the size of its value or the reason why it cannot be imported.
struct Candidate {
    key: Bytes,
    is_hash: bool,
    bytes: Result<usize, String>,
}

/// The state of the scan that measures one hash.
struct HashScan<'a> {
    hash: &'a mut Candidate,
    cursor: u64,
    fields: usize,
}

/// A fetched value.
enum Content {
    String(Bytes),
    Hash(Vec<(Bytes, Bytes)>),
    /// The key has expired or been deleted since the `SCAN`.
    Gone,
}

pub(super) struct ValueReader<'a> {
    server: &'a mut RedisServer,
    /// False once the server has answered that it does not know the command for the TTLs of hash fields.
    may_have_field_ttls: bool,
}

impl ValueReader<'_> {
    pub(super) fn new(server: &mut RedisServer) -> ValueReader<'_> {
        ValueReader { server, may_have_field_ttls: true }
    }

    /// Reads one page of keys from the `SCAN` cursor `cursor`, and passes them to `sink`. Returns the next cursor.
    pub(super) fn read_page(&mut self, cursor: u64, sink: &mut Sink) -> Result<u64, Failure> {
        let ((next, keys),): ((u64, Vec<Bytes>),) =
            self.server.query(pipe().cmd("SCAN").arg(cursor).arg("COUNT").arg(REDIS_SCAN_COUNT))?;
        let mut candidates = self.classify(keys)?;
        self.measure_hashes(&mut candidates)?;
        let (mut group, mut group_bytes) = (Vec::new(), 0);
        for Candidate { key, is_hash, bytes } in candidates {
            match bytes.and_then(|bytes| if bytes <= VALUE_BYTES_MAX { Ok(bytes) } else { Err(too_large()) }) {
                Ok(bytes) => {
                    group.push((key, is_hash));
                    group_bytes += bytes;
                }
                Err(reason) => sink.push(Origin::Key(key), Err(Reject::new(reason, &[])))?,
            }
            if TRANSFER_CHUNK_BYTES <= group_bytes {
                self.fetch(core::mem::take(&mut group), sink)?;
                group_bytes = 0;
            }
        }
        self.fetch(group, sink).map(|()| next)
    }

    fn classify(&mut self, keys: Vec<Bytes>) -> Result<Vec<Candidate>, Failure> {
        let mut questions = pipe();
        for key in &keys {
            questions.cmd("TYPE").arg(&key[..]).cmd("STRLEN").arg(&key[..]);
        }
        let replies = self.server.replies(&questions)?.collect::<Result<Vec<_>, _>>()?;
        let candidate = |(key, replies): (Bytes, &[Value])| {
            let (is_hash, bytes) = match replies {
                [Value::SimpleString(kind), Value::Int(bytes)] if kind == "string" => (false, Ok(*bytes as usize)),
                [Value::SimpleString(kind), _] if kind == "hash" => (true, Ok(0)),
                // `fetch` counts the key as expired.
                [Value::SimpleString(kind), _] if kind == "none" => (false, Ok(0)),
                [Value::SimpleString(kind), _] if kind != "string" => {
                    (false, Err(format!("the Redis key holds a {kind}; rondo stores only strings and hashes")))
                }
                _ => (false, Err(first_error(replies))),
            };
            Candidate { key, is_hash, bytes }
        };
        Ok(keys.into_iter().zip(replies.chunks(2)).map(candidate).collect())
    }

    /// Sums the encoded size of each hash. A scan stops as soon as its hash exceeds the limit for a value.
    fn measure_hashes(&mut self, candidates: &mut [Candidate]) -> Result<(), Failure> {
        let hashes = candidates.iter_mut().filter(|candidate| candidate.is_hash);
        let mut scans: Vec<HashScan<'_>> = hashes.map(|hash| HashScan { hash, cursor: 0, fields: 0 }).collect();
        while !scans.is_empty() {
            let round = scans.split_off(scans.len().saturating_sub(REDIS_HASH_SCANS_AT_ONCE));
            let mut questions = pipe();
            for scan in &round {
                questions.cmd("HSCAN").arg(&scan.hash.key[..]).arg(scan.cursor).arg("COUNT").arg(scan.next_count());
            }
            for (mut scan, reply) in round.into_iter().zip(self.server.replies(&questions)?) {
                if scan.advance(&reply?) {
                    scans.push(scan);
                }
            }
        }
        Ok(())
    }

    fn fetch(&mut self, group: Vec<(Bytes, bool)>, sink: &mut Sink) -> Result<(), Failure> {
        let mut questions = pipe();
        for (key, is_hash) in &group {
            questions.cmd(if *is_hash { "HGETALL" } else { "GET" }).arg(&key[..]).cmd("PTTL").arg(&key[..]);
        }
        let now = now_millis();
        let replies = self.server.replies(&questions)?.collect::<Result<Vec<_>, _>>()?;
        let fetched = group.into_iter().zip(replies.chunks(2)).map(|((key, _), replies)| {
            let ttl = if let [_, Value::Int(ttl)] = replies { u64::try_from(*ttl).ok() } else { None };
            (key, content_of(replies), ttl.map(|ttl| now + ttl))
        });
        let mut fetched: Vec<_> = fetched.collect();
        self.reject_expiring_fields(fetched.iter_mut().map(|(key, content, _)| (&*key, content)))?;
        for (key, content, expires_at) in fetched {
            let value = content.and_then(|content| match content {
                Content::String(text) => Ok(ExpiringValue { bytes: encode_string(text), expires_at }),
                Content::Hash(fields) => {
                    Ok(ExpiringValue { bytes: value_of_hash(&fields).ok_or_else(too_large)?, expires_at })
                }
                Content::Gone => Ok(ExpiringValue { bytes: Bytes::new(), expires_at: Some(0) }),
            });
            let record = value.map(|value| Record { key: key.clone(), values: vec![value] });
            sink.push(Origin::Key(key), record.map_err(|reason| Reject::new(reason, &[])))?;
        }
        Ok(())
    }

    /// Rejects each hash unless the server confirms that none of its fields expires.
    fn reject_expiring_fields<'a>(
        &mut self,
        fetched: impl Iterator<Item = (&'a Bytes, &'a mut Result<Content, String>)>,
    ) -> Result<(), Failure> {
        let (mut questions, mut hashes) = (pipe(), Vec::new());
        for (key, content) in fetched.filter(|_| self.may_have_field_ttls) {
            let Ok(Content::Hash(fields)) = content else { continue };
            let names: Vec<&[u8]> = fields.iter().map(|(name, _)| &name[..]).collect();
            questions.add_command(cmd("HPTTL").arg(&key[..]).arg("FIELDS").arg(names.len()).arg(names).clone());
            hashes.push(content);
        }
        for (content, reply) in hashes.into_iter().zip(self.server.replies(&questions)?) {
            // The TTL of a field is -1 if it has none, and -2 if the field does not exist.
            match reply? {
                reply if is_unknown_command(&reply) => self.may_have_field_ttls = false,
                Value::Array(ttls) if ttls.iter().all(|ttl| *ttl == Value::Int(-2)) => *content = Ok(Content::Gone),
                Value::Array(ttls) if ttls.iter().all(|ttl| *ttl == Value::Int(-1)) => {}
                Value::Array(_) => {
                    *content = Err("the hash has fields with a TTL, or is being changed; rondo supports TTLs only on \
                        whole keys"
                        .to_owned());
                }
                reply => *content = Err(format!("cannot tell whether fields expire: {}", first_error(&[reply]))),
            }
        }
        Ok(())
    }
}

impl HashScan<'_> {
    /// The number of fields to ask for next: at their mean size so far, a quarter of the limit for a value.
    fn next_count(&self) -> usize {
        let mean_bytes = self.hash.bytes.as_ref().ok().and_then(|bytes| bytes.checked_div(self.fields));
        mean_bytes.map_or(FIRST_SCAN_FIELDS, |mean| (VALUE_BYTES_MAX / 4 / mean).clamp(1, REDIS_SCAN_COUNT))
    }

    /// Counts the fields of a reply. Returns true if the scan must continue.
    fn advance(&mut self, reply: &Value) -> bool {
        let page = redis::from_redis_value_ref::<(u64, Vec<(Bytes, Bytes)>)>(reply);
        let (Ok((cursor, fields)), Ok(bytes)) = (page, &mut self.hash.bytes) else {
            self.hash.bytes = Err(first_error(core::slice::from_ref(reply)));
            return false;
        };
        *bytes += fields.iter().map(|(name, value)| name.len() + value.len() + FIELD_OVERHEAD_BYTES).sum::<usize>();
        (self.cursor, self.fields) = (cursor, self.fields + fields.len());
        cursor != 0 && *bytes <= VALUE_BYTES_MAX
    }
}

/// Interprets the replies to `GET` or `HGETALL`, and `PTTL`.
fn content_of(replies: &[Value]) -> Result<Content, String> {
    match replies {
        [Value::Nil, _] | [_, Value::Int(-2)] => Ok(Content::Gone),
        [Value::BulkString(text), Value::Int(_)] => Ok(Content::String(Bytes::copy_from_slice(text))),
        [hash @ (Value::Array(_) | Value::Map(_)), Value::Int(_)] => {
            let fields: Vec<(Bytes, Bytes)> = redis::from_redis_value_ref(hash).map_err(|_| first_error(&[]))?;
            Ok(if fields.is_empty() { Content::Gone } else { Content::Hash(fields) })
        }
        _ => Err(first_error(replies)),
    }
}

fn too_large() -> String {
    format!("the value has more than {VALUE_BYTES_MAX} bytes, the limit for a value")
}

pub(super) fn first_error(replies: &[Value]) -> String {
    let error = replies.iter().find_map(|reply| if let Value::ServerError(error) = reply { Some(error) } else { None });
    error.map_or_else(
        || "the Redis server's reply has an unexpected form".to_owned(),
        |error| format!("the server replied: {error}"),
    )
}
