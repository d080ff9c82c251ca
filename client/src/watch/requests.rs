//! Sends the requests of a watch, each to the shard that the follower names.
//!
//! `CHANGES` waits for seconds, so it uses connections of its own and cannot delay other requests. Each request is a
//! task that outlives its watch, because it occupies a slot of its connection until the node replies.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::node::NodeId;
use rondo_protocol::watch::{FollowerQuery, FollowerRequest, FollowerRequestId};
use rondo_protocol::wire::reply::Refusal;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::connection::unreachable;
use crate::error::Error;
use crate::pool::Pool;
use crate::routing::{Routing, Target};
use crate::session::WatchReply;

/// The outcome of a [`FollowerRequest`].
#[derive(Debug)]
pub(super) struct EndedRequest {
    pub(super) id: FollowerRequestId,
    pub(super) node: NodeId,
    pub(super) is_read: bool,
    pub(super) outcome: Result<WatchReply, Error>,
}

/// Sends `request` in the background, and its outcome to `ended`. `timeout` does not include the wait of `CHANGES`.
pub(super) fn spawn(
    pool: &Arc<Pool>,
    routing: &Routing,
    FollowerRequest { id, to, query }: FollowerRequest,
    timeout: Duration,
    ended: mpsc::UnboundedSender<EndedRequest>,
) {
    let target = pool.address_of(routing, to.node).map(|address| Target { address, shard: Some(to.shard) });
    let (pool, epoch, is_read) = (Arc::clone(pool), routing.epoch(), matches!(query, FollowerQuery::Read(_)));
    tokio::spawn(async move {
        let outcome = match &target {
            Some(target) => ask(&pool, target, query, timeout).await,
            None => Err(unreachable(&format!("node {}", to.node).into(), "its address is not known yet")),
        };
        match &outcome {
            Ok(WatchReply::Changes(reply)) if epoch < reply.epoch => pool.refresh_later_at(target),
            Err(Error::Refused { refusal: Refusal::EpochTooOld, .. }) => pool.refresh_later_at(target),
            Err(_) => pool.refresh_later_at(None),
            Ok(_) => {}
        }
        // Fails if the watch was dropped.
        let _ = ended.send(EndedRequest { id, node: to.node, is_read, outcome });
    });
}

async fn ask(pool: &Pool, target: &Target, query: FollowerQuery, timeout: Duration) -> Result<WatchReply, Error> {
    let (place, wait) = match &query {
        FollowerQuery::Changes(query) => (pool.watch_place(target), query.wait),
        FollowerQuery::Read(_) => (pool.place(target), Duration::ZERO),
    };
    let deadline = Instant::now() + timeout;
    let connection = timeout_at(deadline, pool.connection_in(&place, target)).await;
    let connection = connection.map_err(|_| unreachable(&target.address, "no connection within the timeout"))??;
    let outcome = connection.ask_watch(query, deadline + wait).await;
    // Further requests would keep a dead connection from noticing its silence.
    if matches!(outcome, Err(Error::NoAnswer { .. })) && !wait.is_zero() {
        place.lock().await.take_if(|current| current.is_same(&connection));
    }
    outcome
}
