//! The context of the admin port's handlers: the parts of the process that they may use, and their access to the node.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rondo_common::logging::LogLevels;
use rondo_shards::Node;

use super::health;
use super::refusals::refusal;
use crate::api::{Clients, RestTotals};
use crate::http_server::HttpEntrance;
use crate::insight::Insight;
use crate::jobs::Jobs;
use crate::key_watch::KeyWatch;
use crate::limits::HISTORY_INTERVAL;
use crate::move_progress::MoveWatch;
use crate::page::Memory;
use crate::standby::StandbyHost;
use crate::supervisor::{Lifecycle, LifecycleStage};

/// The state that the handlers share.
#[derive(Clone)]
pub(super) struct Admin {
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) jobs: Arc<Jobs>,
    pub(super) log_levels: LogLevels,
    pub(super) rest: Arc<RestTotals>,
    pub(super) keys: Arc<KeyWatch>,
    pub(super) entrance: Arc<HttpEntrance>,
    /// The number of connections closed to admit new ones.
    pub(super) evicted: Arc<AtomicU64>,
    pub(super) memory: Arc<Mutex<Memory>>,
    pub(super) insight: Arc<Insight>,
    pub(super) standby: Arc<StandbyHost>,
    /// The database clients through which the web UI's key browser reads from this node.
    pub(super) clients: Arc<Clients>,
    pub(super) values_turn: Arc<tokio::sync::Mutex<()>>,
    /// The approximate time at which the process started.
    pub(super) started: SystemTime,
}

impl Admin {
    /// Creates handler state for tests, without a running node.
    #[cfg(test)]
    pub(super) fn for_tests(entrance: &Arc<HttpEntrance>) -> Admin {
        let lifecycle = Arc::new(Lifecycle::starting());
        let jobs = Arc::new(Jobs::new(Arc::clone(&lifecycle)));
        Admin {
            insight: Arc::new(Insight::new(Arc::clone(&jobs), Arc::default(), None, None)),
            jobs,
            lifecycle,
            log_levels: rondo_common::logging::start("off", rondo_common::logging::LogFormat::Text),
            standby: Arc::default(),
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

    /// Samples the node's status every [`HISTORY_INTERVAL`], for the history of `/overview` and the progress of a move.
    pub(super) async fn remember(self) {
        let mut turns = tokio::time::interval(HISTORY_INTERVAL);
        turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut moves = MoveWatch::default();
        loop {
            turns.tick().await;
            let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
            self.lifecycle.with_node(|node| {
                let status = node.status();
                memory.look(&status, &self.jobs);
                moves.look(node, &status);
            });
            self.insight.set_history(memory.load_history());
            self.entrance.log_suppressed_refusals();
        }
    }

    /// Calls `answer` with the running node to build the response. If the node is not running, responds with 503 and
    /// the reason.
    pub(super) fn ask_node<T: IntoResponse>(&self, answer: impl FnOnce(&Node) -> T) -> Response {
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
    pub(super) async fn ask_shards<T: IntoResponse>(
        self,
        answer: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Response {
        self.lifecycle.recovered().await;
        let answered = tokio::task::spawn_blocking(move || self.ask_node(answer)).await;
        answered.unwrap_or_else(|error| refusal(StatusCode::INTERNAL_SERVER_ERROR, error).into_response())
    }

    /// Like [`Admin::ask_shards`], for handlers that ask the other members.
    pub(super) async fn ask_insight<T: IntoResponse>(
        self,
        answer: impl FnOnce(&Insight, &Node) -> T + Send + 'static,
    ) -> Response {
        let insight = Arc::clone(&self.insight);
        self.ask_shards(move |node| answer(&insight, node)).await
    }
}
