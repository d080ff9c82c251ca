//! `/admin/restore`: restores the keyspaces, users and certificate authorities of a backup.
//!
//! The settings of a cluster may exceed the size limit of a request, so `rondo backup restore` sends them in parts.
//! Each request is idempotent.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_common::admin_api::backups::{RESTORE, RESTORE_USER, RestoreParams, RestoredSettings};
use rondo_common::config::keyspaces::is_keyspace_name;
use rondo_protocol::access::Access;
use rondo_protocol::topology::{ClusterSettings, Topology, TopologyChange};
use rondo_protocol::view::Keyspace;
use rondo_shards::{Node, is_authority};
use serde_json::{Value, json};

use super::cluster::{check_space, decide};
use super::compression;
use super::context::Admin;
use super::params::{CommandEffects, Params};
use super::quotas::set_quota;
use super::refusals::{Refusal, conflict, refusal, silent};
use crate::insight::Insight;

/// Handles `POST /admin/restore`: applies one part of a backup's cluster settings.
pub(super) async fn restore(State(admin): State<Admin>, Params(params): Params<RestoreParams>) -> Response {
    let restore = move |insight: &Insight, node: &Node| -> Result<Response, Refusal> {
        let before = node.topology().ok_or_else(silent)?;
        // A restore that fails may have changed something too.
        let restored = execute(insight, node, &params);
        let mut answer = restored.map_or_else(IntoResponse::into_response, |restored| RESTORE.respond(&restored));
        let effects = node.topology().map(|after| CommandEffects(changes(&before, &after, &params).to_string()));
        answer.extensions_mut().insert(effects.ok_or_else(silent)?);
        Ok(answer)
    };
    admin.ask_insight(restore).await
}

/// Names the keyspaces, users and quotas that differ between two topologies.
fn changes(before: &Topology, after: &Topology, params: &RestoreParams) -> Value {
    fn new_in<'a, T: PartialEq>(after: &'a [T], before: &[T], name: fn(&T) -> &String) -> Vec<&'a String> {
        after.iter().filter(|one| !before.contains(one)).map(name).collect()
    }
    let is_changed = |name: &&String| {
        let is_compressed = |topology: &Topology| topology.compressed.iter().any(|one| one.name == **name);
        before.keyspace(name) != after.keyspace(name) || is_compressed(before) != is_compressed(after)
    };
    json!({
        "replaces": params.replaces,
        "keyspaces": after.keyspaces.iter().map(|keyspace| &keyspace.name).filter(is_changed).collect::<Vec<_>>(),
        "users": new_in(&after.access.users, &before.access.users, |user| &user.name),
        "user_quotas": new_in(&after.quotas.users, &before.quotas.users, |quota| &quota.name),
        "keyspace_quotas": new_in(&after.quotas.keyspaces, &before.quotas.keyspaces, |quota| &quota.name),
        "authorities": before.access.authorities != after.access.authorities,
        "requires_login": before.access.allows_anonymous && !after.access.allows_anonymous,
    })
}

fn execute(insight: &Insight, node: &Node, params: &RestoreParams) -> Result<RestoredSettings, Refusal> {
    let settings = STANDARD.decode(&params.settings).ok().and_then(|bytes| ClusterSettings::decode(bytes.into()).ok());
    let settings = settings.filter(|settings| settings.access.authorities.iter().all(is_authority));
    let settings = settings
        .ok_or_else(|| refusal(StatusCode::BAD_REQUEST, "the request does not contain valid backup settings"))?;
    let mut keyspaces = Vec::new();
    for keyspace in settings.keyspaces {
        let name = keyspace.name.clone();
        let is_compressed = settings.compressed.contains(&name);
        keyspaces.extend(restore_keyspace(insight, node, keyspace, is_compressed, params)?.then_some(name));
    }
    let topology = node.topology().ok_or_else(silent)?;
    let known = topology.access.clone();
    let wanted = merged(&known, &settings.access, params);
    let users = wanted.users.iter().map(|user| user.name.clone()).filter(|name| known.user(name).is_none()).collect();
    let answer = RestoredSettings { keyspaces, users, has_other_authorities: wanted.authorities != known.authorities };
    if wanted != known {
        let keys = node.member_keys(&topology).map_err(conflict)?;
        decide(node, TopologyChange::SetAccess { known, wanted, keys })?;
    }
    // A quota that the cluster has already stays, like an existing user.
    let quotas = node.topology().ok_or_else(silent)?.quotas;
    let mut missing = settings.quotas;
    missing
        .users
        .retain(|quota| quotas.user(&quota.name).is_none() && (params.replaces || answer.users.contains(&quota.name)));
    missing.keyspaces.retain(|quota| params.replaces && quotas.keyspaces.iter().all(|known| known.name != quota.name));
    missing.changes().try_for_each(|change| set_quota(node, change))?;
    Ok(answer)
}

/// Restores the settings of one keyspace. Returns true if the keyspace was created or altered. An existing keyspace
/// with a different conflict policy is left unchanged. The restore checks separately whether the backup's keys are
/// compatible with that policy.
fn restore_keyspace(
    insight: &Insight,
    node: &Node,
    wanted: Keyspace,
    is_compressed: bool,
    params: &RestoreParams,
) -> Result<bool, Refusal> {
    if !is_keyspace_name(&wanted.name) {
        let why = format!("{:?} is not a valid keyspace name; use the characters a-z 0-9 _ -", wanted.name);
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    let topology = node.topology().ok_or_else(silent)?;
    let known = topology.keyspace(&wanted.name);
    if known.as_ref().is_some_and(|known| !params.replaces || known.policy != wanted.policy) {
        return Ok(false);
    }
    let compression = compression::change_to(&topology, &wanted.name, is_compressed);
    let adds_copies = known.as_ref().is_some_and(|known| known.replicas < wanted.replicas);
    let change = match known {
        None => Some(TopologyChange::CreateKeyspace(wanted)),
        Some(known) => (known != wanted).then_some(TopologyChange::AlterKeyspace { known, wanted }),
    };
    if let Some(change) = change.as_ref().filter(|_| adds_copies && !params.even_if_full) {
        check_space(insight, node, &topology, change)?;
    }
    let altered = change.map(|change| decide(node, change)).transpose()?;
    Ok(compression.map(|change| decide(node, change)).transpose()?.or(altered).is_some())
}

fn merged(known: &Access, restored: &Access, params: &RestoreParams) -> Access {
    let mut access = known.clone();
    restored.users.iter().filter(|user| known.user(&user.name).is_none()).for_each(|user| access.set(user.clone()));
    if !restored.authorities.is_empty() && (params.replaces || known.authorities.is_empty()) {
        access.authorities.clone_from(&restored.authorities);
    }
    if params.is_last {
        access.remove(RESTORE_USER);
        // A restore never enables anonymous access.
        access.allows_anonymous &= restored.allows_anonymous;
    }
    access
}
