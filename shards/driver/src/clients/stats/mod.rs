//! Statistics of the requests of a shard's clients.

pub(super) mod activity;
pub(super) mod answers;
pub(super) mod counters;
pub(super) mod slow;
pub(super) mod usage;
