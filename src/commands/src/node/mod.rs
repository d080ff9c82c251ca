//! The commands that maintain one node or its data directory.

pub(super) mod damage;
pub(super) mod engine;
mod files;
pub(super) mod jobs;
pub(super) mod log_level;
