//! Turns the compression of a keyspace on or off.

use axum::http::StatusCode;
use rondo_common::config::keyspaces::parse_compression;
use rondo_protocol::topology::{Topology, TopologyChange};

use super::refusals::{Refusal, refusal};

/// Like [`change_to`], for the word that an operator gave.
pub(super) fn ordered(topology: &Topology, name: &str, said: Option<&str>) -> Result<Option<TopologyChange>, Refusal> {
    let Some(said) = said else { return Ok(None) };
    let wrong = |remedy| refusal(StatusCode::BAD_REQUEST, format!("the compression is {said:?}: {remedy}"));
    Ok(change_to(topology, name, parse_compression(said).map_err(wrong)?))
}

/// Returns `None` if the keyspace has this setting.
pub(super) fn change_to(topology: &Topology, name: &str, is_on: bool) -> Option<TopologyChange> {
    (topology.is_compressed(name) != is_on).then(|| TopologyChange::SetCompression { name: name.to_owned(), is_on })
}
