//! The admin port: an HTTP server for health probes, Prometheus and operators.
//!
//! It runs on its own thread and reads the state that the shards publish, so a scrape costs the shards no time.
//!
//! The same routes are served on a Unix socket in the data directory ([`socket`]), where callers need no login.

mod authorities;
pub(crate) mod backup_schedule;
mod browse;
pub(crate) mod cluster;
mod damage;
mod founding;
mod guard;
mod health;
mod hot_keys;
mod jobs;
mod log_levels;
mod metrics;
mod replicas;
pub(crate) mod restore;
mod rights;
mod ring;
mod socket;
pub(crate) mod status;
mod users;

use std::fmt::Display;
use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Json, Router};
use rondo_shards::Node;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api::{Clients, RestTotals};
use crate::http_server::{self, HttpEntrance, Listener, ListenerLimits, USERS_PATH};
use crate::jobs::Jobs;
use crate::key_watch::KeyWatch;
use crate::limits::{ADMIN_HEAD_BYTES_MAX, ADMIN_PENDING, ADMIN_REQUEST_WITHIN, ADMIN_WINDOW_BYTES, HISTORY_INTERVAL};
use crate::logging::LogLevels;
use crate::page::{Memory, Query, look_up, page};
use crate::supervisor::{Lifecycle, LifecycleStage};
pub(crate) use authorities::pem_of;
use guard::{Guard, RouteGuard, UnderstoodOrder};
pub(crate) use health::{is_ready, reason_of, summary};
pub(crate) use replicas::MissingReplicas;
pub(crate) use socket::AdminSocket;

/// The state that the handlers share.
#[derive(Clone)]
struct Admin {
    lifecycle: Arc<Lifecycle>,
    jobs: Arc<Jobs>,
    log_levels: LogLevels,
    rest: Arc<RestTotals>,
    keys: Arc<KeyWatch>,
    entrance: Arc<HttpEntrance>,
    /// The number of connections closed to admit new ones.
    evicted: Arc<AtomicU64>,
    memory: Arc<Mutex<Memory>>,
    /// The database clients through which the web UI's key browser reads from this node.
    clients: Arc<Clients>,
    values_turn: Arc<tokio::sync::Mutex<()>>,
    /// The approximate time at which the process started.
    started: SystemTime,
}

const LIMITS: ListenerLimits = ListenerLimits {
    pending_connections: ADMIN_PENDING,
    head_within: ADMIN_REQUEST_WITHIN,
    head_bytes_max: ADMIN_HEAD_BYTES_MAX,
    window_bytes: ADMIN_WINDOW_BYTES,
};

/// Starts the admin HTTP server on the TCP `listeners`, and on the Unix socket if there is one. The server runs until
/// the process ends.
pub(crate) fn start(
    (listeners, socket): (Vec<TcpListener>, Option<UnixListener>),
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    jobs: Arc<Jobs>,
    log_levels: LogLevels,
    rest: Arc<RestTotals>,
    keys: Arc<KeyWatch>,
) -> io::Result<()> {
    let (runtime, mut listeners) = http_server::open(listeners)?;
    if let Some(socket) = socket {
        let _entered = runtime.enter();
        listeners.push(Listener::Unix(tokio::net::UnixListener::from_std(socket)?));
    }
    let evicted = Arc::new(AtomicU64::new(0));
    let certificate = Arc::clone(&entrance.certificate);
    let guard = Guard::new(Arc::clone(&entrance));
    let admin = Admin {
        lifecycle,
        jobs,
        log_levels,
        rest,
        keys,
        entrance,
        evicted: Arc::clone(&evicted),
        memory: Arc::default(),
        clients: Arc::default(),
        values_turn: Arc::default(),
        started: SystemTime::now(),
    };
    runtime.spawn(admin.clone().remember());
    let router = router(admin, guard);
    let serve = move || {
        let forever = std::future::pending();
        runtime.block_on(http_server::serve(listeners, router, LIMITS, &certificate, &evicted, forever));
    };
    std::thread::Builder::new().name("admin".to_owned()).spawn(serve).map(drop)
}

fn router(admin: Admin, guard: Guard) -> Router {
    let guard = Arc::new(guard);
    let guarded = |route| from_fn_with_state(RouteGuard { guard: Arc::clone(&guard), route }, guard::pass);
    // Guard the 404 fallback separately. `layer` applies only to routes added before it, so this call does not affect
    // the routes below.
    let nothing = Router::new().fallback(async || (StatusCode::NOT_FOUND, INDEX)).layer(guarded(None));
    let routes = routes().into_iter();
    let router = routes.fold(nothing, |router, (path, methods)| router.route(path, methods.layer(guarded(Some(path)))));
    router.with_state(admin)
}

/// Returns all routes of the admin port. [`rights`] lists the access right that each one requires.
fn routes() -> Vec<(&'static str, MethodRouter<Admin>)> {
    vec![
        ("/", get(async || page())),
        ("/metrics", get(metrics::metrics)),
        ("/health/live", get(async || "live\n")),
        ("/health/ready", get(async |State(admin): State<Admin>| admin.lifecycle.look(health::readiness))),
        ("/health/in-sync", get(async |State(admin): State<Admin>| admin.lifecycle.look(health::in_sync))),
        ("/status", get(status)),
        ("/ring", get(ring)),
        ("/overview", get(overview)),
        ("/key", get(key)),
        ("/keys", get(browse::keys)),
        ("/values", get(browse::values)),
        ("/hotkeys", get(hot_keys::list)),
        ("/admin/jobs", get(jobs::list)),
        ("/admin/jobs/{id}/cancel", post(jobs::cancel)),
        ("/admin/backup", post(jobs::backup)),
        (backup_schedule::SCHEDULE_PATH, get(backup_schedule::show).post(backup_schedule::change)),
        (restore::RESTORE_PATH, post(restore::restore)),
        ("/admin/scrub", post(jobs::scrub)),
        ("/admin/repair", post(jobs::repair)),
        ("/admin/log-levels", get(log_levels::show).post(log_levels::change)),
        ("/admin/cluster", get(cluster::show).post(cluster::change)),
        ("/admin/cluster/init", post(founding::found)),
        ("/admin/damage", get(damage::list)),
        ("/admin/damage/accept", post(damage::accept)),
        (USERS_PATH, get(users::list).post(users::change)),
        ("/admin/ca", get(authorities::show)),
    ]
}

const INDEX: &str = "rondo\n/metrics\n/health/live\n/health/ready\n/health/in-sync\n/status\n/ring\n/hotkeys\n/overview\n/key\n/keys\n/values\n/admin/jobs\n\
                     /admin/backup/schedule\n/admin/cluster\n/admin/damage\n/admin/log-levels\n/admin/users\n/admin/ca\n";

async fn status(State(admin): State<Admin>) -> Response {
    admin.ask_node(|node| {
        let status = node.status();
        let mut json = status::status_json(&status, node.data(), node.keyring(), &admin.jobs);
        json["warnings"] =
            [admin.entrance.certificate.warnings(&status.advertised), admin.keys.warnings()].concat().into();
        Json(json)
    })
}

async fn ring(State(admin): State<Admin>) -> Response {
    admin.ask_node(|node| Json(ring::ring_json(&node.status())))
}

async fn overview(State(admin): State<Admin>) -> Response {
    let memory = admin.memory.lock().unwrap_or_else(PoisonError::into_inner);
    admin.ask_node(|node| Json(memory.overview_json(&node.status())))
}

async fn key(State(admin): State<Admin>, uri: Uri) -> Result<Response, Refusal> {
    let Query { keyspace, key, .. } = Query::parse(&uri, &["key"])?;
    Ok(admin.ask_shards(move |node| look_up(node, &keyspace, &key)).await)
}

/// The error response to a refused admin request: an HTTP status, and the reason as one line of text.
pub(crate) type Refusal = (StatusCode, String);

pub(crate) fn refusal(status: StatusCode, why: impl Display) -> Refusal {
    (status, format!("{why}\n"))
}

/// Builds a 409 Conflict response, for a request that contradicts the state of the node or of the cluster.
fn conflict(why: impl Display) -> Refusal {
    refusal(StatusCode::CONFLICT, why)
}

/// Returns the 503 response for a request that a shard has not answered in time.
pub(crate) fn silent() -> Refusal {
    refusal(StatusCode::SERVICE_UNAVAILABLE, "a shard is not responding; try again")
}

/// Extracts an admin command from the JSON body of a POST request. An invalid body is answered with 400 and the reason.
struct Order<T>(T);

impl<S: Send + Sync, T: DeserializeOwned + Serialize> FromRequest<S> for Order<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Order<T>, Self::Rejection> {
        let understood = request.extensions().get::<UnderstoodOrder>().cloned();
        let bad = |error: JsonRejection| refusal(StatusCode::BAD_REQUEST, error.body_text());
        let Json(order) = Json::<T>::from_request(request, state).await.map_err(bad)?;
        if let (Some(UnderstoodOrder(understood)), Ok(text)) = (understood, serde_json::to_string(&order)) {
            // Store the parsed command for the audit log. `set` cannot fail, because a request has only one command.
            let _ = understood.set(text);
        }
        Ok(Order(order))
    }
}

impl Admin {
    /// Creates handler state for tests, without a running node.
    #[cfg(test)]
    fn for_tests(entrance: &Arc<HttpEntrance>) -> Admin {
        let lifecycle = Arc::new(Lifecycle::starting());
        Admin {
            jobs: Arc::new(Jobs::new(Arc::clone(&lifecycle))),
            lifecycle,
            log_levels: crate::logging::start("off", crate::logging::LogFormat::Text),
            rest: Arc::default(),
            keys: Arc::default(),
            entrance: Arc::clone(entrance),
            evicted: Arc::default(),
            memory: Arc::default(),
            clients: Arc::default(),
            values_turn: Arc::default(),
            started: SystemTime::now(),
        }
    }

    /// Samples the node's status every [`HISTORY_INTERVAL`], for the history that `/overview` returns.
    async fn remember(self) {
        let mut turns = tokio::time::interval(HISTORY_INTERVAL);
        turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            turns.tick().await;
            let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
            self.lifecycle.with_node(|node| memory.look(&node.status(), &self.jobs));
            self.entrance.log_suppressed_refusals();
        }
    }

    /// Calls `answer` with the running node to build the response. If the node is not running, responds with 503 and
    /// the reason.
    fn ask_node<T: IntoResponse>(&self, answer: impl FnOnce(&Node) -> T) -> Response {
        self.lifecycle.look(|stage| match stage {
            LifecycleStage::Serving(node) => answer(node).into_response(),
            LifecycleStage::Starting(_) | LifecycleStage::Stopped => health::readiness(stage).into_response(),
        })
    }

    /// Calls `answer` with the running node to build the response, for handlers that block while they wait for shards.
    /// `answer` runs on a separate thread, so that health probes and metrics scrapes are not delayed.
    ///
    /// The call is postponed until the shards have recovered. A script can therefore send commands right after it
    /// creates a cluster or restarts a node.
    async fn ask_shards<T: IntoResponse>(self, answer: impl FnOnce(&Node) -> T + Send + 'static) -> Response {
        self.lifecycle.recovered().await;
        let answered = tokio::task::spawn_blocking(move || self.ask_node(answer)).await;
        answered.unwrap_or_else(|error| refusal(StatusCode::INTERNAL_SERVER_ERROR, error).into_response())
    }
}
