//! Accepts the connections of clients and peers. All listeners belong to shard 0.
//!
//! While requests of a crowd of clients wait for the shard, new clients are accepted slowly. They would only be refused, and a connection
//! costs more than a request. A client that has hung up meanwhile is not served. Peers are always accepted at once.
//!
//! After a failure, such as running out of file descriptors, the accepting task pauses and then retries, since other
//! connections may have closed in the meantime.

use std::io;
use std::time::{Duration, Instant};

use super::{ListenerKind, Port, read_loop};
use crate::limits::ACCEPT_RETRY_AFTER;
use crate::runtime::{Listener, sleep, spawn_detached};
use crate::shard::reactor::SharedReactor;
use crate::shard::turn_meter::TurnWork;
use rondo_driver::ShardPhase;
use rondo_driver::admission::limits::ACCEPT_PAUSE_MIN;

/// Accepts connections until the shard begins to shut down. The node then shuts the listener down, which wakes this
/// task.
pub(crate) async fn accept_loop(reactor: SharedReactor, port: Port, listener: Listener) {
    let mut accepted_at = Instant::now();
    loop {
        while pause_of(&reactor, port).is_some_and(|pause| accepted_at.elapsed() < pause) {
            sleep(ACCEPT_PAUSE_MIN).await;
        }
        let accepted = listener.accept().await;
        accepted_at = Instant::now();
        if reactor.with(|reactor| reactor.driver.phase() != ShardPhase::Serving) {
            return;
        }
        match accepted {
            // Nobody awaits the requests of a client that has given up while its connection was delayed.
            Ok(stream) if pause_of(&reactor, port).is_some() && stream.is_closed_by_peer() => {}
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

/// The least time between two connections. A client of the binary protocol keeps a few connections for all its requests,
/// and operators' commands use that port, so it has the shortest pause.
fn pause_of(reactor: &SharedReactor, port: Port) -> Option<Duration> {
    let pause = reactor.with(|reactor| reactor.driver.accept_pause(reactor.local.clock.instant()))?;
    match port {
        Port::Redis => Some(pause),
        Port::Framed(ListenerKind::Clients) => Some(pause.min(ACCEPT_PAUSE_MIN)),
        Port::Framed(ListenerKind::Peers) => None,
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
