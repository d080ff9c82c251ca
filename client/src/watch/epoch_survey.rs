//! Finds out whether the cluster is back at an earlier epoch, as after a restore of its data directories.
//!
//! A client adopts only later topologies, and nodes refuse watches of a later epoch than theirs. One node with an
//! earlier epoch may merely lag. So the survey asks all members, and trusts the result if most of them answer.

use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::connection::Ask;
use crate::limits::CONNECT_TIMEOUT;
use crate::options::RequestClass;
use crate::pool::Pool;
use crate::routing::{Routing, Target};
use crate::session::Answer;

/// Gives the pool the latest topology that any member has, and returns its epoch. Returns `None`, and changes nothing,
/// if no majority of the members answers.
pub(super) async fn survey(pool: Arc<Pool>) -> Option<u64> {
    let known = pool.routing();
    let first = pool.ask_any_node(None, &Ask::Topology, Instant::now() + CONNECT_TIMEOUT).await;
    let Ok(Answer::Topology(first)) = first.answer else { return None };
    let addresses = first.nodes().iter().filter_map(|node| pool.address_of(&first, node.id));
    let asked: JoinSet<_> = addresses.map(|address| topology_at(Arc::clone(&pool), address)).collect();
    let answers = asked.join_all().await.into_iter().flatten();
    let answers: Vec<Routing> = answers.filter(|routing| routing.cluster_id() == known.cluster_id()).collect();
    let count = answers.len();
    let latest = answers.into_iter().max_by_key(Routing::epoch).filter(|latest| latest.nodes().len() < 2 * count)?;
    let epoch = latest.epoch();
    if epoch != known.epoch() {
        pool.replace_routing(known.epoch(), latest);
    }
    Some(epoch)
}

async fn topology_at(pool: Arc<Pool>, address: Arc<str>) -> Option<Routing> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let connection =
        pool.connection_until(&Target { address, shard: None }, RequestClass::Ordinary, deadline).await.ok()?;
    let Ok(Answer::Topology(routing)) = connection.ask(Ask::Topology, deadline).await else { return None };
    Some(*routing)
}
