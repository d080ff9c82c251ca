//! The state that the requests of the HTTP port share, and the steps that REST and gRPC have in common: login, the
//! choice of a client, and the explanation of errors.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use rondo_client::Client;
use rondo_protocol::access::GuardedAction;
use tokio::sync::watch;

use super::budget::Budget;
use super::clients::{Clients, principal_of};
use super::follower_memory::FollowerMemory;
use super::grpc::head::is_for_grpc;
use super::overloaded::OverloadRefusal;
use super::problem::Problem;
use super::totals::RestTotals;
use crate::http_server::{Caller, HttpEntrance, NewWork, Turns};
use crate::limits::{REST_BODY_WITHIN, REST_IDLE_MAX, REST_SLOW_AFTER};
use crate::supervisor::Lifecycle;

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
pub(super) struct Rest {
    pub(super) entrance: Arc<HttpEntrance>,
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) clients: Clients,
    pub(super) budget: Budget,
    pub(super) turns: Arc<Turns>,
    pub(super) overload_refusal: OverloadRefusal,
    pub(super) followers: FollowerMemory,
    pub(super) totals: Arc<RestTotals>,
    pub(super) patience: Patience,
    /// Signals shutdown: the channel's sender is dropped when the port closes.
    port: watch::Receiver<()>,
}

impl Rest {
    pub(super) fn new(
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
            turns: Arc::default(),
            overload_refusal: OverloadRefusal::default(),
            followers: Default::default(),
            totals,
            patience,
            port,
        }
    }

    /// Waits until the HTTP port starts to shut down.
    pub(super) async fn stopping(&self) {
        let mut port = self.port.clone();
        while port.changed().await.is_ok() {}
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.port.has_changed().is_err()
    }

    /// Authenticates the request and stores the caller in its extensions, or refuses it.
    pub(super) fn admit(&self, head: &mut Parts) -> Result<(), Problem> {
        self.entrance.names.admit(head).map_err(|(status, detail)| Problem::bad(status, "turned_away", detail))?;
        let caller = self.entrance.admit(head).map_err(Problem::not_let_in)?;
        let protocol = if is_for_grpc(&head.headers) { "grpc" } else { "rest" };
        self.totals.callers.on_request(head, &caller, protocol);
        head.extensions.insert(caller);
        Ok(())
    }

    pub(super) fn respond(&self, answer: Result<Response, Problem>) -> Response {
        let answer = answer.unwrap_or_else(Problem::into_response);
        self.totals.count(answer.status());
        answer
    }

    /// Waits for the request's turn, and returns the rondo client that is logged in as its user. Connects that client to
    /// the node if needed.
    ///
    /// The body must have been read: HTTP/2 would buffer it during the wait, outside the memory budget.
    pub(super) async fn client(&self, head: &Parts) -> Result<Client, Problem> {
        self.turns.wait(NewWork::Request).await;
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
    pub(super) fn explain(&self, problem: Problem, head: &Parts, action: GuardedAction<'_>) -> Problem {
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
