//! The token bucket of the rate limiters.

use crate::limits::{DEVICE_BURST, DEVICE_PAUSE_MAX};
use core::time::Duration;

/// A token bucket, stored as the time at which all charged work is paid for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket(Duration);

impl Bucket {
    /// The bucket after a charge that takes `seconds` to pay for.
    pub(super) fn after(self, seconds: f64, now: Duration) -> Bucket {
        let seconds = seconds.min((DEVICE_PAUSE_MAX + DEVICE_BURST).as_secs_f64());
        let paid = self.0.max(now.saturating_sub(DEVICE_BURST)) + Duration::from_secs_f64(seconds);
        Bucket(paid.min(now + DEVICE_PAUSE_MAX))
    }

    pub(super) fn pause(self, now: Duration) -> Duration {
        self.0.saturating_sub(now)
    }
}
