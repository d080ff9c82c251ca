//! The progress of a feed at one shard.
//!
//! The next request does not wait for the reads of the previous reply. So a stream has two places: the one from which
//! it asks, and the one up to which all notifications are read.

use core::num::NonZeroU16;
use std::collections::VecDeque;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::watch::feed::{FeedProgress, FeedStatus, Watermark};
use crate::watch::following::Failures;
use crate::watch::{ChangesReply, FollowerRequestId};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct StreamId {
    pub(super) to: PeerShard,
    pub(super) is_listing: bool,
}

#[derive(Debug)]
pub(super) struct FeedStream {
    /// The number of shards of the node.
    pub(super) shards: NonZeroU16,
    /// The place after the last reply.
    pub(super) ahead: StreamPlace,
    /// The place after the last reply up to which all notifications are read.
    pub(super) done: StreamPlace,
    /// The replies between these two places, oldest first.
    batches: VecDeque<ReplyBatch>,
    last_batch: u64,
    /// The cost of the notifications that are not read yet.
    open_bytes: usize,
    /// The request in progress, and when it was sent.
    pub(super) asked: Option<(FollowerRequestId, Instant)>,
    /// True if the shard has sent all its changes at least once in this epoch.
    pub(super) is_answered: bool,
    /// All that the shard had stored at this time is read. Counts only in this epoch, and while no keys move.
    pub(super) caught_up: Option<Instant>,
    pub(super) failures: Option<Failures>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StreamPlace {
    pub(super) position: Bytes,
    pub(super) watermark: Option<Watermark>,
    /// True at the end of a listing.
    pub(super) is_end: bool,
}

#[derive(Debug)]
struct ReplyBatch {
    number: u64,
    /// The number of notifications that are not read yet.
    open: usize,
    place: StreamPlace,
    caught_up: Option<Instant>,
}

impl FeedStream {
    pub(super) fn new(shards: NonZeroU16, watermark: Option<Watermark>) -> FeedStream {
        let place = StreamPlace { watermark, ..StreamPlace::default() };
        FeedStream {
            shards,
            ahead: place.clone(),
            done: place,
            batches: VecDeque::new(),
            last_batch: 0,
            open_bytes: 0,
            asked: None,
            is_answered: false,
            caught_up: None,
            failures: None,
        }
    }

    /// Returns to the place up to which all is read. In another ring the position is invalid: a scan or a listing that
    /// continued there would miss the virtual nodes that the shard has gained.
    pub(super) fn rewind(&mut self, keeps_position: bool) {
        let mut stream = FeedStream::new(self.shards, self.done.watermark);
        if keeps_position {
            (stream.ahead, stream.done) = (self.done.clone(), self.done.clone());
        }
        *self = FeedStream { failures: self.failures, ..stream };
    }

    /// True if the next request may be sent, whose reply has up to `reply_bytes`.
    pub(super) fn is_ready(&self, reply_bytes: usize) -> bool {
        self.asked.is_none() && !self.ahead.is_end && self.open_bytes < reply_bytes
    }

    /// Adds a reply, and returns the number of its batch. `asked_at` is set if the reply may count for `caught_up`.
    pub(super) fn add_reply(
        &mut self,
        reply: &ChangesReply,
        FeedProgress { status, watermark }: FeedProgress,
        is_listing: bool,
        asked_at: Option<Instant>,
    ) -> u64 {
        let is_complete = status == FeedStatus::Complete;
        self.is_answered |= is_complete && self.ahead.watermark.is_some();
        let watermark = (watermark != Hlc(0)).then_some(Watermark { epoch: reply.epoch, time: watermark });
        self.ahead = StreamPlace {
            position: Bytes::copy_from_slice(&reply.position),
            watermark: watermark.or(self.ahead.watermark),
            is_end: is_listing && is_complete,
        };
        // A batch without open notifications is replaced, so that there are no more batches than notifications.
        let replaced =
            self.batches.back().is_some_and(|batch| batch.open == 0).then(|| self.batches.pop_back()).flatten();
        let caught_up = asked_at.filter(|_| is_complete).or(replaced.and_then(|batch| batch.caught_up));
        (self.last_batch, self.failures) = (self.last_batch + 1, None);
        self.batches.push_back(ReplyBatch { number: self.last_batch, open: 0, place: self.ahead.clone(), caught_up });
        self.last_batch
    }

    /// Counts a notification of the last reply that must be read.
    pub(super) fn open(&mut self, cost: usize) {
        self.batches.back_mut().into_iter().for_each(|batch| batch.open += 1);
        self.open_bytes += cost;
    }

    /// Counts a notification of the batch `number` as read.
    pub(super) fn close(&mut self, number: u64, cost: usize) {
        let Ok(index) = self.batches.binary_search_by_key(&number, |batch| batch.number) else { return };
        self.batches[index].open -= 1;
        self.open_bytes -= cost;
        if self.batches[index].open == 0 && index + 1 < self.batches.len() && 0 < index {
            self.batches.remove(index);
        }
    }

    /// Moves `done` past the batches that are read. Returns true if there were any.
    pub(super) fn advance(&mut self) -> bool {
        let count = self.batches.iter().take_while(|batch| batch.open == 0).count();
        for batch in self.batches.drain(..count) {
            (self.done, self.caught_up) = (batch.place, self.caught_up.max(batch.caught_up));
        }
        0 < count
    }
}
