//! The status of a node as plain data.

pub(crate) mod catch_up;
pub(crate) mod counters;
pub(crate) mod node_status;
pub(crate) mod redis;
pub(crate) mod reporter;
pub(crate) mod watch;

use core::num::NonZeroU16;
use core::time::Duration;
use std::net::SocketAddr;
use std::sync::Arc;

use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::ring::VNode;
use rondo_protocol::stats::Stats;
use rondo_protocol::topology::{BackupAge, MoveProgress};
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::SyncState;
use rondo_storage::DiskCondition;

use crate::security::anonymous_clients::AnonymousClient;
use watch::ShardReport;

/// The status of a node, built from the latest report of each shard. A report is at most a quarter of a second old,
/// unless its shard is stalled.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    pub name: String,
    pub node: NodeId,
    pub rack: String,
    /// The node's incarnation number, which changes after an unclean stop or a loss of data.
    pub incarnation: u32,
    /// Time since the node began to serve.
    pub uptime: Duration,
    /// Bound address for clients.
    pub listen: SocketAddr,
    /// Bound address for peers.
    pub peer_listen: SocketAddr,
    /// Bound address for Redis clients, if there is one.
    pub redis_listen: Option<SocketAddr>,
    /// The address advertised to clients.
    pub advertised: String,
    /// During a ring change, the members that already hold all the data that the new ring assigns to them.
    pub complete: Vec<NodeId>,
    /// The cluster as this node knows it.
    pub view: Arc<ClusterView>,
    pub phase: Phase,
    pub shards: Vec<ShardStatus>,
    /// How far the node has caught up with the other replicas of its keys.
    pub sync: SyncState,
    /// The troubles of all the node's shards, combined.
    pub troubles: Troubles,
    /// How far the node's wall clock is ahead of most other members' clocks, in milliseconds.
    pub clock_ahead_millis: i32,
    /// The members and standbys for which a due sweep waits.
    pub sweep_blockers: Vec<rondo_driver::SweepWait>,
    /// Upper bound of the node's memory, in bytes.
    pub memory_bound: u64,
    /// The expiry time of the TLS certificate that the operator has configured, in seconds since 1970. `None` if the
    /// node issues its own certificate.
    pub certificate_expires_at: Option<u64>,
    pub backup_age: BackupAge,
    /// `None` unless keys move.
    pub moving: Option<MoveProgress>,
    /// The clients that have connected to this node without a login in the last hour.
    pub anonymous_clients: Vec<AnonymousClient>,
    /// The other members, in the ring's order.
    pub peers: Vec<PeerStatus>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    Serving,
    /// New requests are refused; those in progress are finished.
    Draining,
    /// A shard has stopped unexpectedly, and the process should exit.
    Failed,
}

#[derive(Clone, Debug)]
pub struct ShardStatus {
    pub shard: ShardIndex,
    /// The CPU core that the shard is pinned to, if any.
    pub core: Option<usize>,
    /// Time since the last tick of the shard's executor; more than a second means that it is stalled.
    pub tick_age: Duration,
    pub stats: Stats,
    pub store: StoreStatus,
    pub connections: usize,
    /// True if all writes are accepted, that is, if the disk is [`DiskCondition::Writable`].
    pub takes_writes: bool,
    pub disk: DiskCondition,
    /// Why the disk is not writable.
    pub disk_reason: Option<String>,
    /// How long the disk has not responded, if it is [`DiskCondition::Stalled`].
    pub disk_stalled_for: Option<Duration>,
    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    pub store_trouble: Option<String>,
    /// The number of token ranges in which acknowledged writes were lost.
    pub losses: usize,
    /// Virtual nodes with missing data, which serve no requests until they are refilled from the other replicas.
    pub wounded: Vec<VNode>,
    /// The shard's links to the shards of other nodes.
    pub links: Vec<LinkStatus>,
    /// The shard's complete report, from which the other fields are derived.
    pub report: Arc<ShardReport>,
}

/// Storage statistics of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreStatus {
    /// The size of the data in the memtables, which is not yet written to the sorted store, in bytes.
    pub memtable_bytes: u64,
    /// Bytes in the object cache.
    pub cache_bytes: u64,
    /// Lookups answered by the memtable or the cache.
    pub lookup_hits: u64,
    /// Lookups that had to read the sorted store.
    pub lookup_misses: u64,
    /// Bytes appended to the log.
    pub wal_bytes: u64,
    /// The number of batches that were synced to the write-ahead log.
    pub wal_syncs: u64,
    pub checkpoints: u64,
    /// Seconds since the last checkpoint, or since startup if there has been none.
    pub checkpoint_age_seconds: u64,
    /// The memory used by the Bloom filters that lookups check before reading the sorted store, in bytes.
    pub filter_bytes: u64,
    /// Bytes of the log's files on the disk.
    pub log_disk_bytes: u64,
    /// Bytes of the sorted store's files on the disk.
    pub store_disk_bytes: u64,
    /// Bytes of keys and newest objects in the sorted store.
    pub live_bytes: u64,
    /// Bytes of damaged files that were set aside.
    pub set_aside_bytes: u64,
    /// Bytes in unencrypted files that still have to be encrypted. Always 0 if there is no cluster key.
    pub unencrypted_bytes: u64,
    /// The number of run files that hold the objects of the sorted store.
    pub runs: u64,
    /// True once the sparse index of every run has been loaded or built. Until then, reads take longer.
    pub is_indexed: bool,
}

/// The link of one shard to one shard of a peer.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    pub node: NodeId,
    pub shard: u16,
    /// True if the connection to the peer's shard is open. A connection that is closed only because it is not needed
    /// also counts as up, unless it has a known problem.
    pub is_up: bool,
    pub is_open: bool,
    pub reconnects: u64,
    /// Bytes waiting to be sent.
    pub outbox_bytes: usize,
    /// Why the link is not up, if known.
    pub trouble: Option<String>,
}

/// Another member, as this node sees it.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    pub node: NodeId,
    pub name: String,
    pub rack: String,
    /// The peer's address for other nodes, HOST:PORT.
    pub peer_addr: String,
    /// The peer's address for clients, once known.
    pub client_addr: Option<String>,
    /// The address of the peer's admin port, if known.
    pub admin_addr: Option<String>,
    /// The peer's number of shards, once known.
    pub shards: Option<NonZeroU16>,
    /// The peer protocol version of the latest link, if there has been one since this node started.
    pub version: Option<rondo_protocol::wire::PeerVersion>,
    /// True if at least one local shard has a link to the peer.
    pub is_up: bool,
    /// The number of local shards that have a link to the peer.
    pub shards_linked: usize,
    /// The suspicion level of the phi accrual failure detector. This node suspects a peer's shard when the level
    /// reaches 8.
    pub phi: f64,
    /// The peer's liveness according to gossip: `alive`, `partly` (some of its shards are suspected), `suspected`, or
    /// `unheard`.
    pub standing: &'static str,
    /// The peer's shards that are suspected to have failed, because two members report them as silent.
    pub suspected_shards: Vec<u16>,
    /// The members that the peer reports as unreachable.
    pub cannot_reach: Vec<NodeId>,
    /// The state that the peer gossips about itself, once received.
    pub said: Option<MemberSaid>,
}

/// The state that a member gossips about itself.
#[derive(Clone, Copy, Debug)]
pub struct MemberSaid {
    pub age_seconds: f64,
    pub disk: u64,
    /// The epoch of the member's topology.
    pub epoch: u64,
    /// How far the member's wall clock is ahead of most other members' clocks, in milliseconds.
    pub clock_ahead_millis: i32,
    pub requests_per_second: u32,
    /// The number of requests that the member has not answered yet.
    pub in_flight: u32,
    /// The number of virtual nodes in which the member has lost data.
    pub wounded_vnodes: u32,
    /// The number of anti-entropy comparisons that the member still has to make. Each compares one group of keys with
    /// one other replica. A comparison becomes necessary after a restart, or after either replica was unreachable.
    pub pairs_behind: u32,
    /// Bytes of the hints that the member stores for other nodes.
    pub hint_bytes: u64,
    /// The member's troubles, or `None` if its software version does not report them.
    pub troubles: Option<Troubles>,
    /// The number of clients that have connected to the member without a login in the last hour; `None` if its version
    /// does not report that.
    pub anonymous_clients: Option<u32>,
}
