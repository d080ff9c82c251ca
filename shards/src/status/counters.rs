//! Counters of one shard's I/O code. They are plain numbers without atomics; other threads read the published copy.

use core::time::Duration;

use rondo_driver::Histogram;

/// I/O counters of one shard, accumulated since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct IoCounters {
    /// Latency of a log commit: from the moment the writer takes a batch of records until the batch is durable.
    pub commit_latency: Histogram,
    pub client_bytes_in: u64,
    pub client_bytes_out: u64,
    pub peer_bytes_in: u64,
    pub peer_bytes_out: u64,
    /// Bytes of the messages to members in other racks, without the overhead of TLS.
    pub cross_rack_bytes: u64,
    /// The number of connections closed without a reply. Either too many arrived at the same time, or the inbox of the
    /// requested shard was full.
    pub connections_refused: u64,
    /// Connections moved to another shard of this node.
    pub connections_handed_over: u64,
    /// Connections closed because of malformed frames.
    pub connections_malformed: u64,
    /// The number of connections closed during their handshake to make space for newer ones, as `[clients, peers]`.
    pub arrivals_evicted: [u64; 2],
    /// Connections that did not send HELLO in time.
    pub handshakes_late: u64,
    /// Failed accepts, for example for lack of descriptors.
    pub accept_failures: u64,
    /// Requests forwarded to the shard that owns their key.
    pub mesh_forwards: u64,
    /// The number of requests answered with `Busy` because the inbox of the shard that owns the key was full.
    pub mesh_full: u64,
    /// Messages to peers dropped because the outbox was full or the link down.
    pub outbox_drops: u64,
    /// Reconnected peer links.
    pub link_reconnects: u64,
    /// Bytes of gossip sent.
    pub gossip_bytes: u64,
    /// The number of times that a peer's shard was suspected of failure because nothing was received from it.
    pub peers_silent: u64,
    /// The number of times that a link to a peer's shard broke, or that such a shard became unreachable.
    pub peers_lost: u64,
    /// The number of times that the shard's tick ran more than 100 ms late, which means that the executor was stalled.
    pub stalls: u64,
    /// Turns of the event loop that took longer than a millisecond, whether the shard was working or its thread was
    /// descheduled.
    pub long_turns: u64,
    /// The most CPU time that one of those turns has taken.
    pub longest_turn: Duration,
    /// Caught panics while handling a connection.
    pub panics: u64,
}
