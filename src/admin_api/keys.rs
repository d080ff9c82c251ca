//! The routes that name keys: `/key`, `/keys`, `/values` and `/hotkeys`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, nullable};

pub(crate) const KEY: Route<KeyQuery, KeyLocation> = Route::new("/key", KeyQuery::encode);
/// Asks for the first page of the default keyspace. Only the web page sends parameters.
pub(crate) const KEYS: Route<(), KeyListing> = Route::get("/keys");
pub(crate) const VALUES: Route<KeyQuery, KeyValues> = Route::new("/values", KeyQuery::encode);
pub(crate) const HOT_KEYS: Route<(), HotKeysReport> = Route::get("/hotkeys");

pub(crate) struct KeyQuery {
    pub(crate) keyspace: String,
    pub(crate) key: Vec<u8>,
}

/// The position of a key on the ring, and what its replicas hold.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyLocation {
    pub(crate) keyspace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_base64: Option<String>,
    pub(crate) token: String,
    pub(crate) vnode: u16,
    #[serde(deserialize_with = "nullable")]
    pub(crate) shard: Option<u16>,
    pub(crate) do_agree: bool,
    pub(crate) replicas: Vec<KeyReplica>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyReplica {
    pub(crate) node: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) rack: Option<String>,
    pub(crate) state: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) digest: Option<String>,
    pub(crate) versions: Vec<KeyVersion>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyVersion {
    pub(crate) written_unix_ms: u64,
    pub(crate) written_by: String,
    pub(crate) incarnation: u32,
    pub(crate) dot: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) value_bytes: Option<usize>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) expires_unix_ms: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyListing {
    pub(crate) keys: Vec<ListedKey>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) cursor: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ListedKey {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_base64: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyValues {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_base64: Option<String>,
    pub(crate) values: Vec<ListedValue>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ListedValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value_base64: Option<String>,
    pub(crate) bytes: usize,
    pub(crate) digest: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) expires_at: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct HotKeysReport {
    pub(crate) node: String,
    pub(crate) window_seconds: u64,
    pub(crate) requests_per_second: f64,
    pub(crate) keys: Vec<HotKeyRate>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct HotKeyRate {
    pub(crate) keyspace: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) key: Option<String>,
    pub(crate) key_base64: String,
    pub(crate) requests_per_second: f64,
    pub(crate) share: f64,
    pub(crate) shard: usize,
}

impl KeyQuery {
    fn encode(path: &'static str, KeyQuery { keyspace, key }: KeyQuery) -> HttpRequest {
        let key: String = key.iter().map(|byte| format!("%{byte:02x}")).collect();
        HttpRequest::Get { target: format!("{path}?keyspace={keyspace}&key={key}") }
    }
}

/// Returns the fields `NAME` and `NAME_base64` for `bytes`: the first if they are UTF-8, and otherwise the second.
pub(crate) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

/// Returns a hash that identifies a value. The admin port may truncate the values in a response, so it includes this
/// hash. A client that has the full value can use it to find the matching entry.
pub(crate) fn value_digest(value: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(value))
}
