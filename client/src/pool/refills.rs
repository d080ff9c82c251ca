//! Keeps requests away from a node that has lost much of its data, until it is refilled.
//!
//! Such a node can only pass requests on. They would take the CPU that its refill needs, and wait for that refill's steps.

use std::sync::Arc;

use tokio::time::{Instant, sleep};

use super::Pool;
use crate::connection::{Ask, Connection};
use crate::limits::{CONNECT_TIMEOUT, REFILL_ASKED_EVERY, REFILL_AVOIDED_FOR};
use crate::routing::Routing;
use crate::session::Answer;

impl Pool {
    /// Takes the topology of a new connection's handshake. If the node is being refilled, avoids it and keeps asking it.
    pub(super) fn follow_refill(self: &Arc<Pool>, connection: &Connection, routing: &Routing) {
        if !lacks_much(routing) || self.avoid_refill(connection) {
            return;
        }
        let (pool, connection) = (Arc::downgrade(self), connection.clone());
        tokio::spawn(async move {
            loop {
                sleep(REFILL_ASKED_EVERY).await;
                let answer = connection.ask(Ask::Topology, Instant::now() + CONNECT_TIMEOUT).await;
                match (pool.upgrade(), answer) {
                    (Some(pool), Ok(Answer::Topology(routing))) if lacks_much(&routing) => {
                        pool.avoid_refill(&connection)
                    }
                    _ => return,
                };
            }
        });
    }

    /// Returns true if the node was avoided for its refill already.
    fn avoid_refill(&self, connection: &Connection) -> bool {
        let now = Instant::now();
        self.slow_nodes.avoid_until(connection.address(), now + REFILL_AVOIDED_FOR, now)
    }
}

/// True if the node that sent `routing` lacks half as many virtual nodes as a member owns on average.
fn lacks_much(routing: &Routing) -> bool {
    routing.ring().bits().count() <= 2 * routing.sync().wounded_vnodes as usize * routing.nodes().len()
}
