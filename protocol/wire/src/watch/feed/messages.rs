//! The parts of a `CHANGES` request and its reply that only feeds use.

use core::num::NonZeroU16;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::encoding::{fields, kinds, numbered, optional};
use crate::node::NodeId;
use crate::ring::{ObjectKey, Token, TokenRange};

/// The keys that a feed covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedSelection {
    pub keyspace: Bytes,
    pub prefix: Bytes,
    /// The token range of the ring that the feed covers.
    pub tokens: TokenRange,
}

/// The feed-specific part of a `CHANGES` request: which keys a change feed wants from one shard, and from which point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedFilter {
    pub selection: FeedSelection,
    /// The node that the client intends to reach. `shard` and `shards` give the intended shard and the node's shard
    /// count. Any other shard refuses the request, because its answer would make the client miss keys.
    pub node: NodeId,
    pub shard: u16,
    pub shards: NonZeroU16,
    /// The size limit of the reply in bytes, as measured by [`crate::watch::Notification::cost`]. The shard stops
    /// adding notifications once the limit is reached, so the last one may exceed it.
    pub bytes_max: u32,
    pub start: FeedStart,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeedStart {
    /// Starts a new feed at the current time. The shard returns no keys. It returns only the resume token and the time
    /// from which the feed continues.
    Now,
    /// Asks for a listing of all keys that have a value, without their digests.
    Listing,
    /// Asks for the keys written since the shard's previous reply, which the request's resume token identifies. If the
    /// token has become invalid, the shard instead returns the keys written after the time in `watermark`.
    After(FeedResume),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedResume {
    pub watermark: Watermark,
    /// The time up to which the feed has received the changes of all members. The shard uses it to detect that the feed
    /// may have missed purged deletes. See invariant 4 of [`super`].
    pub floor: Hlc,
}

/// A change feed's progress on one shard: the shard has reported every change that it stored up to `time`. `epoch` is
/// the topology version at which it did so.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermark {
    pub epoch: u64,
    pub time: Hlc,
}

/// The additional fields of a `CHANGES` reply when the request comes from a feed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedProgress {
    pub status: FeedStatus,
    /// The time up to which the shard has reported all its changes to the feed. 0 means that the time from the previous
    /// reply still applies.
    pub watermark: Hlc,
}

numbered! {
    /// The status of a reply to a change feed: whether it is complete, or why the feed cannot continue.
    FeedStatus: u8 {
        /// More notifications are available immediately.
        Partial = 1,
        /// The feed has caught up: it has all changes that the shard had stored when the request arrived. For a listing
        /// of existing keys, this status marks the last page.
        Complete = 2,
        /// The feed must list the keys again: tombstones may have been purged since its cursor, or a restore has undone
        /// changes that it has received.
        Expired = 3,
        /// The feed cannot continue, because its keyspace has been dropped and created again since the feed's resume
        /// point.
        Recreated = 4,
    }
}

fields!(FeedSelection: keyspace, prefix, tokens);
fields!(FeedFilter: selection, node, shard, shards, bytes_max, start);
kinds!(FeedStart: Now = 1, Listing = 2, After(resume) = 3);
fields!(FeedResume: watermark, floor);
fields!(Watermark: epoch, time);
fields!(FeedProgress: status, watermark);
optional!(FeedProgress, Watermark);

impl FeedSelection {
    /// Divides the ring into `count` equal token ranges, and returns the one at `index`. Returns `None` unless `index <
    /// count`.
    pub fn slice(index: u16, count: u16) -> Option<TokenRange> {
        let size = (u128::MAX / u128::from(count.max(1))).saturating_add(1);
        let first = size.checked_mul(index.into()).filter(|_| index < count)?;
        let last = if index + 1 == count { u128::MAX } else { first + (size - 1) };
        Some(TokenRange { first: Token(first), last: Token(last) })
    }

    #[inline]
    pub fn contains(&self, key: &ObjectKey) -> bool {
        self.tokens.contains(key.token()) && key.keyspace() == self.keyspace && key.key().starts_with(&self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slices_cover_the_ring_without_overlap() {
        for count in [1, 2, 3, 7, 1000, u16::MAX] {
            let slices: Vec<TokenRange> = (0..count).filter_map(|index| FeedSelection::slice(index, count)).collect();
            assert_eq!((slices.len(), slices[0].first), (count.into(), Token(0)));
            assert!(slices.windows(2).all(|pair| pair[0].last.0 + 1 == pair[1].first.0), "{count}");
            assert_eq!(slices[slices.len() - 1].last, Token(u128::MAX));
            assert_eq!(FeedSelection::slice(count, count), None);
        }
        assert_eq!(FeedSelection::slice(0, 0), None);
    }
}
