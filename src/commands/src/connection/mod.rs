//! How a command finds and calls a cluster: its client ports and its admin ports.

pub(crate) mod admin_client;
pub(super) mod admin_port;
pub(crate) mod http_client;
pub(super) mod target;
