//! The parts of a shard that schedule the work of its store and track the results.

pub(crate) mod bulk;
pub(crate) mod cache_checks;
pub(crate) mod catalogue;
pub(crate) mod checkpoint;
pub(crate) mod cold_reads;
pub(crate) mod compression;
mod counted_foreign;
pub(crate) mod cursors;
pub(crate) mod delete_flush;

pub(crate) mod maintenance;
pub(crate) mod overwrites;
pub(crate) mod peer_bounds;
pub(crate) mod scans;
pub(crate) mod shortcuts;
pub(crate) mod sibling_keys;
pub(crate) mod thread;
pub(crate) mod wounds;
