//! The REST interface: paths, headers and bodies of requests for keys.

mod accept;
pub(super) mod address;
pub(super) mod batch;
pub(super) mod change;
pub(super) mod keys;
mod list;
mod tags;
pub(super) mod watch;
