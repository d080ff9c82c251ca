//! The limits that an operator may set for repair.

use core::num::NonZeroU64;
use core::time::Duration;

use crate::limits::{HINT_BYTES_SHARD_MAX, NODE_FILL_BYTES_A_SECOND, SLICE_OBJECTS, SWEEP_INTERVAL};

/// Limits for the resources that repair uses on a shard. An operator may set them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairLimits {
    /// The ceiling for repair, in bytes read and merged per second. The default is none.
    pub repair_bytes_a_second: NonZeroU64,
    /// The rate limit for bulk fills, in bytes of records sent and received per second.
    pub fill_bytes_a_second: NonZeroU64,
    /// The limit on the total size of the shard's hints, in bytes.
    pub hint_bytes_max: u64,
    /// The minimum time between two rounds of tombstone expiry ([`crate::topology::sweeps`]) that this node requests.
    pub sweep_interval: Duration,
    /// The most keys in one slice of a comparison. Only tests change it.
    pub slice_objects: u32,
}

impl Default for RepairLimits {
    fn default() -> RepairLimits {
        RepairLimits {
            repair_bytes_a_second: NonZeroU64::MAX,
            fill_bytes_a_second: NODE_FILL_BYTES_A_SECOND,
            hint_bytes_max: HINT_BYTES_SHARD_MAX,
            sweep_interval: SWEEP_INTERVAL,
            slice_objects: SLICE_OBJECTS,
        }
    }
}
