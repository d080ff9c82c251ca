//! Records the slowest requests since the last report, with a breakdown of their wait times.
//!
//! Slow requests come in bursts, exactly when the shard has the least time to log them. So only a few are kept, and the
//! others are counted.

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::Token;

use super::calls::RequestKind;
use super::limits::SLOW_REQUESTS_KEPT;

/// A slow request. The durations `queue`, `disk`, `replicas` and `reply` are consecutive stages of the request, and add
/// up to `took`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlowRequest {
    pub kind: RequestKind,
    /// The token of the request's first key.
    pub token: Token,
    /// Total time from reading the request to encoding the reply. For a batch request, the breakdown in the other
    /// fields describes the item that was answered last.
    pub took: Duration,
    /// Time before the request began to execute. It was waiting for the shard that owns the key, for other writers of
    /// the key, or for the stored object to be loaded.
    pub queue: Duration,
    /// Time spent waiting for this node's disk: the log for a write, the store for a read.
    pub disk: Duration,
    /// Time spent waiting for other replicas after the local disk was done.
    pub replicas: Duration,
    /// Time that the finished answer waited for the shard that owns the client's connection.
    pub reply: Duration,
}

/// The slow requests since the last report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlowRequests {
    pub slowest: Vec<SlowRequest>,
    /// The number of slow requests, including those in `slowest`.
    pub count: u64,
}

impl SlowRequest {
    pub(super) fn new(
        kind: RequestKind,
        token: Token,
        arrived: Instant,
        timings: RequestTimings,
        now: Instant,
    ) -> SlowRequest {
        let RequestTimings { begun, own_copy, answered } = timings;
        SlowRequest {
            kind,
            token,
            took: now - arrived,
            queue: begun - arrived,
            disk: own_copy - begun,
            replicas: answered - own_copy,
            reply: now - answered,
        }
    }
}

impl SlowRequests {
    pub(super) fn note(&mut self, request: SlowRequest) {
        self.count += 1;
        if self.slowest.len() < SLOW_REQUESTS_KEPT {
            self.slowest.push(request);
        } else if let Some(least) = self.slowest.iter_mut().min_by_key(|slow| slow.took)
            && least.took < request.took
        {
            *least = request;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow(millis: u64) -> SlowRequest {
        let at = Instant::from_millis;
        let timings = RequestTimings { begun: at(2), own_copy: at(5), answered: at(6) };
        SlowRequest::new(RequestKind::Put, Token(7), at(1), timings, at(1 + millis))
    }

    #[test]
    fn the_waits_of_a_request_are_all_of_its_time() {
        let SlowRequest { took, queue, disk, replicas, reply, .. } = slow(100);
        assert_eq!([queue, disk, replicas, reply].map(|wait| wait.as_millis()), [1, 3, 1, 95]);
        assert_eq!(queue + disk + replicas + reply, took);
    }

    #[test]
    fn of_a_flood_the_slowest_are_kept_and_the_others_counted() {
        let mut requests = SlowRequests::default();
        (0..1000).map(|number| 100 + number * 7 % 1000).for_each(|millis| requests.note(slow(millis)));
        let mut kept: Vec<_> = requests.slowest.iter().map(|slow| slow.took.as_millis()).collect();
        kept.sort_unstable();
        assert_eq!((requests.count, kept), (1000, vec![1095, 1096, 1097, 1098, 1099]));
    }
}
