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
    /// The position of the shard's last reply for the same filter; empty for none.
    pub position: Bytes,
    pub filter: Filter,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangesFilter {
    /// 1 to [`crate::limits::WATCH_KEYS_MAX`] keys of one keyspace.
    Keys(Vec<ObjectKey>),
    Feed(Box<FeedFilter>),
}

/// A [`ChangesQuery`] on its way from the connection to the core of the same shard.
#[derive(Clone, Debug)]
pub struct ChangesRequest<Filter = ChangesFilter> {
    /// Identifies the requester; returned with [`crate::Effect::Changes`].
    pub origin: Origin,
    pub principal: Principal,
    pub query: ChangesQuery<Filter>,
}

/// The keys that a shard may have changed since the position of a [`ChangesQuery`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesReply {
    pub epoch: u64,
    /// True if the replicas of one of the requested keys differ between the current ring and the next one. For a
    /// feed: if there is a next ring.
    pub is_moving: bool,
    /// The opaque position for the next request.
    pub position: Bytes,
    pub notifications: Vec<Notification>,
    /// Set in the replies to a feed.
    pub feed: Option<FeedProgress>,
}

/// A replica's copy of a key. It may not be durable, and other replicas may lack it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The key without its keyspace.
    pub key: Bytes,
    /// Comparable with [`StateIdentity::digest`].
    pub digest: u64,
}

/// A shard's answer to a [`ChangesRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangesOutcome {
    Reply(Box<ChangesReply>),
    Refused(Refusal),
    /// The shard has its maximum of watches. A retry helps when others have ended.
    TooManyWatches,
}

/// The fields that a watch get returns in addition to those of a get.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StateIdentity {
    /// The digest of the stored state; 0 if nothing is stored.
    pub digest: u64,
    /// The digest of the live values and their versions; 0 if there are none.
    pub live_digest: u64,
    /// The latest expiry time among the values that the node has left out as expired; 0 if there are none.
    pub expired_until: Hlc,
    /// The time until the first live value expires, by the node's clock; zero if none expires.
    pub expires_in: Duration,
}

/// The reply to a watch get, as a client decodes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedAnswer {
    pub identity: StateIdentity,
    /// [`DataAnswer::Found`] or [`DataAnswer::NotFound`].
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
    /// The memory that a feed's follower needs for a notification of `key`, in bytes.
    pub fn cost(key: &[u8]) -> usize {
        FEED_NOTIFICATION_BYTES + key.len()
    }
}
