//! The admin port: an HTTP server for health probes, Prometheus and operators.
//!
//! It runs on its own thread and reads the state that the shards publish, so a scrape costs the shards no time.
//!
//! The same routes are served on a Unix socket in the data directory ([`socket`]), where callers need no login.
//! [`rondo_common::admin_api`] has their requests and responses.

mod authorities;
mod backup_schedule;
mod browse;
mod cluster;
mod compression;
mod context;
mod damage;
mod founding;
mod guard;
mod health;
mod hot_keys;
mod insight;
mod jobs;
mod log_levels;
mod metrics;
mod params;
mod quotas;
pub(crate) mod refusals;
mod replicas;
mod restart;
mod restore;
mod retime;
mod rights;
mod ring;
mod socket;
mod standby;
pub(crate) mod status;
mod users;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, PoisonError};
use std::time::SystemTime;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use rondo_common::admin_api::backups::{RESTORE, SCHEDULE};
use rondo_common::admin_api::cluster::{CLUSTER, INIT};
use rondo_common::admin_api::damage::{ACCEPT_LOSS, DAMAGE, DAMAGED_KEYS};
use rondo_common::admin_api::insight::{
    BIG_KEYS, CLIENTS, CLOSE_CLIENT, CLUSTER_HOT_KEYS, COMMANDS, LOAD, RELOAD, SLOW,
};
use rondo_common::admin_api::jobs::{BACKUP, CANCEL_JOB, JOBS, REPAIR, SCRUB};
use rondo_common::admin_api::keys::{HOT_KEYS, KEY, KEYS, VALUES};
use rondo_common::admin_api::log_levels::LOG_LEVELS;
use rondo_common::admin_api::overview::OVERVIEW;
use rondo_common::admin_api::quotas::{LIMIT_KEYSPACE, LIMIT_USER, QUOTAS};
use rondo_common::admin_api::restart::{END_RESTART, RESTART_STATE, RESTART_STEP};
use rondo_common::admin_api::retime::FUTURE_KEYS;
use rondo_common::admin_api::ring::RING;
use rondo_common::admin_api::space::SPACE;
use rondo_common::admin_api::standby::SITE;
use rondo_common::admin_api::status::STATUS;
use rondo_common::admin_api::users::{CA, USERS};
use rondo_common::logging::LogLevels;

use crate::api::RestTotals;
use crate::http_server::{self, HttpEntrance, Listener, ListenerLimits};
use crate::insight::Insight;
use crate::jobs::Jobs;
use crate::key_watch::KeyWatch;
use crate::limits::{ADMIN_HEAD_BYTES_MAX, ADMIN_PENDING, ADMIN_REQUEST_WITHIN, ADMIN_STREAMS_MAX, ADMIN_WINDOW_BYTES};
use crate::page::{Query, look_up, page};
use crate::standby::StandbyHost;
use crate::supervisor::Lifecycle;
use context::Admin;
use guard::{Guard, RouteGuard};
pub(crate) use health::{is_ready, reason_of, summary};
use refusals::Refusal;
pub(crate) use replicas::MissingReplicas;
pub(crate) use socket::AdminSocket;

const LIMITS: ListenerLimits = ListenerLimits {
    pending_connections: ADMIN_PENDING,
    // Clients that read no answers must not lock out probes and operators.
    evicts_busy: true,
    // A probe from a shell closes its side before it reads.
    skips_departed: false,
    head_within: ADMIN_REQUEST_WITHIN,
    head_bytes_max: ADMIN_HEAD_BYTES_MAX,
    window_bytes: ADMIN_WINDOW_BYTES,
    streams_max: ADMIN_STREAMS_MAX,
};

/// Starts the admin HTTP server on the TCP `listeners`, and on the Unix socket if there is one. The server runs until
/// the process ends.
pub(crate) fn start(
    (listeners, socket): (Vec<TcpListener>, Option<UnixListener>),
    entrance: Arc<HttpEntrance>,
    lifecycle: Arc<Lifecycle>,
    (jobs, insight, standby): (Arc<Jobs>, Arc<Insight>, Arc<StandbyHost>),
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
        insight,
        standby,
        clients: Arc::default(),
        values_turn: Arc::default(),
        started: SystemTime::now(),
    };
    runtime.spawn(admin.clone().remember());
    let router = router(admin, guard);
    let serve = move || {
        let forever = std::future::pending();
        runtime.block_on(http_server::serve(
            listeners,
            router,
            LIMITS,
            &certificate,
            Arc::default(),
            &evicted,
            forever,
        ));
    };
    std::thread::Builder::new().name("admin".to_owned()).spawn(serve).map(drop)
}

fn router(admin: Admin, guard: Guard) -> Router {
    let guard = Arc::new(guard);
    let guarded =
        |route| from_fn_with_state(RouteGuard { guard: Arc::clone(&guard), admin: admin.clone(), route }, guard::pass);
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
        (
            "/health/ready",
            get(async |State(admin): State<Admin>| {
                admin.lifecycle.look(|stage| health::ready(stage, &admin.standby.verdict()))
            }),
        ),
        ("/health/in-sync", get(async |State(admin): State<Admin>| admin.lifecycle.look(health::in_sync))),
        (
            "/health/primary",
            get(async |State(admin): State<Admin>| {
                admin.lifecycle.look(|stage| health::primary(stage, &admin.standby.verdict()))
            }),
        ),
        (STATUS.path, get(status)),
        (RING.path, get(ring)),
        (OVERVIEW.path, get(overview)),
        (KEY.path, get(key)),
        (KEYS.path, get(browse::keys)),
        (VALUES.path, get(browse::values)),
        (HOT_KEYS.path, get(hot_keys::list)),
        (SLOW.path, get(insight::slow)),
        (CLIENTS.path, get(insight::clients)),
        (CLOSE_CLIENT.path, post(insight::close)),
        (CLUSTER_HOT_KEYS.path, get(insight::hot_keys)),
        (BIG_KEYS.path, get(insight::big_keys::<false>).post(insight::big_keys::<true>)),
        (LOAD.path, get(insight::load)),
        (SPACE.path, get(cluster::show_space)),
        (COMMANDS.path, get(insight::commands)),
        (RELOAD.path, post(insight::reload)),
        (RESTART_STATE.path, get(restart::state).post(restart::plan)),
        (RESTART_STEP.path, post(restart::step)),
        (END_RESTART.path, post(restart::end)),
        (QUOTAS.path, get(quotas::list)),
        (LIMIT_USER.path, post(quotas::limit_user)),
        (LIMIT_KEYSPACE.path, post(quotas::limit_keyspace)),
        (FUTURE_KEYS.path, get(retime::list).post(retime::retime)),
        (JOBS.path, get(jobs::list)),
        (CANCEL_JOB.path, post(jobs::cancel)),
        (BACKUP.path, post(jobs::backup)),
        (SCHEDULE.path, get(backup_schedule::show).post(backup_schedule::change)),
        (RESTORE.path, post(restore::restore)),
        (SCRUB.path, post(jobs::scrub)),
        (REPAIR.path, post(jobs::repair)),
        (LOG_LEVELS.path, get(log_levels::show).post(log_levels::change)),
        (CLUSTER.path, get(cluster::show).post(cluster::change)),
        (INIT.path, post(founding::found)),
        (SITE.path, get(standby::show).post(standby::change)),
        (DAMAGE.path, get(damage::list)),
        (DAMAGED_KEYS.path, get(damage::keys)),
        (ACCEPT_LOSS.path, post(damage::accept)),
        (USERS.path, get(users::list).post(users::change)),
        (CA.path, get(authorities::show)),
    ]
}

const INDEX: &str = "rondo\n/metrics\n/health/live\n/health/ready\n/health/in-sync\n/health/primary\n\
                     /status\n/ring\n/hotkeys\n/overview\n/key\n/keys\n/values\n/admin/jobs\n\
                     /admin/backup/schedule\n/admin/cluster\n/admin/damage\n/admin/log-levels\n/admin/users\n/admin/ca\n/admin/quotas\n/admin/standby\n\
                     /cluster/slow\n/cluster/clients\n/cluster/hotkeys\n/cluster/bigkeys\n/cluster/load\n/cluster/commands\n";

async fn status(State(admin): State<Admin>) -> Response {
    admin.ask_node(|node| STATUS.respond(&status::node_report(&admin, node)))
}

async fn ring(State(admin): State<Admin>) -> Response {
    admin.ask_node(|node| RING.respond(&ring::ring_report(&node.status())))
}

async fn overview(State(admin): State<Admin>) -> Response {
    let memory = admin.memory.lock().unwrap_or_else(PoisonError::into_inner);
    admin.ask_node(|node| {
        let status = node.status();
        OVERVIEW.respond(&memory.overview(&status, admin.standby.report(&status)))
    })
}

async fn key(State(admin): State<Admin>, uri: Uri) -> Result<Response, Refusal> {
    let Query { keyspace, key, .. } = Query::parse(&uri, &["key"])?;
    Ok(admin.ask_shards(move |node| look_up(node, &keyspace, &key).map(|found| KEY.respond(&found))).await)
}
