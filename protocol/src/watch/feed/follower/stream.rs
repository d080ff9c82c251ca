//! The progress of a change feed at one shard.
//!
//! The next request is sent without waiting for the keys in the previous reply to be read. So a stream has two
//! positions: the one from which it requests changes, and the one up to which all changed keys have been read.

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
    /// The feed's position in this shard's changes, as of the last reply received. The next request continues from
    /// here.
    pub(super) ahead: StreamPlace,
    /// The feed's position in this shard's changes, counting only fully processed replies. Every changed key reported
    /// before this position has been read.
    pub(super) done: StreamPlace,
    /// The replies from this shard that the feed has received but not fully processed, oldest first. They cover the
    /// changes between the positions `done` and `ahead`.
    batches: VecDeque<ReplyBatch>,
    last_batch: u64,
    /// The memory, in bytes, of the notifications whose keys have not been read yet.
    open_bytes: usize,
    /// The request in progress, and when it was sent.
    pub(super) asked: Option<(FollowerRequestId, Instant)>,
    /// True if the feed has caught up with this shard's changes at least once in this epoch. Until then, requests ask
    /// the shard to answer without waiting for new changes.
    pub(super) is_answered: bool,
    /// The time as of which the feed is up to date with this shard: every change that the shard had stored by then has
    /// been read. It is valid only in the current epoch, and only while no ring change is in progress.
    pub(super) caught_up: Option<Instant>,
    pub(super) failures: Option<Failures>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StreamPlace {
    pub(super) position: Bytes,
    pub(super) watermark: Option<Watermark>,
    /// True if the listing of the shard's existing keys is complete at this point of the feed.
    pub(super) is_end: bool,
}

#[derive(Debug)]
struct ReplyBatch {
    number: u64,
    /// The number of notifications in this reply whose keys have not been read yet.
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

    /// Rewinds this shard's stream of changes to the point up to which all changed keys have been read.
    ///
    /// After a ring change `keeps_position` must be false. The stream then discards the shard's opaque resume position,
    /// and resumes from a time (its watermark) instead. The old position may belong to an unfinished store scan, and
    /// continuing that scan would miss the virtual nodes that the shard has gained.
    pub(super) fn rewind(&mut self, keeps_position: bool) {
        let mut stream = FeedStream::new(self.shards, self.done.watermark);
        if keeps_position {
            (stream.ahead, stream.done) = (self.done.clone(), self.done.clone());
        }
        *self = FeedStream { failures: self.failures, ..stream };
    }

    /// True if the feed may send its next request to this shard. `reply_bytes` is the maximum size of a reply. No
    /// request is sent while the notifications with unread keys take that many bytes or more.
    pub(super) fn is_ready(&self, reply_bytes: usize) -> bool {
        self.asked.is_none() && !self.ahead.is_end && self.open_bytes < reply_bytes
    }

    /// Records a reply that the feed has received from this shard, and returns the reply's sequence number.
    ///
    /// `asked_at` is the time at which the request was sent. Once a complete reply is processed, the feed counts as up
    /// to date with the shard as of that time (`caught_up`). Pass `None` if the reply must not have that effect.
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
        // Replace the last batch if all its keys have been read, so that there are never more batches than unread
        // notifications.
        let replaced =
            self.batches.back().is_some_and(|batch| batch.open == 0).then(|| self.batches.pop_back()).flatten();
        let caught_up = asked_at.filter(|_| is_complete).or(replaced.and_then(|batch| batch.caught_up));
        (self.last_batch, self.failures) = (self.last_batch + 1, None);
        self.batches.push_back(ReplyBatch { number: self.last_batch, open: 0, place: self.ahead.clone(), caught_up });
        self.last_batch
    }

    /// Records that the latest reply contains one more notification whose key must be read. `cost` is its memory in
    /// bytes.
    pub(super) fn open(&mut self, cost: usize) {
        self.batches.back_mut().into_iter().for_each(|batch| batch.open += 1);
        self.open_bytes += cost;
    }

    /// Records that the key of one change notification has been read. `number` is the sequence number of the reply that
    /// contained the notification, and `cost` is the notification's memory in bytes.
    pub(super) fn close(&mut self, number: u64, cost: usize) {
        let Ok(index) = self.batches.binary_search_by_key(&number, |batch| batch.number) else { return };
        self.batches[index].open -= 1;
        self.open_bytes -= cost;
        if self.batches[index].open == 0 && index + 1 < self.batches.len() && 0 < index {
            self.batches.remove(index);
        }
    }

    /// Advances `done` past the oldest replies whose changed keys have all been read, and removes these replies. Stops
    /// at the first reply with an unread key. Returns true if any reply was removed.
    pub(super) fn advance(&mut self) -> bool {
        let count = self.batches.iter().take_while(|batch| batch.open == 0).count();
        for batch in self.batches.drain(..count) {
            (self.done, self.caught_up) = (batch.place, self.caught_up.max(batch.caught_up));
        }
        0 < count
    }
}
