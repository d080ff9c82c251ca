//! The requests and replies of a watch. `wire` encodes them.

use core::time::Duration;

use bytes::Bytes;

use super::feed::{FeedFilter, FeedProgress};
use crate::access::Principal;
use crate::causality::Hlc;
use crate::limits::FEED_NOTIFICATION_BYTES;
use crate::ring::ObjectKey;
use crate::ticket::Origin;
use crate::wire::DataAnswer;
use crate::wire::reply::Refusal;

/// A request for notifications from one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesQuery<Filter = ChangesFilter> {
    /// The epoch of the topology by which the client has chosen the shard.
    pub epoch: u64,
    /// How long the shard waits for a change before it sends an empty reply.
    pub wait: Duration,
    /// The opaque token that tells the shard where to resume, taken from its last reply for the same filter. Empty if
    /// there was no such reply.
    pub position: Bytes,
    pub filter: Filter,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangesFilter {
    /// Watches individual keys: 1 to [`crate::limits::WATCH_KEYS_MAX`] keys of one keyspace.
    Keys(Vec<ObjectKey>),
    Feed(Box<FeedFilter>),
}

/// A [`ChangesQuery`] together with its requester. The shard that holds the client's connection passes it to its own
/// protocol state machine.
#[derive(Clone, Debug)]
pub struct ChangesRequest<Filter = ChangesFilter> {
    /// Identifies the requester; returned with [`crate::Effect::Changes`].
    pub origin: Origin,
    pub principal: Principal,
    pub query: ChangesQuery<Filter>,
}

/// The reply to a [`ChangesQuery`]: the keys that may have changed on the shard since the reply from which the query
/// resumes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesReply {
    pub epoch: u64,
    /// True if a ring change is moving one of the requested keys to other replicas. For a feed, true if any ring change
    /// is in progress.
    pub is_moving: bool,
    /// An opaque token to send with the next request, so that the shard resumes after this reply.
    pub position: Bytes,
    pub notifications: Vec<Notification>,
    /// The feed's status and watermark. `None` unless the request came from a feed.
    pub feed: Option<FeedProgress>,
}

/// A notice that a replica's copy of a key may have changed. That copy may not be durable yet, and other replicas may
/// lack it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The key without its keyspace.
    pub key: Bytes,
    /// The digest of the replica's copy. It can be compared with [`StateIdentity::digest`].
    pub digest: u64,
}

/// A shard's answer to a [`ChangesRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangesOutcome {
    Reply(Box<ChangesReply>),
    Refused(Refusal),
    /// The shard has reached its limit of watches. A retry can succeed once other watches have ended.
    TooManyWatches,
}

/// The extra fields that a `WATCH_GET` returns compared with a normal get. They identify the key's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StateIdentity {
    /// The digest of the stored state; 0 if nothing is stored.
    pub digest: u64,
    /// The digest of the live values and their versions; 0 if there are none.
    pub live_digest: u64,
    /// The latest expiry time among the values that the node omitted from its answer because they had expired. 0 means
    /// that it omitted none.
    pub expired_until: Hlc,
    /// The time until the first live value expires, by the node's clock; zero if none expires.
    pub expires_in: Duration,
}

/// The reply to a `WATCH_GET` request, as decoded by a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedAnswer {
    pub identity: StateIdentity,
    /// The result of the read: either [`DataAnswer::Found`] or [`DataAnswer::NotFound`].
    pub answer: DataAnswer,
}

impl<Filter> ChangesRequest<Filter> {
    pub(super) fn take_filter(self) -> (ChangesRequest<()>, Filter) {
        let ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter } } = self;
        (ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter: () } }, filter)
    }

    pub(super) fn with_filter<Other>(self, filter: Other) -> ChangesRequest<Other> {
        let ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, .. } } = self;
        ChangesRequest { origin, principal, query: ChangesQuery { epoch, wait, position, filter } }
    }
}

impl Notification {
    /// The memory, in bytes, that a change feed's client needs for a notification of `key`.
    pub fn cost(key: &[u8]) -> usize {
        FEED_NOTIFICATION_BYTES + key.len()
    }
}
