//! Publishes the status reports of one shard, and passes the state of the whole node to its driver.

use std::sync::Arc;

use rondo_protocol::trouble::Troubles;
use rondo_protocol::wire::SyncState;

use crate::shard::reactor::Reactor;
use crate::status::catch_up::SyncChange;
use crate::status::watch::ShardReport;

impl Reactor {
    /// Publishes a new status report of the shard, for other threads to read.
    pub(crate) fn report(&mut self) {
        let mut counters = self.counters;
        counters.client_bytes_in = self.client_sockets.traffic.bytes_in.get();
        counters.client_bytes_out = self.client_sockets.traffic.bytes_out.get();
        counters.peer_bytes_in = self.peers.traffic.bytes_in.get();
        counters.peer_bytes_out = self.peers.traffic.bytes_out.get();
        counters.outbox_drops += self.driver.links().dropped();
        counters.link_reconnects = self.driver.links().states().map(|state| state.opened.saturating_sub(1)).sum();
        counters.peers_silent = self.driver.links().suspicions();
        counters.peers_lost = self.driver.links().losses();
        let stats = self.driver.core().stats();
        self.watch.set_sync(self.catch_up.look(&stats, self.now.instant));
        self.log_sync_change();
        let of_node = self.scripts.troubles(self.now.instant).and(self.local.troubles(self.now.wall.millis()));
        self.watch.set_troubles(self.driver.troubles(self.now).and(of_node));
        let sync = self.watches.iter().map(|watch| watch.sync()).fold(SyncState::default(), SyncState::and);
        let troubles = self.watches.iter().map(|watch| watch.troubles(self.now.instant));
        let troubles = troubles.fold(Troubles::default(), Troubles::and);
        self.driver.set_node_state(sync, troubles);
        self.driver.set_backup_age(self.local.backup_age());
        self.driver.set_move_progress(self.local.move_progress());
        if let Some(report) = self.watches[0].try_report() {
            self.driver.set_troubles_of_others(&report.members);
        }
        let (redis_nodes, redis_state) = self.update_redis_facts(troubles);
        self.watch.publish(ShardReport {
            losses: self.losses.look(self.index, self.driver.store().wounds(), self.driver.core()),
            wounded: self.driver.core().wounded_vnodes().collect(),
            stats,
            hottest_share: self.driver.core().hot_keys().hottest_share(self.now.instant),
            store: self.driver.store().stats(),
            storage: *self.driver.counters(),
            counters,
            connections: self.clients.len(),
            clients: *self.clients.counters(),
            users: self.clients.user_totals(),
            command_stats: self.clients.command_stats().clone(),
            answers: self.clients.answers().clone(),
            disk: self.driver.disk_report(),
            spare_rate: self.driver.spare_rate(),
            store_trouble: self.driver.store_trouble().map(str::to_owned),
            links: self.link_statuses(),
            peers: {
                let view = self.driver.view();
                let others = view.ring.nodes().iter().filter(|node| node.id != view.me);
                others.map(|node| self.report_of(node.id)).collect()
            },
            members: self.driver.members(self.now).collect(),
            sweep_blockers: {
                let blockers = self.driver.sweep_blockers(self.now).into_iter();
                blockers.map(|(name, time)| (name.to_owned(), time)).collect()
            },
            dead_objects: self.driver.dead_objects(),
            checkpoint_at: self.driver.checkpoint_at(),
            files: self.driver.maintenance_report(),
            catalogue: Arc::clone(self.driver.catalogue_report()),
            redis_nodes,
            redis_state,
        });
        self.watch.set_in_flight(self.unanswered());
    }

    fn log_sync_change(&mut self) {
        let shard = self.index.0;
        match self.catch_up.take_change(self.now.instant) {
            Some(SyncChange::FellBehind) => {
                let reason = self.driver.core().behind_cause().describe(self.driver.view());
                let comparisons_left = self.watch.sync().comparisons_left;
                tracing::info!(shard, reason, comparisons_left, "this replica is not in sync; repair is catching up");
            }
            Some(SyncChange::CaughtUp { after }) => {
                tracing::info!(shard, seconds = after.as_secs(), "this replica is in sync again");
            }
            None => {}
        }
    }
}
