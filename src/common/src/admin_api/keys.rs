//! The routes that name keys: `/key`, `/keys`, `/values` and `/hotkeys`.

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, nullable};

pub const KEY: Route<KeyQuery, KeyLocation> = Route::new("/key", KeyQuery::encode);
/// Asks for the first page of the default keyspace. Only the web page sends parameters.
pub const KEYS: Route<(), KeyListing> = Route::get("/keys");
pub const VALUES: Route<KeyQuery, KeyValues> = Route::new("/values", KeyQuery::encode);
pub const HOT_KEYS: Route<(), HotKeysReport> = Route::get("/hotkeys");

pub struct KeyQuery {
    pub keyspace: String,
    pub key: Vec<u8>,
}

/// The position of a key on the ring, and what its replicas hold.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyLocation {
    pub keyspace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub token: String,
    pub vnode: u16,
    #[serde(deserialize_with = "nullable")]
    pub shard: Option<u16>,
    pub do_agree: bool,
    pub replicas: Vec<KeyReplica>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyReplica {
    pub node: String,
    #[serde(deserialize_with = "nullable")]
    pub rack: Option<String>,
    pub state: String,
    #[serde(deserialize_with = "nullable")]
    pub digest: Option<String>,
    pub versions: Vec<KeyVersion>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyVersion {
    pub written_unix_ms: u64,
    pub written_by: String,
    pub incarnation: u32,
    pub dot: String,
    #[serde(deserialize_with = "nullable")]
    pub value_bytes: Option<usize>,
    #[serde(deserialize_with = "nullable")]
    pub expires_unix_ms: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyListing {
    pub keys: Vec<ListedKey>,
    #[serde(deserialize_with = "nullable")]
    pub cursor: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ListedKey {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyValues {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub values: Vec<ListedValue>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ListedValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    pub bytes: usize,
    pub digest: String,
    #[serde(deserialize_with = "nullable")]
    pub expires_at: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HotKeysReport {
    pub node: String,
    pub window_seconds: u64,
    pub requests_per_second: f64,
    pub keys: Vec<HotKeyRate>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HotKeyRate {
    pub keyspace: String,
    #[serde(deserialize_with = "nullable")]
    pub key: Option<String>,
    pub key_base64: String,
    pub requests_per_second: f64,
    pub share: f64,
    pub shard: usize,
}

impl KeyQuery {
    fn encode(path: &'static str, KeyQuery { keyspace, key }: KeyQuery) -> HttpRequest {
        let key: String = key.iter().map(|byte| format!("%{byte:02x}")).collect();
        HttpRequest::Get { target: format!("{path}?keyspace={keyspace}&key={key}") }
    }
}

/// Returns a hash that identifies a value. The admin port may truncate the values in a response, so it includes this
/// hash. A client that has the full value can use it to find the matching entry.
pub fn value_digest(value: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(value))
}
