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
    /// The slice of the ring.
    pub tokens: TokenRange,
}

/// A request of a feed to one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedFilter {
    pub selection: FeedSelection,
    /// The node and the shard that the client means, and the node's number of shards. Any other shard refuses, because
    /// the client would miss keys.
    pub node: NodeId,
    pub shard: u16,
    pub shards: NonZeroU16,
    /// The reply ends with the notification that reaches this size, by [`crate::watch::Notification::cost`].
    pub bytes_max: u32,
    pub start: FeedStart,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeedStart {
    /// Asks only for a position and a watermark.
    Now,
    /// Asks for the keys that have a value, without digests.
    Listing,
    /// Asks for the keys that were stored after the position; if that is invalid, after the watermark.
    After(FeedResume),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedResume {
    pub watermark: Watermark,
    /// The time of the floor: invariant 4 of [`super`].
    pub floor: Hlc,
}

/// A time up to which a shard has notified all that it has stored, and the epoch in which it did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermark {
    pub epoch: u64,
    pub time: Hlc,
}

/// The fields that a reply to a feed adds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedProgress {
    pub status: FeedStatus,
    /// The time of the next watermark; 0 if the previous one stays.
    pub watermark: Hlc,
}

numbered! {
    /// How far a reply to a feed reaches.
    FeedStatus: u8 {
        /// More notifications follow at once.
        Partial = 1,
        /// The reply covers all that the shard had stored when the request came, or it ends the listing.
        Complete = 2,
        /// The floor is too old: deletes may be missing.
        Expired = 3,
        /// The keyspace was dropped and created again since the watermark.
        Recreated = 4,
    }
}

fields!(FeedSelection: keyspace, prefix, tokens);
fields!(FeedFilter: selection, node, shard, shards, bytes_max, start);
kinds!(FeedStart: Now = 1, Listing = 2, After(resume) = 3);
fields!(FeedResume: watermark, floor);
fields!(Watermark: epoch, time);
fields!(FeedProgress: status, watermark);
optional!(FeedProgress);

impl FeedSelection {
    /// The slice of the ring with this `index`, of `count` slices of equal size. `None` unless `index < count`.
    pub fn slice(index: u16, count: u16) -> Option<TokenRange> {
        let size = (u128::MAX / u128::from(count.max(1))).saturating_add(1);
        let first = size.checked_mul(index.into()).filter(|_| index < count)?;
        let last = if index + 1 == count { u128::MAX } else { first + (size - 1) };
        Some(TokenRange { first: Token(first), last: Token(last) })
    }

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
