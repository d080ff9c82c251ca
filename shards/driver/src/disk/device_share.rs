//! Connects a shard with the rate limiter of its device: reports the load of requests, and charges repair.

use core::time::Duration;

use rondo_protocol::now::{Instant, Now};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_storage::limits::DEVICE_WINDOW;
use rondo_storage::{DeviceLimiter, DeviceLoad, DeviceMeter, DeviceWork};

use crate::shard::Shard;

#[derive(Debug, Default)]
pub(crate) struct DeviceShare {
    pub(crate) meter: DeviceMeter,
    /// The bytes of repair that the limiter has not been charged for.
    pub(crate) repair_bytes: u64,
    reported_at: Instant,
    /// The number of client requests up to the last report.
    client_requests: u64,
    has_peer_requests: bool,
    /// True if the shard served a request in the interval of the last report.
    had_requests: bool,
    spare_rate: Option<u64>,
}

impl DeviceShare {
    /// Notes whether a peer's message is part of a client's request.
    pub(crate) fn note_message(&mut self, message: &PeerMessage) {
        use PeerMessage::{Fetch, Forward, RegAccept, RegPrepare, RegRead, Replicate};
        self.has_peer_requests |= matches!(
            message,
            Fetch { .. } | Replicate { .. } | Forward { .. } | RegRead { .. } | RegPrepare { .. } | RegAccept { .. }
        );
    }
}

impl Shard {
    /// True if the caller should call [`Shard::share_device`]. Ask after each turn. The call may be left to a later turn.
    pub fn wants_device(&mut self, now: Now) -> bool {
        self.device.repair_bytes += self.core.take_repair_bytes();
        0 < self.device.repair_bytes || DEVICE_WINDOW <= now.instant - self.device.reported_at
    }

    /// Charges the recent work of repair to the limiter of the shard's device, and reports the load if that is due.
    /// `device_now` is the time on the clock that all users of the limiter share.
    pub fn share_device(&mut self, now: Now, limiter: &mut DeviceLimiter, device_now: Duration) {
        if DEVICE_WINDOW <= now.instant - self.device.reported_at {
            self.device.reported_at = now.instant;
            limiter.report(self.take_device_load(), device_now);
            self.device.spare_rate = limiter.spare_rate(device_now);
        }
        let bytes = core::mem::take(&mut self.device.repair_bytes);
        if 0 < bytes {
            self.core.pause_repair(limiter.charge(DeviceWork::Spare, bytes, device_now), now.instant);
        }
    }

    fn take_device_load(&mut self) -> DeviceLoad {
        let (stats, device) = (self.core.stats(), &mut self.device);
        let requests = stats.gets + stats.replies_done;
        let has_client_requests = core::mem::replace(&mut device.client_requests, requests) != requests;
        device.had_requests = core::mem::take(&mut device.has_peer_requests) || has_client_requests;
        let load = device.meter.take();
        // Without requests the reads and syncs are those of repair, which would otherwise throttle itself.
        if device.had_requests { load } else { DeviceLoad { operations: 0, slow: 0, ..load } }
    }

    /// Reports the percentage of time that this shard was busy since the last call. Repair yields a busy core only to
    /// requests.
    pub fn set_load(&mut self, busy_percent: u8) {
        self.core.set_load(if self.device.had_requests { busy_percent } else { 0 });
    }

    /// The spare rate of the shard's device in bytes a second; `None` while it has no limit.
    pub fn spare_rate(&self) -> Option<u64> {
        self.device.spare_rate
    }
}
