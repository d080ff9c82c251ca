//! Divides a feed's memory for notifications among its streams.
//!
//! If the memory suffices, each stream has an equal share, and may ask for its next reply while it reads the last one.
//! In a cluster of many shards such a share holds only a key or two. A shard would then scan a whole page of its store
//! for each of them. So the streams with a backlog take turns at a few replies of [`FEED_REPLY_BYTES_MIN`], called
//! *large*. The other streams ask for their share, and only when they have read all their keys.
//!
//! A failing stream gets no turn and gives up its turn, so that members that are down do not hold up the others.

use std::collections::{BTreeMap, BTreeSet};

use super::reads::Reads;
use super::stream::{FeedStream, StreamId};
use crate::limits::{FEED_REPLY_BYTES_MAX, FEED_REPLY_BYTES_MIN};

/// The reply sizes for one round of requests.
pub(super) struct ReplySizes {
    /// The equal share of each stream, in bytes.
    share: usize,
    /// The streams whose turn for a large reply begins.
    turns: BTreeSet<StreamId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplySize {
    Share(usize),
    Large,
}

impl ReplySizes {
    /// The notifications get half of `memory_bytes`: two shares for each stream, or one share and the large replies.
    pub(super) fn new(memory_bytes: usize, streams: &BTreeMap<StreamId, FeedStream>, reads: &Reads) -> ReplySizes {
        let share = (memory_bytes / 4 / streams.len().max(1)).clamp(1, FEED_REPLY_BYTES_MAX);
        if FEED_REPLY_BYTES_MIN <= share {
            return ReplySizes { share, turns: BTreeSet::new() };
        }
        let working = || streams.iter().filter(|(id, stream)| !is_failing(**id, stream, reads));
        let taken = working().filter(|(_, stream)| stream.has_turn && !stream.is_idle()).count();
        let free = (memory_bytes / 4 / FEED_REPLY_BYTES_MIN).max(1).saturating_sub(taken);
        let waiting = working().filter(|(_, stream)| stream.has_backlog && stream.is_idle());
        let mut waiting: Vec<_> = waiting.map(|(id, stream)| (stream.last_request, *id)).collect();
        waiting.sort_unstable();
        ReplySizes { share, turns: waiting.into_iter().take(free).map(|(_, id)| id).collect() }
    }

    /// Returns the size of the reply that a stream may ask for, or `None` if it must wait.
    pub(super) fn of(&self, id: StreamId, stream: &FeedStream, reads: &Reads) -> Option<ReplySize> {
        let share = ReplySize::Share(self.share);
        if FEED_REPLY_BYTES_MIN <= self.share || is_failing(id, stream, reads) {
            return stream.is_ready(self.share.max(FEED_REPLY_BYTES_MIN)).then_some(share);
        }
        match stream.has_backlog {
            true => self.turns.contains(&id).then_some(ReplySize::Large),
            false => stream.is_ready(1).then_some(share),
        }
    }
}

impl ReplySize {
    pub(super) fn bytes(self) -> usize {
        match self {
            ReplySize::Share(bytes) => bytes,
            ReplySize::Large => FEED_REPLY_BYTES_MIN,
        }
    }
}

pub(super) fn is_failing(id: StreamId, stream: &FeedStream, reads: &Reads) -> bool {
    stream.failures.or(reads.failures_of(id)).is_some()
}
