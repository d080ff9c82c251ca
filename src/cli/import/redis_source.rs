//! Reads the strings and hashes of a Redis or Valkey database, and encodes them the way rondo's Redis port does.
//!
//! Each value's size is checked before it is fetched, so that an oversized value uses no memory. Each value is read
//! with a single command, so it is never stored partially. The copy is not a snapshot of the database.

use bytes::Bytes;
use redis::{Value, pipe};
use rondo_protocol::limits::VALUE_BYTES_MAX;
use rondo_redis::{encode_string, value_of_hash};

use super::chunks::{Origin, Reject, Sink};
use crate::cli::Failure;
use crate::cli::redis_server::RedisServer;
use crate::cli::transfer::{ExpiringValue, Record, now_millis};
use crate::limits::{REDIS_SCAN_COUNT, TRANSFER_CHUNK_BYTES};

/// The bytes that an encoded hash needs for each field, in addition to the field's name and value.
const FIELD_OVERHEAD_BYTES: usize = 8;

/// A key to fetch, whose value is within the size limit.
struct Wanted {
    key: Bytes,
    is_hash: bool,
}

/// Scans the Redis database from the `SCAN` cursor `start`, and passes every key to `sink`. Returns notes to print in
/// the import's final summary.
pub(super) fn read(mut server: RedisServer, start: u64, sink: &mut Sink) -> Result<Vec<String>, Failure> {
    let (notes, has_field_ttls) = survey(&mut server);
    let mut cursor = start;
    loop {
        sink.set_cursor(cursor);
        let ((next, keys),): ((u64, Vec<Bytes>),) =
            server.query(pipe().cmd("SCAN").arg(cursor).arg("COUNT").arg(REDIS_SCAN_COUNT))?;
        read_keys(&mut server, keys, has_field_ttls, sink)?;
        if next == 0 {
            return sink.flush().map(|()| notes);
        }
        cursor = next;
    }
}

/// Inspects the Redis server before an import. Returns warnings about keys that the import will miss, and whether the
/// server supports TTLs on hash fields.
fn survey(server: &mut RedisServer) -> (Vec<String>, bool) {
    // Hosted servers and restricted users may refuse these commands.
    let (info,): (String,) = server.query(pipe().cmd("INFO")).unwrap_or_default();
    let own = format!("db{}", server.database);
    let databases = info.lines().filter_map(|line| Some(line.split_once(":keys=")?.0)).filter(|name| *name != own);
    let databases = databases.collect::<Vec<_>>().join(", ");
    let notes = [
        (!databases.is_empty()).then(|| {
            format!(
                "the Redis server also has keys in {databases}; to import one of these databases, put its number in \
                 the URL"
            )
        }),
        info.contains("cluster_enabled:1")
            .then(|| "the source is one node of a Redis cluster; import from each primary to get all keys".to_owned()),
    ];
    let known = server.query::<(Vec<Value>,)>(pipe().cmd("COMMAND").arg("INFO").arg("HPTTL"));
    let has_field_ttls = known.is_ok_and(|(commands,)| matches!(commands.first(), Some(Value::Array(_))));
    (notes.into_iter().flatten().collect(), has_field_ttls)
}

fn read_keys(server: &mut RedisServer, keys: Vec<Bytes>, has_field_ttls: bool, sink: &mut Sink) -> Result<(), Failure> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut questions = pipe();
    for key in &keys {
        questions.cmd("TYPE").arg(&key[..]).cmd("STRLEN").arg(&key[..]).cmd("HLEN").arg(&key[..]);
    }
    let replies: Vec<Value> = server.query(questions.ignore_errors())?;
    let (mut group, mut bytes) = (Vec::new(), 0);
    for (key, replies) in keys.into_iter().zip(replies.chunks(3)) {
        let size = match replies {
            [Value::SimpleString(kind), Value::Int(bytes), _] if kind == "string" => Ok((false, *bytes as usize)),
            [Value::SimpleString(kind), _, Value::Int(_)] if kind == "hash" => Ok((true, hash_bytes(server, &key)?)),
            // The key has expired or been deleted since the `SCAN`. Treat it as an empty string here; `fetch` then
            // counts it as expired.
            [Value::SimpleString(kind), ..] if kind == "none" => Ok((false, 0)),
            [Value::SimpleString(kind), ..] if kind != "string" && kind != "hash" => {
                Err(format!("the Redis key holds a {kind}; rondo stores only strings and hashes"))
            }
            _ => Err(first_error(replies)),
        };
        match size
            .and_then(|(is_hash, size)| if size <= VALUE_BYTES_MAX { Ok((is_hash, size)) } else { Err(too_large()) })
        {
            Ok((is_hash, size)) => {
                group.push(Wanted { key, is_hash });
                bytes += size;
            }
            Err(reason) => sink.push(Origin::Key(key), Err(Reject::new(reason, &[])))?,
        }
        if TRANSFER_CHUNK_BYTES <= bytes {
            fetch(server, core::mem::take(&mut group), has_field_ttls, sink)?;
            bytes = 0;
        }
    }
    fetch(server, group, has_field_ttls, sink)
}

/// Returns the encoded size of a hash in bytes. Stops scanning as soon as the size exceeds the limit for a value.
fn hash_bytes(server: &mut RedisServer, key: &[u8]) -> Result<usize, Failure> {
    let (mut cursor, mut bytes) = (0, 0);
    loop {
        let mut scan = pipe();
        scan.cmd("HSCAN").arg(key).arg(cursor).ignore_errors();
        let (reply,): (Value,) = server.query(&scan)?;
        // If the key's type has changed in the meantime, `fetch` reports the error.
        let (next, fields): (u64, Vec<(Bytes, Bytes)>) = redis::from_redis_value(reply).unwrap_or_default();
        bytes += fields.iter().map(|(name, value)| name.len() + value.len() + FIELD_OVERHEAD_BYTES).sum::<usize>();
        if next == 0 || VALUE_BYTES_MAX < bytes {
            return Ok(bytes);
        }
        cursor = next;
    }
}

fn fetch(server: &mut RedisServer, group: Vec<Wanted>, has_field_ttls: bool, sink: &mut Sink) -> Result<(), Failure> {
    if group.is_empty() {
        return Ok(());
    }
    let mut questions = pipe();
    for Wanted { key, is_hash } in &group {
        questions.cmd(if *is_hash { "HGETALL" } else { "GET" }).arg(&key[..]).cmd("PTTL").arg(&key[..]);
    }
    let now = now_millis();
    let replies: Vec<Value> = server.query(questions.ignore_errors())?;
    for (Wanted { key, .. }, replies) in group.into_iter().zip(replies.chunks(2)) {
        let value = match replies {
            [Value::Nil, _] | [_, Value::Int(-2)] => Ok((Bytes::new(), Some(0))),
            [Value::Array(fields), _] if fields.is_empty() => Ok((Bytes::new(), Some(0))),
            [value @ (Value::BulkString(_) | Value::Array(_) | Value::Map(_)), Value::Int(ttl)] => {
                let expires_at = u64::try_from(*ttl).ok().map(|ttl| now + ttl);
                encode(server, &key, value, has_field_ttls)?.map(|bytes| (bytes, expires_at))
            }
            _ => Err(first_error(replies)),
        };
        let record = value
            .map(|(bytes, expires_at)| Record { key: key.clone(), values: vec![ExpiringValue { bytes, expires_at }] });
        sink.push(Origin::Key(key), record.map_err(|reason| Reject::new(reason, &[])))?;
    }
    Ok(())
}

/// Encodes a Redis string or hash as the value that rondo stores, or returns the reason why it cannot be stored.
fn encode(
    server: &mut RedisServer,
    key: &[u8],
    value: &Value,
    has_field_ttls: bool,
) -> Result<Result<Bytes, String>, Failure> {
    if let Value::BulkString(text) = value {
        return Ok(Ok(encode_string(Bytes::copy_from_slice(text))));
    }
    let Ok(fields) = redis::from_redis_value_ref::<Vec<(Bytes, Bytes)>>(value) else {
        return Ok(Err(first_error(&[])));
    };
    if has_field_ttls {
        let names: Vec<&[u8]> = fields.iter().map(|(name, _)| &name[..]).collect();
        let (ttls,): (Vec<i64>,) =
            server.query(pipe().cmd("HPTTL").arg(key).arg("FIELDS").arg(names.len()).arg(names))?;
        if ttls.iter().any(|ttl| 0 <= *ttl) {
            return Ok(Err("the hash has fields with a TTL; rondo supports TTLs only on whole keys".to_owned()));
        }
    }
    Ok(value_of_hash(&fields).ok_or_else(too_large))
}

fn too_large() -> String {
    format!("the value has more than {VALUE_BYTES_MAX} bytes, the limit for a value")
}

fn first_error(replies: &[Value]) -> String {
    let error = replies.iter().find_map(|reply| if let Value::ServerError(error) = reply { Some(error) } else { None });
    error.map_or_else(
        || "the Redis server's reply has an unexpected form".to_owned(),
        |error| format!("the server replied: {error}"),
    )
}
