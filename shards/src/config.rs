//! The configuration of a node.
//!
//! The values are checked for syntax by the code that reads them (flags, a file, a test). Conditions that depend on the
//! machine, such as a free port, are checked by [`preflight`](crate::preflight()).

use core::num::NonZeroU16;
use core::time::Duration;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use rondo_driver::clients::RedisRules;
use rondo_protocol::repair::RepairLimits;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::view::Keyspace;
use rondo_storage::{ClusterKeys, Engine, Keyring};

use crate::security::anonymous_clients::AnonymousClients;
use crate::security::certificate::ServerCertificate;

#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The version of the program, as clients see it.
    pub program: &'static str,
    /// This node's name: 1 to 64 bytes of `[A-Za-z0-9._-]`, unique in the cluster.
    pub name: String,
    /// The availability zone of the node when it becomes a member.
    pub rack: String,
    /// The data directory; created if it is absent.
    pub data: PathBuf,
    /// The listen address for clients. Port 0 selects any free port (see [`crate::NodeStatus::listen`]).
    pub listen: SocketAddr,
    pub peer_listen: SocketAddr,
    /// Additional listen addresses for clients, with the same port, since a host name may resolve to several. Addresses
    /// that this machine lacks are skipped.
    pub listen_beside: Vec<SocketAddr>,
    pub peer_listen_beside: Vec<SocketAddr>,
    /// The port for Redis clients; `None` disables it.
    pub redis: Option<RedisPort>,
    /// The address advertised to peers, as HOST:PORT. `None` means the address bound at `peer_listen`. Peers resolve a
    /// host name on each connection, so it need not resolve yet.
    pub peer_addr: Option<String>,
    /// The address advertised to clients, as HOST:PORT. `None` means the address bound at `listen`. Clients resolve a
    /// host name themselves.
    pub advertise: Option<String>,
    /// The address of the admin port, if there is one; it is advertised to clients.
    pub admin_listen: Option<SocketAddr>,
    /// The cluster's name; nodes of other clusters are refused.
    pub cluster: String,
    /// Seed nodes (peer addresses, HOST:PORT) that a node with a new data directory asks for admission; the list may
    /// include the node itself. If empty, the node founds its own cluster, unless members of an existing one call it.
    /// Seeds also serve to find members whose
    /// address has changed.
    pub join: Vec<String>,
    /// The base-2 logarithm of the number of virtual nodes in the ring. Used when a new cluster is created.
    pub vnode_bits: VNodeBits,
    /// True if a new cluster may get more virtual nodes than `vnode_bits` specifies, so that they are spread evenly
    /// over the shards.
    pub may_raise_vnode_bits: bool,
    /// The keyspaces of a newly founded cluster.
    pub keyspaces: Vec<Keyspace>,
    /// The names of those among them that are compressed, sorted.
    pub compressed: Vec<String>,
    /// The number of shards. Each has its own executor, virtual nodes, log and store.
    pub shards: NonZeroU16,
    /// The CPU cores to pin the shards to: the i-th shard to the i-th core, wrapping around if there are fewer cores
    /// than shards. An empty list means no pinning.
    pub cores: Vec<usize>,
    /// Memtable size at which a checkpoint starts, in bytes per shard.
    pub memtable_bytes: usize,
    /// Base size of the object cache, in bytes per shard. `cache_sizing` may raise or lower it.
    pub cache_bytes: usize,
    pub cache_sizing: CacheSizing,
    /// Cache of the sorted store, in bytes per shard.
    pub store_cache_bytes: usize,
    /// Memory for the sorted store's in-memory indexes (filters, fence pointers and directories), in bytes per shard.
    pub filter_bytes: usize,
    /// The storage engine for the catalogue.
    pub engine: Engine,
    /// Bytes to keep free on each shard's file system, capped at an eighth of its size. With less free space, only
    /// deletes are accepted.
    pub disk_free_min_bytes: u64,
    /// Limits on the resources of a shard that repair may use.
    pub repair: RepairLimits,
    /// True if a shard whose logged clock bound is far in the future starts at the wall clock instead.
    pub rewinds_clock: bool,
    /// Maximum client connections per shard; further ones are refused.
    pub connections_max: usize,
    /// True if clients on other machines may connect without a login. Applies only if the cluster accepts anonymous
    /// clients at all.
    pub is_open: bool,
    /// Tracks the clients that have connected to any port without a login.
    pub anonymous_clients: Arc<AnonymousClients>,
    /// The server certificate presented to TLS clients.
    pub certificate: Arc<ServerCertificate>,
    /// The cluster keys: shared secrets that encrypt the node's files, and that a new member must know. `None` if no
    /// key is configured.
    pub cluster_keys: Option<ClusterKeys>,
    /// Latency threshold of the slow request log, which lists the slowest requests of each second.
    pub slow_after: Duration,
}

impl NodeConfig {
    /// The encryption keys for this node's files.
    pub fn keyring(&self) -> Keyring {
        Keyring::new(self.cluster_keys.clone())
    }
}

/// The settings of the shards that can change while a node runs.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    pub slow_after: Duration,
    /// Only the two rates change.
    pub repair: RepairLimits,
    /// It cannot exceed the limit at the start, for which memory and descriptors were checked.
    pub connections_max: usize,
    /// Whether the node presents itself as a Redis Cluster does not change.
    pub redis_rules: RedisRules,
}

impl Tuning {
    pub fn of(config: &NodeConfig) -> Tuning {
        let NodeConfig { slow_after, repair, connections_max, .. } = *config;
        Tuning {
            slow_after,
            repair,
            connections_max,
            redis_rules: config.redis.as_ref().map(|port| port.rules).unwrap_or_default(),
        }
    }
}

/// How the object cache's actual size is derived from its base size, [`NodeConfig::cache_bytes`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheSizing {
    Fixed,
    /// The object cache gets its base size, and borrows whatever the Bloom filters leave unused of
    /// [`NodeConfig::filter_bytes`].
    Borrowing,
    /// Like `Borrowing`, but the cache also shrinks while the machine is short of memory.
    Yielding,
}

/// The configuration of the port for Redis clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedisPort {
    pub listen: SocketAddr,
    /// Additional listen addresses with the same port. Addresses that this machine lacks are skipped.
    pub beside: Vec<SocketAddr>,
    /// True if the node starts without a Redis port when the address is in use.
    pub is_optional: bool,
    pub rules: RedisRules,
    /// The master names under which Redis Sentinel clients find the node, in addition to the cluster name.
    pub master_names: Vec<String>,
}
