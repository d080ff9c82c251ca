//! The commands that show the load of a cluster and its sources.

pub(super) mod big_keys;
pub(super) mod clients;
pub(super) mod hot_keys;
pub(super) mod slow;
pub(super) mod top;
