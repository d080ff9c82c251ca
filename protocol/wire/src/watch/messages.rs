//! The requests and replies of a watch. `wire` encodes them.

use core::time::Duration;

use bytes::Bytes;

use super::feed::{FeedFilter, FeedProgress};
use super::identity::StateIdentity;
use crate::limits::FEED_NOTIFICATION_BYTES;
use crate::message::DataAnswer;
use crate::ring::ObjectKey;

/// A `CHANGES` request: a long poll that asks one shard which keys have changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesQuery<Filter = ChangesFilter> {
    /// The topology version that the client used to choose the shard.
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

/// The reply to a [`ChangesQuery`]. It lists the keys that may have changed on the shard since the query's resume
/// position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesReply {
    pub epoch: u64,
    /// True if a ring change is moving one of the watched keys to other replicas. In a reply to a change feed, true if
    /// any ring change is in progress.
    pub is_moving: bool,
    /// An opaque token to send with the next request, so that the shard resumes after this reply.
    pub position: Bytes,
    pub notifications: Vec<Notification>,
    /// The change feed's status, and the time up to which the shard has reported its changes. `None` in a reply to a
    /// watch of individual keys.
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

/// The reply to a `WATCH_GET` request, as decoded by a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedAnswer {
    pub identity: StateIdentity,
    /// The result of the read: either [`DataAnswer::Found`] or [`DataAnswer::NotFound`].
    pub answer: DataAnswer,
}

impl Notification {
    /// Returns the memory, in bytes, that one notification for `key` takes in the client of a change feed.
    #[inline]
    pub fn cost(key: &[u8]) -> usize {
        FEED_NOTIFICATION_BYTES + key.len()
    }
}
