//! The sockets of a shard: client connections, and links to other nodes.
//!
//! Shard 0 accepts all connections. The first frame shows whether the other side is a client or a peer, and which shard
//! should serve it. The last line of the diagram shows the handshake of an outgoing link.
//!
//! ```text
//! listener ─► arrival ─ first frame ─┬─► client connection          read batch ─► turn ─► one send
//!  (shard 0)   (handshake)           ├─► link that a peer has dialled
//!                                    └─► handed over to the requested shard, and served there
//! dial (greeting) ─► connect ─► PEER_HELLO ─► PEER_WELCOME ─► link
//! ```
//! An "arrival" is a connection that is still in its handshake.

mod arrivals;
pub(crate) mod bind;
mod channel;
mod clients;
mod greeting;
mod handshake;
mod listener;
mod peers;
mod pieces;
mod port;
mod reader;
mod redis;
mod socket;
mod tls_session;
mod vanished;

pub(crate) use arrivals::Arrivals;
pub(crate) use channel::Channel;
pub(crate) use clients::ClientSockets;
pub(crate) use greeting::dial_loop;
pub(crate) use listener::accept_loop;
pub(crate) use peers::Peers;
pub(crate) use port::{ListenerKind, Port};
pub(crate) use reader::{Source, read_loop};
use socket::Socket;
pub use tls_session::TlsSession;
pub use vanished::notice_vanished_peers;
