//! One shard through its public interface.

mod own_copies;
mod shard;
mod support;
