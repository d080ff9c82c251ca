//! The port for keys and values over HTTP: REST for `curl` and scripts, and gRPC.
//!
//! head ──admission──► path, query, headers ──► body, within the memory limit ──► the node, through the client ──► answer
//!
//! The port uses the Rust client inside the node's process, as the user of the request, with the same connections, deadlines, rights and
//! limits as any other client, so it adds no work to a shard. One thread serves it, apart from that of the admin port: a flood of requests delays no probe.

mod budget;
mod clients;
mod grpc;
mod problem;
mod rest;
#[cfg(test)]
mod tests;
mod totals;
mod transfers;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header, request::Parts};
use axum::response::{IntoResponse, Response};
use rondo_client::Client;
use rondo_protocol::access::{Action, Principal};
use tokio::sync::oneshot;

use crate::http_server::{self, Caller, HttpEntrance, ListenerLimits, credentials};
use crate::limits::{REST_BODY_WITHIN, REST_HEAD_BYTES_MAX, REST_IDLE_MAX, REST_PENDING, REST_SLOW_AFTER};
use crate::supervisor::Lifecycle;
use budget::{Budget, Incoming};
use clients::Clients;
use grpc::{Services, is_for_grpc};
use problem::Problem;
pub(crate) use rest::address::percent_decode;
pub(crate) use totals::RestTotals;

#[derive(Debug)]
pub(crate) struct RestPort {
    close: oneshot::Sender<()>,
    /// Says nothing; it is disconnected when all have their answers.
    ended: flume::Receiver<()>,
}

/// How long the port waits for its clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    /// From the beginning of a connection, or its last answer, to the end of the next request's head.
    pub(crate) head: Duration,
    /// From there to the end of the body.
    pub(crate) body: Duration,
    /// For a body or an answer to be sent or taken, if others need the room that it takes.
    pub(crate) in_need: Duration,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience { head: REST_IDLE_MAX, body: REST_BODY_WITHIN, in_need: REST_SLOW_AFTER }
    }
}

/// What the answers are made of.
struct Rest {
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    clients: Clients,
    budget: Budget,
    totals: Arc<RestTotals>,
}

/// The two ways to ask.
#[derive(Clone)]
struct Doors {
    rest: Arc<Rest>,
    grpc: Services,
}

const OPENAPI: &str = include_str!("../../docs/spec/openapi.json");

/// Serves on `listeners` until it is closed, to those whom `entrance` lets in.
pub(crate) fn start(
    listeners: Vec<TcpListener>,
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    totals: Arc<RestTotals>,
    patience: Patience,
) -> io::Result<RestPort> {
    let (runtime, listeners) = http_server::open(listeners)?;
    let (clients, budget) = (Clients::default(), Budget::new(patience, Arc::clone(&totals)));
    let certificate = Arc::clone(&entrance.certificate);
    let rest = Rest { entrance, lifecycle, clients, budget, totals: Arc::clone(&totals) };
    let rest = Arc::new(rest);
    let doors = Doors { grpc: Services::new(&rest), rest };
    let routes = Router::new().fallback(answer).with_state(doors);
    let (pending_connections, head_bytes_max) = (REST_PENDING, REST_HEAD_BYTES_MAX);
    let limits = ListenerLimits { pending_connections, head_within: patience.head, head_bytes_max };
    let (close, told_to_close) = oneshot::channel();
    let (ends, ended) = flume::bounded(0);
    std::thread::Builder::new().name("rest".to_owned()).spawn(move || {
        let _ends = ends;
        runtime.block_on(http_server::serve(listeners, routes, limits, &certificate, &totals.evicted, async {
            // A port that nobody holds any more is closed as well.
            let _ = told_to_close.await;
        }));
    })?;
    Ok(RestPort { close, ended })
}

impl RestPort {
    /// Takes no new connections and no further requests. What is under way goes on; the receiver is disconnected when all of it
    /// is answered.
    pub(crate) fn close(self) -> flume::Receiver<()> {
        // The thread may have ended.
        let _ = self.close.send(());
        self.ended
    }
}

async fn answer(State(Doors { rest, grpc }): State<Doors>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    if is_for_grpc(&head.headers) {
        return grpc.serve(&rest, head, body).await;
    }
    let mut body = Incoming::new(body);
    let answer = match rest.admit(&mut head) {
        Ok(()) => rest.serve(&head, &mut body).await,
        Err(problem) => Err(problem),
    };
    let answer = answer.unwrap_or_else(Problem::into_response);
    rest.totals.count(answer.status());
    body.throw_away(&head.headers).await;
    answer
}

impl Rest {
    /// Notes in the extensions of the request on whose behalf it is made, or refuses it.
    fn admit(&self, head: &mut Parts) -> Result<(), Problem> {
        self.entrance.names.admit(head).map_err(|(status, detail)| Problem::bad(status, "turned_away", detail))?;
        let caller = self.entrance.admit(head).map_err(Problem::not_let_in)?;
        head.extensions.insert(caller);
        Ok(())
    }

    async fn serve(&self, head: &Parts, body: &mut Incoming) -> Result<Response, Problem> {
        let path = head.uri.path();
        if let Some(key) = path.strip_prefix("/v1/kv/") {
            return rest::keys::serve(self, key, head, body).await;
        }
        match path {
            "/v1/batch" => rest::batch::serve(self, head, body).await,
            "/v1/openapi.json" if matches!(head.method, Method::GET | Method::HEAD) => {
                Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
            }
            "/v1/openapi.json" => other_method(&head.method, "GET, HEAD"),
            _ => {
                let detail = "keys are at /v1/kv/KEYSPACE/KEY; /v1/openapi.json describes all";
                Err(Problem::bad(StatusCode::NOT_FOUND, "no_such_path", detail))
            }
        }
    }

    /// The connections to the node for the user of the request.
    async fn client(&self, head: &Parts) -> Result<Client, Problem> {
        let principal = principal_of(head);
        let connect = async || {
            let node = self.lifecycle.with_node(|node| node.status());
            let starting =
                || Problem::bad(StatusCode::SERVICE_UNAVAILABLE, "not_serving", "the node is starting or stopping");
            let node = node.ok_or_else(starting)?;
            let login = credentials(&head.headers).filter(|_| principal != Principal::Anonymous);
            let authorities = self.entrance.with_access(clients::pem_of_all);
            let client = clients::connect((node.node, node.listen), login, &authorities).await;
            client.map_err(|error| Problem::of_read(&error))
        };
        let client = self.entrance.with_access(|access| self.clients.of(principal, access));
        client.get_or_try_init(connect).await.cloned()
    }

    /// Names the reason why the node knows no keyspace of this name. It says the same to those who may not use it.
    fn explain(&self, problem: Problem, head: &Parts, action: Action<'_>) -> Problem {
        let (Action::Read(keyspace) | Action::Write(keyspace)) = action else { return problem };
        let (true, Some(caller)) = (problem.is_unknown_keyspace(), head.extensions.get::<Caller>()) else {
            return problem;
        };
        let Some(routing) = self.clients.routing(principal_of(head)) else { return problem };
        let names = || routing.keyspaces().iter().map(|known| known.name.as_str());
        if names().any(|name| name.as_bytes() == keyspace) && !self.entrance.allows(caller, action) {
            return Problem::not_allowed(&caller.name, action);
        }
        let is_readable = |name: &&str| self.entrance.allows(caller, Action::Read(name.as_bytes()));
        problem.with_keyspaces(&names().filter(is_readable).collect::<Vec<_>>())
    }
}

/// On whose behalf a request is made.
fn principal_of(head: &Parts) -> Principal {
    head.extensions.get::<Caller>().and_then(|caller| caller.principal).unwrap_or_default()
}

/// `OPTIONS`, or a method that is none of `allowed`.
fn other_method(method: &Method, allowed: &'static str) -> Result<Response, Problem> {
    let allow = [(header::ALLOW, allowed)];
    if method == Method::OPTIONS {
        return Ok((StatusCode::NO_CONTENT, allow).into_response());
    }
    let problem = Problem::bad(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", format!("use {allowed}"));
    Ok((allow, problem).into_response())
}
