//! The points at which one thread of a node passes work or a result to another. A fault can delay each of them.

use core::fmt;

use clap::ValueEnum;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Handover {
    /// The store thread takes its next request.
    Request,
    /// The shard gets an answer that the store thread has prepared.
    Answer,
    /// The flush thread begins a checkpoint, a step of a fill or a drop.
    Flush,
    /// The store thread learns that such a task has ended.
    Flushed,
    Compaction,
    /// The shard gets the pages of a get from the device.
    Read,
    /// A shard gets the view of a new epoch.
    View,
    /// The first shard learns that the topology is durable.
    Topology,
}

impl fmt::Display for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}
