//! The steps of `follow` and `switch` for a link whose user may only copy ([`rondo_protocol::standby::rights`]).

use rondo_common::site_connections::SiteConnections;
use rondo_protocol::standby::DescribeQuery;
use rondo_protocol::standby::rights::{LinkRight, LinkRightError};
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_shards::Node;
use tokio::runtime::Handle;

use crate::admin::cluster::decide;
use crate::admin::refusals::{Refusal, conflict, silent};
use crate::admin::users::authority;

/// Makes this cluster trust the authorities of a primary that keeps their keys, and gives it one of its own to sign
/// with. The members agree only if all of them support that.
pub(super) fn trust_primary(node: &Node, primary: &Topology) -> Result<(), Refusal> {
    if !primary.access.has_foreign_authority() {
        return Ok(());
    }
    let own = node.topology().ok_or_else(silent)?;
    let mut wanted = own.access.clone();
    if wanted.own_authorities().next().is_none() {
        wanted.authorities.insert(0, authority()?);
    }
    wanted.set_foreign_authorities(primary.access.authorities.iter().map(|known| known.certificate.clone()));
    if wanted == own.access || !wanted.has_foreign_authority() {
        return Ok(());
    }
    let keys = node.member_keys(&own).map_err(conflict)?;
    decide(node, TopologyChange::SetAccess { known: own.access, wanted, keys }).map(drop)
}

/// Checks that the primary lets this standby switch, and that it could follow this cluster afterwards.
pub(super) fn check_switch(own: &Topology) -> Result<(), Refusal> {
    let Some(link) = own.site.link() else { return Ok(()) };
    if let Some(user) = link.login.user().filter(|user| own.is_suspended_here(user)) {
        return Err(conflict(format!(
            "the former primary would follow as {user}, which is suspended here: run `rondo user resume {user}` first"
        )));
    }
    // A standby of only some keyspaces is refused for that reason.
    if !link.keyspaces.is_empty() || !matches!(LinkRight::of_login(&own.access, &link.login), LinkRight::Copy(_)) {
        return Ok(());
    }
    // This standby may not have copied a consent that was given a moment ago.
    let connections = SiteConnections::of_link(&link.login, &own.access).map_err(conflict)?;
    let addresses = [&link.addresses[..], &link.learnt].concat();
    let described = Handle::current().block_on(connections.describe(&addresses, DescribeQuery::default()));
    let (description, address) = described.map_err(|why| conflict(format!("cannot ask the primary: {why}")))?;
    let primary = description.topology.filter(|primary| primary.cluster_id == link.cluster_id);
    let primary = primary.ok_or_else(|| conflict(format!("another cluster answers at {address}")))?;
    let LinkRight::Copy(user) = LinkRight::of_login(&primary.access, &link.login) else { return Ok(()) };
    LinkRight::Copy(user).check_switch().map_err(conflict)?;
    let trusted = &primary.access.authorities;
    if own.access.own_authorities().all(|own| trusted.iter().any(|known| known.certificate == own.certificate)) {
        return Ok(());
    }
    let remedy = LinkRightError::Switch { user: user.name.clone() };
    Err(conflict(format!("the primary was given a CA file without the authority of this cluster; {remedy}")))
}
