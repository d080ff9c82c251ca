//! Measures how one shard's requests use the device, as input for [`super::pace`].

use crate::limits::{QUICKEST_OPERATIONS, SLOW_OPERATION_MARGIN};
use core::time::Duration;

/// A device operation for which a request waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeviceOperation {
    ColdRead,
    LogSync,
}

/// The load on a device during some interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DeviceLoad {
    /// Bytes of records appended to the log.
    pub logged_bytes: u64,
    /// The number of cold reads and log syncs; 0 if none of them served a request.
    pub operations: u64,
    /// The number of `operations` that took [`SLOW_OPERATION_MARGIN`] longer than the quickest of their kind.
    pub slow: u64,
}

impl DeviceLoad {
    pub(in crate::runs) fn add(&mut self, other: DeviceLoad) {
        self.logged_bytes += other.logged_bytes;
        self.operations += other.operations;
        self.slow += other.slow;
    }
}

/// Accumulates a [`DeviceLoad`]. It judges each operation against the quickest recent one of its kind, so it needs no
/// knowledge of the device.
#[derive(Clone, Debug, Default)]
pub struct DeviceMeter {
    load: DeviceLoad,
    reads: Quickest,
    syncs: Quickest,
}

impl DeviceMeter {
    pub fn note_logged(&mut self, bytes: u64) {
        self.load.logged_bytes += bytes;
    }

    pub fn note_operation(&mut self, operation: DeviceOperation, took: Duration) {
        let quickest = match operation {
            DeviceOperation::ColdRead => self.reads.with(took),
            DeviceOperation::LogSync => self.syncs.with(took),
        };
        self.load.operations += 1;
        self.load.slow += u64::from(quickest + SLOW_OPERATION_MARGIN < took);
    }

    /// Returns the load since the last call.
    pub fn take(&mut self) -> DeviceLoad {
        core::mem::take(&mut self.load)
    }
}

/// The minimum of the current and the previous series of [`QUICKEST_OPERATIONS`] latencies.
#[derive(Clone, Copy, Debug, Default)]
struct Quickest {
    previous: Option<Duration>,
    current: Option<Duration>,
    count: u32,
}

impl Quickest {
    /// Adds a latency, and returns the minimum.
    fn with(&mut self, took: Duration) -> Duration {
        if self.count == QUICKEST_OPERATIONS {
            *self = Quickest { previous: self.current, current: None, count: 0 };
        }
        let current = self.current.map_or(took, |current| current.min(took));
        self.current = Some(current);
        self.count += 1;
        self.previous.map_or(current, |previous| previous.min(current))
    }
}
