//! `/admin/damage`: the data that a node has lost, and the command that accepts the loss.

use std::fmt;

use bytes::Bytes;
use rondo_protocol::ring::ObjectKey;
use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, nullable};
use crate::text::{parse_base64, text_or_base64, whole_key_text};

pub const DAMAGE: Route<(), DamageReport> = Route::get("/admin/damage");
/// The request is the name of a keyspace.
pub const DAMAGED_KEYS: Route<String, DamagedKeyList> = Route::new("/admin/damage/keys", encode_keyspace);
pub const ACCEPT_LOSS: Route<AcceptParams, AcceptedLoss> = Route::post("/admin/damage/accept");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct DamageReport {
    pub node: String,
    pub wounds: usize,
    pub healing: Vec<VNodeInRepair>,
    pub uncertain: Vec<UncertainRange>,
    /// `None` if the node cannot read the names.
    #[serde(deserialize_with = "nullable")]
    pub keys: Option<Vec<DamagedKey>>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct DamagedKeyList {
    pub keys: Vec<DamagedKey>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct DamagedKey {
    pub keyspace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct VNodeInRepair {
    pub vnode: u16,
    pub waits_for: Vec<AwaitedReplica>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AwaitedReplica {
    #[serde(deserialize_with = "nullable")]
    pub name: Option<String>,
    pub is_up: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct UncertainRange {
    pub vnode: u16,
    pub from: String,
    pub to: String,
}

#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct AcceptParams {
    /// Defaults to all virtual nodes whose repair is waiting for an unreachable node.
    pub vnodes: Option<Vec<u16>>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AcceptedLoss {
    pub accepted: Vec<u16>,
    pub served: usize,
    pub still_filled: usize,
}

impl DamagedKey {
    pub fn of_routed(routed: &[u8]) -> Option<DamagedKey> {
        let whole = ObjectKey::from_routed(Bytes::copy_from_slice(routed))?;
        let (key, key_base64) = text_or_base64(whole.key());
        Some(DamagedKey { keyspace: String::from_utf8_lossy(whole.keyspace()).into_owned(), key, key_base64 })
    }
}

impl fmt::Display for DamagedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let binary = || parse_base64(self.key_base64.as_deref()?).ok();
        let key = self.key.clone().map(String::into_bytes).or_else(binary).unwrap_or_default();
        write!(f, "key {} in {}", whole_key_text(&key), self.keyspace)
    }
}

fn encode_keyspace(path: &'static str, keyspace: String) -> HttpRequest {
    let keyspace: String = keyspace.bytes().map(|byte| format!("%{byte:02x}")).collect();
    HttpRequest::Get { target: format!("{path}?keyspace={keyspace}") }
}
