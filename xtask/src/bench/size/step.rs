//! The steps of the benchmark, in the order in which they run.

use clap::ValueEnum;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Step {
    /// A node joins a cluster of its own over 16 Mbit/s.
    SlowLink,
    /// A node of 16 shards, in a cluster of its own, lists its keys.
    Listing,
    /// N rises from 1 to 3 right after the load. It runs before any of the following steps.
    Replicas,
    /// A node runs `rondo repair`.
    Repair,
    /// A node is killed and starts.
    Start,
    /// A node returns for which the others keep 200 hints.
    Hints,
    /// A node catches up on 250,000 puts.
    Away,
    /// One record is damaged.
    Damage,
    /// Three sweeps pass a delete.
    Sweep,
    /// A node loses its disk.
    Disk,
    /// A node scrubs while another makes a full backup.
    Scrub,
    /// A node makes an increment of one key.
    Increment,
    /// A new node takes the place of a member, while its sources pause every 10 s.
    Join,
    /// Every key is read and checked.
    Verify,
}

impl Step {
    pub fn has_own_cluster(self) -> bool {
        matches!(self, Step::SlowLink | Step::Listing)
    }
}
