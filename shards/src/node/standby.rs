//! Lets other threads give a shard work for a standby.

use flume::Receiver;
use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::standby::{StandbyOutcome, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::topology::TopologyChange;
use rondo_protocol::wire::SiteSummary;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::waiting_threads::OF_THREAD;

impl Node {
    /// Passes `task` to `shard` without blocking. The channel yields nothing if the shard's inbox is full, or if the task
    /// has no outcome.
    pub fn standby_task(&self, shard: ShardIndex, task: StandbyTask) -> Receiver<StandbyOutcome> {
        let (sender, outcome) = flume::bounded(1);
        self.mesh.run(shard, WaitForRoom::No, move |reactor| {
            let has_outcome = !matches!(task, StandbyTask::Note { .. });
            let origin = Origin(if has_outcome { reactor.standby_tasks.add(sender) } else { 0 }, OF_THREAD);
            reactor.deliver(Event::Standby { origin, task: Box::new(task) });
        });
        outcome
    }

    /// Proposes a topology change without waiting for its outcome. It may be lost.
    pub fn propose(&self, change: TopologyChange) {
        self.mesh.run(FIRST_SHARD, WaitForRoom::No, move |reactor| {
            let id = reactor.changes.add(flume::bounded(1).0);
            reactor.drive(|driver, now, out| driver.request(now, id, change, out));
        });
    }

    /// Sets what `shard` tells clients about standbys, unless its inbox is full.
    pub fn set_site_summary(&self, shard: ShardIndex, summary: SiteSummary) {
        self.mesh.run(shard, WaitForRoom::No, move |reactor| reactor.driver.set_site_summary(summary));
    }

    /// How far each link with another cluster is, by the ID of that cluster.
    pub fn site_progress(&self) -> Vec<(u64, Hlc)> {
        let progress = self.ask(FIRST_SHARD, |reactor| reactor.driver.core().site_progress());
        progress.recv_timeout(TELL_LIMIT).unwrap_or_default()
    }
}
