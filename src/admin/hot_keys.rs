//! `GET /hotkeys`: the keys with most requests on this node.

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_common::admin_api::insight::rounded;
use rondo_common::admin_api::keys::{HOT_KEYS, HotKeyRate, HotKeysReport};
use rondo_protocol::hot_keys::{HotKey, WINDOW};
use rondo_shards::Node;

use super::context::Admin;
use super::refusals::{Refusal, silent};

/// Handles `GET /hotkeys`: lists the keys that receive the most requests on this node.
pub(super) async fn list(State(admin): State<Admin>) -> Response {
    admin.ask_shards(|node| hot_keys(node).map(|report| HOT_KEYS.respond(&report))).await
}

/// Lists the most requested keys of all shards, hottest first.
fn hot_keys(node: &Node) -> Result<HotKeysReport, Refusal> {
    let shards = node.hottest_keys().ok_or_else(silent)?;
    let all: f64 = shards.iter().map(|hottest| hottest.requests_per_second).sum();
    let places = shards.iter().enumerate();
    let mut keys: Vec<(usize, &HotKey)> =
        places.flat_map(|(shard, hottest)| hottest.keys.iter().map(move |hot| (shard, hot))).collect();
    keys.sort_by(|(_, one), (_, other)| other.requests_per_second.total_cmp(&one.requests_per_second));
    let rate = |(shard, hot): (usize, &HotKey)| HotKeyRate {
        keyspace: String::from_utf8_lossy(hot.key.keyspace()).into_owned(),
        key: str::from_utf8(hot.key.key()).ok().map(str::to_owned),
        key_base64: STANDARD.encode(hot.key.key()),
        requests_per_second: rounded(hot.requests_per_second),
        share: rounded(hot.requests_per_second / all),
        shard,
    };
    Ok(HotKeysReport {
        node: node.status().name,
        window_seconds: WINDOW.as_secs(),
        requests_per_second: rounded(all),
        keys: keys.into_iter().map(rate).collect(),
    })
}
