//! Counts the requests and bytes of a connection or a user.

use core::time::Duration;

/// Counts of requests. Each item of a batch is one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// All requests, including the refused ones.
    pub requests: u64,
    /// Bytes of the keys and values of admitted requests, and of the objects in their replies.
    pub bytes: u64,
    /// Requests that were refused, for any reason.
    pub refused: u64,
    /// Those of `refused` that a quota or a suspension has refused.
    pub over_quota: u64,
    /// Commands of Redis clients that have waited for a quota.
    pub delayed: u64,
}

/// Recent rates a second. The last second has half of the weight.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct UsageRate {
    pub requests: f32,
    pub bytes: f32,
    pub refused: f32,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Meter {
    pub total: Usage,
    pub rate: UsageRate,
    /// The total at the end of the last second.
    marked: Usage,
}

impl Usage {
    #[must_use]
    pub fn and(self, other: Usage) -> Usage {
        Usage {
            requests: self.requests + other.requests,
            bytes: self.bytes + other.bytes,
            refused: self.refused + other.refused,
            over_quota: self.over_quota + other.over_quota,
            delayed: self.delayed + other.delayed,
        }
    }

    pub(in crate::clients) fn since(self, before: Usage) -> Usage {
        Usage {
            requests: self.requests - before.requests,
            bytes: self.bytes - before.bytes,
            refused: self.refused - before.refused,
            over_quota: self.over_quota - before.over_quota,
            delayed: self.delayed - before.delayed,
        }
    }

    /// The requests that a quota has refused or delayed.
    pub fn held_back(self) -> u64 {
        self.over_quota + self.delayed
    }

    /// The requests that no quota has refused.
    pub fn admitted(self) -> u64 {
        self.requests.saturating_sub(self.over_quota)
    }
}

impl Meter {
    /// Updates the rates, and returns the usage in the `time` since the last call.
    pub fn mark(&mut self, time: Duration) -> Usage {
        let usage = self.total.since(core::mem::replace(&mut self.marked, self.total));
        let next = |rate: f32, count: u64| (rate + count as f32 / time.as_secs_f32().max(f32::EPSILON)) / 2.0;
        let UsageRate { requests, bytes, refused } = self.rate;
        self.rate = UsageRate {
            requests: next(requests, usage.requests),
            bytes: next(bytes, usage.bytes),
            refused: next(refused, usage.refused),
        };
        usage
    }
}
