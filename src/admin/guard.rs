//! Admission of requests to the admin port: host names, origins, logins, rights, and the limit of concurrent requests.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use rondo_common::admin_api::insight::FIND_BIG_KEYS;
use rondo_common::admin_api::jobs::{BACKUP, CANCEL_JOB, REPAIR, SCRUB};
use rondo_protocol::access::{GuardedAction, LoginError};
use rondo_protocol::wire::quota::QuotaRefusal;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::context::Admin;
use super::params::{AuditedParams, CommandEffects};
use super::refusals::refusal;
use super::rights::{Needed, needed, option_of};
use crate::http_server::{Arrival, Caller, HttpEntrance, LOGIN_SCHEME, log_command, status_of};
use crate::insight::commands;
use crate::limits::{ADMIN_COMMAND_BYTES_MAX, ADMIN_REQUEST_WITHIN, ADMIN_REQUESTS_MAX};
use crate::page::Query;

/// The state of the access-control middleware for one route.
#[derive(Clone)]
pub(super) struct RouteGuard {
    pub(super) guard: Arc<Guard>,
    pub(super) admin: Admin,
    /// The path pattern. `None` if no route matches.
    pub(super) route: Option<&'static str>,
}

pub(super) struct Guard {
    entrance: Arc<HttpEntrance>,
    places: Arc<Semaphore>,
}

impl Guard {
    pub(super) fn new(entrance: Arc<HttpEntrance>) -> Guard {
        Guard { entrance, places: Arc::new(Semaphore::new(ADMIN_REQUESTS_MAX)) }
    }

    /// Fails if the caller lacks the right for `action`. The error names that right.
    fn check(&self, caller: &Caller, action: GuardedAction<'_>) -> Result<(), String> {
        if self.entrance.is_suspended(caller) {
            return Err(QuotaRefusal::Suspended.message().to_owned());
        }
        if self.entrance.allows(caller, action) {
            return Ok(());
        }
        let (name, option) = (&caller.name, option_of(action));
        Err(format!("{name} may not do this: it needs the right {option}, which an admin grants with `rondo user set`"))
    }
}

/// Middleware that passes a request to its handler, or refuses it.
pub(super) async fn pass(State(at): State<RouteGuard>, request: Request, next: Next) -> Response {
    let RouteGuard { guard, admin, route } = at;
    let (mut head, body) = request.into_parts();
    let needed = needed(&head.method, route);
    // Health probes skip the access check and the concurrency limit, because they are public and must be answered under
    // any load.
    if needed == Needed::Probe {
        let caller = guard.entrance.admit_probe(&head);
        let answer = next.run(Request::from_parts(head, body)).await;
        let may_see_reason = caller.is_some_and(|caller| guard.check(&caller, GuardedAction::Monitor).is_ok());
        return if may_see_reason { answer } else { in_one_word(route, answer.status()) };
    }
    // Web pages cannot reach the admin socket, so it needs no check of host and origin.
    if !matches!(head.extensions.get(), Some(Arrival::Socket { .. }))
        && let Err((status, text)) = guard.entrance.names.admit(&head)
    {
        return refusal(status, text).into_response();
    }
    // Ignore parse errors in the query here, because the handler rejects such a request.
    let query =
        (needed == Needed::Read).then(|| Query::parse(&head.uri, &["key", "prefix", "cursor"]).unwrap_or_default());
    let action = match (needed, &query) {
        (Needed::Right(action), _) => Some(action),
        (_, query) => query.as_ref().map(|query| GuardedAction::Read(&query.keyspace)),
    };
    let mut caller = None;
    if let Some(action) = action {
        match guard.entrance.admit(&head) {
            Ok(known) => caller = Some(known),
            Err(error) => return not_let_in(error),
        }
        if let Some(Err(why)) = caller.as_ref().map(|caller| guard.check(caller, action)) {
            return refuse(caller.as_ref(), (&head.method, route), refusal(StatusCode::FORBIDDEN, why).into_response());
        }
    }
    if let Some(caller) = &caller {
        head.extensions.insert(caller.clone());
    }
    // Read the body before taking a concurrency permit, so that the limit covers only processing and not slow uploads.
    let Ok(Ok(body)) = timeout(ADMIN_REQUEST_WITHIN, to_bytes(body, ADMIN_COMMAND_BYTES_MAX)).await else {
        let text = format!(
            "an admin request must have at most {ADMIN_COMMAND_BYTES_MAX} bytes and arrive within {ADMIN_REQUEST_WITHIN:?}"
        );
        return refuse(caller.as_ref(), (&head.method, route), refusal(StatusCode::BAD_REQUEST, text).into_response());
    };
    let Ok(place) = Arc::clone(&guard.places).try_acquire_owned() else {
        let text = format!("too many admin requests: {ADMIN_REQUESTS_MAX} are already in progress\n");
        let answer = (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], text).into_response();
        return refuse(caller.as_ref(), (&head.method, route), answer);
    };
    let (Some(caller), Some(route), false) = (caller, route, head.method.is_safe()) else {
        return next.run(Request::from_parts(head, Body::from(body))).await;
    };
    let (params, method) = (AuditedParams::default(), head.method.clone());
    head.extensions.insert(params.clone());
    // The command has a task of its own, so that it gets on record even if its sender disconnects.
    let command = tokio::spawn(async move {
        let answer = next.run(Request::from_parts(head, Body::from(body))).await;
        let effects = answer.extensions().get::<CommandEffects>().map(|effects| effects.0.as_str());
        let (params, status) = (effects.or(params.get()), answer.status());
        log_command(&caller, (&method, route), params, status);
        if let Some(command) = change_of(route, params, status.is_success() || effects.is_some(), status) {
            let record = move || {
                let sender = (&*caller.name, caller.arrival.to_string());
                admin.lifecycle.look(|stage| {
                    commands::record(&admin.insight, stage.node(), sender, &command, status.is_success())
                });
            };
            drop(tokio::task::spawn_blocking(record).await);
        }
        drop(place);
        answer
    });
    command.await.unwrap_or_else(|error| refusal(StatusCode::INTERNAL_SERVER_ERROR, error).into_response())
}

/// Returns the refusal `answer` of a request that reaches no handler, and logs it if the request is a command. Its body
/// was not checked, and may contain anything.
fn refuse(caller: Option<&Caller>, (method, route): (&Method, Option<&str>), answer: Response) -> Response {
    // Commands that change users or members begin by reading them, which needs the same right.
    let is_command = !method.is_safe() || needed(method, route) == Needed::Right(GuardedAction::Administer);
    if let (Some(caller), Some(route), true) = (caller, route, is_command) {
        log_command(caller, (method, route), None, answer.status());
    }
    answer
}

/// Describes a command for the record, if it has changed members, keyspaces, users or settings, or may have.
fn change_of(route: &str, params: Option<&str>, has_happened: bool, status: StatusCode) -> Option<String> {
    let params: Value = params.and_then(|params| serde_json::from_str(params).ok()).unwrap_or_default();
    let is_job = [BACKUP.path, SCRUB.path, REPAIR.path, CANCEL_JOB.path, FIND_BIG_KEYS.path].contains(&route);
    let is_question = params["do"] == "advise" || params["commit"] == false;
    let may_have_happened = has_happened || status == StatusCode::GATEWAY_TIMEOUT;
    (may_have_happened && !is_job && !is_question).then(|| commands::describe(route, &params))
}

fn not_let_in(error: LoginError) -> Response {
    let (status, text) = status_of(error);
    let mut answer = refusal(status, text).into_response();
    if status == StatusCode::UNAUTHORIZED {
        answer.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(LOGIN_SCHEME));
    }
    answer
}

/// A one-word health response, such as `ready` or `not-ready`, for callers without the right to monitor.
fn in_one_word(route: Option<&str>, status: StatusCode) -> Response {
    let word = route.and_then(|route| route.rsplit('/').next()).unwrap_or_default();
    (status, format!("{}{word}\n", if status.is_success() { "" } else { "not-" })).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::middleware::from_fn_with_state;
    use axum::routing::get;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use crate::http_server::entrance_tests::{LOCAL, entrance};

    async fn ask(routes: &Router, path: &str) -> Response {
        let request = Request::builder().uri(path).extension(LOCAL).body(Body::empty()).expect("a request");
        TowerToHyperService::new(routes.clone()).call(request).await.expect("it cannot fail")
    }

    #[test]
    async fn when_all_places_are_taken_others_are_told_to_come_back_and_probes_are_answered() {
        let (entrance, _data) = entrance(None);
        let (admin, guard) = (Admin::for_tests(&entrance), Arc::new(Guard::new(entrance)));
        let guarded = |route| {
            from_fn_with_state(RouteGuard { guard: Arc::clone(&guard), admin: admin.clone(), route: Some(route) }, pass)
        };
        let routes = Router::new()
            .route("/health/live", get(async || "live").layer(guarded("/health/live")))
            .route("/work", get(async || "done").layer(guarded("/work")));
        let places = guard.places.acquire_many(ADMIN_REQUESTS_MAX as u32).await.expect("nobody else is here");
        let refused = ask(&routes, "/work").await;
        assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(refused.headers().contains_key(header::RETRY_AFTER));
        assert_eq!(ask(&routes, "/health/live").await.status(), StatusCode::OK);
        drop(places);
        assert_eq!(ask(&routes, "/work").await.status(), StatusCode::OK);
    }
}
