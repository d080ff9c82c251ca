//! `/keys` and `/values`: the endpoints behind the key browser of the web page. The access guard checks that the caller
//! is allowed to read the keyspace.

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use rondo_client::Client;
use rondo_common::admin_api::keys::{KEYS, VALUES};
use rondo_protocol::ring::ObjectKey;

use super::context::Admin;
use super::refusals::{Refusal, refusal, silent};
use crate::page::{Query, get_values, key_values, list_keys};

pub(super) async fn keys(State(admin): State<Admin>, head: Parts) -> Result<Response, Refusal> {
    let query = Query::parse(&head.uri, &["prefix", "cursor"])?;
    list_keys(&admin.client(&head).await?, &query).await.map(|listing| KEYS.respond(&listing))
}

pub(super) async fn values(State(admin): State<Admin>, head: Parts) -> Result<Response, Refusal> {
    let query = Query::parse(&head.uri, &["key"])?;
    // Serve only one `/values` request at a time to bound memory, because an object can be several MiB in size.
    let _turn = std::sync::Arc::clone(&admin.values_turn).lock_owned().await;
    let found = get_values(&admin.client(&head).await?, &query).await?;
    // The get has returned the earliest expiry time. Only the replicas know those of the other values.
    if found.values.len() <= 1 || found.expires_at.is_none() {
        return Ok(VALUES.respond(&key_values(&query.key, &found, &[])));
    }
    let key = ObjectKey::new(&query.keyspace, &query.key);
    let key = key.ok_or_else(|| refusal(StatusCode::BAD_REQUEST, "a key must have 1 to 4096 bytes"))?;
    let answer = admin.ask_shards(move |node| {
        let holdings = node.key_inspection(key).and_then(Result::ok).ok_or_else(silent)?;
        Ok::<_, Refusal>(VALUES.respond(&key_values(&query.key, &found, &holdings)))
    });
    Ok(answer.await)
}

impl Admin {
    async fn client(&self, head: &Parts) -> Result<Client, Refusal> {
        let client = self.clients.for_request(head, &self.entrance, &self.lifecycle).await;
        client.map_err(|error| match error {
            Some(error) => refusal(StatusCode::SERVICE_UNAVAILABLE, error),
            None => refusal(
                StatusCode::SERVICE_UNAVAILABLE,
                "the node is starting or stopping; try later, or try another node",
            ),
        })
    }
}
