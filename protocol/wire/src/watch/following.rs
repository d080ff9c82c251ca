//! The interface between a follower and the code that sends its requests.

use core::time::Duration;

use super::{ChangesQuery, ChangesReply, WatchedAnswer};
use crate::limits::{WATCH_RETRY_AFTER, WATCH_RETRY_AFTER_MAX};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::ring::ObjectKey;

/// The interface through which I/O code drives the client-side state machine of a watch or change feed.
///
/// The caller sends the requests that [`Following::take_requests`] returns, and reports one reply or failure for each.
/// It asks for more requests after each such report, after a topology change, and at [`Following::next_wake`]. It must
/// consume all pending events before it asks, which bounds the event queue.
pub trait Following {
    /// Sets how long a shard may hold future `CHANGES` requests open while it waits for a change.
    fn set_wait(&mut self, wait: Duration);

    /// Returns the requests that are due.
    fn take_requests(&mut self, now: Instant) -> Vec<FollowerRequest>;

    /// Returns the next time at which requests or events become due even if no reply arrives. `now` must be the time of
    /// the last [`Following::take_requests`] call.
    fn next_wake(&self, now: Instant) -> Option<Instant>;

    /// Handles the reply to a [`FollowerQuery::Changes`].
    fn on_changes(&mut self, id: FollowerRequestId, reply: &ChangesReply);

    /// Handles the reply to a [`FollowerQuery::Read`]. Returns true if the reply becomes the key's known state, and
    /// false if it is discarded.
    fn on_read(&mut self, id: FollowerRequestId, read: WatchedAnswer, now: Instant) -> bool;

    /// Handles a request that was refused or got no reply. The driver should refresh its topology.
    fn on_failure(&mut self, id: FollowerRequestId, failure: FollowerFailure, now: Instant);
}

/// Identifies a request sent by the client of a watch or feed. Later requests have greater IDs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct FollowerRequestId(pub u64);

/// A request of a watch or feed, with its destination shard. The caller must send it to exactly that shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FollowerRequest {
    pub id: FollowerRequestId,
    pub to: PeerShard,
    pub query: FollowerQuery,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerQuery {
    /// A request for change notifications. Pass its reply to [`Following::on_changes`].
    Changes(ChangesQuery),
    /// A read of a changed key (`WATCH_GET`). Pass its reply to [`Following::on_read`].
    Read(ObjectKey),
}

/// Whether the failure of a watch or feed request is transient or lasting. The client retries in both cases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowerFailure {
    /// A failure that may clear up without intervention, such as a lost connection.
    Transient,
    /// A failure that is likely to persist, such as a refused login or certificate. The client skips the usual
    /// grace period before it reports the watch as stalled.
    Lasting,
}

/// The backoff state after consecutive failed requests. It tracks either the `CHANGES` requests to one shard, or key
/// reads at one replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failures {
    pub(super) count: u32,
    since: Instant,
    retry_at: Instant,
    is_lasting: bool,
}

impl Failures {
    /// Counts another failure, and doubles the backoff.
    pub(super) fn add(earlier: Option<Failures>, failure: FollowerFailure, now: Instant) -> Failures {
        let (count, since) = earlier.map_or((0, now), |earlier| (earlier.count, earlier.since));
        let backoff = WATCH_RETRY_AFTER.saturating_mul(2u32.saturating_pow(count)).min(WATCH_RETRY_AFTER_MAX);
        let is_lasting = failure == FollowerFailure::Lasting;
        Failures { count: count.saturating_add(1), since, retry_at: now + backoff, is_lasting }
    }

    /// True if the replica counts as down. That is immediately the case after a `Lasting` failure, and otherwise once
    /// requests have failed for `patience`. A watch or feed is reported as stalled if too many replicas are down.
    pub(super) fn is_down(&self, patience: Duration, now: Instant) -> bool {
        self.is_lasting || self.since + patience <= now
    }
}

pub(super) fn retry_at(failures: Option<Failures>) -> Instant {
    failures.map_or(Instant(0), |failures| failures.retry_at)
}
