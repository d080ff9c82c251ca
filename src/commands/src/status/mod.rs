//! The commands that report whether a cluster or a node is healthy.

pub(super) mod cluster;
pub(super) mod health;
pub(super) mod node_status;
mod survey;
