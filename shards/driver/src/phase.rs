//! The phases of a shard, from serving to stopping.

/// The life-cycle phase of a shard. A shard only moves to a later phase.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ShardPhase {
    Serving,
    Draining,
    /// The shard makes the remaining records durable, then ends.
    Stopping,
}
