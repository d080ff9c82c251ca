//! Membership on the network: which nodes may connect, which are reachable, and the state of each.

mod addresses;
mod counterparts;
pub mod gossip;
pub mod handshake;
pub mod links;
pub mod pending_connections;
mod phi;

pub use addresses::KnownAddresses;
pub use counterparts::links_between;
pub use gossip::Gossip;
pub use links::{LinkAction, LinkState, Links, Words};
pub use pending_connections::{Admission, PendingConnections, PendingLimits};
