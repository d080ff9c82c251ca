//! The order in which a node starts and stops.
//!
//! settings ──► log ──► admin answers "starting" ──► pre-flight ──► shards recover ──► ready
//! ──signal──► not ready, still serving ──► drain ──► shards end ──► process ends
//!
//! A node loads its settings, starts logging, opens the admin port, runs its startup checks and recovers its shards. On
//! a signal it reports "not ready", and serves on until load balancers have noticed that. Then it finishes the requests
//! in flight, stops the shards and exits. For a [restart](crate::restart) it executes its program instead of exiting.
//!
//! This module orders the steps; other modules implement them. The admin port opens early, so that probes see a live
//! node during recovery.

use std::fmt::Display;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use flume::{RecvTimeoutError, Sender};
use rondo_common::config::{ListenAt, ServeFlags, Settings};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::logging;
use rondo_common::signals;
use rondo_common::signals::Hangup;
use rondo_shards::{MemoryBound, Node, NodeConfig, StartError, StartStep};
use rondo_storage::{abandon_directory, may_pass};

use crate::admin::{self, AdminSocket};
use crate::api::{self, Patience, RestPort, RestTotals};
use crate::calls::dispatcher::{self, CallServices};
use crate::http_server::{HttpEntrance, OwnNames, log_own_command};
use crate::insight::{Insight, commands};
use crate::jobs::{self, Jobs};
use crate::key_watch::KeyWatch;
use crate::limits::REST_PORT;
use crate::live_settings::LiveSettings;
use crate::restart::exec_signals::StopSignalGuard;
use crate::restart::limits::RESTART_UNREADY_MIN;
use crate::restart::member::{RESTART, Restarter};
use crate::restart::program::InstalledProgram;
use crate::service_manager;
use crate::standby::StandbyHost;
use crate::supervisor::{self, Lifecycle, LifecycleStage};

/// Stands for a signal when the node gives up the cluster that it has founded, to rejoin its former one.
const REJOIN: &str = "an invitation of the former cluster";

/// Runs a node until a signal ends it.
pub fn serve(flags: &ServeFlags) -> Outcome {
    if flags.print_config {
        let settings = toml::to_string(&Settings::load(flags)?.keys).expect("they are plain values");
        std::io::stdout().write_all(settings.as_bytes())?;
        return Ok(Exit::Done);
    }
    // A SIGHUP that arrives after the settings are read must reload them.
    let hangups = signals::catch_hangup()?;
    let settings = Settings::load(flags)?;
    logging::begin(settings.keys.log_format).map_err(failed("cannot start logging"))?;
    let log_levels = logging::start(&settings.keys.log, settings.keys.log_format);
    rondo_common::core_dumps::forbid_with(&settings.node.keyring());
    if let Some(parent) = flags.stop_with_parent {
        stop_with_parent(parent)?;
    }
    crate::allocator::refuse_huge_pages();
    let _purging = crate::allocator::start_purging().map_err(failed("cannot start the threads of the timers"))?;
    let live = Arc::new(LiveSettings::new(flags.clone(), settings.clone(), log_levels.clone()));
    let lifecycle = Arc::new(Lifecycle::starting());
    let jobs = Arc::new(Jobs::new(Arc::clone(&lifecycle)));
    let rest_totals = Arc::new(RestTotals::default());
    // One slot is for a signal, and one for a restart.
    let (stopper, stop) = flume::bounded(2);
    let at_start = toml::Table::try_from(&settings.keys).expect("they are plain values");
    let program = InstalledProgram::of_process(flags.config.clone(), at_start);
    let restarter = Arc::new(Restarter::new(program, &settings.node.data, stopper.clone()));
    let insight = Arc::new(Insight::new(
        Arc::clone(&jobs),
        Arc::clone(&rest_totals),
        Some(Arc::clone(&live)),
        Some(Arc::clone(&restarter)),
    ));
    let reloaded = (Arc::clone(&lifecycle), Arc::clone(&live), Arc::clone(&insight));
    let on_hangup = Hangup::Reloads(Box::new(move || reload(&reloaded.0, &reloaded.1, &reloaded.2)));
    signals::forward(hangups, on_hangup, stopper.clone())?;
    let stop_signals = StopSignalGuard::install().map_err(failed("cannot listen for signals"))?;

    let names = OwnNames(settings.keys.http_hosts.clone());
    let entrance = Arc::new(HttpEntrance::new(Arc::clone(&lifecycle), names, &settings.node));
    warn_if_exposed(&settings, &entrance);
    let admin = bind(&settings.admin, "--admin-listen")?;
    // Report the admin port's bound address. It differs from the configured address if port 0 was configured.
    let admin_listen = admin.first().and_then(|listener| listener.local_addr().ok());
    let node = NodeConfig { admin_listen, ..settings.node.clone() };
    // The socket file is removed when this function returns.
    let (socket, _socket_file) = AdminSocket::open(&settings.node.data, &settings.node.keyring()).unzip();
    let (keys, standby) = (Arc::<KeyWatch>::default(), Arc::<StandbyHost>::default());
    let (at_admin, totals) = (Arc::clone(&entrance), Arc::clone(&rest_totals));
    admin::start(
        (admin, socket),
        at_admin,
        Arc::clone(&lifecycle),
        (Arc::clone(&jobs), Arc::clone(&insight), Arc::clone(&standby)),
        log_levels,
        totals,
        Arc::clone(&keys),
    )
    .map_err(failed("cannot start the admin server"))?;
    let start_rest =
        |listeners| api::start(listeners, entrance, Arc::clone(&lifecycle), rest_totals, Patience::default());
    let rest = bind_rest(&settings.http)?.map(start_rest).transpose();
    let rest = rest.map_err(failed("cannot start the REST server"))?;
    tracing::info!(data = %settings.node.data.display(), shards = settings.node.shards.get(), "starting");
    let is_told = AtomicBool::new(false);
    let on_step = |step| {
        lifecycle.enter(LifecycleStage::Starting(step));
        // Report readiness to systemd early if the node is waiting for other nodes. Those may be started only after
        // this one is ready.
        let waits_for_others = matches!(step, StartStep::Joining | StartStep::Unfounded);
        if waits_for_others && !is_told.load(Ordering::Relaxed) {
            let state = "READY=1\nSTATUS=waiting to join a cluster; to create one: rondo cluster init";
            is_told.store(service_manager::notify(state), Ordering::Relaxed);
        }
        if stop.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let node = match Node::start_watched(node, &on_step, lifecycle.commands()) {
        Ok(node) => node,
        Err(StartError::Interrupted) => {
            tracing::info!("the node was stopped during startup");
            return Ok(Exit::Done);
        }
        Err(error) => return Err(error.into()),
    };
    standby.on_start(&node.view());
    let cluster_id = node.view().cluster_id;
    if settings.node.join.is_empty() {
        watch_for_former_cluster(&node, stopper).map_err(failed("cannot watch for a former cluster"))?;
    }
    lifecycle.enter(LifecycleStage::Serving(Box::new(node)));
    // A SIGHUP may have changed settings during the start.
    lifecycle.with_node(|node| live.tune(node));
    Arc::clone(&insight).start(Arc::clone(&lifecycle), &settings.node).map_err(failed("cannot sample the load"))?;
    let follower =
        Arc::clone(&standby).start(Arc::clone(&lifecycle)).map_err(failed("cannot start the thread for standbys"))?;
    let services = CallServices { lifecycle: Arc::clone(&lifecycle), jobs: Arc::clone(&jobs), insight };
    dispatcher::start(services, follower).map_err(failed("cannot serve calls from other nodes"))?;
    keys.start(Arc::clone(&lifecycle))
        .map_err(failed("cannot compare this node's cluster key with those of the other nodes"))?;
    crate::backups::schedule::start(Arc::clone(&lifecycle), Arc::clone(&jobs))
        .map_err(failed("cannot schedule backups"))?;
    supervisor::watch(Arc::clone(&lifecycle)).map_err(failed("cannot start the watchdog thread"))?;
    let scheduled = Arc::clone(&live);
    jobs::start_scrub_schedule(jobs, settings.node.data.clone(), move || scheduled.get(|settings| settings.scrub))
        .map_err(failed("cannot schedule scrubs"))?;
    standby.await_sites();
    announce(&settings, &lifecycle);
    service_manager::notify("READY=1\nSTATUS=serves");

    let signal = stop.recv().unwrap_or("the signal thread's end");
    let settings = live.get(Settings::clone);
    announce_stop(&lifecycle, &settings, signal);
    tracing::info!(signal, limit = ?settings.drain_limit, "draining requests before shutdown; a second signal exits \
        immediately");
    let Ending { exit, has_running_shards } = end(&lifecycle, rest, settings.drain_limit);
    let rejoins = signal == REJOIN && !has_running_shards;
    if rejoins {
        let aside = abandon_directory(&settings.node.data, cluster_id).map_err(StartError::from)?;
        tracing::error!(
            directory = %aside.display(),
            "the keys that clients wrote to the abandoned cluster are only in this directory; to export them, start a \
             node on it with other ports"
        );
    }
    // A signal that arrives during a restart ends the process.
    if (signal == RESTART || rejoins) && stop.is_empty() {
        tracing::info!("restarting with the installed program");
        logging::flush();
        if let Err(error) = restarter.program.execute(&stop_signals) {
            tracing::error!("{error}");
            exit_at_once(Exit::Failed);
        }
    }
    if has_running_shards {
        exit_at_once(exit);
    }
    Ok(exit)
}

/// Stops the node if it has founded its cluster while the other members of its former one could not reach it.
fn watch_for_former_cluster(node: &Node, stopper: Sender<&'static str>) -> std::io::Result<()> {
    let Some(watch) = node.watch_for_former_cluster() else { return Ok(()) };
    let run = move || {
        let Some(cluster) = watch.wait() else { return };
        tracing::error!(cluster, "this node is a member of an older cluster; it abandons the one that it has founded");
        // An error means that the node has stopped already.
        let _ = stopper.send(REJOIN);
    };
    std::thread::Builder::new().name("invitations".to_owned()).spawn(run).map(drop)
}

/// Reports that the node is not ready, and returns when load balancers have had the time to notice.
fn announce_stop(lifecycle: &Lifecycle, settings: &Settings, signal: &str) {
    lifecycle.with_node(Node::announce_stop);
    let period = if signal == RESTART {
        // After `STOPPING=1`, systemd would kill the restarted process at its stop timeout.
        service_manager::notify("STATUS=restarting");
        settings.unready_period.max(RESTART_UNREADY_MIN)
    } else if signal == REJOIN {
        service_manager::notify("STATUS=restarting");
        Duration::ZERO
    } else {
        service_manager::notify_stop(settings.unready_period + settings.drain_limit);
        settings.unready_period
    };
    if !period.is_zero() {
        tracing::info!(
            signal,
            ?period,
            "not ready, but serving until load balancers have \
            noticed; a second signal exits immediately"
        );
        std::thread::sleep(period);
    }
}

/// The outcome of stopping the node.
struct Ending {
    exit: Exit,
    has_running_shards: bool,
}

fn end(lifecycle: &Lifecycle, rest: Option<RestPort>, limit: Duration) -> Ending {
    let ended = |exit| Ending { exit, has_running_shards: false };
    let until = Instant::now() + limit;
    let rest = rest.map(RestPort::close);
    let left = lifecycle.with_node(|node| node.drain(limit)).unwrap_or(0);
    // Wait until all REST requests are answered, which disconnects the channel `rest`.
    if rest.is_some_and(|rest| rest.recv_deadline(until) == Err(RecvTimeoutError::Timeout)) {
        tracing::warn!("shutting down: the drain timeout expired with REST requests unanswered");
    }
    if left > 0 {
        tracing::warn!(left, "shutting down: the drain timeout expired with requests unanswered");
    }
    let LifecycleStage::Serving(node) = lifecycle.enter(LifecycleStage::Stopped) else { return ended(Exit::Failed) };
    let stopped = node.stop(Duration::ZERO);
    let cut_short = left.max(stopped.cut_short);
    if cut_short > 0 {
        tracing::warn!(cut_short, "the node stopped; clients must retry the unanswered requests");
    }
    if stopped.left > 0 {
        tracing::warn!(
            shards = stopped.left,
            "stopped without waiting for all shards; the next start treats this shutdown as a crash"
        );
        return Ending { exit: Exit::CutShort, has_running_shards: true };
    }
    if cut_short > 0 {
        return ended(Exit::CutShort);
    }
    tracing::info!(clean = stopped.is_clean, "stopped");
    ended(Exit::Done)
}

/// Exits without running exit handlers. Shard threads may still be running, and a library's cleanup code could block on
/// them or race with them.
fn exit_at_once(exit: Exit) -> ! {
    logging::flush();
    signal_hook::low_level::exit(exit as i32)
}

/// Handles SIGHUP, and puts it on record if it changes a setting.
fn reload(lifecycle: &Lifecycle, live: &LiveSettings, insight: &Insight) {
    let reload = |node: Option<&Node>| {
        let changed = live.reload(node).changed;
        if !changed.is_empty() {
            let (sender, command) = (("signal", "SIGHUP"), format!("reload {}", changed.join(", ")));
            log_own_command(sender, &command);
            commands::record(insight, node, (sender.0, sender.1.to_owned()), &command, true);
        }
    };
    lifecycle.look(|stage| reload(stage.node()));
}

fn bind(ListenAt { first, beside }: &ListenAt, flag: &str) -> Result<Vec<TcpListener>, Failure> {
    let mut listeners = Vec::new();
    for address in std::iter::once(first).chain(beside) {
        match rondo_shards::bind_listener(*address) {
            Ok(listener) => listeners.push(listener),
            Err(error) if address != first => {
                tracing::warn!(%address, %error, "cannot listen on this address; continuing without it")
            }
            Err(error) => {
                let remedy = format!("is another node running? Stop that node, or choose another {flag}");
                let exit = if may_pass(&error) { Exit::Unavailable } else { Exit::Config };
                return Err(Failure::new(exit, format!("cannot listen on {address}: {error}; {remedy}")));
            }
        }
    }
    Ok(listeners)
}

/// Binds the REST port. If the default port is in use, for example by another node on this machine, the node runs
/// without REST.
fn bind_rest(place: &ListenAt) -> Result<Option<Vec<TcpListener>>, Failure> {
    match bind(place, "--http-listen") {
        Err(failure) if place.first == SocketAddr::from((Ipv4Addr::LOCALHOST, REST_PORT)) => {
            tracing::warn!("REST is disabled: {}", failure.message);
            Ok(None)
        }
        bound => bound.map(Some),
    }
}

fn warn_if_exposed(settings: &Settings, entrance: &HttpEntrance) {
    if !entrance.is_open_to_all() {
        return;
    }
    let listeners = [settings.node.listen, settings.node.peer_listen, settings.admin.first, settings.http.first];
    let redis = settings.node.redis.iter().map(|port| port.listen);
    for address in listeners.into_iter().chain(redis).filter(|address| !address.ip().is_loopback()) {
        tracing::warn!(
            %address,
            "INSECURE: clients without a login are accepted from other machines: anyone who can reach this \
             address can read, change and delete everything. To fix this, run `rondo user create` for each \
             program, then `rondo user remove anonymous`"
        );
    }
}

fn announce(settings: &Settings, lifecycle: &Lifecycle) {
    let node = &settings.node;
    let status = lifecycle.with_node(|node| node.status());
    let bound = MemoryBound::of(node);
    if let Some(memory) = rondo_shards::memory_of_machine().filter(|memory| *memory < bound.total()) {
        tracing::warn!(
            memory_mib = memory >> 20,
            %bound,
            "with these settings the node may use more memory than the machine has: lower `cache-mib` or `filter-mib`"
        );
    }
    let (clients, peers, redis) = status.map_or((node.listen, node.peer_listen, None), |status| {
        (status.listen, status.peer_listen, status.redis_listen)
    });
    tracing::info!(
        name = node.name,
        cluster = node.cluster,
        rack = node.rack,
        %clients,
        %peers,
        admin = %settings.admin.first,
        http = %settings.http.first,
        redis = redis.map(tracing::field::display),
        shards = node.shards.get(),
        cores = ?node.cores,
        memory_bound_mib = bound.total().div_ceil(1 << 20),
        memory_bound = %bound,
        "serving"
    );
}

/// Asks the kernel for a SIGTERM when the parent process exits for any reason.
fn stop_with_parent(parent: u32) -> Result<(), Failure> {
    use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};
    set_parent_process_death_signal(Some(Signal::TERM))
        .map_err(failed("cannot arrange for the node to stop when its parent process exits"))?;
    // Check that the parent is still alive. If it exited before the call above, the kernel sends no signal.
    if getppid().map(Pid::as_raw_nonzero).map(|pid| pid.get() as u32) == Some(parent) {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, "not starting: the parent process of this node has exited"))
}

fn failed<E: Display>(what: &str) -> impl FnOnce(E) -> Failure {
    move |error| Failure::new(Exit::Failed, format!("{what}: {error}"))
}
