//! `GET /keys` and `GET /values`: list the keys of a keyspace by prefix, and return the values of a key with their
//! expiry times.
//!
//! Both read through a client that is logged in as the caller, so they see the same data as that user's applications.

use axum::http::StatusCode;
use bytes::BytesMut;
use rondo_client::{Client, Error, Get, KeysWanted, Options, Refusal as NodeRefusal};
use rondo_common::admin_api::keys::{KeyListing, KeyValues, ListedKey, ListedValue, value_digest};
use rondo_common::text::{text_or_base64, unix_millis_of};
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::Holding;
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::peer::FetchAnswer;

use super::Query;
use crate::admin::refusals::{Refusal, refusal};
use crate::limits::{PAGE_KEYS, PAGE_VALUE_BYTES_MAX};

/// Returns one page of keys, with the cursor of the next page.
pub(crate) async fn list_keys(client: &Client, query: &Query) -> Result<KeyListing, Refusal> {
    let wanted = KeysWanted::new().prefix(&query.prefix).cursor(query.cursor).count(PAGE_KEYS);
    let options = Options::new().keyspace(&query.keyspace);
    let page = client.keys(&wanted, &options).await.map_err(refusal_of)?;

    let mut keys = Vec::new();
    for key in &page.keys {
        let (key, key_base64) = text_or_base64(key);
        keys.push(ListedKey { key, key_base64 });
    }
    Ok(KeyListing { keys, cursor: page.next.map(|next| next.to_string()) })
}

/// Reads the key of `query`, as an application does.
pub(crate) async fn get_values(client: &Client, query: &Query) -> Result<Get, Refusal> {
    let options = Options::new().keyspace(&query.keyspace);
    client.get(&query.key, &options).await.map_err(refusal_of)
}

/// Describes each value in `found`: its first bytes, size, digest and expiry time.
///
/// A get returns only the earliest expiry time of all values. The time of each value therefore comes from `holdings`,
/// the objects of the replicas. A value that is missing there gets the earliest time.
pub(crate) fn key_values(key: &[u8], found: &Get, holdings: &[Holding]) -> KeyValues {
    let stored = merge_objects(holdings);
    let mut siblings = stored.as_ref().map(siblings_by_expiry).unwrap_or_default();

    let mut values = Vec::new();
    for value in &found.values {
        // Siblings may have equal bytes, so each one is matched only once. The one that expires last is matched first.
        let expires_at = match siblings.iter().rposition(|sibling| sibling.value() == Some(value)) {
            Some(index) => siblings.remove(index).expires_at().map(Hlc::millis),
            None => found.expires_at.map(unix_millis_of),
        };
        let shown = truncate(value, PAGE_VALUE_BYTES_MAX / found.values.len());
        let (text, value_base64) = text_or_base64(shown);
        let digest = value_digest(value);
        values.push(ListedValue { value: text, value_base64, bytes: value.len(), digest, expires_at });
    }

    let (key, key_base64) = text_or_base64(key);
    KeyValues { key, key_base64, values }
}

/// Merges the objects that the replicas have sent, and keeps all siblings. Returns `None` if no replica has sent one.
fn merge_objects(holdings: &[Holding]) -> Option<EncodedObject> {
    let mut merged: Option<EncodedObject> = None;
    for holding in holdings {
        let Some(FetchAnswer::Object(object) | FetchAnswer::Checked(object)) = &holding.answer else { continue };
        merged = Some(match merged {
            Some(merged) => merged.merge(object, ConflictPolicy::Siblings, &mut BytesMut::new()),
            None => object.clone(),
        });
    }
    merged
}

/// The siblings of `object` in the order in which they expire. Those without an expiry time come last.
fn siblings_by_expiry(object: &EncodedObject) -> Vec<SiblingKind<'_>> {
    let mut siblings: Vec<_> = object.siblings().map(|sibling| sibling.kind).collect();
    siblings.sort_by_key(|sibling| sibling.expires_at().map_or(u64::MAX, Hlc::millis));
    siblings
}

/// Returns at most the first `bytes_max` bytes of `value`. UTF-8 text is cut at a character boundary.
fn truncate(value: &[u8], bytes_max: usize) -> &[u8] {
    let end = match str::from_utf8(value) {
        Ok(text) => text.floor_char_boundary(bytes_max),
        Err(_) => bytes_max.min(value.len()),
    };
    &value[..end]
}

/// Chooses the HTTP status for an error of the client.
fn refusal_of(error: Error) -> Refusal {
    match error {
        Error::BadInput(_) => refusal(StatusCode::BAD_REQUEST, error),
        Error::Refused { refusal: NodeRefusal::UnknownKeyspace, .. } => refusal(StatusCode::NOT_FOUND, error),
        _ => refusal(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_is_cut_stays_text() {
        assert_eq!(truncate("aü".as_bytes(), 2), b"a");
        assert_eq!(truncate(b"\xffab", 2), b"\xffa");
        assert_eq!(truncate(b"a", 2), b"a");
    }
}
