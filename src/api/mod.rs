//! The HTTP port for keys and values: REST for `curl` and scripts, and gRPC.
//!
//! head ──admission──► path, query, headers ──► body, within the memory limit ──► node, via the client ──► answer
//!
//! A request is first authenticated by its headers, and then parsed. Its body is read within the memory limit, and the
//! operation is sent to the node in its [turn](crate::http_server::Turns). An overloaded port refuses it before all that.
//!
//! The port calls the node through the Rust client, in the node's own process, logged in as the request's user. The
//! same connections, deadlines, rights and limits apply as for any other client, so the shards need no extra work for
//! HTTP. The port runs on one thread, separate from the admin port's, so that a flood of requests does not delay health
//! probes.

mod budget;
mod bulk_pauses;
mod callers;
mod clients;
mod execution;
mod follower_memory;
mod grpc;
mod incoming;
mod outgoing;
mod overloaded;
mod port;
mod problem;
mod rest;
#[cfg(test)]
mod tests;
mod totals;
mod transfers;
mod watching;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Version, header};
use axum::response::Response;
use rondo_shards::Node;
use tokio::sync::watch;

use crate::http_server::{self, HttpEntrance, ListenerLimits, NewWork};
use crate::limits::{API_STREAMS_MAX, API_WINDOW_BYTES, REST_HEAD_BYTES_MAX, REST_PENDING};
use crate::supervisor::Lifecycle;
pub(crate) use clients::Clients;
use grpc::Services;
use grpc::head::is_for_grpc;
use incoming::Incoming;
use overloaded::OverloadRefusal;
pub(crate) use port::Patience;
use port::Rest;
use problem::Problem;
pub(crate) use rest::address::query_decode;
pub(crate) use totals::RestTotals;

#[derive(Debug)]
pub(crate) struct RestPort {
    /// Keeps the port open. Dropping this sender closes the port.
    is_open: watch::Sender<()>,
    /// Signals the end of a shutdown. The channel carries no messages, and disconnects once all requests have been
    /// answered.
    ended: flume::Receiver<()>,
}

/// The state that the HTTP router passes to its handlers, for both REST and gRPC.
#[derive(Clone)]
struct Interfaces {
    rest: Arc<Rest>,
    grpc: Services,
}

/// Starts serving REST and gRPC on `listeners`, until the port is closed. `entrance` authenticates the requests.
pub(crate) fn start(
    listeners: Vec<TcpListener>,
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    totals: Arc<RestTotals>,
    patience: Patience,
) -> io::Result<RestPort> {
    let (runtime, listeners) = http_server::open(listeners)?;
    let (is_open, port) = watch::channel(());
    let rest = Arc::new(Rest::new(entrance, lifecycle, totals, patience, port));
    let services = Interfaces { grpc: Services::new(&rest), rest: Arc::clone(&rest) };
    let routes = Router::new().fallback(answer).with_state(services);
    let limits = ListenerLimits {
        pending_connections: REST_PENDING,
        evicts_busy: false,
        skips_departed: true,
        head_within: patience.head,
        head_bytes_max: REST_HEAD_BYTES_MAX,
        window_bytes: API_WINDOW_BYTES,
        streams_max: API_STREAMS_MAX,
    };
    let (ends, ended) = flume::bounded(0);
    std::thread::Builder::new().name("rest".to_owned()).spawn(move || {
        let _ends = ends;
        let (certificate, turns, evicted) = (&rest.entrance.certificate, Arc::clone(&rest.turns), &rest.totals.evicted);
        runtime.block_on(http_server::serve(listeners, routes, limits, certificate, turns, evicted, rest.stopping()));
    })?;
    Ok(RestPort { is_open, ended })
}

impl RestPort {
    /// Stops accepting connections and requests, and ends open streams. Requests in progress continue; the returned
    /// receiver disconnects when all of them are answered.
    pub(crate) fn close(self) -> flume::Receiver<()> {
        drop(self.is_open);
        self.ended
    }
}

/// The router copies this future several times for each request. It is as large as its largest branch, so the branches
/// that a plain get or put does not take are boxed, here and in the handlers.
async fn answer(State(Interfaces { rest, grpc }): State<Interfaces>, request: Request) -> Response {
    if OverloadRefusal::applies_to(&request) && rest.turns.refuses() {
        rest.totals.count_overload_refusal();
        let refusal = Box::pin(rest.overload_refusal.answer(request)).await;
        rest.turns.wait(NewWork::Refusal).await;
        return refusal;
    }
    let (mut head, body) = request.into_parts();
    let mut body = Incoming::new(body);
    let (share, refusal) = match rest.budget.admit(&head).await {
        Ok(share) => (Some(share), Ok(())),
        Err(problem) => (None, Err(problem)),
    };
    let mut answer = match refusal {
        _ if is_for_grpc(&head.headers) => Box::pin(grpc.serve(&rest, refusal, &mut head, body)).await,
        Ok(()) => {
            let answer = rest::serve(&rest, &mut head, &mut body).await;
            body.discard(&head.headers).await;
            rest.respond(answer)
        }
        Err(problem) => {
            // Drain the body of the refused request only over HTTP/1. Draining is not counted in the memory budget, so
            // it needs another bound. HTTP/1 provides one by allowing a single request per connection.
            if head.version < Version::HTTP_2 {
                body.discard(&head.headers).await;
            }
            rest.respond(Err(problem))
        }
    };
    // A load balancer that forwards TCP moves a client to another node only when the client connects again.
    if head.version < Version::HTTP_2 && rest.lifecycle.with_node(Node::is_stop_announced) == Some(true) {
        answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    match share {
        Some(share) => answer.map(|body| outgoing::counted(body, rest.budget.hold_for_client(&head, share))),
        None => answer,
    }
}
