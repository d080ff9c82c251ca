//! The interface between a follower, of keys or of a feed, and the code that sends its requests.

use core::time::Duration;

use super::{ChangesQuery, ChangesReply, WatchedAnswer};
use crate::limits::{WATCH_RETRY_AFTER, WATCH_RETRY_AFTER_MAX};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::ring::ObjectKey;

/// A follower as its driver sees it.
///
/// The driver sends what [`Following::take_requests`] returns, and reports one reply or failure for each request. It
/// asks for requests again after each report, after a new topology and at [`Following::next_wake`], but only when it has
/// taken all events. That bounds the queue of events.
pub trait Following {
    /// Changes the wait of later `CHANGES` requests.
    fn set_wait(&mut self, wait: Duration);

    /// Returns the requests that are due.
    fn take_requests(&mut self, now: Instant) -> Vec<FollowerRequest>;

    /// When further requests or events become due without a reply. `now` must be the time of the last
    /// [`Following::take_requests`].
    fn next_wake(&self, now: Instant) -> Option<Instant>;

    /// Handles the reply to a [`FollowerQuery::Changes`].
    fn on_changes(&mut self, id: FollowerRequestId, reply: &ChangesReply);

    /// Handles the reply to a [`FollowerQuery::Read`]. Returns true if it is accepted as the key's state.
    fn on_read(&mut self, id: FollowerRequestId, read: WatchedAnswer, now: Instant) -> bool;

    /// Handles a request that was refused or got no reply. The driver should refresh its topology.
    fn on_failure(&mut self, id: FollowerRequestId, failure: FollowerFailure, now: Instant);
}

/// Identifies a request of a follower. Later requests have greater ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct FollowerRequestId(pub u64);

/// A request that the driver must send to exactly this shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FollowerRequest {
    pub id: FollowerRequestId,
    pub to: PeerShard,
    pub query: FollowerQuery,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerQuery {
    /// Answered with [`Following::on_changes`].
    Changes(ChangesQuery),
    /// A watch get. Answered with [`Following::on_read`].
    Read(ObjectKey),
}

/// The kind of a failed request. The follower retries both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowerFailure {
    /// The failure may end by itself, such as a lost connection.
    Transient,
    /// The node rejects the watch, for example because it is too old. A stall is reported without delay.
    Lasting,
}

/// Consecutive failures of a stream, or of the reads of one key at one replica.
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

    /// True if the failures are to be reported.
    pub(super) fn is_down(&self, patience: Duration, now: Instant) -> bool {
        self.is_lasting || self.since + patience <= now
    }
}

pub(super) fn retry_at(failures: Option<Failures>) -> Instant {
    failures.map_or(Instant(0), |failures| failures.retry_at)
}
