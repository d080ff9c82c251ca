//! `/admin/standby`: shows the role of the cluster, and changes it. `follow` makes the links.

mod follow;
mod link_rights;
mod notes;
mod primary_size;

use std::time::{Instant, SystemTime};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};
use rondo_common::admin_api::standby::{FollowParams, PromoteParams, SITE, SiteReport, StandbyParams, SwitchParams};
use rondo_common::site_connections::{ProbeOutcome, SiteConnections};
use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::follower::{ClockLead, KeeperAnswer, promotion};
use rondo_protocol::standby::limits::{CLOCK_WAIT_MAX, HURRIED_INTERVAL, LINK_ADDRESSES_MAX, SWITCH_WITHIN};
use rondo_protocol::topology::site::{LinkStage, PrimaryLink, SiteChange, SiteError, SiteRole};
use rondo_protocol::topology::{Release, Topology, TopologyChange, TopologyOptions};
use rondo_shards::Node;
use tokio::runtime::Handle;

use super::cluster::decide;
use super::context::Admin;
use super::params::AuditedParams;
use super::refusals::{Refusal, conflict, refusal, silent};
use crate::calls::CallKind;
use crate::calls::binary::ask_all;
use crate::insight::Insight;
use crate::limits::{LINK_CONNECT_WITHIN, SITE_CHANGE_WITHIN};
use crate::standby::{clock_difference, cluster_name};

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
        execute(insight, node, params, host.clock_lead())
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
fn execute(
    insight: &Insight,
    node: &Node,
    params: StandbyParams,
    clock_lead: Option<ClockLead>,
) -> Result<Vec<String>, Refusal> {
    let topology = node.topology().ok_or_else(silent)?;
    match params {
        StandbyParams::Follow(params) => return follow::follow(insight, node, &topology, params),
        StandbyParams::Switch(params) => {
            link_rights::check_switch(&topology)?;
            check_switch(&topology, clock_lead)?;
            switch(node, params)?;
            return Ok(notes::warnings(node, &node.view(), &topology, &topology.keyspaces));
        }
        StandbyParams::Fence => follow::fence(node, &topology),
        StandbyParams::Promote(params) if topology.site.role == SiteRole::Fenced => unfence(node, &topology, &params),
        StandbyParams::Promote(params) => promote(node, &topology, &params, clock_lead),
        StandbyParams::Forget { name } => {
            let mut standbys = topology.site.listed();
            let standby = standbys.find(|standby| standby.address == name || cluster_name(standby.cluster_id) == name);
            let cluster_id =
                standby.ok_or_else(|| refusal(StatusCode::NOT_FOUND, SiteError::UnknownStandby))?.cluster_id;
            change_site(node, SiteChange::Release { cluster_id, release: Release::Forgotten })
        }
        StandbyParams::Limit(params) => limit(node, topology.options.clone(), params.hold_seconds),
    }
    .map(|()| Vec::new())
}

/// Makes a fenced cluster take writes again. Beside a successor that needs `--even-if-alive`, which forgets it.
fn unfence(node: &Node, topology: &Topology, params: &PromoteParams) -> Result<(), Refusal> {
    if topology.site.successor().is_none() || !params.even_if_alive {
        return change_site(node, SiteChange::Unfence);
    }
    topology.site.released(Release::TookOver).try_for_each(|successor| {
        change_site(node, SiteChange::Release { cluster_id: successor.cluster_id, release: Release::Forgotten })
    })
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
    let until = Hlc::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()).plus(SWITCH_WITHIN);
    change_site(node, SiteChange::AskSwitch { until, addresses })
}

fn promote(
    node: &Node,
    topology: &Topology,
    params: &PromoteParams,
    clock_lead: Option<ClockLead>,
) -> Result<(), Refusal> {
    let link = topology.site.link().ok_or_else(|| conflict(SiteError::NoStandby))?;
    if link.stage != LinkStage::Halted {
        if topology.site.is_copying() && !params.even_if_incomplete {
            return Err(conflict(
                "the first copy has not ended, so keys of any age are missing: pass --even-if-incomplete to take over anyway",
            ));
        }
        if link.has_lost_copies && !params.even_if_incomplete {
            return Err(conflict(format!(
                "{}, or pass --even-if-incomplete to take over anyway",
                SiteError::LostCopies
            )));
        }
        if !params.even_if_alive
            && let Some(answer) = living_primary(topology, link)
        {
            return Err(conflict(format!(
                "the primary still answers at {answer}, and both clusters would take writes: use `rondo standby \
                 switch`, which loses nothing, or pass --even-if-alive"
            )));
        }
        if let Some(lead @ ClockLead::Primary(ahead)) = clock_lead
            && CLOCK_WAIT_MAX < ahead
            && !params.even_if_clocks_differ
        {
            return Err(conflict(format!(
                "{}, so fencing numbers could fall: set the clocks here right, and repeat the command. If the primary's \
                 were wrong, pass --even-if-clocks-differ",
                clock_difference(lead)
            )));
        }
        change_site(node, link.halt())?;
    }
    let began = Instant::now();
    while began.elapsed() < SITE_CHANGE_WITHIN {
        let halted = node.topology().ok_or_else(silent)?;
        if halted.site.is_primary() {
            return Ok(());
        }
        let keepers = halted.keepers();
        let answers = keepers.iter().zip(ask_all(node, CallKind::OwnAnswer, &keepers));
        let answers: Vec<_> =
            answers.filter_map(|(keeper, body)| Some((*keeper, KeeperAnswer::decode(body.ok()?).ok()?))).collect();
        if let Some(change) = promotion(&halted, &answers) {
            return change_site(node, change);
        }
        std::thread::sleep(HURRIED_INTERVAL);
    }
    Err(refusal(
        StatusCode::GATEWAY_TIMEOUT,
        "too few voting members answer; nothing is copied any more: start them, and repeat the command",
    ))
}

/// An address at which the primary of `link` answers as a primary, or refuses the link, with the reason. A primary that
/// has removed the link's user still takes writes.
fn living_primary(topology: &Topology, link: &PrimaryLink) -> Option<String> {
    let connections = std::sync::Arc::new(SiteConnections::of_link(&link.login, &topology.access).ok()?);
    let mut asked = tokio::task::JoinSet::new();
    for address in link.addresses.iter().chain(&link.learnt).cloned() {
        let (connections, cluster_id) = (std::sync::Arc::clone(&connections), link.cluster_id);
        asked.spawn(async move {
            match connections.probe(&address.as_str().into()).await {
                ProbeOutcome::Described(described) => {
                    (described.cluster_id == cluster_id && described.topology?.site.is_primary()).then_some(address)
                }
                ProbeOutcome::Refused(why) => Some(format!("{address} ({why})")),
                ProbeOutcome::Silent => None,
            }
        });
    }
    let first = async {
        loop {
            if let Ok(Some(address)) = asked.join_next().await? {
                return Some(address);
            }
        }
    };
    Handle::current().block_on(async { tokio::time::timeout(LINK_CONNECT_WITHIN, first).await.ok().flatten() })
}
