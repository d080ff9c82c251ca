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
    /// This node's name: 1 to 64 bytes of `[A-Za-z0-9._-]`, unique in the cluster.
    pub name: String,
    /// The availability zone of the node when it becomes a member.
    pub rack: String,
    /// The data directory; created if it is absent.
    pub data: PathBuf,
    /// Address for clients. Port 0 takes any free one (see [`crate::NodeStatus::listen`]).
    pub listen: SocketAddr,
    pub peer_listen: SocketAddr,
    /// Further addresses for clients, with the same port: a name may resolve to several. Those that this machine lacks are skipped.
    pub listen_beside: Vec<SocketAddr>,
    pub peer_listen_beside: Vec<SocketAddr>,
    /// Where clients connect that speak the Redis protocol. `None`: nowhere.
    pub redis: Option<RedisPort>,
    /// The address advertised to peers, HOST:PORT; `None` for the one bound at `peer_listen`. Peers resolve a name at each connection, so
    /// it need not have an address yet.
    pub peer_addr: Option<String>,
    /// The address advertised to clients, HOST:PORT; `None` for the one bound at `listen`. Clients resolve a name themselves.
    pub advertise: Option<String>,
    /// The address of the admin port, if there is one; it is advertised to clients.
    pub admin_listen: Option<SocketAddr>,
    /// The cluster's name; nodes of other clusters are refused.
    pub cluster: String,
    /// Peer addresses, HOST:PORT, of nodes that a node with a new directory asks for admission; its own address may be among them. Empty:
    /// the node forms a cluster of its own. They also serve to find members that moved from their known addresses.
    pub join: Vec<String>,
    /// b: the ring has 2^b virtual nodes. Used when a cluster is founded.
    pub vnode_bits: VNodeBits,
    /// A new cluster may get more virtual nodes than `vnode_bits` says, so that its shards are even.
    pub may_raise_vnode_bits: bool,
    /// The keyspaces of a newly founded cluster.
    pub keyspaces: Vec<Keyspace>,
    /// Executors, each with its own virtual nodes, log and store.
    pub shards: NonZeroU16,
    /// The cores to pin the shards to: the i-th shard to the i-th core, starting over if there are fewer cores than shards. Empty: not
    /// pinned.
    pub cores: Vec<usize>,
    /// Memtable size at which a checkpoint starts, in bytes per shard.
    pub memtable_bytes: usize,
    /// Object cache, in bytes per shard. It may get more or less: see `cache_sizing`.
    pub cache_bytes: usize,
    pub cache_sizing: CacheSizing,
    /// Cache of the sorted store, in bytes per shard.
    pub store_cache_bytes: usize,
    /// Filters, fences and directories of the sorted store, in bytes per shard.
    pub filter_bytes: usize,
    /// The engine that stores the index of the objects.
    pub engine: Engine,
    /// Bytes to keep free on the file system of each shard, at most an eighth of it. Below that only deletes are accepted.
    pub disk_free_min_bytes: u64,
    /// Limits on the resources of a shard that repair may use.
    pub repair: RepairLimits,
    /// Client connections per shard; further ones are refused.
    pub connections_max: usize,
    /// Clients without a login are let in from other machines, too, if the cluster lets any in.
    pub is_open: bool,
    /// The clients that have come without a login, by any port.
    pub anonymous_clients: Arc<AnonymousClients>,
    /// Shown to clients that connect with TLS.
    pub certificate: Arc<ServerCertificate>,
    /// The keys of the cluster, with which its files are encrypted, and which a new member has to know. `None`: there is none.
    pub cluster_keys: Option<ClusterKeys>,
    /// Client requests that take this long are logged, the slowest ones of each second.
    pub slow_after: Duration,
}

impl NodeConfig {
    /// The keys for the files of this node.
    pub fn keyring(&self) -> Keyring {
        Keyring::new(self.cluster_keys.clone())
    }
}

/// How the size of the object cache follows from [`NodeConfig::cache_bytes`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheSizing {
    Fixed,
    /// The cache also gets the part of [`NodeConfig::filter_bytes`] that is unused.
    Borrowing,
    /// Like `Borrowing`, and the cache shrinks while the machine is short of memory.
    Yielding,
}

/// Where clients connect that speak the Redis protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedisPort {
    pub listen: SocketAddr,
    /// Further addresses with the same port. Those that this machine lacks are skipped.
    pub beside: Vec<SocketAddr>,
    /// If the address is taken, the node goes on without Redis clients.
    pub is_optional: bool,
    pub rules: RedisRules,
    /// The names under which clients of a Sentinel find the node, beside that of the cluster.
    pub master_names: Vec<String>,
}
