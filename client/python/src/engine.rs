//! The engine: the tokio runtime and the connections of one client in one process.
//!
//! A blocking call drives the runtime on the calling thread, which saves two thread switches per request. Between calls
//! a background thread drives it: continuously while a [`Demand`] exists, and otherwise briefly every
//! [`IDLE_INTERVAL`].
//!
//! A forked child inherits the sockets and the epoll instance of its parent, but not its threads. The child starts its
//! own engine and leaks the inherited one, because dropping it would unregister the parent's sockets.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock, PoisonError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use rondo_client::{Client, Error, Login, Sites};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::reply::invalid_argument;

/// How often the background thread polls the tokio runtime while the client is idle. This is often enough for the
/// connections' timers, which fire every 500 ms.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);
/// If the tokio runtime has been idle for this long, the next call first processes pending socket events. Otherwise the
/// call might write to a connection that was closed during the idle time.
const STALE_AFTER: Duration = Duration::from_millis(1);

/// Holds a client's addresses and login, and its engine (the tokio runtime and the connections). The first call starts
/// the engine.
#[pyclass(frozen, module = "rondo._native")]
pub struct Connections {
    /// The addresses of all sites.
    addresses: Vec<String>,
    /// Set if there are several sites. It then has the task of `cluster`.
    sites: Option<Sites>,
    login: Login,
    /// Empty if the program has not named its rack.
    rack: String,
    /// 0 for the default.
    max_connections: usize,
    /// The cluster that answered first. The engines after a fork or a `close` use no other.
    cluster: Arc<OnceLock<u64>>,
    /// The engine, once started. The mutex is locked only while the GIL is held, so a fork never copies it in the
    /// locked state.
    engine: Mutex<Option<ProcessLocal<Arc<Engine>>>>,
}

pub struct Engine {
    pub runtime: Arc<Runtime>,
    pub connector: Arc<Connector>,
    /// The number of live `Demand` guards. While it is above zero, the background thread keeps the tokio runtime
    /// running. Dropping this sender stops that thread.
    demands: watch::Sender<usize>,
    background: Thread,
    driven_at: Mutex<Instant>,
    /// Ensures that only the first call of `keep_running` has an effect. That call makes the background thread drive
    /// the tokio runtime permanently.
    is_kept_running: Once,
}

/// Holds the underlying Rust client, and connects it to the cluster on first use.
pub struct Connector {
    addresses: Vec<String>,
    sites: Option<Sites>,
    login: Login,
    rack: String,
    max_connections: usize,
    cluster: Arc<OnceLock<u64>>,
    client: OnceLock<Client>,
    /// Receives the result of the latest attempt to connect.
    attempt: Mutex<Option<ConnectResult>>,
}

type ConnectResult = watch::Receiver<Option<Result<Client, Error>>>;

/// A guard that keeps the tokio runtime running between Python calls. While it exists, the background thread drives the
/// runtime continuously.
pub struct Demand(Arc<Engine>);

/// A fork-safe wrapper. Only the process that created the value can use or drop it; a forked child cannot.
pub struct ProcessLocal<T> {
    process: u32,
    value: Option<T>,
}

#[pymethods]
impl Connections {
    #[new]
    fn new(
        py: Python<'_>,
        sites: Vec<Vec<String>>,
        user: Option<(String, String)>,
        user_and_file: Option<(String, PathBuf)>,
        ca: Option<(Vec<u8>, PathBuf)>,
        rack: String,
        max_connections: usize,
    ) -> PyResult<Self> {
        let login = match (user, user_and_file) {
            (Some((user, password)), _) => Login::new(user, password),
            (None, Some((user, file))) => Login::with_password_file(user, file),
            (None, None) => Login::anonymous(),
        };
        let login = login.client_name(concat!("rondo-kv/", env!("CARGO_PKG_VERSION")));
        let login = match ca {
            Some((pem, file)) => {
                let login = login.trust_pem(pem).map_err(|error| invalid_argument(py, format!("ca_file: {error}")))?;
                login.follow_ca_file(file)
            }
            None => login,
        };
        crate::warnings::keep();
        let addresses = sites.concat();
        let sites = (sites.len() != 1).then(|| Sites::new(sites)).transpose();
        let sites = sites.map_err(|error| invalid_argument(py, error.to_string()))?;
        Ok(Connections {
            addresses,
            sites,
            login,
            rack,
            max_connections,
            cluster: Arc::default(),
            engine: Mutex::new(None),
        })
    }

    /// Releases the engine (runtime and connections). Calls in progress and held locks keep it alive until they finish.
    fn close(&self) {
        lock(&self.engine).take();
    }
}

impl Connections {
    pub fn engine(&self) -> PyResult<Arc<Engine>> {
        let mut known = lock(&self.engine);
        if let Some(engine) = known.as_ref().and_then(ProcessLocal::get) {
            return Ok(Arc::clone(engine));
        }
        let connector = Connector {
            addresses: self.addresses.clone(),
            sites: self.sites.clone(),
            login: self.login.clone(),
            rack: self.rack.clone(),
            max_connections: self.max_connections,
            cluster: Arc::clone(&self.cluster),
            client: OnceLock::new(),
            attempt: Mutex::default(),
        };
        let engine = Arc::new(Engine::start(connector)?);
        *known = Some(ProcessLocal::new(Arc::clone(&engine)));
        Ok(engine)
    }
}

impl Engine {
    fn start(connector: Connector) -> std::io::Result<Engine> {
        let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
        let ((demands, counted), driven) = (watch::channel(0), Arc::clone(&runtime));
        let thread = thread::Builder::new().name("rondo-client".to_owned()).spawn(move || drive(&driven, counted))?;
        let (background, driven_at) = (thread.thread().clone(), Mutex::new(Instant::now()));
        Ok(Engine {
            runtime,
            connector: Arc::new(connector),
            demands,
            background,
            driven_at,
            is_kept_running: Once::new(),
        })
    }

    /// Runs `future` on this thread for at most `time`.
    pub fn run_for<F: Future>(&self, time: Duration, future: F) -> Option<F::Output> {
        let is_stale = STALE_AFTER < lock(&self.driven_at).elapsed();
        let output = self.runtime.block_on(async {
            if is_stale {
                tokio::task::yield_now().await;
            }
            tokio::time::timeout(time, future).await.ok()
        });
        *lock(&self.driven_at) = Instant::now();
        output
    }

    /// Keeps the tokio runtime running permanently, on the background thread. This is needed when watches keep the
    /// client's cache fresh. The watches run on the runtime, and calls that hit the cache never drive it.
    pub fn keep_running(&self) {
        self.is_kept_running.call_once(|| {
            self.change_demands(|count| count + 1);
            self.background.unpark();
        });
    }

    pub fn demand(self: &Arc<Engine>) -> Demand {
        self.change_demands(|count| count + 1);
        self.background.unpark();
        Demand(Arc::clone(self))
    }

    /// Updates the number of `Demand` guards, which keep the runtime running between calls. Notifies the background
    /// thread only when the number reaches zero.
    fn change_demands(&self, change: impl FnOnce(usize) -> usize) {
        self.demands.send_if_modified(|count| {
            *count = change(*count);
            *count == 0
        });
    }
}

fn drive(runtime: &Runtime, mut demands: watch::Receiver<usize>) {
    while demands.has_changed().is_ok() {
        runtime.block_on(async {
            tokio::task::yield_now().await;
            // `wait_for` fails only when the `Engine` is dropped. Ignore that error, because the outer loop then exits
            // too.
            let _ = demands.wait_for(|count| *count == 0).await;
        });
        thread::park_timeout(IDLE_INTERVAL);
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.background.unpark();
    }
}

impl Connector {
    pub fn connected(&self) -> Option<&Client> {
        self.client.get()
    }

    /// Waits at most `timeout` for the client to connect. Concurrent calls share one attempt, which outlives them.
    pub async fn connect(&self, timeout: Duration) -> Result<&Client, Error> {
        let mut attempt = self.attempt();
        let ended = tokio::time::timeout(timeout, attempt.wait_for(Option::is_some)).await;
        let client = ended.ok().and_then(|ended| ended.ok()?.clone()).ok_or_else(|| self.silence())??;
        client.set_rack(&self.rack);
        client.set_max_connections(self.max_connections);
        self.cluster.get_or_init(|| client.routing().cluster_id());
        Ok(self.client.get_or_init(|| client))
    }

    /// The error of a call whose timeout has passed before any node has answered.
    pub fn silence(&self) -> Error {
        Error::Unreachable { address: self.addresses.join(",").into(), reason: "no answer in time".into() }
    }

    /// Returns the latest attempt to connect, or starts one if that has failed.
    fn attempt(&self) -> ConnectResult {
        let mut attempt = lock(&self.attempt);
        // The task has dropped its sender without a result if it has panicked.
        let is_usable = |attempt: &&ConnectResult| {
            let is_running = attempt.has_changed().is_ok();
            attempt.borrow().as_ref().map_or(is_running, Result::is_ok)
        };
        if let Some(attempt) = attempt.as_ref().filter(is_usable) {
            return attempt.clone();
        }
        let ((sender, result), login, addresses) = (watch::channel(None), self.login.clone(), self.addresses.clone());
        let (sites, cluster) = (self.sites.clone(), self.cluster.get().copied());
        tokio::spawn(async move {
            sender.send_replace(Some(match (sites, cluster) {
                (Some(sites), _) => Client::connect_to_sites(login, &sites).await,
                (None, Some(cluster)) => Client::connect_to_cluster(cluster, login, &addresses).await,
                (None, None) => Client::connect_as(login, &addresses).await,
            }));
        });
        attempt.insert(result).clone()
    }
}

impl Demand {
    pub fn engine(&self) -> &Arc<Engine> {
        &self.0
    }
}

impl Drop for Demand {
    fn drop(&mut self) {
        self.0.change_demands(|count| count - 1);
    }
}

impl<T> ProcessLocal<T> {
    pub fn new(value: T) -> ProcessLocal<T> {
        ProcessLocal { process: std::process::id(), value: Some(value) }
    }

    /// Returns the value, or `None` in a forked child process.
    pub fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.process == std::process::id())
    }

    pub fn take(&mut self) -> Option<T> {
        self.value.take_if(|_| self.process == std::process::id())
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.process != std::process::id() {
            core::mem::forget(self.value.take());
        }
    }
}

/// Locks `mutex`, ignoring poisoning: no update here can be left half done.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
