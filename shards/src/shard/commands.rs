//! The commands and queries that other threads send to a shard through the mesh.
//!
//! The methods of [`crate::Node`] choose the shard and the time to wait. A `thread` receives a later outcome.

use core::time::Duration;
use std::sync::Arc;

use flume::Sender;
use rondo_driver::calls::Call;
use rondo_driver::clients::{ClientCensus, RedisRules, ScriptCall};
use rondo_driver::{ShardJob, SiblingKey};
use rondo_driver::{SiteNotice, host_and_port};
use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::now::Instant;
use rondo_protocol::repair::{RepairCommand, RepairLimits};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::{StandbyOutcome, StandbyTask};
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::view::ClusterView;
use rondo_storage::{CachedKey, StoreJob};

use crate::config::Tuning;
use crate::node::activity::ShardPast;
use crate::node::repair::RepairView;
use crate::shard::reactor::Reactor;
use crate::shard::waiting_threads::{CallOutcome, ChangeOutcome, KeyInspected};

impl Reactor {
    pub(crate) fn propose(&mut self, change: TopologyChange, thread: Sender<ChangeOutcome>) {
        let id = self.waiting_threads.add_change(thread);
        self.drive(|driver, now, out| driver.request(now, id, change, out));
    }

    pub(crate) fn hold_move(&mut self, time: Duration) {
        self.drive(|driver, now, _| driver.hold_move(now, time));
    }

    pub(crate) fn adopt(&mut self, view: &Arc<ClusterView>) {
        self.clients.await_keyspaces(&view.keyspaces, &self.driver.view().keyspaces);
        self.clients.set_users(view, self.now.instant);
        self.drive(|driver, now, out| driver.adopt(now, view, out));
        self.clients.set_layout(self.driver.view().ring.bits(), self.local.shards);
        self.peers.note_racks(self.driver.view());
    }

    /// Unblocks the requests that wait for the new keyspaces of an adopted view.
    pub(crate) fn open_keyspaces(&mut self, view: &ClusterView) {
        self.clients.set_keyspaces(&view.keyspaces, self.now.instant);
    }

    pub(crate) fn tune(&mut self, tuning: Tuning) {
        self.seconds.set_slow_after(tuning.slow_after);
        self.clients.set_slow_after(tuning.slow_after);
        self.connection_limit.configure(tuning.connections_max, &mut self.clients);
        let facts = self.clients.node_facts();
        facts.rules = RedisRules { is_cluster: facts.rules.is_cluster, ..tuning.redis_rules };
        let RepairLimits { repair_bytes_a_second: repair, fill_bytes_a_second: fill, .. } = tuning.repair;
        self.deliver(Event::Ordered { order: RepairCommand::SetRates { repair, fill } });
    }

    pub(crate) fn command_repair(&mut self, order: Option<RepairCommand>) -> RepairView {
        if let Some(order) = order {
            self.deliver(Event::Ordered { order });
        }
        let core = self.driver.core();
        RepairView {
            stats: core.stats(),
            wounded: core.wounded().collect(),
            uncertain: core.healed_uncertainly().values().flatten().copied().collect(),
        }
    }

    pub(crate) fn call(&mut self, call: Call, thread: Sender<CallOutcome>) {
        let id = self.waiting_threads.add_call(thread);
        self.drive(|driver, now, out| driver.call(now, id, call, out));
    }

    pub(crate) fn inspect_key(&mut self, key: ObjectKey, thread: Sender<KeyInspected>) {
        let origin = self.waiting_threads.add_inspection(thread);
        self.deliver(Event::KeyInspection { origin, key });
    }

    pub(crate) fn begin_standby_task(&mut self, task: StandbyTask, thread: Sender<StandbyOutcome>) {
        let origin = self.waiting_threads.add_standby_task(&task, thread);
        self.deliver(Event::Standby { origin, task: Box::new(task) });
    }

    pub(crate) fn set_site_notice(&mut self, notice: SiteNotice) {
        self.clients.set_redis_master(notice.redis_master.as_deref().and_then(host_and_port), self.now.instant);
        self.driver.set_site_notice(notice);
    }

    pub(crate) fn redis_addresses(&self) -> Vec<String> {
        let nodes = self.driver.redis_nodes(self.now).nodes.into_iter().filter(|node| node.takes_requests);
        let text = |(host, port): (String, u16)| {
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
        };
        nodes.filter_map(|node| node.address).map(text).collect()
    }

    pub(crate) fn run_job(&mut self, job: ShardJob) {
        self.driver.run(job);
    }

    pub(crate) fn run_on_store(&mut self, job: StoreJob) {
        self.driver.run_on_store(job);
    }

    pub(crate) fn cached_keys(&self, segment: usize) -> Option<Vec<CachedKey>> {
        self.driver.store().cached_keys(segment)
    }

    pub(crate) fn finish_script(&mut self, call: ScriptCall, reply: Option<Vec<u8>>) {
        self.clients.answer_script(call, reply, self.now.instant);
    }

    pub(crate) fn decided_topology(&self) -> Option<Topology> {
        self.driver.decided().cloned()
    }

    pub(crate) fn site_progress(&self) -> Vec<(u64, Hlc)> {
        self.driver.core().site_progress()
    }

    pub(crate) fn past(&self, from: Instant) -> ShardPast {
        ShardPast { seconds: self.seconds.after(from), hottest: self.hottest() }
    }

    pub(crate) fn census(&self, user: Option<&str>) -> ClientCensus {
        self.clients.census(user)
    }

    pub(crate) fn size_for_quota(&self, keyspace: &str) -> Option<u64> {
        self.driver.size_for_quota(keyspace)
    }

    pub(crate) fn sibling_keys(&self) -> Vec<SiblingKey> {
        self.driver.sibling_keys()
    }

    pub(crate) fn heaviest_keys(&self) -> Hottest {
        self.clients.heaviest_keys(self.now.instant)
    }

    /// The keys with most requests.
    pub(crate) fn hottest(&self) -> Hottest {
        self.clients.with_joined(self.driver.core().hot_keys().hottest(self.now.instant), self.now.instant)
    }
}
