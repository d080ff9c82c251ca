//! Turns the compression of a keyspace on or off.

use axum::http::StatusCode;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_shards::Node;
use serde_json::json;

use super::cluster::decide;
use super::{Refusal, conflict, refusal};
use crate::config::keyspaces::parse_compression;
use crate::jobs::calls::{CallKind, ask_from};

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

    /// Returns `None` if the keyspace has this setting. Before the first keyspace is compressed, all members must
    /// answer, because versions up to 0.2.0 cannot read a topology that has one.
    pub(super) fn checked(
        node: &Node,
        topology: &Topology,
        name: &str,
        is_on: bool,
    ) -> Result<Option<CompressionChange>, Refusal> {
        if topology.is_compressed(name) == is_on {
            return Ok(None);
        }
        if topology.compressed.is_empty() {
            check_members(node, topology)?;
        }
        Ok(Some(CompressionChange(TopologyChange::SetCompression { name: name.to_owned(), is_on })))
    }

    /// Gets the members to agree on the change, and returns the new epoch.
    pub(super) fn commit(self, node: &Node) -> Result<u64, Refusal> {
        decide(node, self.0)
    }
}

fn check_members(node: &Node, topology: &Topology) -> Result<(), Refusal> {
    let view = node.view();
    let others = || topology.members.iter().filter(|one| one.id() != view.me && !view.written_off.contains(&one.id()));
    let answers = ask_from(node, CallKind::CheckCompression, others().map(|member| (member.id(), json!({}))));
    let failed =
        others().zip(answers).filter_map(|(member, answer)| Some(format!("{}: {}", member.name, answer.err()?)));
    match failed.collect::<Vec<_>>().as_slice() {
        [] => Ok(()),
        failed => Err(conflict(format!(
            "nothing was changed: to turn compression on, all members must be running, with version 0.3.0 or later; {}",
            failed.join("; ")
        ))),
    }
}
