//! Publishes the status reports of one shard, and passes the state of the whole node to its driver.

use std::sync::Arc;

use rondo_driver::Shard;
use rondo_driver::clients::Clients;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::repair::Stall;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::wire::SyncState;

use crate::node::local_node::LocalNode;
use crate::shard::losses::Losses;
use crate::shard::mesh::FIRST_SHARD;
use crate::status::catch_up::{CatchUp, SyncChange};
use crate::status::counters::IoCounters;
use crate::status::watch::{PeerReport, ShardReport, ShardWatch};
use crate::status::{LinkStatus, redis};

#[derive(Debug)]
pub(crate) struct Reporter {
    shard: ShardIndex,
    node: Arc<LocalNode>,
    watch: Arc<ShardWatch>,
    /// The shared status of every shard of the node, including `watch`.
    watches: Vec<Arc<ShardWatch>>,
    catch_up: CatchUp,
    /// The source and the cause of the stalled repair that was last logged.
    stall: Option<(NodeId, Trouble)>,
    losses: Losses,
}

/// The part of a report that comes from sockets and threads.
#[derive(Debug)]
pub(crate) struct IoStatus {
    pub(crate) counters: IoCounters,
    pub(crate) links: Vec<LinkStatus>,
    pub(crate) headroom: f64,
    pub(crate) script_troubles: Troubles,
}

impl Reporter {
    pub(crate) fn new(shard: ShardIndex, node: Arc<LocalNode>, watches: Vec<Arc<ShardWatch>>) -> Reporter {
        let watch = Arc::clone(&watches[usize::from(shard.0)]);
        Reporter { shard, node, watch, watches, catch_up: CatchUp::default(), stall: None, losses: Losses::default() }
    }

    /// Publishes a new status report of the shard, for other threads to read.
    pub(crate) fn report(&mut self, now: Now, driver: &mut Shard, clients: &mut Clients, io: IoStatus) {
        let IoStatus { counters, links, headroom, script_troubles } = io;
        let stats = driver.core().stats();
        self.watch.set_sync(self.catch_up.look(&stats, now.instant));
        self.log_sync_change(now, driver);
        self.log_stall(now, driver);
        let of_node = script_troubles.and(self.node.troubles(now.wall.millis()));
        self.watch.set_troubles(driver.troubles(now).and(of_node));
        let sync = self.watches.iter().map(|watch| watch.sync()).fold(SyncState::default(), SyncState::and);
        let troubles = self.watches.iter().map(|watch| watch.troubles(now.instant));
        let troubles = troubles.fold(Troubles::default(), Troubles::and);
        driver.set_node_state(sync, troubles);
        driver.set_backup_age(self.node.backup_age());
        driver.set_move_progress(self.node.move_progress());
        if let Some(report) = self.watches[0].try_report() {
            driver.set_troubles_of_others(&report.members);
        }
        let facts = clients.node_facts();
        match self.shard {
            FIRST_SHARD => redis::collect_facts(facts, now, &self.node, driver, &self.watches, troubles),
            _ => redis::copy_facts(facts, &self.watches[0]),
        }
        let redis_nodes = Arc::clone(&facts.cluster);
        let redis_state = Arc::clone(&facts.state);
        self.watch.publish(ShardReport {
            losses: self.losses.look(self.shard, driver.store().wounds(), driver.core()),
            wounded: driver.core().wounded_vnodes().collect(),
            stats,
            hottest_share: driver.core().hot_keys().hottest_share(now.instant),
            store: driver.store().stats(),
            storage: *driver.counters(),
            admission: driver.admission_counters(),
            admission_limit: driver.admission_limit(),
            headroom,
            counters,
            connections: clients.len(),
            clients: *clients.counters(),
            users: clients.user_totals(),
            command_stats: clients.command_stats().clone(),
            unsupported: Arc::clone(clients.unsupported()),
            answers: clients.answers().clone(),
            disk: driver.disk_report(),
            background: driver.background_limits(),
            store_trouble: driver.store_trouble().map(str::to_owned),
            links,
            peers: {
                let view = driver.view();
                let others = view.ring.nodes().iter().filter(|node| node.id != view.me);
                others.map(|node| peer_report(driver, node.id)).collect()
            },
            members: driver.members(now).collect(),
            sweep_blockers: driver.sweep_blockers(now),
            dead_objects: driver.dead_objects(),
            checkpoint_at: driver.checkpoint_at(),
            files: driver.maintenance_report(),
            catalogue: Arc::clone(driver.catalogue_report()),
            redis_nodes,
            redis_state,
        });
    }

    fn log_sync_change(&mut self, now: Now, driver: &Shard) {
        let shard = self.shard.0;
        match self.catch_up.take_change(now.instant) {
            Some(SyncChange::FellBehind) => {
                let reason = driver.core().behind_cause().describe(driver.view());
                let comparisons_left = self.watch.sync().comparisons_left;
                tracing::info!(shard, reason, comparisons_left, "this replica is not in sync; repair is catching up");
            }
            Some(SyncChange::CaughtUp { after }) => {
                tracing::info!(shard, seconds = after.as_secs(), "this replica is in sync again");
            }
            None => {}
        }
    }

    fn log_stall(&mut self, now: Now, driver: &Shard) {
        let (shard, stall) = (self.shard.0, driver.core().stall(now.instant));
        let known = core::mem::replace(&mut self.stall, stall.map(|stall| (stall.source, stall.trouble)));
        match stall {
            _ if known == self.stall => {}
            Some(Stall { group, source, trouble }) => {
                let replica = driver.view().ring.node(source).map_or("a former member", |node| &node.name);
                tracing::warn!(
                    shard,
                    replica,
                    vnode = group.vnode.0,
                    cause = trouble.word(),
                    "repair makes no progress"
                );
            }
            None => tracing::info!(shard, "repair makes progress again"),
        }
    }
}

fn peer_report(driver: &Shard, node: NodeId) -> PeerReport {
    let links = driver.links();
    let (shards, client_addr) = links.told_by(node).unzip();
    PeerReport {
        node,
        client_addr: client_addr.flatten().map(str::to_owned),
        shards,
        version: links.last_version(node),
        is_up: links.is_up(node),
        phi: links.phi(node),
    }
}
