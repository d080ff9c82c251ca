//! Carries a thread's requests to the servers, over its own sockets or through the client library.

pub(crate) mod connection;
pub(crate) mod dialogue;
pub(crate) mod library;
pub(crate) mod redis;
pub(crate) mod routes;
pub(crate) mod server_clock;
pub(crate) mod sockets;
