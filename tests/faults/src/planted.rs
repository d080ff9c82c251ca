//! Bugs planted in the storage, which the experiments must detect. A torn manifest is not among them, because real
//! disks write its page atomically. The enumerated power cuts and the simulator cover it.

use clap::ValueEnum;
use rondo_storage::planted::{StorageBug, plant_everywhere};

/// A planted bug, as named on the command line.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Bug {
    SkipLogSync,
    SkipChecksum,
}

impl Bug {
    /// Enables the bug in all threads of this process.
    pub fn plant(self) {
        plant_everywhere(Some(match self {
            Bug::SkipLogSync => StorageBug::SkipSync,
            Bug::SkipChecksum => StorageBug::SkipCrc,
        }));
    }

    /// Whether power cuts expose this bug. File damage exposes the others.
    pub fn shows_in_power_cuts(self) -> bool {
        self == Bug::SkipLogSync
    }
}
