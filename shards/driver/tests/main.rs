//! One shard through its public interface.

#[macro_use]
extern crate rondo_time_limit;

mod own_copies;
mod shard;
mod support;
