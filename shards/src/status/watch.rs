//! The status of a shard, which other threads can read without disturbing the shard.
//!
//! The shard updates a few atomic values, and publishes a full report several times a second. Neither side waits: if a
//! reader holds the lock, the shard skips that report.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rondo_driver::clients::{
    ClientCounters, ClusterNodes, CommandStats, NodeSnapshot, ReplyCounters, UnsupportedCounts, Usage,
};
use rondo_driver::{MaintenanceReport, ShardPhase};
use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::VNode;
use rondo_protocol::stats::Stats;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::wire::SyncState;
use rondo_storage::catalogue::CatalogueReport;
use rondo_storage::{DiskReport, StoreStats};

use crate::limits::SHARD_SILENT_AFTER;
use crate::status::LinkStatus;
use crate::status::counters::IoCounters;

/// The status that one shard shares with other threads.
#[derive(Debug)]
pub(crate) struct ShardWatch {
    ticked_at: AtomicU64,
    in_flight: AtomicU64,
    /// The shard's progress in syncing with the other replicas. This is a [`SyncState`], with two of its 32-bit fields
    /// packed into each atomic.
    sync: [AtomicU64; 2],
    troubles: AtomicU64,
    ordered: AtomicU8,
    is_draining: AtomicBool,
    report: Mutex<Arc<ShardReport>>,
}

/// The state of a shard at one moment.
#[derive(Clone, Debug, Default)]
pub struct ShardReport {
    pub stats: Stats,
    /// Share of the shard's requests that go to its hottest key, 0 to 1.
    pub hottest_share: f64,
    pub store: StoreStats,
    /// Counters for the write-ahead log and for key lookups.
    pub storage: rondo_driver::StoreCounters,
    pub admission: rondo_driver::admission::AdmissionCounters,
    /// The limit on the cost of started requests, in small requests.
    pub admission_limit: u32,
    /// The share of the capacity that is free.
    pub headroom: f64,
    /// Counters for sockets, connections to peers and turns.
    pub counters: IoCounters,
    pub connections: usize,
    /// Counters of client connections.
    pub clients: ClientCounters,
    /// Counters of the replies to clients.
    pub answers: ReplyCounters,
    /// The totals of a bounded number of users.
    pub users: Vec<(Arc<str>, Usage)>,
    pub command_stats: CommandStats,
    pub unsupported: Arc<UnsupportedCounts>,
    pub disk: DiskReport,
    pub background: rondo_driver::background::BackgroundLimits,
    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    pub store_trouble: Option<String>,
    /// The number of token ranges in which acknowledged writes were lost.
    pub losses: usize,
    /// Virtual nodes with missing data, which serve no requests until they are refilled from other replicas.
    pub wounded: Vec<VNode>,
    /// The shard's links to the shards of other nodes.
    pub links: Vec<LinkStatus>,
    pub peers: Vec<PeerReport>,
    /// The gossip state of the cluster's members. Only a node's first shard fills this in.
    pub members: Vec<MemberView>,
    /// The members that are delaying the expiry of old tombstones, and for how long. Only shard 0 sets this field.
    pub sweep_blockers: Vec<rondo_driver::SweepWait>,
    /// The approximate number of tombstones that are waiting for the next sweep.
    pub dead_objects: u64,
    pub checkpoint_at: Instant,
    pub files: MaintenanceReport,
    pub catalogue: Arc<CatalogueReport>,
    /// The nodes that are reported to Redis cluster clients; empty if there are no such clients.
    pub redis_nodes: Arc<ClusterNodes>,
    /// The state of the whole node, as `INFO` and `SENTINEL` report it.
    pub redis_state: Arc<NodeSnapshot>,
}

/// The state of a peer as this shard knows it.
#[derive(Clone, Debug, Default)]
pub struct PeerReport {
    pub node: NodeId,
    /// The peer's address for clients, once known.
    pub client_addr: Option<String>,
    /// The peer's number of shards, once known.
    pub shards: Option<NonZeroU16>,
    pub version: Option<rondo_protocol::wire::PeerVersion>,
    pub is_up: bool,
    /// The suspicion level of the failure detector.
    pub phi: f64,
}

impl ShardWatch {
    /// Creates the shared state of a shard that starts at `now`.
    pub(crate) fn new(now: Instant) -> ShardWatch {
        ShardWatch {
            ticked_at: AtomicU64::new(now.0),
            in_flight: AtomicU64::new(0),
            sync: Default::default(),
            troubles: AtomicU64::new(0),
            ordered: AtomicU8::new(ShardPhase::Serving as u8),
            is_draining: AtomicBool::new(false),
            report: Mutex::default(),
        }
    }

    pub(crate) fn tick(&self, now: Instant) {
        self.ticked_at.store(now.0, Ordering::Relaxed);
    }

    pub(crate) fn ticked_at(&self) -> Instant {
        Instant(self.ticked_at.load(Ordering::Relaxed))
    }

    /// Commands the shard to drain or to stop. The command is stored in shared state that the shard checks
    /// periodically, so a full inbox cannot lose it.
    pub(crate) fn order(&self, phase: ShardPhase) {
        self.ordered.fetch_max(phase as u8, Ordering::Release);
    }

    /// Returns the phase that the node has requested for this shard: serving, draining or stopping.
    pub(crate) fn ordered(&self) -> ShardPhase {
        match self.ordered.load(Ordering::Acquire) {
            ordered if ordered == ShardPhase::Serving as u8 => ShardPhase::Serving,
            ordered if ordered == ShardPhase::Draining as u8 => ShardPhase::Draining,
            _ => ShardPhase::Stopping,
        }
    }

    /// Sets the number of unanswered requests.
    pub(crate) fn set_in_flight(&self, requests: usize) {
        self.in_flight.store(requests as u64, Ordering::Release);
    }

    /// Unanswered requests, as last reported.
    pub(crate) fn in_flight(&self) -> usize {
        usize::try_from(self.in_flight.load(Ordering::Acquire)).unwrap_or(usize::MAX)
    }

    pub(crate) fn set_sync(&self, sync: SyncState) {
        let SyncState { wounded_vnodes, comparisons_left, comparisons, time_left } = sync;
        let millis = u32::try_from(time_left.as_millis()).unwrap_or(u32::MAX);
        for (place, (high, low)) in self.sync.iter().zip([(wounded_vnodes, comparisons_left), (comparisons, millis)]) {
            place.store(u64::from(high) << 32 | u64::from(low), Ordering::Relaxed);
        }
    }

    /// Returns the shard's last reported progress in syncing with the other replicas.
    pub(crate) fn sync(&self) -> SyncState {
        let [first, second] = [0, 1].map(|place: usize| self.sync[place].load(Ordering::Relaxed));
        SyncState {
            wounded_vnodes: (first >> 32) as u32,
            comparisons_left: first as u32,
            comparisons: (second >> 32) as u32,
            time_left: Duration::from_millis(second & u64::from(u32::MAX)),
        }
    }

    pub(crate) fn set_troubles(&self, troubles: Troubles) {
        self.troubles.store(troubles.0, Ordering::Relaxed);
    }

    /// Returns the shard's last reported troubles, plus `ShardSilent` if the shard has stopped ticking.
    pub(crate) fn troubles(&self, now: Instant) -> Troubles {
        let silent = (SHARD_SILENT_AFTER <= now - self.ticked_at()).then_some(Trouble::ShardSilent);
        Troubles(self.troubles.load(Ordering::Relaxed)).and(silent.into_iter().collect())
    }

    /// Records that the shard is draining: it refuses new requests and owes its peers no reply to a forwarded write, so
    /// its count of unanswered requests can only fall.
    pub(crate) fn set_draining(&self) {
        self.is_draining.store(true, Ordering::Release);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Acquire)
    }

    /// Publishes a new status report. The update is skipped if another thread is reading the current one.
    pub(crate) fn publish(&self, report: ShardReport) {
        if let Ok(mut published) = self.report.try_lock() {
            *published = Arc::new(report);
        }
    }

    /// Returns the latest status report, or `None` if another thread holds its lock.
    pub(crate) fn try_report(&self) -> Option<Arc<ShardReport>> {
        self.report.try_lock().ok().map(|report| Arc::clone(&report))
    }

    pub(crate) fn report(&self) -> Arc<ShardReport> {
        // Ignore lock poisoning: the report is only ever replaced as a whole, so it stays valid after a panic.
        Arc::clone(&self.report.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_waits_until_it_is_looked_at_and_none_takes_it_back() {
        let watch = ShardWatch::new(Instant(0));
        assert_eq!(watch.ordered(), ShardPhase::Serving);
        watch.order(ShardPhase::Stopping);
        watch.order(ShardPhase::Draining);
        assert_eq!(watch.ordered(), ShardPhase::Stopping);
    }

    #[test]
    fn how_far_a_shard_has_caught_up_arrives_as_it_was_told() {
        let watch = ShardWatch::new(Instant(0));
        assert!(watch.sync().is_in_sync());
        let time_left = Duration::from_millis(4);
        let sync = SyncState { wounded_vnodes: 1, comparisons_left: u32::MAX, comparisons: 3, time_left };
        watch.set_sync(sync);
        assert_eq!(watch.sync(), sync);
    }
}
