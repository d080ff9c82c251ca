//! Collects from the parts of a shard what it reports to operators, to the first shard and to clients.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::topology::{BackupAge, MoveProgress};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::gossip::{NodeDetails, NodeState};
use rondo_protocol::wire::{ServerHello, SyncState, TopologyReply};
use rondo_redis::ClusterNodes;
use rondo_storage::catalogue::CatalogueReport;
use rondo_storage::{DiskCondition, DiskReport};

use super::Shard;
use crate::admission::AdmissionCounters;
use crate::background::BackgroundLimits;
use crate::cluster::control::Control;
use crate::cluster::introduction::Introduction;
use crate::cluster::placement::{has_lost_only_copy, keys_in_cluster};
use crate::cluster::redis_cluster::{redis_nodes, refuses_redis_writes};
use crate::store::maintenance::MaintenanceReport;
use crate::store::sibling_keys::SiblingKey;

/// The state of this shard.
impl Shard {
    /// Collects the shard's health problems from the protocol core, the disk and the storage engine.
    pub fn troubles(&self, now: Now) -> Troubles {
        let core = self.core.troubles(now).iter();
        let disk = match self.disk.condition() {
            DiskCondition::Writable => None,
            DiskCondition::Full => Some(Trouble::DiskFull),
            DiskCondition::Failing => Some(Trouble::DiskFailing),
            DiskCondition::Stalled => Some(Trouble::DiskStalled),
        };
        let store = self.store_trouble().map(|_| Trouble::StoreDown);
        let backlog = self.maintenance.has_lasting_backlog(now).then_some(Trouble::MergeBacklog);
        let paused = self.maintenance.report().sizes.store.is_expansion_paused.then_some(Trouble::RewritePaused);
        let lost = has_lost_only_copy(self.view(), self.store.wounds(), self.index, self.introduction.shards);
        let lost = (lost).then_some(Trouble::DataLost);
        // If the disk has a problem of its own to report, drop the protocol core's `DiskFailing`. It is less precise:
        // the core also reports a hung disk that way.
        let is_told = |trouble: &Trouble| disk.is_none() || *trouble != Trouble::DiskFailing;
        // The time of a sync includes the waits for a core.
        let overloaded = self.admission.is_overloaded().then_some(Trouble::Overloaded);
        // The report of a backup or a scrub says so itself.
        let is_copying = || self.view().is_moving() || self.core.is_restoring_copies(now.instant);
        let held_back = (self.background.limits().is_held_back && is_copying()).then_some(Trouble::HeldBack);
        core.filter(is_told)
            .filter(|trouble| overloaded.is_none() || *trouble != Trouble::DiskSlow)
            .chain(overloaded)
            .chain(held_back)
            .chain(disk)
            .chain(store)
            .chain(backlog)
            .chain(paused)
            .chain(lost)
            .chain(self.request_troubles.iter())
            .collect()
    }

    pub fn admission_counters(&self) -> AdmissionCounters {
        self.admission.counters()
    }

    /// Returns the number of requests and of peers' messages since the last call, for the [`Headroom`](crate::admission::Headroom).
    #[inline]
    pub fn take_steps(&mut self) -> u64 {
        core::mem::take(&mut self.steps)
    }

    /// The limit on the cost of started requests, in small requests.
    pub fn admission_limit(&self) -> u32 {
        self.admission.limit()
    }

    /// Ends a second, in which the shard has run or waited for its core for `runnable_percent` of the time. Returns true
    /// if the shard is overloaded.
    pub fn end_second(&mut self, runnable_percent: u8, headroom: f64) -> bool {
        self.admission.end_second(runnable_percent, headroom);
        self.admission.is_overloaded()
    }

    /// The number of client requests that have started or wait for admission.
    pub fn unanswered(&self) -> usize {
        self.core.in_flight() + self.admission.waiting()
    }

    /// True if requests are slow even with few of them in progress.
    pub fn is_congested(&self) -> bool {
        self.admission.is_congested()
    }

    /// The least time between two new client connections. `None` unless a crowd of clients has just waited.
    pub fn accept_pause(&self, now: Instant) -> Option<Duration> {
        self.admission.accept_pause(now)
    }

    /// Records how long the oldest input of a client has waited to be read. Call it every few milliseconds.
    pub fn note_unread(&mut self, wait: Duration, now: Instant) {
        self.admission.note_unread(wait, now);
    }

    /// Sets the troubles that the shard's clients have met, and returns the former ones.
    pub fn set_request_troubles(&mut self, troubles: Troubles) -> Troubles {
        core::mem::replace(&mut self.request_troubles, troubles)
    }

    /// Returns this shard's state report, to be passed to [`Shard::on_shard_state`] on the node's first shard.
    pub fn part(&self, now: Now) -> NodeState {
        let (stats, Introduction { shards, life, .. }) = (self.core.stats(), &self.introduction);
        let count = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        NodeState {
            clock_ahead_millis: self.core.clock_ahead_millis(now),
            requests_per_second: self.rate.per_second(),
            in_flight: count(stats.in_flight),
            wounded_vnodes: count(stats.vnodes_wounded),
            pairs_behind: count(stats.pairs_behind),
            hint_bytes: stats.hint_bytes,
            complete: if self.core.incomplete() == 0 { self.core.epoch() } else { 0 },
            settled: if self.is_settled() { self.core.epoch() } else { 0 },
            // While a change feed exists, report at least one deleted object, so that the cluster keeps running
            // tombstone sweeps. Sweeps limit how many changes a feed repeats after a bulk import from another replica.
            dead_objects: self.dead_objects().max(stats.feeds.min(1)),
            silent: self.peers.links().silent().collect(),
            details: Some(NodeDetails {
                admin_addr: self.introduction.admin_addr(),
                redis_addr: self.introduction.redis_addr.clone(),
                troubles: self.troubles(now),
                anonymous_clients: self.control.as_ref().map_or(0, Control::anonymous_clients),
            }),
            ..NodeState::new(*life, self.core.epoch(), *shards)
        }
    }

    /// Returns the approximate number of deleted objects that await a tombstone sweep.
    pub fn dead_objects(&self) -> u64 {
        let horizon = self.view().sweeps.horizon.time.0;
        self.store.dead_objects(horizon) + self.maintenance_report().sizes.store.dead_objects
    }

    pub fn disk_report(&self) -> DiskReport {
        self.disk.report()
    }

    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    pub fn store_trouble(&self) -> Option<&str> {
        self.store_thread.trouble()
    }

    /// Returns the time at which the last checkpoint finished, or the shard's start time if there has been none.
    pub fn checkpoint_at(&self) -> Instant {
        self.checkpoint.finished_at()
    }

    pub fn maintenance_report(&self) -> MaintenanceReport {
        self.maintenance.report()
    }

    /// Returns the key counts of this shard's keyspaces. They are at most a few seconds old, unless checkpoints keep
    /// the store thread busy.
    pub fn catalogue_report(&self) -> &Arc<CatalogueReport> {
        self.catalogue.report()
    }

    pub fn background_limits(&self) -> BackgroundLimits {
        self.background.limits()
    }

    /// The keys with most siblings of which this node is a replica.
    pub fn sibling_keys(&self) -> Vec<SiblingKey> {
        self.sibling_keys.held(self.view())
    }
}

/// The state of the node and the cluster, for clients.
impl Shard {
    /// Builds the reply to a client's `HELLO`. `version` is the connection's protocol version.
    pub fn server_hello(&self, now: Now, version: u8) -> ServerHello {
        self.status.server_hello(now, version, self.index, &self.introduction, &self.core, self.links())
    }

    /// Returns the cluster topology in the form that is sent to clients.
    pub fn topology(&self) -> TopologyReply {
        self.status.topology(&self.introduction, self.view(), self.links())
    }

    /// Sets the sync state and health problems, combined over all shards of this node, that are reported to clients.
    pub fn set_node_state(&mut self, sync: SyncState, troubles: Troubles) {
        self.status.set_own(sync, troubles);
    }

    /// Sets the health problems that the other members report. They arrive by gossip, which only the first shard
    /// receives.
    pub fn set_troubles_of_others(&mut self, members: &[MemberView]) {
        self.status.set_troubles_of_others(self.view().me, members);
    }

    /// Sets the age of the last good backup, which clients can ask for.
    pub fn set_backup_age(&mut self, age: BackupAge) {
        self.status.set_backup_age(age);
    }

    pub fn set_move_progress(&mut self, progress: MoveProgress) {
        self.status.set_move_progress(progress);
    }

    /// Returns the members that have a Redis port, in ring order. Only the first shard of a node has this information.
    pub fn redis_nodes(&self, now: Now) -> ClusterNodes {
        redis_nodes(self.members(now), self.view(), self.links())
    }

    /// True if this node refuses Redis writes, given the combined health problems (`troubles`) of its shards.
    pub fn refuses_redis_writes(&self, troubles: Troubles) -> bool {
        refuses_redis_writes(troubles, self.view(), self.links())
    }

    /// Estimates the cluster-wide key count of a keyspace from this node's count `own`, assuming that keys are spread
    /// evenly over the ring.
    pub fn keys_in_cluster(&self, keyspace: &Keyspace, own: u64) -> u64 {
        keys_in_cluster(self.view(), keyspace, own)
    }
}
