//! Accepts the connections of clients and peers. All listeners belong to shard 0.
//!
//! After a failure, such as running out of file descriptors, the accepting task pauses and then retries, since other
//! connections may have closed in the meantime.

use std::io;

use super::{Port, read_loop};
use crate::limits::ACCEPT_RETRY_AFTER;
use crate::runtime::{Listener, sleep, spawn_detached};
use crate::shard::reactor::SharedReactor;
use crate::shard::turn_meter::TurnWork;
use rondo_driver::ShardPhase;

/// Accepts connections until the shard begins to shut down. The node then shuts the listener down, which wakes this
/// task.
pub(crate) async fn accept_loop(reactor: SharedReactor, port: Port, listener: Listener) {
    loop {
        let accepted = listener.accept().await;
        if reactor.with(|reactor| reactor.driver.phase() != ShardPhase::Serving) {
            return;
        }
        match accepted {
            Ok(stream) => {
                let arrival = reactor.turn(TurnWork::Connections, |reactor| match port {
                    Port::Framed(kind) => reactor.arrive(kind, stream),
                    Port::Redis => reactor.arrive_redis(stream),
                });
                arrival.into_iter().for_each(|source| spawn_detached(read_loop(reactor.clone(), source)));
            }
            // The node has shut the listener down because it is draining. This shard has not been told yet.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
            Err(error) => {
                note_failure(&reactor, &error);
                sleep(ACCEPT_RETRY_AFTER).await;
            }
        }
    }
}

fn note_failure(reactor: &SharedReactor, error: &io::Error) {
    let failures = reactor.with(|reactor| {
        reactor.counters.accept_failures += 1;
        reactor.counters.accept_failures
    });
    // Log only when the failure count is a power of two, so that a node that is out of file descriptors does not fill
    // its disk with log lines.
    if failures.is_power_of_two() {
        tracing::warn!(%error, failures, "a connection could not be accepted; trying again");
    }
}
