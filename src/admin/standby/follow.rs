//! Makes this cluster the standby of another one, or gives its link other addresses and another login.
//!
//! The steps are ordered so that a refusal changes nothing, and so that the command can be repeated after a failure:
//! describe the primary, check this cluster, enrol there, fence this cluster, check it again, follow.

use std::time::Instant;

use axum::http::StatusCode;
use rondo_command_line::host_and_port;
use rondo_common::admin_api::standby::FollowParams;
use rondo_common::site_connections::{SiteConnections, ask_site, link_login};
use rondo_common::text::time_text;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::standby::limits::{HOLD_DEFAULT, LINK_ADDRESSES_MAX, RETRY_PAUSE};
use rondo_protocol::standby::rights::LinkRight;
use rondo_protocol::standby::{DescribeQuery, RingCoverage, SiteDescription, StandbyCursor};
use rondo_protocol::topology::history::SiteHistory;
use rondo_protocol::topology::site::{
    Enrolment, LinkLogin, LinkRequest, LinkStage, PrimaryLink, SiteChange, SiteError, SiteRole,
};
use rondo_protocol::topology::{Member, Release, Topology, TopologyChange, TopologyOptions};
use rondo_shards::Node;
use tokio::runtime::Handle;

use super::link_rights::trust_primary;
use super::{change_site, notes, primary_size, wall_time};
use crate::admin::cluster::{decide, decide_unless_obsolete};
use crate::admin::refusals::{Refusal, conflict, refusal, silent};
use crate::calls::CallKind;
use crate::calls::binary::ask_all_once_linked;
use crate::insight::Insight;
use crate::limits::{CLIENT_PORT, HISTORY_ATTEMPTS_MAX, MEMBER_LINK_WITHIN, SITE_CHANGE_WITHIN};

/// The primary as it has last described itself.
struct DescribedPrimary {
    connections: SiteConnections,
    addresses: Vec<String>,
    topology: Topology,
    advertised: Vec<String>,
}

/// Returns the notes for the operator.
pub(super) fn follow(
    insight: &Insight,
    node: &Node,
    own: &Topology,
    params: FollowParams,
) -> Result<Vec<String>, Refusal> {
    let login = LinkLogin(params.login.clone().unwrap_or_default());
    if params.login.as_ref().is_some_and(|login| !login.contains(':') || usize::from(u8::MAX) < login.len()) {
        return Err(refusal(
            StatusCode::BAD_REQUEST,
            "the login must be USER:PASSWORD, as `rondo user create` has made it",
        ));
    }
    let mut primary = DescribedPrimary::ask(checked_addresses(&params.addresses)?, &login, params.ca.as_deref())?;
    if own.cluster_id != primary.topology.cluster_id && !(params.discard && params.even_if_promoted) {
        check_not_promoted(node, own, &primary.topology)?;
    }
    own.check_follow(&primary.topology).map_err(conflict)?;
    if let Some(name) = params.keyspaces.iter().find(|name| primary.topology.keyspace(name).is_none()) {
        let known: Vec<&str> = primary.topology.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        return Err(refusal(
            StatusCode::BAD_REQUEST,
            format!("the primary has no keyspace {name}; it has {}", known.join(", ")),
        ));
    }
    let kept = own.site.link().filter(|_| !params.discard && params.keyspaces.is_empty());
    let followed = kept.map_or(&params.keyspaces, |link| &link.keyspaces);
    LinkRight::of_login(&primary.topology.access, &login).check_keyspaces(followed).map_err(conflict)?;
    if let Some(link) = own.site.link().filter(|_| !params.discard) {
        return readdress(node, (own, link), &params, primary, login).map(|()| Vec::new());
    }
    check_members(node, own, params.discard)?;
    let size = primary_size::estimate(&primary.connections, &primary.addresses, &params.keyspaces);
    let of_space = notes::lacking_space(insight, node, (own, &primary.topology), Handle::current().block_on(size));
    give_members_keys(node, own, &primary.topology)?;
    trust_primary(node, &primary.topology)?;
    let hold_seconds = params.hold_seconds.unwrap_or(HOLD_DEFAULT.as_secs() as u32);
    let enrols_last = own.enrols_last(&primary.topology);
    let confirmed = match enrols_last {
        true => primary.topology.epoch,
        false => primary.enrol(own.cluster_id, node.status().advertised, hold_seconds)?,
    };
    if own.site.is_primary() {
        fence(node, own)?;
        // A program may have written since the first check.
        check_members(node, own, params.discard)
            .or_else(|refusal| change_site(node, SiteChange::Unfence).and(Err(refusal)))?;
    }
    let mut notes = Vec::from_iter(params.discard.then(|| notes::discarded(node, own)));
    notes.extend(notes::warnings(node, &node.view(), &primary.topology, &primary.topology.keyspaces));
    notes.extend(of_space);
    notes.extend(keep_own_settings(node, &primary.topology)?);
    let link = Box::new(PrimaryLink {
        cluster_id: primary.topology.cluster_id,
        addresses: primary.addresses.clone(),
        learnt: primary.advertised.clone(),
        login,
        keyspaces: params.keyspaces,
        hold_seconds,
        since: node.topology().ok_or_else(silent)?.epoch,
        mirrored: 0,
        coverage: RingCoverage::new(StandbyCursor { epoch: confirmed, ..StandbyCursor::default() }),
        stage: LinkStage::Following,
        has_lost_copies: false,
    });
    decide(node, TopologyChange::Follow { link, primary: Box::new(primary.topology.clone()) })?;
    if enrols_last {
        primary.enrol(own.cluster_id, node.status().advertised, hold_seconds)?;
    }
    remember_history(node);
    Ok(notes)
}

/// Stores the history of the new primary. A member that is too old prevents that, and the keepers try again later.
fn remember_history(node: &Node) {
    let Some(own) = node.topology() else { return };
    let mut history = SiteHistory { copied_from: wall_time(), ..own.history() };
    let asked = history.sites.first().cloned().and_then(|site| Handle::current().block_on(ask_site(&own, site)));
    asked.iter().for_each(|primary| history.adopt(primary, own.cluster_id));
    for _ in 0..HISTORY_ATTEMPTS_MAX {
        let Some(epoch) = node.topology().map(|latest| latest.epoch) else { return };
        if change_site(node, SiteChange::Remember { epoch, history: Box::new(history.clone()) }).is_ok() {
            return;
        }
    }
}

/// Saves this cluster's own N and compression before its keyspaces are dropped. Returns a warning if a member's version
/// prevents that.
fn keep_own_settings(node: &Node, primary: &Topology) -> Result<Option<String>, Refusal> {
    let own = node.topology().ok_or_else(silent)?;
    let settings = own.own_keyspaces_beside(primary);
    let own_keyspaces = Some(settings.clone()).filter(|settings| !settings.is_empty());
    if own_keyspaces == own.options.own_keyspaces {
        return Ok(None);
    }
    let wanted = TopologyOptions { own_keyspaces, ..own.options.clone() };
    let refused = decide(node, TopologyChange::SetOptions { known: own.options, wanted }).err();
    Ok(refused.map(|(_, why)| notes::settings_not_kept(&settings, why.trim_end())))
}

/// Refuses to drop the writes that a cluster has taken since its promotion.
fn check_not_promoted(node: &Node, own: &Topology, primary: &Topology) -> Result<(), Refusal> {
    let Some(promotion) = own.site.promotion.filter(|_| own.is_promoted_beside(primary)) else { return Ok(()) };
    let remedy = match promotion.former == primary.cluster_id {
        _ if promotion.is_separation() => "`rondo standby rejoin` here saves them.",
        true => "It has replaced that cluster: run `rondo standby rejoin` there, with an address of this one.",
        false => "If that cluster was promoted too, `rondo standby rejoin` here saves them.",
    };
    Err(conflict(format!(
        "this cluster was promoted, and only it may have the writes since {}. {remedy} With both --discard and \
         --even-if-promoted it drops {}",
        time_text(own.site.writes_from.millis()),
        notes::own_keys(node)
    )))
}

/// Makes the cluster refuse writes.
pub(super) fn fence(node: &Node, own: &Topology) -> Result<(), Refusal> {
    if own.site.role == SiteRole::Fenced {
        return Ok(());
    }
    check_members(node, own, true)?;
    let change = TopologyChange::Site(SiteChange::Fence);
    // A former primary that has just started may fence itself at the same moment.
    let is_fenced = || node.topology().is_some_and(|latest| latest.site.role == SiteRole::Fenced);
    decide(node, change).map(drop).or_else(|refusal| if is_fenced() { Ok(()) } else { Err(refusal) })
}

pub(super) fn checked_addresses(typed: &[String]) -> Result<Vec<String>, Refusal> {
    let bad = |why: String| refusal(StatusCode::BAD_REQUEST, why);
    if !(1..=LINK_ADDRESSES_MAX).contains(&typed.len()) {
        return Err(bad(format!("give 1 to {LINK_ADDRESSES_MAX} addresses; the nodes there name the others")));
    }
    let checked = |typed: &String| match host_and_port(typed, CLIENT_PORT) {
        Ok(address) if address.len() <= u8::MAX.into() => Ok(address),
        Ok(_) => Err(bad("an address is too long".to_owned())),
        Err(why) => Err(bad(format!("{:?} is not a node address: {why}", rondo_command_line::without_login(typed)))),
    };
    typed.iter().map(checked).collect()
}

fn readdress(
    node: &Node,
    (own, link): (&Topology, &PrimaryLink),
    params: &FollowParams,
    mut primary: DescribedPrimary,
    login: LinkLogin,
) -> Result<(), Refusal> {
    let again = "pass --discard to drop all its keys and copy again";
    if primary.topology.cluster_id != link.cluster_id {
        let remedy = match own.site.term < primary.topology.site.term {
            true => "if that one has taken over, `rondo standby rejoin` saves what only this cluster has",
            false => again,
        };
        return Err(conflict(format!("this cluster is a standby of another cluster, at {}: {remedy}", link.name())));
    }
    if link.has_lost_copies {
        return Err(conflict(SiteError::LostCopies));
    }
    if !params.keyspaces.is_empty() && params.keyspaces != link.keyspaces
        || params.hold_seconds.is_some_and(|hold| hold != link.hold_seconds)
    {
        return Err(conflict(format!("this standby has other keyspaces or another hold: {again}")));
    }
    if primary.topology.site.released(Release::Forgotten).any(|standby| standby.cluster_id == own.cluster_id) {
        if link.coverage.least(TokenRange::ALL).epoch < primary.topology.sweeps.swept.epoch {
            return Err(conflict(SiteError::Expired));
        }
        // This confirms the latest sweep early. If the next one overtakes the standby, it stops and says so.
        primary.enrol(own.cluster_id, node.status().advertised, link.hold_seconds)?;
    }
    let DescribedPrimary { addresses, topology, .. } = primary;
    give_members_keys(node, own, &topology)?;
    trust_primary(node, &topology)?;
    let readdress = SiteChange::Readdress { cluster_id: link.cluster_id, addresses, login };
    // The link cannot fetch a certificate authority that it does not trust yet.
    for change in [TopologyChange::Site(readdress), TopologyChange::Mirror(Box::new(topology))] {
        if node.topology().ok_or_else(silent)?.amended(&change).is_ok() {
            decide_unless_obsolete(node, change)?;
        }
    }
    Ok(())
}

/// Checks that all members answer, and that they are empty unless `may_have_keys`.
fn check_members(node: &Node, own: &Topology, may_have_keys: bool) -> Result<(), Refusal> {
    let members: Vec<NodeId> = own.present().map(Member::id).collect();
    let kind = if may_have_keys { CallKind::CheckStandbyVersion } else { CallKind::HasKeys };
    for (Member { name, .. }, answer) in own.present().zip(ask_all_once_linked(node, kind, &members)) {
        let answer =
            answer.map_err(|why| conflict(format!("this needs all members of this cluster; {name}: {why}")))?;
        if answer[..] == [1] {
            return Err(conflict(format!(
                "this cluster has keys of its own, which would be lost: {}. If it was the primary, `rondo standby rejoin` \
                 saves them; otherwise pass --discard to drop them",
                notes::own_keys(node)
            )));
        }
    }
    Ok(())
}

/// The members of a cluster with users know each other by their keys.
fn give_members_keys(node: &Node, own: &Topology, primary: &Topology) -> Result<(), Refusal> {
    if own.has_keys() || primary.access.authorities.is_empty() {
        return Ok(());
    }
    let (access, keys) = (&own.access, node.member_keys(own).map_err(conflict)?);
    decide(node, TopologyChange::SetAccess { known: access.clone(), wanted: access.clone(), keys }).map(drop)
}

impl DescribedPrimary {
    fn ask(addresses: Vec<String>, login: &LinkLogin, ca: Option<&str>) -> Result<DescribedPrimary, Refusal> {
        let ca = ca.unwrap_or_default();
        link_login(login, ca).map_err(|why| refusal(StatusCode::BAD_REQUEST, why))?;
        let connections = Handle::current().block_on(SiteConnections::introduced_by(login, ca, &addresses));
        let connections = connections.map_err(|why| conflict(format!("cannot ask the primary: {why}")))?;
        let (topology, SiteDescription { nodes, .. }) = describe(&connections, &addresses, DescribeQuery::default())?;
        let advertised = nodes.iter().filter_map(|node| Some(node.client_addr.as_deref()?.to_owned()));
        Ok(DescribedPrimary {
            connections,
            addresses,
            topology,
            advertised: advertised.take(LINK_ADDRESSES_MAX).collect(),
        })
    }

    /// Makes the primary keep its tombstones for the standby `cluster_id`. Returns the epoch from which it does so.
    fn enrol(&mut self, cluster_id: u64, address: String, hold_seconds: u32) -> Result<u64, Refusal> {
        let (began, mut confirmed, primary) = (Instant::now(), self.topology.epoch, self.topology.cluster_id);
        while began.elapsed() < SITE_CHANGE_WITHIN {
            let enrolment = Enrolment { cluster_id, address: address.clone(), hold_seconds, confirmed, last_switch: 0 };
            let link_request = Some(LinkRequest::Enrol(enrolment));
            let query = DescribeQuery { cluster_id: primary, known_epoch: 0, link_request };
            let (topology, SiteDescription { objection, .. }) = describe(&self.connections, &self.addresses, query)?;
            // A primary forgets a separate copy by itself, and may have done so since it was described.
            if topology.site.released(Release::Forgotten).any(|standby| standby.cluster_id == cluster_id) {
                confirmed = confirmed.max(topology.epoch);
            }
            // The primary also objects until it has links to all its members.
            if !objection.is_empty() && MEMBER_LINK_WITHIN <= began.elapsed() {
                return Err(conflict(format!("the primary refuses: {objection}")));
            }
            if topology.cluster_id == primary
                && topology.site.standby(cluster_id).is_some_and(|known| confirmed <= known.confirmed)
            {
                self.topology = topology;
                return Ok(confirmed);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        Err(conflict("the members of the primary do not agree on the standby: check `rondo status` there"))
    }
}

fn describe(
    connections: &SiteConnections,
    addresses: &[String],
    query: DescribeQuery,
) -> Result<(Topology, SiteDescription), Refusal> {
    let described = Handle::current().block_on(connections.describe(addresses, query));
    let (mut description, address) = described.map_err(|why| conflict(format!("cannot ask the primary: {why}")))?;
    let topology =
        description.topology.take().ok_or_else(|| conflict(format!("{address} has not described its cluster")))?;
    Ok((*topology, description))
}
