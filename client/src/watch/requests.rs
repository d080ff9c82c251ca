//! Sends a watch's requests to the replica shards. The watch's state machine chooses the shard for each.
//!
//! Long polls (`CHANGES` requests) last for seconds, so they use dedicated connections, where they cannot delay other
//! requests. Each request runs as a tokio task. The task keeps running if the watch is dropped, because the request
//! occupies its connection's capacity until the node replies.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_wire::message::DataAnswer;
use rondo_wire::message::reply::Refusal;
use rondo_wire::node::NodeId;
use rondo_wire::watch::{FollowerQuery, FollowerRequest, FollowerRequestId};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::memory::{Permits, ValueMemory};
use crate::connection::unreachable;
use crate::error::Error;
use crate::gate::Rank;
use crate::options::RequestClass;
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
    /// The semaphore permits that account for the returned values, if the watch has a memory limit.
    pub(super) permit: Option<Permits>,
}

/// Spawns a task that sends `request` and reports the outcome on the channel `ended`. A long poll (`CHANGES` request)
/// gets its wait time in addition to `timeout`.
pub(super) fn spawn(
    pool: &Arc<Pool>,
    routing: &Routing,
    FollowerRequest { id, to, query }: FollowerRequest,
    timeout: Duration,
    (ended, memory): (mpsc::UnboundedSender<EndedRequest>, Option<ValueMemory>),
) {
    let target = pool.address_of(routing, to.node).map(|address| Target { address, shard: Some(to.shard) });
    let (pool, epoch, is_read) = (Arc::clone(pool), routing.epoch(), matches!(query, FollowerQuery::Read(_)));
    tokio::spawn(async move {
        let mut outcome = match &target {
            Some(target) => ask(&pool, target, query, timeout).await,
            None => Err(unreachable(&format!("node {}", to.node).into(), "the node's address is not known yet")),
        };
        match &outcome {
            Ok(WatchReply::Changes(reply)) if epoch < reply.epoch => pool.refresh_later_at(target),
            Err(Error::Refused { refusal: Refusal::EpochTooOld, .. }) => pool.refresh_later_at(target),
            Err(error) if error.is_out_of_sockets() => {}
            Err(_) => pool.refresh_later_at(None),
            Ok(_) => {}
        }
        let permit = memory.and_then(|memory| admit(&mut outcome, memory));
        // The send fails only if the watch was dropped, so the error is ignored.
        let _ = ended.send(EndedRequest { id, node: to.node, is_read, outcome, permit });
    });
}

/// Applies the memory limit to a read reply: reserves space in `memory` for the values in `outcome`. If space is
/// lacking, replaces `outcome` with the error `Busy`. Otherwise copies the values, because slices would keep the whole
/// receive buffer alive.
fn admit(outcome: &mut Result<WatchReply, Error>, memory: ValueMemory) -> Option<Permits> {
    let Ok(WatchReply::Read(read)) = outcome else { return None };
    let DataAnswer::Found { values, context, .. } = &mut read.answer else { return None };
    let bytes = context.len() + values.iter().map(Bytes::len).sum::<usize>();
    let permit = memory.reserve(bytes);
    match permit {
        Some(_) => values.iter_mut().chain([context]).for_each(|bytes| *bytes = Bytes::copy_from_slice(bytes)),
        None => *outcome = Err(Error::Refused { refusal: Refusal::Busy, retry_after: None }),
    }
    permit
}

/// Sends `query` to `target`. A read waits for the user's quota.
pub(super) async fn ask(
    pool: &Arc<Pool>,
    target: &Target,
    query: FollowerQuery,
    timeout: Duration,
) -> Result<WatchReply, Error> {
    let (deadline, mut rank) = (Instant::now() + timeout, Rank::New);
    if matches!(query, FollowerQuery::Changes(_)) {
        return send(pool, target, query, deadline).await;
    }
    loop {
        let pass = pool.gate.enter(1, rank, timeout, deadline).await?;
        let outcome = send(pool, target, query.clone(), deadline).await;
        let error = outcome.as_ref().err();
        pass.answered(matches!(error, None | Some(Error::Refused { .. })).then_some(error));
        let refusal = error.filter(|error| error.rate_delay().is_some());
        let Some(delay) = refusal.and_then(|error| pool.retry_after(error, 1, RequestClass::Ordinary, deadline)) else {
            return outcome;
        };
        tokio::time::sleep(delay).await;
        rank = Rank::Refused;
    }
}

async fn send(pool: &Arc<Pool>, target: &Target, query: FollowerQuery, deadline: Instant) -> Result<WatchReply, Error> {
    let (place, wait) = match &query {
        FollowerQuery::Changes(query) => (Some(pool.watch_place(target)), query.wait),
        FollowerQuery::Read(_) => (None, Duration::ZERO),
    };
    let connection = match &place {
        Some(place) => pool.connection_in(place, target, deadline).await?,
        None => pool.connection_until(target, RequestClass::Ordinary, deadline).await?,
    };
    let outcome = connection.ask_watch(query, deadline + wait).await;
    // Discard the connection if a long poll timed out on it. The connection's own liveness check would never fire,
    // because each new long poll postpones it.
    if let Some(place) = place.filter(|_| matches!(outcome, Err(Error::NoAnswer { .. })) && !wait.is_zero()) {
        place.discard(|current| current.is_same(&connection));
    }
    outcome.map_err(|error| pool.on_failure(&target.address, error))
}
