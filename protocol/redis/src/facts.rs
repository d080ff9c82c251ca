//! Facts about the node and a connection, which the caller supplies for commands such as `INFO`.

use core::net::SocketAddr;
use std::sync::Arc;

use crate::cluster::ClusterNodes;
use crate::command_stats::CommandStats;
use crate::unsupported::UnsupportedCounts;

/// The number of databases that `SELECT` accepts by number.
pub(crate) const DATABASES: u8 = 16;

/// Information about this node, for the replies to commands such as `INFO`.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    pub version: &'static str,
    pub port: u16,
    /// The host and port announced to Sentinel clients. `None` means the address to which the requesting client has
    /// connected.
    pub advertised: Option<(String, u16)>,
    /// The master names that this node reports for itself in the reply to `SENTINEL MASTERS`.
    pub master_names: Vec<String>,
    /// True if the cluster is a standby, or is about to become one. Redis clients then see a replica.
    pub is_standby: bool,
    /// The host and port of a node of the primary, if that is another site and has answered.
    pub master: Option<(String, u16)>,
    pub process_id: u32,
    /// When the node started, as Unix time in milliseconds.
    pub started_at: u64,
    pub clients_max: usize,
    pub rules: RedisRules,
    /// The Redis database numbers that exist, in ascending order. A database exists if its keyspace does: database 3 is
    /// the keyspace `db3`.
    pub databases: Vec<u8>,
    /// The nodes announced to cluster clients, if cluster mode is enabled.
    pub cluster: Arc<ClusterNodes>,
    pub state: Arc<NodeSnapshot>,
}

/// A recent snapshot of the node's state, summed over all shards. The connection and byte counts include all protocols,
/// not only Redis.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeSnapshot {
    /// Whether the node refuses writes, whatever the role of its cluster. It does so if a health problem prevents
    /// writing, or if it can reach too few replicas.
    pub refuses_writes: bool,
    pub connected_clients: usize,
    pub connections_opened: u64,
    pub connections_refused: u64,
    /// The number of commands from Redis clients.
    pub commands: u64,
    pub command_stats: CommandStats,
    pub unsupported: Arc<UnsupportedCounts>,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub resident_bytes: u64,
    /// The key counts, indexed by database number.
    pub databases: [DatabaseKeys; DATABASES as usize],
}

/// The key counts of a database in the whole cluster, estimated from those of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseKeys {
    pub keys: u64,
    /// Keys with a TTL.
    pub expiring: u64,
}

/// The operator's settings for Redis clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RedisRules {
    /// `FLUSHDB` and `FLUSHALL` are allowed.
    pub may_flush: bool,
    /// Transactions, `MSET` and renames that cannot be atomic are carried out in order instead of being refused.
    pub allows_non_atomic: bool,
    /// Whether the node presents itself to clients as part of a Redis Cluster.
    pub is_cluster: bool,
}

/// Information about one client connection, for the replies to commands such as `CLIENT INFO`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientFacts {
    /// The connection's id, unique within the node.
    pub id: i64,
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// When the connection was opened, as Unix time in milliseconds.
    pub since: u64,
}

impl RedisRules {
    /// Returns the Redis server mode to report to clients: `cluster` or `standalone`.
    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster { "cluster" } else { "standalone" }
    }
}

/// Returns the Redis database number of `keyspace`, such as 3 for `db3`. Returns `None` if the keyspace is not a
/// numbered database.
pub fn database_of(keyspace: &str) -> Option<u8> {
    let digits = keyspace.strip_prefix("db")?;
    digits.parse().ok().filter(|number: &u8| *number < DATABASES && number.to_string() == digits)
}
