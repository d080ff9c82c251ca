//! Turns the compression of a keyspace on or off.

use axum::http::StatusCode;
use rondo_common::config::keyspaces::parse_compression;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_shards::Node;

use super::cluster::{check_versions, decide};
use super::refusals::{Refusal, refusal};

/// A change of compression that all members can follow.
pub(super) struct CompressionChange(TopologyChange);

impl CompressionChange {
    /// Like [`CompressionChange::checked`], for the word that an operator gave.
    pub(super) fn ordered(
        node: &Node,
        topology: &Topology,
        (name, said): (&str, Option<&str>),
    ) -> Result<Option<CompressionChange>, Refusal> {
        let Some(said) = said else { return Ok(None) };
        let wrong = |remedy| refusal(StatusCode::BAD_REQUEST, format!("the compression is {said:?}: {remedy}"));
        CompressionChange::checked(node, topology, name, parse_compression(said).map_err(wrong)?)
    }

    /// Returns `None` if the keyspace has this setting.
    pub(super) fn checked(
        node: &Node,
        topology: &Topology,
        name: &str,
        is_on: bool,
    ) -> Result<Option<CompressionChange>, Refusal> {
        if topology.is_compressed(name) == is_on {
            return Ok(None);
        }
        let change = TopologyChange::SetCompression { name: name.to_owned(), is_on };
        Ok(Some(CompressionChange(check_versions(node, topology, change, "turn compression on")?)))
    }

    /// Gets the members to agree on the change, and returns the new epoch.
    pub(super) fn commit(self, node: &Node) -> Result<u64, Refusal> {
        decide(node, self.0)
    }
}
