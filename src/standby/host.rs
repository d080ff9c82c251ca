//! The thread that runs the node's [`StandbyFollower`]: it performs the follower's actions, and returns their outcomes.
//! It also runs the [`SiteWatcher`].

use std::io;
use std::num::NonZeroU16;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Instant, SystemTime};

use rondo_common::admin_api::standby::SiteReport;
use rondo_common::clock::unix_millis;
use rondo_common::site_connections::SiteConnections;
use rondo_protocol::access::Access;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{self, Now};
use rondo_protocol::standby::follower::{ClockLead, KeeperAnswer, MemberReport, StandbyAction, StandbyFollower};
use rondo_protocol::standby::limits::{SILENT_AFTER, SITES_AWAITED_AT_START};
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::standby::{CopyOutcome, StandbyOutcome, StandbyReply, StandbyTask};
use rondo_protocol::topology::site::LinkLogin;
use rondo_protocol::topology::{Release, Topology};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::SiteSummary;
use rondo_protocol::wire::reply::Refusal;
use rondo_shards::{IncomingCall, Node, NodeStatus, SiteNotice};
use tokio::task::JoinSet;

use super::report::{LinkProgress, site_report};
use super::watcher::{SiteWatcher, contacts_of};
use crate::calls::CallKind;
use crate::calls::binary::{answer_of, body_of};
use crate::limits::{CALLS_WAITING_FOR_THREAD_MAX, FOLLOWER_STEP_INTERVAL, SITE_LOOK_INTERVAL};
use crate::supervisor::Lifecycle;

/// The part of the thread's state that other threads read.
#[derive(Debug, Default)]
pub(crate) struct StandbyHost {
    progress: Mutex<LinkProgress>,
    verdict: Mutex<SiteVerdict>,
}

/// A call of another member that the follower answers.
pub(crate) struct FollowerCall {
    pub(crate) call: IncomingCall,
    pub(crate) handler: FollowerHandler,
}

/// Returns `None` if the call is not about the follower's link.
pub(crate) type FollowerHandler = fn(&mut StandbyFollower, &IncomingCall, Now) -> Option<KeeperAnswer>;

struct HostThread {
    host: Arc<StandbyHost>,
    lifecycle: Arc<Lifecycle>,
    me: (NodeId, NonZeroU16),
    began: Instant,
    /// The latest topology, once the cluster has had a link.
    topology: Option<Topology>,
    watcher: SiteWatcher,
    follower: Option<StandbyFollower>,
    /// The connections to the primary, and what they were made from.
    connections: Option<(Arc<SiteConnections>, LinkTrust)>,
    running: JoinSet<Option<ActionOutcome>>,
    published_at: Instant,
    /// When the follower began with its link.
    linked_at: Instant,
    /// The last problem that was logged.
    problem: String,
}

type LinkTrust = (LinkLogin, Access);

enum ActionOutcome {
    Reply(u64, Result<(StandbyReply, usize), String>),
    Copied(u64, CopyOutcome),
    Answer(NodeId, KeeperAnswer),
}

impl StandbyHost {
    /// Takes the view with which the node starts. Call it before the node counts as serving.
    pub(crate) fn on_start(&self, view: &ClusterView) {
        let verdict = SiteVerdict::at_start(view.site.is_primary(), &view.history());
        *self.verdict.lock().unwrap_or_else(PoisonError::into_inner) = verdict;
    }

    /// Starts the thread, which ends with the node. Returns the queue of the calls for its follower.
    pub(crate) fn start(self: Arc<Self>, lifecycle: Arc<Lifecycle>) -> io::Result<flume::Sender<FollowerCall>> {
        let (queue, calls) = flume::bounded(CALLS_WAITING_FOR_THREAD_MAX);
        let facts = lifecycle.with_node(|node| (node.view(), node.tick_ages().len()));
        let Some((view, shards)) = facts else { return Ok(queue) };
        let began = Instant::now();
        let thread = HostThread {
            host: self,
            lifecycle,
            me: (view.me, NonZeroU16::new(shards as u16).expect("a node has a shard")),
            began,
            topology: None,
            watcher: SiteWatcher::new(&view.history(), now_since(began)),
            follower: None,
            connections: None,
            running: JoinSet::new(),
            published_at: Instant::now(),
            linked_at: Instant::now(),
            problem: String::new(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("standby".to_owned()).spawn(move || runtime.block_on(thread.run(calls)))?;
        Ok(queue)
    }

    /// Waits until a primary has asked the other sites, which takes at most a few seconds.
    pub(crate) fn await_sites(&self) {
        let until = Instant::now() + 2 * SITES_AWAITED_AT_START;
        while self.verdict() == SiteVerdict::Asking && Instant::now() < until {
            std::thread::sleep(FOLLOWER_STEP_INTERVAL);
        }
    }

    /// The site whose clock is ahead, if this is a standby and the clocks differ.
    pub(crate) fn clock_lead(&self) -> Option<ClockLead> {
        match *self.progress.lock().unwrap_or_else(PoisonError::into_inner) {
            LinkProgress::Standby { clock_lead, .. } => clock_lead,
            LinkProgress::Primary(_) => None,
        }
    }

    /// The node's findings about the other sites.
    pub(crate) fn verdict(&self) -> SiteVerdict {
        self.verdict.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn report(&self, status: &NodeStatus) -> SiteReport {
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        SiteReport {
            address: status.advertised.clone(),
            ..site_report(&status.view, (&progress, &self.verdict()), unix_millis())
        }
    }
}

impl HostThread {
    async fn run(mut self, calls: flume::Receiver<FollowerCall>) {
        let lifecycle = Arc::clone(&self.lifecycle);
        while lifecycle.with_node(|node| self.step(node)).is_some() {
            let pause = if self.follower.is_some() { FOLLOWER_STEP_INTERVAL } else { SITE_LOOK_INTERVAL };
            tokio::select! {
                Ok(call) = calls.recv_async() => {
                    lifecycle.with_node(|node| self.on_call(node, call));
                }
                Some(outcome) = self.running.join_next() => self.on_outcome(outcome.ok().flatten()),
                () = tokio::time::sleep(pause) => {}
            }
            while let Some(outcome) = self.running.try_join_next() {
                self.on_outcome(outcome.ok().flatten());
            }
        }
    }

    fn now(&self) -> Now {
        now_since(self.began)
    }

    fn step(&mut self, node: &Node) {
        self.adopt(node);
        let now = self.now();
        for action in self.follower.as_mut().map(|follower| follower.step(now)).unwrap_or_default() {
            self.perform(node, action);
        }
        if SITE_LOOK_INTERVAL <= self.published_at.elapsed() && node.view().site.is_used() {
            self.published_at = Instant::now();
            self.publish(node);
        }
    }

    /// Takes the node's latest topology, if the cluster has had a link.
    fn adopt(&mut self, node: &Node) {
        let view = node.view();
        if !view.site.is_used() || self.topology.as_ref().is_some_and(|known| view.epoch <= known.epoch) {
            return;
        }
        let Some(topology) = node.topology() else { return };
        let now = self.now();
        log_releases(self.topology.as_ref(), &topology);
        self.topology.iter().for_each(|before| self.watcher.adopt(before, &topology));
        if self.follower.as_ref().map(|follower| follower.link().since) != topology.site.link().map(|link| link.since) {
            self.linked_at = Instant::now();
        }
        StandbyFollower::adopt(&mut self.follower, self.me, &topology, now);
        let wanted = topology.site.link().map(|link| (link.login.clone(), topology.access.clone()));
        if self.connections.as_ref().map(|(_, known)| known) != wanted.as_ref() {
            let made = wanted.map(|wanted| Ok((Arc::new(SiteConnections::of_link(&wanted.0, &wanted.1)?), wanted)));
            let unusable = |error: String| tracing::error!(error, "cannot use the primary's certificate authority");
            self.connections = made.and_then(|made| made.map_err(unusable).ok());
        }
        self.topology = Some(topology);
    }

    fn perform(&mut self, node: &Node, action: StandbyAction) {
        match action {
            StandbyAction::Ask { id, address, shard, request } => {
                let connections = self.connections.as_ref().map(|(connections, _)| Arc::clone(connections));
                self.running.spawn(async move {
                    let reply = match connections {
                        Some(connections) => connections.ask_and_count(&address, shard, &request).await,
                        None => Err("its certificate authority is unusable".to_owned()),
                    };
                    Some(ActionOutcome::Reply(id, reply))
                });
            }
            StandbyAction::Copy { id, shard, task } => {
                // A full inbox drops the task, and the follower needs the objects to try again.
                let objects = task.objects.clone();
                let outcome = node.standby_task(shard, StandbyTask::Copy(task));
                self.running.spawn(async move {
                    Some(match outcome.recv_async().await {
                        Ok(StandbyOutcome::Copied(outcome)) => ActionOutcome::Copied(id, outcome),
                        Ok(StandbyOutcome::Pulled(_)) | Err(_) => {
                            ActionOutcome::Copied(id, Err((Refusal::Busy, objects)))
                        }
                    })
                });
            }
            StandbyAction::Report { to, report } => {
                let outcome = node.call(to, CallKind::BoundReport as u16, report.to_bytes(), SILENT_AFTER);
                self.running.spawn(async move {
                    let body = body_of(outcome.recv_async().await.ok()).ok()?;
                    Some(ActionOutcome::Answer(to, KeeperAnswer::decode(body).ok()?))
                });
            }
            StandbyAction::Propose(change) => node.propose(*change),
        }
    }

    fn on_outcome(&mut self, outcome: Option<ActionOutcome>) {
        let now = self.now();
        let Some(outcome) = outcome else { return };
        match (outcome, &mut self.follower) {
            (ActionOutcome::Reply(id, reply), Some(follower)) => follower.on_reply(id, reply, now),
            (ActionOutcome::Copied(id, outcome), Some(follower)) => follower.on_copied(id, outcome, now),
            (ActionOutcome::Answer(keeper, answer), Some(follower)) => follower.on_answer(keeper, answer, now),
            (ActionOutcome::Reply(..) | ActionOutcome::Copied(..) | ActionOutcome::Answer(..), None) => {}
        }
    }

    fn on_call(&mut self, node: &Node, FollowerCall { call, handler }: FollowerCall) {
        self.adopt(node);
        let now = self.now();
        let answer = self.follower.as_mut().and_then(|follower| handler(follower, &call, now));
        let answer = answer.map(|answer| answer.to_bytes()).ok_or_else(|| "it does not know this link yet".to_owned());
        node.answer(&call, answer_of(answer));
    }

    /// Passes the progress of the links on to the admin port and to the shards.
    fn publish(&mut self, node: &Node) {
        let progress = match &self.follower {
            Some(follower) => {
                let (link, mut progress) = (follower.link(), follower.progress(self.now().instant));
                // A new follower has not heard anybody yet.
                if self.linked_at.elapsed() < SILENT_AFTER {
                    progress.problem.clear();
                }
                node.standby_task(
                    ShardIndex(0),
                    StandbyTask::Note { cluster_id: link.cluster_id, as_of: progress.as_of },
                );
                let (clock_lead, catch_up) = (follower.clock_lead(self.now()), follower.catch_up(self.now().instant));
                LinkProgress::Standby { since: link.since, progress, clock_lead, catch_up }
            }
            None => LinkProgress::Primary(node.site_progress()),
        };
        let (Some(own), now) = (&self.topology, self.now()) else { return };
        let contacts = contacts_of(node, own, node.site_progress());
        let verdict = self.watcher.step(node, own, &contacts, now);
        self.connections.iter().for_each(|(connections, _)| connections.close_unused());
        let report = site_report(&node.view(), (&progress, &verdict), unix_millis());
        *self.host.progress.lock().unwrap_or_else(PoisonError::into_inner) = progress;
        let problem =
            report.links.iter().find_map(|link| link.problem.clone().filter(|_| !report.is_well)).unwrap_or_default();
        if problem.is_empty() != self.problem.is_empty() {
            match problem.as_str() {
                "" => tracing::info!("this standby copies from its primary"),
                problem => tracing::warn!(problem, "this standby does not advance"),
            }
        }
        self.problem = problem;
        let summary = SiteSummary { is_unwell: !report.is_well, sentences: report.sentences };
        let redis_master = self.watcher.redis_master(own, self.me.0, now.instant);
        node.set_site_notice(&SiteNotice { summary, verdict: verdict.clone(), contacts, redis_master });
        *self.host.verdict.lock().unwrap_or_else(PoisonError::into_inner) = verdict;
    }
}

fn now_since(began: Instant) -> Now {
    let wall = Hlc::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    Now { instant: now::Instant::default() + began.elapsed(), wall }
}

/// Logs the standbys that `topology` has released since the topology `before`.
fn log_releases(before: Option<&Topology>, topology: &Topology) {
    let is_new = |standby: &&_| before.is_none_or(|before| !before.site.standbys.contains(standby));
    for standby in topology.site.standbys.iter().filter(is_new) {
        let address = &standby.address;
        match standby.release() {
            Some(Release::Lost) => tracing::error!(address, "a standby is lost: this cluster keeps no deletes for it"),
            Some(Release::TookOver) => {
                tracing::error!(address, "a standby has taken over: this cluster takes no writes")
            }
            Some(Release::Forgotten) | None => {}
        }
    }
}

/// The handler of [`CallKind::BoundReport`].
pub(crate) fn on_report(follower: &mut StandbyFollower, call: &IncomingCall, now: Now) -> Option<KeeperAnswer> {
    follower.on_report(call.from(), &MemberReport::decode(call.body.clone()).ok()?, now)
}
