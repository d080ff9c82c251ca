//! `GET /keys` and `GET /values`: list the keys of a keyspace by prefix, and return the values of a key with their
//! expiry times.
//!
//! Both read through a client that is logged in as the caller, so they see the same data as that user's applications.

use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use rondo_client::{Client, Error, Get, KeysWanted, Options, Refusal as Reason};
use rondo_common::admin_api::keys::{KeyListing, KeyValues, ListedKey, ListedValue, value_digest};
use rondo_common::text::{text_or_base64, unix_millis_of};
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::Holding;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::peer::FetchAnswer;

use super::Query;
use crate::admin::refusals::{Refusal, refusal};
use crate::limits::{PAGE_KEYS, PAGE_VALUE_BYTES_MAX};

/// Returns one page of keys, with the cursor of the next page.
pub(crate) async fn list_keys(client: &Client, query: &Query) -> Result<KeyListing, Refusal> {
    let wanted = KeysWanted::new().prefix(&query.prefix).cursor(query.cursor).count(PAGE_KEYS);
    let page = client.keys(&wanted, &Options::new().keyspace(&query.keyspace)).await.map_err(refusal_of)?;
    let keys = page.keys.iter().map(|key| text_or_base64(key)).map(|(key, key_base64)| ListedKey { key, key_base64 });
    Ok(KeyListing { keys: keys.collect(), cursor: page.next.map(|next| next.to_string()) })
}

pub(crate) async fn get_values(client: &Client, query: &Query) -> Result<Get, Refusal> {
    client.get(&query.key, &Options::new().keyspace(&query.keyspace)).await.map_err(refusal_of)
}

/// Describes a key's values: the first bytes of each value, with its size and expiry time. `found` is the result of an
/// ordinary read, which has only the earliest expiry time. The individual times come from the replicas' responses in
/// `holdings`.
pub(crate) fn key_values(key: &[u8], found: &Get, holdings: &[Holding]) -> KeyValues {
    let objects = holdings.iter().filter_map(|holding| match &holding.answer {
        Some(FetchAnswer::Object(object) | FetchAnswer::Checked(object)) => Some(object),
        Some(FetchAnswer::Nothing | FetchAnswer::Digest(_) | FetchAnswer::Refused(_) | FetchAnswer::Covered) | None => {
            None
        }
    });
    let merged = objects.cloned().reduce(|all, next| all.merge(&next, ConflictPolicy::Siblings, &mut BytesMut::new()));
    let mut siblings: Vec<_> = merged.iter().flat_map(|object| object.siblings()).map(|it| it.kind).collect();
    siblings.sort_by_key(|kind| kind.expires_at().map_or(u64::MAX, Hlc::millis));
    let listed = |value: &Bytes| {
        // Siblings may have equal bytes, so each one is used once.
        let equal = siblings.iter().rposition(|kind| kind.value() == Some(value));
        let own = equal.map(|index| siblings.remove(index).expires_at().map(Hlc::millis));
        let expires_at = own.unwrap_or(found.expires_at.map(unix_millis_of));
        let (text, value_base64) = text_or_base64(beginning(value, PAGE_VALUE_BYTES_MAX / found.values.len()));
        ListedValue { value: text, value_base64, bytes: value.len(), digest: value_digest(value), expires_at }
    };
    let (key, key_base64) = text_or_base64(key);
    KeyValues { key, key_base64, values: found.values.iter().map(listed).collect() }
}

/// Returns a prefix of a value, at most `bytes` bytes long. UTF-8 text is truncated at a character boundary.
fn beginning(value: &[u8], bytes: usize) -> &[u8] {
    &value[..str::from_utf8(value).map_or(bytes.min(value.len()), |text| text.floor_char_boundary(bytes))]
}

fn refusal_of(error: Error) -> Refusal {
    match error {
        Error::BadInput(_) => refusal(StatusCode::BAD_REQUEST, error),
        Error::Refused { refusal: Reason::UnknownKeyspace, .. } => refusal(StatusCode::NOT_FOUND, error),
        _ => refusal(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_is_cut_stays_text() {
        assert_eq!(beginning("aü".as_bytes(), 2), b"a");
        assert_eq!(beginning(b"\xffab", 2), b"\xffa");
        assert_eq!(beginning(b"a", 2), b"a");
    }
}
