//! The HTTP port for keys and values: REST for `curl` and scripts, and gRPC.
//!
//! head ──admission──► path, query, headers ──► body, within the memory limit ──► node, via the client ──► answer
//!
//! A request is first authenticated by its headers, and then parsed. Its body is read within the memory limit, and the
//! operation is sent to the node.
//!
//! The port calls the node through the Rust client, in the node's own process, logged in as the request's user. The
//! same connections, deadlines, rights and limits apply as for any other client, so the shards need no extra work for
//! HTTP. The port runs on one thread, separate from the admin port's, so that a flood of requests does not delay health
//! probes.

mod budget;
mod callers;
mod clients;
mod execution;
mod follower_memory;
mod grpc;
mod incoming;
mod outgoing;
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
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, Version, header, request::Parts};
use axum::response::{IntoResponse, Response};
use rondo_client::Client;
use rondo_protocol::access::{GuardedAction, Principal};
use rondo_shards::Node;
use tokio::sync::watch;

use crate::http_server::{self, Caller, HttpEntrance, ListenerLimits};
use crate::limits::{
    API_STREAMS_MAX, API_WINDOW_BYTES, REST_BODY_WITHIN, REST_HEAD_BYTES_MAX, REST_IDLE_MAX, REST_PENDING,
    REST_SLOW_AFTER,
};
use crate::supervisor::Lifecycle;
use budget::Budget;
pub(crate) use clients::Clients;
use grpc::{Services, is_for_grpc};
use incoming::Incoming;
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

/// The timeouts that the HTTP port applies to slow clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    /// The time allowed for a request's headers to arrive, counted from the start of the connection or from its last
    /// response.
    pub(crate) head: Duration,
    /// The time allowed for a request's body to arrive, counted from the end of its headers.
    pub(crate) body: Duration,
    /// How long a request or response body may be in transit before its client can be disconnected to free memory. This
    /// short timeout applies only while other requests need that memory.
    pub(crate) in_need: Duration,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience { head: REST_IDLE_MAX, body: REST_BODY_WITHIN, in_need: REST_SLOW_AFTER }
    }
}

/// The state that all requests of the port share.
struct Rest {
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    clients: Clients,
    budget: Budget,
    followers: follower_memory::FollowerMemory,
    totals: Arc<RestTotals>,
    patience: Patience,
    /// Signals shutdown: the channel's sender is dropped when the port closes.
    port: watch::Receiver<()>,
}

/// The state that the HTTP router passes to its handlers, for both REST and gRPC.
#[derive(Clone)]
struct Interfaces {
    rest: Arc<Rest>,
    grpc: Services,
}

const OPENAPI: &str = include_str!("../../docs/spec/openapi.json");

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
        head_within: patience.head,
        head_bytes_max: REST_HEAD_BYTES_MAX,
        window_bytes: API_WINDOW_BYTES,
        streams_max: API_STREAMS_MAX,
    };
    let (ends, ended) = flume::bounded(0);
    std::thread::Builder::new().name("rest".to_owned()).spawn(move || {
        let _ends = ends;
        let (certificate, evicted) = (&rest.entrance.certificate, &rest.totals.evicted);
        runtime.block_on(http_server::serve(listeners, routes, limits, certificate, evicted, rest.stopping()));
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

async fn answer(State(Interfaces { rest, grpc }): State<Interfaces>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let mut body = Incoming::new(body);
    let (share, refusal) = match rest.budget.admit(&head).await {
        Ok(share) => (Some(share), Ok(())),
        Err(problem) => (None, Err(problem)),
    };
    let mut answer = match refusal {
        _ if is_for_grpc(&head.headers) => grpc.serve(&rest, refusal, &mut head, body).await,
        Ok(()) => {
            let answer = rest.serve(&mut head, &mut body).await;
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

impl Rest {
    fn new(
        entrance: Arc<HttpEntrance>,
        lifecycle: Arc<Lifecycle>,
        totals: Arc<RestTotals>,
        patience: Patience,
        port: watch::Receiver<()>,
    ) -> Rest {
        let budget = Budget::new(patience.in_need, Arc::clone(&totals));
        Rest {
            entrance,
            lifecycle,
            clients: Clients::default(),
            budget,
            followers: Default::default(),
            totals,
            patience,
            port,
        }
    }

    /// Waits until the HTTP port starts to shut down.
    async fn stopping(&self) {
        let mut port = self.port.clone();
        while port.changed().await.is_ok() {}
    }

    fn is_stopping(&self) -> bool {
        self.port.has_changed().is_err()
    }

    /// Authenticates the request and stores the caller in its extensions, or refuses it.
    fn admit(&self, head: &mut Parts) -> Result<(), Problem> {
        self.entrance.names.admit(head).map_err(|(status, detail)| Problem::bad(status, "turned_away", detail))?;
        let caller = self.entrance.admit(head).map_err(Problem::not_let_in)?;
        let protocol = if is_for_grpc(&head.headers) { "grpc" } else { "rest" };
        self.totals.callers.on_request(head, &caller, protocol);
        head.extensions.insert(caller);
        Ok(())
    }

    fn respond(&self, answer: Result<Response, Problem>) -> Response {
        let answer = answer.unwrap_or_else(Problem::into_response);
        self.totals.count(answer.status());
        answer
    }

    async fn serve(self: &Arc<Rest>, head: &mut Parts, body: &mut Incoming) -> Result<Response, Problem> {
        self.admit(head)?;
        let head = &*head;
        // Discard an unused body now. Otherwise it would stay in the HTTP/2 buffers while the request waits for the
        // node.
        if !matches!(head.method, Method::PUT | Method::POST) {
            body.discard(&head.headers).await;
        }
        let path = head.uri.path();
        if let Some(key) = path.strip_prefix("/v1/kv/") {
            return rest::keys::serve(self, key, head, body).await;
        }
        if let Some(keyspace) = path.strip_prefix("/v1/watch/") {
            return Box::pin(rest::watch::serve(self, keyspace, head, body)).await;
        }
        match path {
            "/v1/batch" => rest::batch::serve(self, head, body).await,
            "/v1/openapi.json" if matches!(head.method, Method::GET | Method::HEAD) => {
                Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
            }
            "/v1/openapi.json" => other_method(&head.method, "GET, HEAD"),
            _ => {
                let detail = "unknown URL path: keys are at /v1/kv/KEYSPACE/KEY; /v1/openapi.json describes the API";
                Err(Problem::bad(StatusCode::NOT_FOUND, "no_such_path", detail))
            }
        }
    }

    /// Returns the rondo client that is logged in as the request's user. Connects that client to the node if needed.
    async fn client(&self, head: &Parts) -> Result<Client, Problem> {
        self.clients.for_request(head, &self.entrance, &self.lifecycle).await.map_err(|error| match error {
            Some(error) => Problem::of_read(&error),
            None => Problem::bad(
                StatusCode::SERVICE_UNAVAILABLE,
                "not_serving",
                "the node is starting or stopping; try later, or try another node",
            ),
        })
    }

    /// Makes an "unknown keyspace" error more helpful, and returns other errors unchanged.
    ///
    /// The node reports "unknown keyspace" in two cases. If the keyspace exists but the user may not access it, the
    /// returned error names the missing right. Otherwise the returned error lists the keyspaces that the user can read.
    fn explain(&self, problem: Problem, head: &Parts, action: GuardedAction<'_>) -> Problem {
        let (GuardedAction::Read(keyspace) | GuardedAction::Write(keyspace)) = action else { return problem };
        let (true, Some(caller)) = (problem.is_unknown_keyspace(), head.extensions.get::<Caller>()) else {
            return problem;
        };
        let Some(routing) = self.clients.routing(principal_of(head)) else { return problem };
        let names = || routing.keyspaces().iter().map(|known| known.name.as_str());
        if names().any(|name| name.as_bytes() == keyspace) {
            let is_allowed = self.entrance.allows(caller, action);
            return if is_allowed { problem.after_recent_change() } else { Problem::not_allowed(&caller.name, action) };
        }
        let is_readable = |name: &&str| self.entrance.allows(caller, GuardedAction::Read(name.as_bytes()));
        problem.with_keyspaces(&names().filter(is_readable).collect::<Vec<_>>())
    }
}

/// Returns the identity of the user who sent this request. The request must already be authenticated.
fn principal_of(head: &Parts) -> Principal {
    head.extensions.get::<Caller>().and_then(|caller| caller.principal).unwrap_or_default()
}

/// Handles an HTTP method that the route does not implement. Responds to `OPTIONS` with the list of methods in
/// `allowed`, and refuses any other method.
fn other_method(method: &Method, allowed: &'static str) -> Result<Response, Problem> {
    let allow = [(header::ALLOW, allowed)];
    if method == Method::OPTIONS {
        return Ok((StatusCode::NO_CONTENT, allow).into_response());
    }
    let problem = Problem::bad(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", format!("use {allowed}"));
    Ok((allow, problem).into_response())
}
