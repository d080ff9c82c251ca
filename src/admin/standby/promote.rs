//! Makes this cluster take writes, as the primary or as a separate copy. [`Topology::plan_writes`] decides.

use std::sync::Arc;
use std::time::Instant;

use axum::http::StatusCode;
use rondo_common::admin_api::standby::{DetachParams, PromoteParams};
use rondo_common::site_connections::{ProbeOutcome, SiteConnections, ask_site};
use rondo_protocol::standby::follower::{ClockLead, KeeperAnswer, promotion};
use rondo_protocol::standby::limits::{CLOCK_WAIT_MAX, HURRIED_INTERVAL};
use rondo_protocol::standby::standing::SiteStanding;
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::history::TermCause;
use rondo_protocol::topology::site::{LinkStage, PrimaryLink, SiteChange};
use rondo_protocol::topology::site_commands::{SiteSurvey, TakeOverPlan, WriteCommand, WritePlan};
use rondo_shards::Node;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::{change_site, wall_time};
use crate::admin::refusals::{Refusal, conflict, refusal, silent};
use crate::calls::CallKind;
use crate::calls::binary::ask_all;
use crate::limits::{LINK_CONNECT_WITHIN, SITE_CHANGE_WITHIN};
use crate::standby::{StandbyHost, clock_difference};

const SPLIT_NOTE: &str = "The site that had taken over still answers. It goes on as a separate copy, with the writes that \
    it has taken, and programs that list both sites return to this one.";

/// Returns the notes for the operator.
pub(super) fn promote(
    node: &Node,
    own: &Topology,
    params: &PromoteParams,
    host: &StandbyHost,
) -> Result<Vec<String>, Refusal> {
    let PromoteParams { even_if_alive, even_if_incomplete, even_if_clocks_differ } = *params;
    let plan = plan(own, WriteCommand { detaches: false, even_if_alive, even_if_incomplete }, host)?;
    if let Some(lead @ ClockLead::Primary(ahead)) = host.clock_lead()
        && CLOCK_WAIT_MAX < ahead
        && own.site.link().is_some_and(|link| link.stage != LinkStage::Halted)
        && !even_if_clocks_differ
    {
        return Err(conflict(format!(
            "{}, so fencing numbers could fall: set the clocks here right, and repeat the command. If the primary's \
             were wrong, pass --even-if-clocks-differ",
            clock_difference(lead)
        )));
    }
    perform(node, own, plan)
}

pub(super) fn detach(
    node: &Node,
    own: &Topology,
    params: &DetachParams,
    host: &StandbyHost,
) -> Result<Vec<String>, Refusal> {
    if own.history().is_lone_copy(&own.site) {
        return Ok(Vec::new());
    }
    let command = WriteCommand { detaches: true, even_if_alive: false, even_if_incomplete: params.even_if_incomplete };
    perform(node, own, plan(own, command, host)?)
}

fn plan(own: &Topology, command: WriteCommand, host: &StandbyHost) -> Result<WritePlan, Refusal> {
    let link = own.site.link().filter(|_| !command.detaches && !command.even_if_alive);
    let primary_answer = async { living_primary(own, link?).await };
    let (standings, primary_answer) =
        Handle::current().block_on(async { tokio::join!(standings(own), primary_answer) });
    let survey = SiteSurvey { standings, primary_answer, has_rival: host.verdict().has_rival() };
    own.plan_writes(command, &survey, wall_time()).map_err(conflict)
}

fn perform(node: &Node, own: &Topology, plan: WritePlan) -> Result<Vec<String>, Refusal> {
    match plan {
        WritePlan::Change(change) => {
            let splits = matches!(&change, SiteChange::BeginTerm { term, .. } if term.cause == TermCause::Split);
            change_site(node, change).map(|()| Vec::from_iter(splits.then(|| SPLIT_NOTE.to_owned())))
        }
        WritePlan::TakeOver(plan) => {
            let mut halt = own.site.link().filter(|link| link.stage != LinkStage::Halted).into_iter();
            halt.try_for_each(|link| change_site(node, link.halt()))?;
            take_over(node, plan).map(|()| Vec::new())
        }
    }
}

/// Ends a promotion once most keepers have stopped the copying.
fn take_over(node: &Node, plan: TakeOverPlan) -> Result<(), Refusal> {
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
        if let Some(change) = promotion(&halted, plan, &answers) {
            return change_site(node, change);
        }
        std::thread::sleep(HURRIED_INTERVAL);
    }
    Err(refusal(
        StatusCode::GATEWAY_TIMEOUT,
        "too few voting members answer; nothing is copied any more: start them, and repeat the command",
    ))
}

/// The answers of the sites that `own` knows.
async fn standings(own: &Topology) -> Vec<SiteStanding> {
    let (mut asked, own) = (JoinSet::new(), Arc::new(own.clone()));
    for site in own.history().sites {
        let own = Arc::clone(&own);
        asked.spawn(async move { ask_site(&own, site).await });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// An address at which the primary of `link` answers as a primary, or refuses the link, with the reason. A primary that
/// has removed the link's user still takes writes.
async fn living_primary(topology: &Topology, link: &PrimaryLink) -> Option<String> {
    let connections = Arc::new(SiteConnections::of_link(&link.login, &topology.access).ok()?);
    let mut asked = JoinSet::new();
    for address in link.addresses.iter().chain(&link.learnt).cloned() {
        let (connections, cluster_id) = (Arc::clone(&connections), link.cluster_id);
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
    tokio::time::timeout(LINK_CONNECT_WITHIN, first).await.ok().flatten()
}
