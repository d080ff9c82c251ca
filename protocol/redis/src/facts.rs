//! What the caller knows of its node and of a connection, for the commands that tell it.

use core::net::SocketAddr;
use std::sync::Arc;

use crate::cluster::ClusterNodes;

/// Databases that can be chosen by number.
pub(crate) const DATABASES: u8 = 16;

/// Facts about the node.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    pub version: &'static str,
    pub port: u16,
    /// The host and port that clients of a Sentinel are told. `None`: the address that the asking client has reached.
    pub advertised: Option<(String, u16)>,
    /// The names under which `SENTINEL MASTERS` lists the node.
    pub master_names: Vec<String>,
    pub process_id: u32,
    /// Milliseconds of Unix time.
    pub started_at: u64,
    pub clients_max: usize,
    pub rules: RedisRules,
    /// The numbers of the databases that have a keyspace, ascending.
    pub databases: Vec<u8>,
    /// The nodes that cluster clients are told, if the rules have any told.
    pub cluster: Arc<ClusterNodes>,
    pub state: Arc<NodeState>,
}

/// The state of all shards of the node, a moment ago. Connections and bytes are those of all protocols.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeState {
    /// It has a trouble that stops writes, or reaches too few replicas.
    pub refuses_writes: bool,
    pub connected_clients: usize,
    pub connections_opened: u64,
    pub connections_refused: u64,
    /// Commands of Redis clients.
    pub commands: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub resident_bytes: u64,
    /// By their numbers.
    pub databases: [DatabaseKeys; DATABASES as usize],
}

/// The keys of a database in the whole cluster, estimated from those of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseKeys {
    pub keys: u64,
    /// Those of them that expire.
    pub expiring: u64,
}

/// The operator's settings for Redis clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RedisRules {
    /// They may empty databases.
    pub may_flush: bool,
    /// A transaction may name one key only, so that all are atomic in registers.
    pub has_atomic_multi: bool,
    /// Cluster clients are served.
    pub is_cluster: bool,
}

/// Facts about a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientFacts {
    /// Unique among the connections of the node.
    pub id: i64,
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// Milliseconds of Unix time.
    pub since: u64,
}

impl RedisRules {
    /// The mode in which clients take the node to run.
    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster { "cluster" } else { "standalone" }
    }
}

/// The number by which `SELECT` names a keyspace, if it has one: 3 for `db3`.
pub fn database_of(keyspace: &str) -> Option<u8> {
    let digits = keyspace.strip_prefix("db")?;
    digits.parse().ok().filter(|number: &u8| *number < DATABASES && number.to_string() == digits)
}
