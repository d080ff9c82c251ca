//! Accepts the connections of clients and peers. All listeners belong to shard 0.
//!
//! While many clients wait for the shard, new ones are accepted slowly. They would only be refused, and a connection
//! costs more than a request. A client that has hung up meanwhile is not served. Peers are always accepted at once.
//!
//! After a failure, such as running out of file descriptors, the accepting task pauses and then retries, since other
//! connections may have closed in the meantime.

use std::io;

use super::{ListenerKind, Port, read_loop};
use crate::limits::ACCEPT_RETRY_AFTER;
use crate::runtime::{Listener, Stream, sleep, spawn_detached};
use crate::shard::reactor::SharedReactor;
use crate::shard::turn_meter::TurnWork;
use rondo_driver::ShardPhase;

/// Accepts connections until the shard begins to shut down. The node then shuts the listener down, which wakes this
/// task.
pub(crate) async fn accept_loop(reactor: SharedReactor, port: Port, listener: Listener) {
    let is_for_clients = port != Port::Framed(ListenerKind::Peers);
    loop {
        let pause = reactor.with(|reactor| reactor.driver.accept_pause(reactor.now.instant));
        if is_for_clients && !pause.is_zero() {
            sleep(pause).await;
        }
        let accepted = listener.accept().await;
        if reactor.with(|reactor| reactor.driver.phase() != ShardPhase::Serving) {
            return;
        }
        match accepted {
            Ok(stream) if is_for_clients && is_abandoned(&reactor, &stream) => {}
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

/// True if the client has given up while its connection was delayed. Nobody awaits the requests that it has sent.
fn is_abandoned(reactor: &SharedReactor, stream: &Stream) -> bool {
    reactor.with(|reactor| reactor.driver.has_delayed_connections(reactor.now.instant)) && stream.is_closed_by_peer()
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
