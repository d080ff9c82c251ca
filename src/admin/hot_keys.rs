//! `GET /hotkeys`: the keys with most requests on this node.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::hot_keys::{HotKey, WINDOW};
use rondo_shards::Node;
use serde_json::{Value, json};

use super::{Admin, Refusal, silent};

/// Handles `GET /hotkeys`: lists the keys that receive the most requests on this node.
pub(super) async fn list(State(admin): State<Admin>) -> Response {
    admin.ask_shards(hot_keys_json).await
}

/// Lists the most requested keys of all shards as JSON, hottest first. Each key's `share` field is its fraction of all
/// requests on this node.
fn hot_keys_json(node: &Node) -> Result<Json<Value>, Refusal> {
    let shards = node.hottest_keys().ok_or_else(silent)?;
    let all: f64 = shards.iter().map(|hottest| hottest.requests_per_second).sum();
    let places = shards.iter().enumerate();
    let mut keys: Vec<(usize, &HotKey)> =
        places.flat_map(|(shard, hottest)| hottest.keys.iter().map(move |hot| (shard, hot))).collect();
    keys.sort_by(|(_, one), (_, other)| other.requests_per_second.total_cmp(&one.requests_per_second));
    let key_json = |(shard, hot): &(usize, &HotKey)| {
        json!({
            "keyspace": String::from_utf8_lossy(hot.key.keyspace()),
            "key": str::from_utf8(hot.key.key()).ok(),
            "key_base64": STANDARD.encode(hot.key.key()),
            "requests_per_second": rounded(hot.requests_per_second),
            "share": rounded(hot.requests_per_second / all),
            "shard": shard,
        })
    };
    Ok(Json(json!({
        "node": node.status().name,
        "window_seconds": WINDOW.as_secs(),
        "requests_per_second": rounded(all),
        "keys": keys.iter().map(key_json).collect::<Vec<_>>(),
    })))
}

/// Rounds to three decimals, because the estimates for hot keys are no more precise than that.
fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}
