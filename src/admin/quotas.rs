//! `/admin/quotas`: lists and changes the limits of users and keyspaces. The shards enforce them.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use rondo_common::admin_api::quotas::{
    KeyspaceQuotaParams, ListedKeyspaceQuota, ListedUserQuota, QUOTAS, QuotaList, UserQuotaParams,
};
use rondo_protocol::access::ANONYMOUS;
use rondo_protocol::topology::{ChangeError, KeyspaceQuota, QuotaChange, Topology, TopologyChange, UserQuota};
use rondo_shards::Node;

use super::cluster::decide;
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
    let execute = move |node: &Node| {
        let is_only_suspension = requests_per_second.is_none() && bytes_per_second.is_none();
        let change = QuotaChange::User { name: name.clone(), requests_per_second, bytes_per_second, is_suspended };
        let topology = node.topology().ok_or_else(silent)?;
        match is_suspended {
            Some(is_suspended) if is_only_suspension && topology.site.link().is_some() => {
                suspend_at_standby(node, &topology, &name, is_suspended)?;
            }
            Some(false) => {
                set_quota(node, change)?;
                // The cluster may have suspended the user while it was a standby.
                topology.own_suspension(&name, false).map(|change| decide(node, change)).transpose()?;
            }
            Some(true) | None => set_quota(node, change)?,
        }
        quota_list(node)
    };
    Ok(admin.ask_shards(execute).await)
}

/// Suspends or resumes a user at this standby alone.
fn suspend_at_standby(node: &Node, topology: &Topology, name: &str, is_suspended: bool) -> Result<(), Refusal> {
    if name != ANONYMOUS && topology.access.user(name).is_none() {
        return Err(conflict(ChangeError::UnknownUser { name: name.to_owned() }));
    }
    if !is_suspended && topology.quotas.user(name).is_some_and(|quota| quota.is_suspended) {
        return Err(conflict(format!("the primary has suspended {name}: run `rondo user resume {name}` there first")));
    }
    topology.own_suspension(name, is_suspended).map_or(Ok(()), |change| decide(node, change).map(drop))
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
    decide(node, change).map(drop)
}

fn quota_list(node: &Node) -> Result<Response, Refusal> {
    let quotas = node.topology().ok_or_else(silent)?.quotas_in_force();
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
