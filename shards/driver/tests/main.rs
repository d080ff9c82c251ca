//! One shard through its public interface.

#[macro_use]
extern crate rondo_time_limit;

mod own_copies;
mod self_checks;
mod shard;
mod support;
