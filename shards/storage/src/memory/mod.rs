//! The objects that a shard keeps in memory: unflushed writes in the [`memtable`], and recent reads in the [`cache`].

pub(crate) mod cache;
pub(crate) mod checksums;
pub(crate) mod frozen;
pub(crate) mod hashed_key;
mod invalidations;
pub(crate) mod memtable;
