//! The open connections of an HTTP port, and the choice of those to evict.
//!
//! A port at its limit evicts connections to admit new ones, so a flood cannot lock out a health probe. It takes them
//! from the addresses that have the most ([`PendingConnections`]), the least recently used first.
//!
//! The REST port evicts only idle connections. Under overload nearly all are busy, and each eviction would lose work
//! and cause another connection. It exceeds its limit instead, and stops accepting at twice that number.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use rondo_protocol::cluster::pending_connections::PendingConnections;
use rondo_protocol::now;
use rondo_protocol::ticket::Ticket;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};

use super::ListenerLimits;
use super::activity::ConnectionActivity;
use crate::limits::{HTTP_EVICTED_PART, HTTP_SPARED_FOR, HTTP_SPARED_PART};

pub(super) struct OpenConnections {
    limits: ListenerLimits,
    began: Instant,
    sources: PendingConnections,
    open: HashMap<Ticket, OpenConnection>,
    /// Also has the tasks of evicted connections that are still sending their last response.
    tasks: JoinSet<Ticket>,
}

struct OpenConnection {
    task: AbortHandle,
    accepted: Instant,
    activity: Arc<ConnectionActivity>,
    /// Dropping this sender evicts the connection: it closes after its current response.
    _eviction: oneshot::Sender<()>,
}

impl OpenConnections {
    pub(super) fn new(limits: ListenerLimits) -> OpenConnections {
        let sources = PendingConnections::new(limits.pending_connections);
        OpenConnections { limits, began: Instant::now(), sources, open: HashMap::new(), tasks: JoinSet::new() }
    }

    /// Serves a new connection from `address` with the future of `serve`, unless connections arrive too fast. The
    /// receiver that `serve` gets completes when the connection is evicted.
    pub(super) fn admit<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        address: IpAddr,
        serve: impl FnOnce(Arc<ConnectionActivity>, oneshot::Receiver<()>) -> F,
    ) {
        let accepted = Instant::now();
        let now = now::Instant::default() + (accepted - self.began);
        let Some(ticket) = self.sources.arrive_without_eviction(address, now) else { return };
        let (activity, (eviction, is_evicted)) = (Arc::new(ConnectionActivity::new(accepted)), oneshot::channel());
        let connection = serve(Arc::clone(&activity), is_evicted);
        let task = self.tasks.spawn(async move {
            connection.await;
            ticket
        });
        self.open.insert(ticket, OpenConnection { task, accepted, activity, _eviction: eviction });
    }

    /// Evicts connections if the port is over its limit. Returns their number.
    pub(super) fn make_space(&mut self) -> usize {
        self.forget_ended();
        let limit = self.limits.pending_connections.room;
        let at_once = limit.div_ceil(HTTP_EVICTED_PART);
        let Some(excess) = self.open.len().checked_sub(limit + 1) else { return 0 };
        if !excess.is_multiple_of(at_once) && !self.is_full() {
            return 0;
        }
        let evicted = self.sources.evict_among(self.evictable(), excess + at_once);
        for connection in evicted.iter().filter_map(|ticket| self.open.remove(ticket)) {
            if 2 * limit <= self.tasks.len() {
                connection.task.abort();
            }
        }
        evicted.len()
    }

    /// True if the port must not accept another connection.
    pub(super) fn is_full(&self) -> bool {
        2 * self.limits.pending_connections.room <= self.open.len()
    }

    /// Closes all connections after their current responses, and waits for that.
    pub(super) async fn close(mut self) {
        self.open.clear();
        while self.tasks.join_next().await.is_some() {}
    }

    fn forget_ended(&mut self) {
        while let Some(ended) = self.tasks.try_join_next() {
            // A task is aborted only on eviction, which has already removed its connection.
            let Ok(ended) = ended else { continue };
            self.sources.leave(ended);
            self.open.remove(&ended);
        }
    }

    /// The connections that may be evicted, the least recently used first.
    fn evictable(&self) -> Vec<Ticket> {
        let used_at = |connection: &OpenConnection| {
            connection.activity.idle_since().or(self.limits.evicts_busy.then_some(connection.accepted))
        };
        let mut unused: Vec<(Instant, Ticket)> =
            self.open.iter().filter_map(|(ticket, connection)| Some((used_at(connection)?, *ticket))).collect();
        unused.sort_unstable_by_key(|(since, _)| *since);
        let now = Instant::now();
        let stale = unused.partition_point(|(since, _)| *since + HTTP_SPARED_FOR <= now);
        let spared_max = self.limits.pending_connections.room / HTTP_SPARED_PART;
        unused.truncate(stale.max(unused.len().saturating_sub(spared_max)));
        unused.into_iter().map(|(_, ticket)| ticket).collect()
    }
}
