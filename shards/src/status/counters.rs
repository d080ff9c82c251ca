//! Counters of one shard's I/O code. They are plain numbers without atomics; other threads read the published copy.

use rondo_driver::Histogram;

/// Counts since the start of the shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Time from taking a batch of records to its being durable.
    pub commit_latency: Histogram,
    pub client_bytes_in: u64,
    pub client_bytes_out: u64,
    pub peer_bytes_in: u64,
    pub peer_bytes_out: u64,
    /// Connections closed without a reply: too many arrived at once, or the requested core had no space.
    pub connections_refused: u64,
    /// Connections moved to another shard of this node.
    pub connections_handed_over: u64,
    /// Connections closed because of malformed frames.
    pub connections_malformed: u64,
    /// Connections evicted in favour of others before they had identified themselves: of clients, of peers.
    pub arrivals_evicted: [u64; 2],
    /// Connections that did not send HELLO in time.
    pub handshakes_late: u64,
    /// Failed accepts, for example for lack of descriptors.
    pub accept_failures: u64,
    /// Requests forwarded to the shard that owns their key.
    pub mesh_forwards: u64,
    /// Requests answered `Busy` because the owner's inbox was full.
    pub mesh_full: u64,
    /// Messages to peers dropped because the outbox was full or the link down.
    pub outbox_drops: u64,
    /// Reconnected peer links.
    pub link_reconnects: u64,
    /// Bytes of gossip sent.
    pub gossip_bytes: u64,
    /// Times a shard of a peer was suspected because of its silence.
    pub peers_silent: u64,
    /// Times a shard of a peer could not be dialled any more, or broke its link.
    pub peers_lost: u64,
    /// Ticks that came more than 100 ms late: the executor was stalled.
    pub stalls: u64,
    /// Turns longer than a millisecond, whether the shard was working or its thread was descheduled.
    pub long_turns: u64,
    /// Caught panics while handling a connection.
    pub panics: u64,
}
