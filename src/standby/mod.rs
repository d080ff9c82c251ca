//! The node's part in standby clusters, outside the shards. [`rondo_protocol::standby`] has the protocol.
//!
//! One thread runs the node's follower (`host`) and its connections to the primary, or asks
//! silent standbys whether they have taken over (`takeover`). `report` words the state for
//! operators.

mod host;
mod key_check;
mod report;
mod watcher;

pub(crate) use host::{FollowerCall, FollowerHandler, StandbyHost, on_report};
pub(crate) use key_check::has_keys;
pub(crate) use report::{clock_difference, cluster_name};
