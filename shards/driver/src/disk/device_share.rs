//! Connects a shard with the rate limiter of its device: reports the load of requests, and charges repair.

use core::time::Duration;

use rondo_protocol::ShardCore;
use rondo_protocol::limits::BUSY_PERCENT;
use rondo_protocol::now::Instant;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_storage::limits::DEVICE_WINDOW;
use rondo_storage::{DeviceLimiter, DeviceLoad, DeviceMeter, DeviceOperation, DeviceWork};

#[derive(Debug, Default)]
pub(crate) struct DeviceShare {
    meter: DeviceMeter,
    /// The bytes of repair that the limiter has not been charged for.
    repair_bytes: u64,
    reported_at: Instant,
    /// The number of client requests up to the last report.
    client_requests: u64,
    has_peer_requests: bool,
    /// True if the shard served a request in the interval of the last report.
    had_requests: bool,
    is_core_busy: bool,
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

    /// Records the latency of a read or a sync.
    #[inline]
    pub(crate) fn note_operation(&mut self, operation: DeviceOperation, took: Duration) {
        self.meter.note_operation(operation, took);
    }

    pub(crate) fn set_load(&mut self, busy_percent: u8) {
        self.is_core_busy = BUSY_PERCENT < busy_percent;
    }

    pub(crate) fn note_logged(&mut self, bytes: u64) {
        self.meter.note_logged(bytes);
    }

    #[inline]
    pub(crate) fn note_repair(&mut self, bytes: u64) {
        self.repair_bytes += bytes;
    }

    /// True if [`DeviceShare::share`] has something to charge or to report.
    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        0 < self.repair_bytes || DEVICE_WINDOW <= now - self.reported_at
    }

    /// Reports the load to `limiter` if that is due. Then charges the recent work of repair, and pauses the repair of
    /// `core` as the limiter demands.
    pub(crate) fn share(
        &mut self,
        now: Instant,
        core: &mut ShardCore,
        limiter: &mut DeviceLimiter,
        device_now: Duration,
    ) {
        if DEVICE_WINDOW <= now - self.reported_at {
            self.reported_at = now;
            let stats = core.stats();
            limiter.report(self.take_load(stats.gets + stats.replies_done), device_now);
            if self.is_core_busy {
                limiter.report_busy_core(device_now);
            }
            self.spare_rate = limiter.spare_rate(device_now);
        }
        let bytes = core::mem::take(&mut self.repair_bytes);
        if 0 < bytes {
            core.pause_repair(limiter.charge(DeviceWork::Spare, bytes, device_now), now);
        }
    }

    fn take_load(&mut self, requests: u64) -> DeviceLoad {
        let has_client_requests = core::mem::replace(&mut self.client_requests, requests) != requests;
        self.had_requests = core::mem::take(&mut self.has_peer_requests) || has_client_requests;
        let load = self.meter.take();
        // Without requests the reads and syncs are those of repair, which would otherwise throttle itself.
        if self.had_requests { load } else { DeviceLoad { operations: 0, slow: 0, ..load } }
    }

    pub(crate) fn had_requests(&self) -> bool {
        self.had_requests
    }

    pub(crate) fn spare_rate(&self) -> Option<u64> {
        self.spare_rate
    }
}
