//! The counters that a shard keeps about its client connections.

/// Counters of client connections and Redis commands since the start of the shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientCounters {
    pub opened: u64,
    /// Connections refused because the shard was at its connection limit.
    pub refused: u64,
    /// Connections closed because of malformed frames.
    pub malformed: u64,
    /// Connections closed because a frame stayed incomplete or replies unread for too long.
    pub slow: u64,
    /// Commands of Redis clients.
    pub redis_commands: u64,
    /// Bytes of the replies to standbys, after compression.
    pub standby_bytes: u64,
    /// Requests and Redis commands refused because the cluster is a standby, or is fenced.
    pub standby_refusals: u64,
}
