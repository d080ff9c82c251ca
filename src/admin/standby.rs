//! `/admin/standby`: shows the role of the cluster, and changes it. `follow` makes the links, and
//! `promote` makes a cluster take writes.

mod follow;
mod link_rights;
mod notes;
mod primary_size;
mod promote;

use std::time::SystemTime;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};
use rondo_common::admin_api::standby::{FollowParams, PromoteParams, SITE, SiteReport, StandbyParams, SwitchParams};
use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::follower::ClockLead;
use rondo_protocol::standby::limits::{COPY_RATE_MIN, LINK_ADDRESSES_MAX, SWITCH_WITHIN};
use rondo_protocol::topology::history::KnownSite;
use rondo_protocol::topology::site::{SiteChange, SiteError};
use rondo_protocol::topology::{Release, Topology, TopologyChange, TopologyOptions};
use rondo_shards::Node;

use super::cluster::decide;
use super::context::Admin;
use super::params::AuditedParams;
use super::refusals::{Refusal, conflict, refusal, silent};
use crate::insight::Insight;
use crate::standby::{StandbyHost, clock_difference, cluster_name};

/// Handles `GET /admin/standby`.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    admin.ask_node(|node| SITE.respond(&admin.standby.report(&node.status())))
}

/// Handles `POST /admin/standby`. It does not use `Params`, which would put the password into the audit log.
pub(super) async fn change(
    State(admin): State<Admin>,
    understood: Option<Extension<AuditedParams>>,
    params: Result<Json<StandbyParams>, axum::extract::rejection::JsonRejection>,
) -> Result<Response, Refusal> {
    let Json(params) = params.map_err(|error| refusal(StatusCode::BAD_REQUEST, error.body_text()))?;
    understood.inspect(|understood| understood.set(&without_secrets(&params)));
    let host = std::sync::Arc::clone(&admin.standby);
    let respond = move |insight: &Insight, node: &Node| {
        execute(insight, node, params, &host)
            .map(|notes| SITE.respond(&SiteReport { notes, ..host.report(&node.status()) }))
    };
    Ok(admin.ask_insight(respond).await)
}

fn without_secrets(params: &StandbyParams) -> StandbyParams {
    let StandbyParams::Follow(params) = params else { return params.clone() };
    let user = params.login.as_ref().map(|login| login.split_once(':').map_or("", |(user, _)| user).to_owned());
    StandbyParams::Follow(FollowParams { login: user, ca: None, ..params.clone() })
}

/// Returns the notes for the operator.
fn execute(insight: &Insight, node: &Node, params: StandbyParams, host: &StandbyHost) -> Result<Vec<String>, Refusal> {
    let topology = node.topology().ok_or_else(silent)?;
    match params {
        StandbyParams::Follow(params) => return follow::follow(insight, node, &topology, params),
        StandbyParams::Switch(params) => {
            link_rights::check_switch(&topology)?;
            check_switch(&topology, host.clock_lead())?;
            switch(node, params)?;
            return Ok(notes::warnings(node, &node.view(), &topology, &topology.keyspaces));
        }
        StandbyParams::Fence => follow::fence(node, &topology),
        StandbyParams::Promote(params) => return promote::promote(node, &topology, &params, host),
        StandbyParams::Detach(params) => return promote::detach(node, &topology, &params, host),
        StandbyParams::Forget { name } => return forget(node, &topology, &name, host),
        StandbyParams::Limit(params) => limit(node, topology.options.clone(), params.hold_seconds),
        StandbyParams::LimitRate(params) => limit_rate(node, topology.options.clone(), params.bytes_per_second),
    }
    .map(|()| Vec::new())
}

/// Drops a standby or another related site. A fenced cluster takes writes again if that is its successor.
fn forget(node: &Node, topology: &Topology, name: &str, host: &StandbyHost) -> Result<Vec<String>, Refusal> {
    let (history, own_primary) = (topology.history(), topology.site.link().map(|link| link.cluster_id));
    let is_named =
        |site: &&KnownSite| site.addresses.iter().any(|it| it == name) || cluster_name(site.cluster_id) == name;
    // A site that was built anew has the addresses of an earlier one.
    let named = history.sites.iter().filter(is_named).filter(|site| Some(site.cluster_id) != own_primary);
    let listed = |site: &&KnownSite| topology.site.listed().any(|standby| standby.cluster_id == site.cluster_id);
    let site = named.clone().find(listed).or(named.clone().next());
    // A primary forgets a separate copy by itself, so a script may come too late.
    let mut forgotten = topology.site.released(Release::Forgotten);
    if site.is_none() && forgotten.any(|standby| standby.address == name || cluster_name(standby.cluster_id) == name) {
        return Ok(Vec::new());
    }
    let cluster_id = site.ok_or_else(|| refusal(StatusCode::NOT_FOUND, SiteError::UnknownStandby))?.cluster_id;
    if topology.site.successor().is_some_and(|successor| successor.cluster_id == cluster_id) {
        let params = PromoteParams { even_if_alive: true, even_if_incomplete: false, even_if_clocks_differ: false };
        return promote::promote(node, topology, &params, host);
    }
    let is_listed = site.is_some_and(|site| listed(&site));
    let change = match is_listed {
        true => SiteChange::Release { cluster_id, release: Release::Forgotten },
        false => SiteChange::Forget { epoch: topology.epoch, cluster_id },
    };
    change_site(node, change).map(|()| Vec::new())
}

/// Refuses a switch that would not end, or after which the former primary could not follow.
fn check_switch(topology: &Topology, clock_lead: Option<ClockLead>) -> Result<(), Refusal> {
    if let Some(lead) = clock_lead {
        return Err(conflict(format!(
            "{}: set the clocks of both sites right, and repeat the command",
            clock_difference(lead)
        )));
    }
    if topology.site.link().is_some_and(|link| link.login.0.is_empty()) && !topology.access.allows_anonymous {
        return Err(conflict(
            "this cluster is closed, so the former primary would need a login to follow it: repeat `rondo standby follow` \
             with --user",
        ));
    }
    Ok(())
}

fn limit(node: &Node, known: TopologyOptions, hold_max_seconds: Option<u32>) -> Result<(), Refusal> {
    if hold_max_seconds == Some(0) {
        return Err(refusal(StatusCode::BAD_REQUEST, "the hold must be at least 1 second; null removes the limit"));
    }
    let wanted = TopologyOptions { hold_max_seconds, ..known.clone() };
    decide(node, TopologyChange::SetOptions { known, wanted }).map(drop)
}

fn limit_rate(node: &Node, known: TopologyOptions, copy_bytes_a_second: Option<u64>) -> Result<(), Refusal> {
    if copy_bytes_a_second.is_some_and(|rate| rate < COPY_RATE_MIN) {
        let why = format!("the rate must be at least {COPY_RATE_MIN} bytes a second: give a size such as 20MB");
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    let wanted = TopologyOptions { copy_bytes_a_second, ..known.clone() };
    decide(node, TopologyChange::SetOptions { known, wanted }).map(drop)
}

fn change_site(node: &Node, change: SiteChange) -> Result<(), Refusal> {
    decide(node, TopologyChange::Site(change)).map(drop)
}

fn switch(node: &Node, SwitchParams { mut addresses }: SwitchParams) -> Result<(), Refusal> {
    if addresses.is_empty() {
        let status = node.status();
        let others = status.peers.into_iter().filter_map(|peer| peer.client_addr);
        addresses = [status.advertised].into_iter().chain(others).take(LINK_ADDRESSES_MAX).collect();
    }
    let addresses = follow::checked_addresses(&addresses)?;
    change_site(node, SiteChange::AskSwitch { until: wall_time().plus(SWITCH_WITHIN), addresses })
}

fn wall_time() -> Hlc {
    Hlc::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}
