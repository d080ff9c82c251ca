//! Lets other threads give a shard work for a standby.

use flume::Receiver;
use rondo_driver::SiteNotice;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::standby::{StandbyOutcome, StandbyTask};
use rondo_protocol::topology::TopologyChange;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};

impl Node {
    /// Passes `task` to `shard` without blocking. The channel yields nothing if the shard's inbox is full, or if the task
    /// has no outcome.
    pub fn standby_task(&self, shard: ShardIndex, task: StandbyTask) -> Receiver<StandbyOutcome> {
        let (sender, outcome) = flume::bounded(1);
        self.mesh.run(shard, WaitForRoom::No, move |reactor| reactor.begin_standby_task(task, sender));
        outcome
    }

    /// Proposes a topology change without waiting for its outcome. It may be lost.
    pub fn propose(&self, change: TopologyChange) {
        self.mesh.run(FIRST_SHARD, WaitForRoom::No, move |reactor| reactor.propose(change, flume::bounded(1).0));
    }

    /// True if only nodes that know a cluster key can join.
    pub fn has_cluster_key(&self) -> bool {
        self.local.proof.is_needed()
    }

    /// Passes `notice` to each shard whose inbox is not full.
    pub fn set_site_notice(&self, notice: &SiteNotice) {
        for shard in (0..self.local.shards.get()).map(ShardIndex) {
            let notice = notice.clone();
            self.mesh.run(shard, WaitForRoom::No, move |reactor| reactor.set_site_notice(notice));
        }
    }

    /// The Redis addresses of the members that take requests.
    pub fn redis_addresses(&self) -> Vec<String> {
        self.ask(FIRST_SHARD, |reactor| reactor.redis_addresses()).recv_timeout(TELL_LIMIT).unwrap_or_default()
    }

    /// How far each link with another cluster is, by the ID of that cluster.
    pub fn site_progress(&self) -> Vec<(u64, Hlc)> {
        let progress = self.ask(FIRST_SHARD, |reactor| reactor.site_progress());
        progress.recv_timeout(TELL_LIMIT).unwrap_or_default()
    }
}
