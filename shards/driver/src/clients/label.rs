//! Identifies a client connection to operators.

use core::net::SocketAddr;

use rondo_protocol::now::Instant;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientProtocol {
    Binary,
    Redis,
    /// A connection of the node's own HTTP port, which carries the requests of one user's REST and gRPC clients.
    Http,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientLabel {
    /// Unique on the node until it restarts. Its low 16 bits are the shard.
    pub id: u64,
    pub protocol: ClientProtocol,
    pub from: Option<SocketAddr>,
    /// The name that a client of the binary protocol has given itself.
    pub name: Box<str>,
    pub since: Instant,
}
