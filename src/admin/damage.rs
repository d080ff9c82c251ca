//! `/admin/damage`: shows the data that this node has lost, and the replicas from which it must be repaired. Also
//! offers the command that accepts the loss, so that the node stops waiting for those replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use rondo_common::admin_api::damage::{
    ACCEPT_LOSS, AcceptParams, AcceptedLoss, AwaitedReplica, DAMAGE, DAMAGED_KEYS, DamageReport, DamagedKey,
    DamagedKeyList, UncertainRange, VNodeInRepair,
};
use rondo_protocol::node::NodeId;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::VNode;
use rondo_shards::{Node, NodeStatus, RepairView, ShardJob};
use rondo_storage::damaged_keys;

use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, conflict, refusal, silent};
use crate::limits::DAMAGED_KEYS_WITHIN;
use crate::page::Query;

/// Handles `GET /admin/damage`: lists the virtual nodes with lost data, and the replicas that their repair waits for.
pub(super) async fn list(State(admin): State<Admin>) -> Response {
    admin.ask_shards(|node| damage_report(node).map(|report| DAMAGE.respond(&report))).await
}

/// Handles `GET /admin/damage/keys`: names the damaged keys of one keyspace. The guard has checked the right to read it.
pub(super) async fn keys(State(admin): State<Admin>, uri: Uri) -> Result<Response, Refusal> {
    let query = Query::parse(&uri, &[])?;
    let answer = admin.ask_shards(move |node| {
        let mut keys = keys_of(node)?;
        keys.retain(|key| key.keyspace.as_bytes() == query.keyspace);
        Ok::<_, Refusal>(DAMAGED_KEYS.respond(&DamagedKeyList { keys }))
    });
    Ok(answer.await)
}

/// Handles `POST /admin/damage/accept`: accepts the loss of data that only unreachable nodes could restore.
pub(super) async fn accept(State(admin): State<Admin>, Params(params): Params<AcceptParams>) -> Response {
    admin.ask_shards(move |node| accept_at(node, params).map(|accepted| ACCEPT_LOSS.respond(&accepted))).await
}

fn accept_at(node: &Node, params: AcceptParams) -> Result<AcceptedLoss, Refusal> {
    let status = node.status();
    let look = |params| node.repair(params).map(|views| Waiting::of(&views, &status)).ok_or_else(silent);
    let before = look(None)?;
    let vnodes = match params.vnodes {
        None => before.for_absent.clone(),
        Some(wanted) => wanted.into_iter().map(VNode).collect(),
    };
    if let Some(VNode(whole)) = vnodes.difference(&before.all).next() {
        return Err(conflict(format!("there is no loss to accept: no data is missing in virtual node {whole}")));
    }
    if let Some(VNode(healing)) = vnodes.difference(&before.for_absent).next() {
        let why =
            "is being repaired from reachable nodes; wait for the repair, or stop a node that is permanently lost";
        return Err(conflict(format!("virtual node {healing} {why}")));
    }
    if vnodes.is_empty() {
        return Err(conflict(
            "nothing to accept: this node has no missing data that must come from an unreachable node",
        ));
    }
    tracing::warn!(vnodes = vnodes.len(), "an operator accepted the loss of data held only by unreachable nodes");
    let accepted: Vec<VNode> = vnodes.into_iter().collect();
    let after = look(Some(RepairCommand::AcceptLoss { vnodes: accepted.clone() }))?;
    let served = accepted.iter().filter(|vnode| !after.all.contains(vnode)).count();
    let accepted: Vec<u16> = accepted.iter().map(|vnode| vnode.0).collect();
    Ok(AcceptedLoss { still_filled: accepted.len() - served, accepted, served })
}

/// The virtual nodes for which this node has lost data and is waiting for repair.
struct Waiting {
    all: BTreeSet<VNode>,
    /// The virtual nodes that cannot be repaired until an unreachable node returns.
    for_absent: BTreeSet<VNode>,
}

impl Waiting {
    fn of(views: &[RepairView], status: &NodeStatus) -> Waiting {
        let wounded = || views.iter().flat_map(|view| &view.wounded);
        let is_absent = |node: &NodeId| status.peers.iter().any(|peer| peer.node == *node && !peer.is_up);
        let for_absent = wounded().filter(|wounded| wounded.waits_for.iter().any(is_absent));
        Waiting {
            all: wounded().map(|wounded| wounded.vnode).collect(),
            for_absent: for_absent.map(|wounded| wounded.vnode).collect(),
        }
    }
}

fn damage_report(node: &Node) -> Result<DamageReport, Refusal> {
    let (views, status) = (node.repair(None).ok_or_else(silent)?, node.status());
    let source = |node: &NodeId| {
        let peer = status.peers.iter().find(|peer| peer.node == *node);
        AwaitedReplica { name: peer.map(|peer| peer.name.clone()), is_up: peer.is_some_and(|peer| peer.is_up) }
    };
    let wounded = views.iter().flat_map(|view| &view.wounded).map(|wounded| VNodeInRepair {
        vnode: wounded.vnode.0,
        waits_for: wounded.waits_for.iter().map(source).collect(),
    });
    let uncertain = views.iter().flat_map(|view| &view.uncertain);
    let uncertain = uncertain.map(|range| {
        let [from, to] = [range.first, range.last].map(|token| format!("{:032x}", token.0));
        UncertainRange { vnode: status.view.ring.vnode(range.first).0, from, to }
    });
    Ok(DamageReport {
        node: status.name.clone(),
        wounds: status.shards.iter().map(|shard| shard.losses).sum(),
        healing: wounded.collect(),
        uncertain: uncertain.collect(),
        keys: keys_of(node).ok(),
    })
}

/// The keys of the wounds that concern a single token, in all keyspaces.
fn keys_of(node: &Node) -> Result<Vec<DamagedKey>, Refusal> {
    let (sender, starts) = flume::unbounded();
    node.run_on_shards(|_| {
        let sender = sender.clone();
        // Ignore a send error: the request has stopped waiting.
        ShardJob::new(Arc::default(), move |start| drop(sender.send(start)))
    });
    let mut keys = Vec::new();
    for _ in node.lineages() {
        let start = starts.recv_timeout(DAMAGED_KEYS_WITHIN).map_err(|_| silent())?;
        let named = damaged_keys(&start.directory, node.keyring(), &start.wounds).map_err(|error| {
            refusal(StatusCode::SERVICE_UNAVAILABLE, format!("cannot read the names of the damaged keys: {error}"))
        })?;
        keys.extend(named.values().filter_map(|routed| DamagedKey::of_routed(routed)));
    }
    Ok(keys)
}
