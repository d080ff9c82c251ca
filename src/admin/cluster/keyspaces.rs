//! Converts keyspaces between their JSON form for operators and [`Keyspace`].

use std::fmt::Display;

use axum::http::StatusCode;
use rondo_common::admin_api::keyspaces::{KeyspaceParams, KeyspaceSettings};
use rondo_common::config::keyspaces::{
    compression_word, is_keyspace_name, level_word, parse_lifetime, parse_policy, parse_quorum, policy_word,
    quorum_word, with_defaults,
};
use rondo_common::text::ttl_word;
use rondo_protocol::topology::Topology;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::{Level, QuorumKind};
use serde_json::Map;

use crate::admin::refusals::{Refusal, refusal};

/// Lists all keyspaces with their effective settings. Register keyspaces use strict majority quorums, whatever is
/// configured. The only exception is `read = one`, which lets a single replica answer reads from Redis clients.
pub(super) fn keyspace_settings(topology: &Topology) -> Vec<KeyspaceSettings> {
    let goal = topology.goal();
    let keyspaces = topology.keyspaces.iter().zip(goal.replicas);
    let settings = |(keyspace, then): (&Keyspace, u8)| {
        let Keyspace { name, policy, replicas, read, write, quorum, ttl, ttl_max, .. } = keyspace;
        let is_register = *policy == ConflictPolicy::Register;
        let write = if is_register { Level::Quorum } else { *write };
        let read = if is_register && *read != Level::One { Level::Quorum } else { *read };
        let quorum = if is_register { QuorumKind::Strict } else { *quorum };
        KeyspaceSettings {
            name: name.clone(),
            policy: policy_word(*policy).to_owned(),
            replicas: *replicas,
            replicas_then: then,
            read: level_word(read),
            write: level_word(write),
            quorum: quorum_word(quorum).to_owned(),
            ttl: ttl_word(*ttl),
            ttl_max: ttl_word(*ttl_max),
            compression: compression_word(topology.is_compressed(name)).to_owned(),
            unknown: Map::new(),
        }
    };
    keyspaces.map(settings).collect()
}

/// Builds a keyspace from the settings in `params`. Omitted settings come from the existing keyspace
/// `known`, or else from the defaults.
pub(super) fn keyspace_of(params: &KeyspaceParams, known: Option<&Keyspace>) -> Result<Keyspace, Refusal> {
    if !is_keyspace_name(&params.name) {
        let why = format!("invalid keyspace name {:?}: use 1 to 64 of the characters a-z 0-9 _ -", params.name);
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    let policy = |said: &str| {
        let remedy = || format!("choose one of {}", ConflictPolicy::ALL.map(policy_word).join(", "));
        parse_policy(said).ok_or_else(remedy)
    };
    let mut keyspace = known.cloned().unwrap_or_else(|| with_defaults(&params.name));
    set(&mut keyspace.policy, "the policy", &params.policy, policy)?;
    set(&mut keyspace.read, "read", &params.read, str::parse)?;
    set(&mut keyspace.write, "write", &params.write, str::parse)?;
    set(&mut keyspace.quorum, "the quorum", &params.quorum, |said| {
        parse_quorum(said).ok_or("choose `strict` or `sloppy`")
    })?;
    set(&mut keyspace.ttl, "the time to live", &params.ttl, parse_lifetime)?;
    set(&mut keyspace.ttl_max, "the maximum time to live", &params.ttl_max, parse_lifetime)?;
    let says_otherwise = params.read.as_deref().is_some_and(|said| !["quorum", "one"].contains(&said))
        || params.write.as_deref().is_some_and(|said| said != "quorum")
        || params.quorum.as_deref() == Some("sloppy");
    if keyspace.policy == ConflictPolicy::Register && says_otherwise {
        let why = "a keyspace of registers always uses strict majorities: omit --write and --quorum; --read one \
            lets a single replica answer Redis reads";
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    keyspace.replicas = params.replicas.unwrap_or(keyspace.replicas);
    Ok(keyspace)
}

/// Parses an optional setting into `value`. `said` is the text that the operator gave; if it is `None`, `value` stays
/// unchanged.
fn set<T, E: Display>(
    value: &mut T,
    what: &str,
    said: &Option<String>,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<(), Refusal> {
    if let Some(said) = said {
        let wrong = |remedy| refusal(StatusCode::BAD_REQUEST, format!("{what} is {said:?}: {remedy}"));
        *value = parse(said).map_err(wrong)?;
    }
    Ok(())
}
