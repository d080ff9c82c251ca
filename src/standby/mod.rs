//! The node's part in standby clusters, outside the shards. [`rondo_protocol::standby`] has the protocol.
//!
//! One thread runs the node's follower (`host`) and its connections to the primary ([`rondo_common::site_connections`]). It also takes the calls
//! of the other members (`calls`), because a report must not wait behind a slow call. `report` words the state for
//! operators.

pub(crate) mod calls;
mod host;
mod report;

pub(crate) use host::StandbyHost;
pub(crate) use report::cluster_name;
