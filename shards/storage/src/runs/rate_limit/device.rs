//! Gives the threads of a process one [`DeviceLimiter`] for each device, and a clock for it.

use super::pace::{DeviceLimiter, DeviceWork};
use crate::limits::{INDEX_ENTRY_BYTES, PIECE_BYTES};
use crate::panics::lock;
use core::cell::Cell;
use core::time::Duration;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// A handle on the rate limiter of one device.
#[derive(Clone, Debug)]
pub struct SharedDevice {
    origin: Instant,
    limiter: Arc<Mutex<DeviceLimiter>>,
}

impl SharedDevice {
    /// The device that stores `path`. Each file system counts as a device. Blocks.
    pub fn of(path: &Path) -> SharedDevice {
        static DEVICES: Mutex<BTreeMap<Option<u64>, SharedDevice>> = Mutex::new(BTreeMap::new());
        // Work on a path that cannot be examined fails with an error of its own, so its limiter does not matter.
        let number = path.metadata().ok().map(|about| about.dev());
        let new = || SharedDevice { origin: Instant::now(), limiter: Arc::default() };
        lock(&DEVICES).entry(number).or_insert_with(new).clone()
    }

    /// Calls `call` with the limiter and its current time, unless another thread is using it. An executor must not wait
    /// for that thread, which may have a low priority.
    pub fn try_with(&self, call: impl FnOnce(&mut DeviceLimiter, Duration)) {
        if let Ok(mut limiter) = self.limiter.try_lock() {
            call(&mut limiter, self.origin.elapsed());
        }
    }

    /// See [`DeviceLimiter::charge`].
    pub(in crate::runs) fn charge(&self, work: DeviceWork, bytes: u64) -> Duration {
        lock(&self.limiter).charge(work, bytes, self.origin.elapsed())
    }

    /// See [`DeviceLimiter::piece_bytes`].
    pub(in crate::runs) fn piece_bytes(&self, work: DeviceWork) -> usize {
        lock(&self.limiter).piece_bytes(work, self.origin.elapsed())
    }
}

/// Adds up the bytes of a worker, so that it takes the device's lock once for each piece.
#[derive(Debug, Default)]
pub(in crate::runs) struct Unpaid(Cell<u64>);

impl Unpaid {
    /// Adds `bytes`. Returns the sum and resets it if it has reached a piece.
    pub(in crate::runs) fn add(&self, bytes: u64) -> Option<u64> {
        self.0.set(self.0.get() + bytes);
        (PIECE_BYTES as u64 <= self.0.get()).then(|| self.0.take())
    }
}

/// Limits one thread of a backup or a scrub to its share of the spare rate.
#[derive(Debug)]
pub(crate) struct SpareThrottle {
    device: SharedDevice,
    unpaid: Unpaid,
}

impl SpareThrottle {
    pub(crate) fn new(device: SharedDevice) -> SpareThrottle {
        SpareThrottle { device, unpaid: Unpaid::default() }
    }

    /// Charges the reading of `keys` index entries and `bytes` bytes of records, and sleeps if a pause is due.
    pub(crate) fn spend(&self, keys: u64, bytes: u64) {
        if let Some(bytes) = self.unpaid.add(keys * INDEX_ENTRY_BYTES + bytes) {
            std::thread::sleep(self.device.charge(DeviceWork::Spare, bytes));
        }
    }
}
