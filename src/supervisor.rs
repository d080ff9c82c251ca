//! Supervises the shards: an unresponsive shard first makes the node unready, and later causes the process to abort.
//!
//! Each shard's thread ticks many times per second. One second without a tick means that the shard's requests are
//! stalled, so the node reports itself as unready. After ten seconds only a restart helps, so the process aborts and
//! the other replicas take over. If a shard fails outright, the process aborts without waiting ten seconds.
//!
//! [`Watchdog`] makes the decisions without I/O; the thread at the end of this file acts on them.

use std::io;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use flume::{Receiver, RecvTimeoutError, Sender};
use rondo_common::logging;
use rondo_protocol::topology::Topology;
use rondo_shards::{FoundingCommand, Node, StartStep};
use tokio::sync::Notify;

use crate::limits::{
    FAILURE_GRACE, FOUND_WITHIN, RECOVERY_AWAITED, SUPERVISOR_INTERVAL, TICK_AGE_ABORT, TICK_AGE_UNREADY,
};

/// Tracks whether this process's node is starting, serving or stopped. Other threads use this object to access the node
/// while it is serving.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    stage: RwLock<LifecycleStage>,
    /// Notifies waiters when a new stage begins.
    begun: Notify,
    /// The channel that delivers the operator's command to create a new cluster, while the node is waiting to join one.
    commands: (Sender<FoundingCommand>, Receiver<FoundingCommand>),
}

/// The lifecycle stages of a node. Other threads can access the node only in the `Serving` stage.
#[derive(Debug)]
pub(crate) enum LifecycleStage {
    /// The node does not serve yet.
    Starting(StartStep),
    Serving(Box<Node>),
    /// The node has stopped serving.
    Stopped,
}

impl Lifecycle {
    pub(crate) fn starting() -> Lifecycle {
        let stage = RwLock::new(LifecycleStage::Starting(StartStep::Recovering));
        Lifecycle { stage, begun: Notify::new(), commands: flume::bounded(1) }
    }

    /// Returns the receiver on which a starting node gets the operator's command to create a new cluster.
    pub(crate) fn commands(&self) -> &Receiver<FoundingCommand> {
        &self.commands.1
    }

    /// Tells this node to create a new cluster instead of waiting to join one. Returns the new topology or the error,
    /// or `None` if the node does not answer.
    pub(crate) fn found(&self) -> Option<Result<Topology, String>> {
        let (command, outcome) = flume::bounded(1);
        self.commands.0.try_send(command).ok()?;
        outcome.recv_timeout(FOUND_WITHIN).ok()
    }

    /// Moves the node to the lifecycle stage `next`, and returns the previous stage.
    pub(crate) fn enter(&self, next: LifecycleStage) -> LifecycleStage {
        let before = std::mem::replace(&mut *self.stage.write().unwrap_or_else(PoisonError::into_inner), next);
        self.begun.notify_waiters();
        before
    }

    /// Waits until the shards of a starting node have recovered their data from disk, for at most [`RECOVERY_AWAITED`].
    /// Recovery usually takes less than a second.
    pub(crate) async fn recovered(&self) {
        self.wait_while(|stage| matches!(stage, LifecycleStage::Starting(StartStep::Recovering))).await;
    }

    /// Waits until the node has finished starting, for at most `RECOVERY_AWAITED`. Call it after the node has created a
    /// new cluster.
    pub(crate) async fn entered(&self) {
        self.wait_while(|stage| matches!(stage, LifecycleStage::Starting(_))).await;
    }

    /// Waits as long as `awaited` returns true for the node's current lifecycle stage. Times out after
    /// `RECOVERY_AWAITED`.
    async fn wait_while(&self, awaited: impl Fn(&LifecycleStage) -> bool) {
        let ended = async {
            loop {
                let begun = self.begun.notified();
                if !self.look(&awaited) {
                    break;
                }
                begun.await;
            }
        };
        let _ = tokio::time::timeout(RECOVERY_AWAITED, ended).await;
    }

    pub(crate) fn look<T>(&self, look: impl FnOnce(&LifecycleStage) -> T) -> T {
        look(&self.stage.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Calls `look` with the node, if it is serving.
    pub(crate) fn with_node<T>(&self, look: impl FnOnce(&Node) -> T) -> Option<T> {
        self.look(|stage| stage.node().map(look))
    }
}

impl LifecycleStage {
    pub(crate) fn node(&self) -> Option<&Node> {
        match self {
            LifecycleStage::Serving(node) => Some(node),
            LifecycleStage::Starting(_) | LifecycleStage::Stopped => None,
        }
    }
}

/// Measures how long each shard has been unresponsive. Time during which the watchdog itself was suspended does not
/// count.
#[derive(Debug)]
struct Watchdog {
    /// When the watchdog started, or last resumed after being suspended.
    awake_since: Instant,
    looked_at: Instant,
}

impl Watchdog {
    fn new(now: Instant) -> Watchdog {
        Watchdog { awake_since: now, looked_at: now }
    }

    /// Returns the index of the shard that has been unresponsive longest, and for how long. Returns `None` if no shard
    /// has been unresponsive for `TICK_AGE_UNREADY`. `ages` holds the time since each shard's last heartbeat.
    fn check(&mut self, now: Instant, ages: &[Duration]) -> Option<(usize, Duration)> {
        // A long gap between checks means that the whole process was suspended. Heartbeats missed during that time do
        // not count against the shards.
        if now.duration_since(self.looked_at) >= TICK_AGE_UNREADY {
            self.awake_since = now;
        }
        self.looked_at = now;
        let heard = now.duration_since(self.awake_since);
        let silences = ages.iter().map(|&age| age.min(heard)).enumerate();
        silences.max_by_key(|&(_, age)| age).filter(|&(_, age)| TICK_AGE_UNREADY <= age)
    }
}

/// Starts the supervisor thread, which runs until the node stops serving.
pub(crate) fn watch(lifecycle: Arc<Lifecycle>) -> io::Result<()> {
    let mut watchdog = Watchdog::new(Instant::now());
    let (mut was_silent, mut has_left) = (false, false);
    let look = move || {
        while let Some((ages, failures)) = lifecycle.with_node(|node| (node.tick_ages(), node.failures().clone())) {
            if lifecycle.with_node(Node::has_left) == Some(true) && !has_left {
                has_left = true;
                tracing::info!("this node is no longer a member of the cluster; stopping");
                // Send SIGTERM to this process to trigger the normal graceful shutdown. That answers all requests and
                // makes all writes durable.
                drop(signal_hook::low_level::raise(signal_hook::consts::SIGTERM));
            }
            let silent = watchdog.check(Instant::now(), &ages);
            match silent {
                Some((shard, age)) if TICK_AGE_ABORT <= age => {
                    end(&format!("shard {shard} has been unresponsive for {age:.1?}; the node must be restarted"))
                }
                Some((shard, age)) if !was_silent => {
                    tracing::warn!(shard, ?age, "a shard is unresponsive; the node is not ready")
                }
                Some(_) | None => {}
            }
            was_silent = silent.is_some();
            match failures.recv_timeout(SUPERVISOR_INTERVAL) {
                Ok(failure) => end(&format!("{failure}; this node exits and must be restarted")),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => std::thread::sleep(SUPERVISOR_INTERVAL),
            }
        }
    };
    std::thread::Builder::new().name("supervisor".to_owned()).spawn(look).map(drop)
}

/// Logs the reason and aborts the process. A node that keeps running with a dead shard does more harm than a node that
/// is down.
fn end(reason: &str) -> ! {
    tracing::error!(reason, "aborting");
    // Wait briefly, so that health probes see the node fail and the log line above is collected.
    std::thread::sleep(FAILURE_GRACE);
    logging::flush();
    std::process::abort()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICKING: Duration = Duration::from_millis(10);

    /// Checks every 100 ms for ten seconds, with shard 1 silent from the start, and returns the results.
    fn watch_silence(start: Instant) -> Vec<Option<(usize, Duration)>> {
        let mut watchdog = Watchdog::new(start);
        let silences = (1..=100).map(|tenth| Duration::from_millis(tenth * 100));
        silences.map(|silent| watchdog.check(start + silent, &[TICKING, silent])).collect()
    }

    #[test]
    fn a_ticking_node_is_fine_and_a_silent_shard_is_named() {
        let start = Instant::now();
        assert_eq!(Watchdog::new(start).check(start, &[TICKING, TICKING]), None);
        let findings = watch_silence(start);
        assert_eq!(findings[8], None);
        assert_eq!(findings[9], Some((1, TICK_AGE_UNREADY)));
        assert_eq!(findings[99], Some((1, TICK_AGE_ABORT)));
    }

    #[test]
    fn a_watchdog_that_was_suspended_blames_nobody_for_it() {
        let start = Instant::now();
        let mut watchdog = Watchdog::new(start);
        let resumed = start + Duration::from_secs(60);
        assert_eq!(watchdog.check(resumed, &[Duration::from_secs(60)]), None);
        let later = resumed + Duration::from_millis(900);
        assert_eq!(watchdog.check(later, &[TICKING]), None);
    }
}
