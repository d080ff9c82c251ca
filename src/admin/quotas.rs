//! `/admin/quotas`: lists and changes the limits of users and keyspaces. The shards enforce them.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use rondo_common::admin_api::quotas::{
    KeyspaceQuotaParams, ListedKeyspaceQuota, ListedUserQuota, QUOTAS, QuotaList, UserQuotaParams,
};
use rondo_protocol::topology::{KeyspaceQuota, QuotaChange, TopologyChange, UserQuota};
use rondo_shards::Node;

use super::cluster::{check_versions, decide};
use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, conflict, silent};
use crate::http_server::Caller;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    admin.ask_shards(quota_list).await
}

pub(super) async fn limit_user(
    State(admin): State<Admin>,
    Extension(caller): Extension<Caller>,
    Params(params): Params<UserQuotaParams>,
) -> Result<Response, Refusal> {
    let UserQuotaParams { name, requests_per_second, bytes_per_second, is_suspended } = params;
    if is_suspended == Some(true) && caller.principal.is_some() && caller.name == name {
        return Err(conflict(format!(
            "{name} cannot suspend itself, because it could not resume; use another admin, or the admin socket"
        )));
    }
    let change = QuotaChange::User { name, requests_per_second, bytes_per_second, is_suspended };
    Ok(admin.ask_shards(move |node| set_quota(node, change).and_then(|()| quota_list(node))).await)
}

pub(super) async fn limit_keyspace(
    State(admin): State<Admin>,
    Params(params): Params<KeyspaceQuotaParams>,
) -> Response {
    let change = QuotaChange::Keyspace(KeyspaceQuota { name: params.name, bytes_max: params.bytes_max });
    admin.ask_shards(move |node| set_quota(node, change).and_then(|()| quota_list(node))).await
}

/// Gets the members to agree on `change`, unless it changes nothing.
pub(super) fn set_quota(node: &Node, change: QuotaChange) -> Result<(), Refusal> {
    let (topology, change) = (node.topology().ok_or_else(silent)?, TopologyChange::SetQuota(change));
    if topology.amended(&change).map_err(conflict)?.quotas == topology.quotas {
        return Ok(());
    }
    decide(node, check_versions(node, &topology, change, "set a quota or suspend a user")?).map(drop)
}

fn quota_list(node: &Node) -> Result<Response, Refusal> {
    let quotas = node.topology().ok_or_else(silent)?.quotas;
    let sizes =
        node.sizes_for_quotas(quotas.keyspaces.iter().map(|quota| quota.name.clone()).collect()).ok_or_else(silent)?;
    let of_user = |UserQuota { name, requests_per_second, bytes_per_second, is_suspended }| {
        let [requests_per_second, bytes_per_second] =
            [requests_per_second, bytes_per_second].map(|rate| (rate != 0).then_some(rate));
        ListedUserQuota { name, requests_per_second, bytes_per_second, is_suspended }
    };
    let of_keyspace = |(KeyspaceQuota { name, bytes_max }, bytes)| ListedKeyspaceQuota { name, bytes_max, bytes };
    let (users, keyspaces) =
        (quotas.users.into_iter().map(of_user), quotas.keyspaces.into_iter().zip(sizes).map(of_keyspace));
    Ok(QUOTAS.respond(&QuotaList { users: users.collect(), keyspaces: keyspaces.collect() }))
}
