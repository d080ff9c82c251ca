//! Answers an operator's questions about the whole cluster: why it is slow, who uses it, which keys stand out, and who
//! has changed it.
//!
//! operator ──► any member ──[`questions`]──► each member, about itself ──► merged report
//!
//! No member collects data about another until it is asked, so an idle admin port costs nothing. Each module here has
//! both halves of one report: a member's answer, and the merge. [`crate::admin`] serves the reports.

pub(crate) mod big_keys;
pub(crate) mod clients;
pub(crate) mod commands;
mod diagnosis;
mod evidence;
pub(crate) mod future_keys;
pub(crate) mod hot_keys;
pub(crate) mod load;
mod questions;
pub(crate) mod restart;
mod shown_key;
pub(crate) mod slow;
pub(crate) mod space;
pub(crate) mod trend;

use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use rondo_common::admin_api::MayRead;
use rondo_common::admin_api::insight::{NodeReload, ReloadReport};
use rondo_common::admin_api::overview::LoadHistory;
use rondo_shards::limits::SECOND;
use rondo_shards::{IntervalTimer, Node, NodeConfig};

use crate::api::RestTotals;
use crate::calls::Question;
use crate::jobs::Jobs;
use crate::limits::{QUOTA_READ_SECONDS, TREND_INTERVAL};
use crate::live_settings::LiveSettings;
use crate::restart::member::Restarter;
use crate::supervisor::Lifecycle;
use commands::CommandRecord;
use questions::Answers;

/// The state of this node that the reports need beside that of its shards.
pub(crate) struct Insight {
    jobs: Arc<Jobs>,
    rest: Arc<RestTotals>,
    /// `None` in tests without a node.
    settings: Option<Arc<LiveSettings>>,
    /// `None` in tests without a node.
    restarter: Option<Arc<Restarter>>,
    pub(crate) commands: CommandRecord,
    history: Mutex<LoadHistory>,
    trend: Mutex<trend::Trend>,
    search: Mutex<Option<Arc<big_keys::Search>>>,
}

impl Insight {
    pub(crate) fn new(
        jobs: Arc<Jobs>,
        rest: Arc<RestTotals>,
        settings: Option<Arc<LiveSettings>>,
        restarter: Option<Arc<Restarter>>,
    ) -> Insight {
        let (commands, history, trend, search) = Default::default();
        Insight { jobs, rest, settings, restarter, commands, history, trend, search }
    }

    /// Replaces the history that this node contributes to that of the cluster.
    pub(crate) fn set_history(&self, history: LoadHistory) {
        *locked(&self.history) = history;
    }

    /// Loads the record of commands, and starts the timer that takes samples until the node stops.
    pub(crate) fn start(self: Arc<Insight>, lifecycle: Arc<Lifecycle>, config: &NodeConfig) -> io::Result<()> {
        self.commands.open(config.data.clone(), config.keyring());
        let mut second = 0;
        let sample = move || {
            let sampled = lifecycle.with_node(|node| self.each_second(node, second));
            second += 1;
            sampled.map_or(ControlFlow::Break(()), ControlFlow::Continue)
        };
        IntervalTimer::start("insight", SECOND, sample).map(IntervalTimer::detach)
    }

    fn each_second(&self, node: &Node, second: u64) {
        self.rest.callers.end_second();
        node.set_port_overloaded(self.rest.was_overloaded_within(2 * SECOND));
        if second.is_multiple_of(QUOTA_READ_SECONDS) {
            node.read_cpu_quota();
        }
        commands::record_first_uses(self, node);
        commands::record_link_requests(self, node);
        if second % TREND_INTERVAL.as_secs() == TREND_INTERVAL.as_secs() - 1 {
            trend::sample(self, node);
        }
        // The first comparison waits for the links of a node that has just started.
        if second % TREND_INTERVAL.as_secs() == 5 {
            commands::compare_with_one(self, node, second / TREND_INTERVAL.as_secs());
        }
    }

    /// Makes all members read their settings again.
    pub(crate) fn reload_all(&self, node: &Node) -> ReloadReport {
        let Answers { of, unanswered } = self.ask_all::<NodeReload>(node, &Question::Reload);
        ReloadReport { nodes: of.into_iter().map(|(_, reload)| reload).collect(), unanswered }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
