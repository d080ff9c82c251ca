//! The progress of a change feed on one shard.
//!
//! A shard reports changed keys, and the feed then reads each of them. The feed requests more changes without waiting
//! for these reads. So it tracks two positions: how far it has received changes, and how far it has read all the
//! changed keys.

use core::num::NonZeroU16;
use std::collections::VecDeque;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::ring::Token;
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
    /// How far the feed has received this shard's changes. The next request continues from this position.
    pub(super) ahead: StreamPlace,
    /// How far the feed has fully processed this shard's changes. Every key that the shard reported before this
    /// position has been read.
    pub(super) done: StreamPlace,
    /// The shard's replies that are received but not fully processed, oldest first. They cover the changes from
    /// position `done` to position `ahead`.
    batches: VecDeque<ReplyBatch>,
    last_batch: u64,
    /// The memory, in bytes, used by the change notifications that are still waiting for their key to be read.
    open_bytes: usize,
    /// The request in progress, and when it was sent.
    pub(super) asked: Option<(FollowerRequestId, Instant)>,
    pub(super) last_request: FollowerRequestId,
    /// True if the shard had more notifications than its last reply could hold.
    pub(super) has_backlog: bool,
    /// True if the last request asked for one of the large replies for which the streams take turns.
    pub(super) has_turn: bool,
    /// True if the feed has caught up with this shard at least once in the current topology epoch. Until then it uses
    /// no long polling, so that the shard answers immediately.
    pub(super) is_answered: bool,
    /// The feed has read every change that this shard had stored by this time. The value is valid only in the current
    /// topology epoch, and only while no ring change is in progress.
    pub(super) caught_up: Option<Instant>,
    pub(super) failures: Option<Failures>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StreamPlace {
    pub(super) position: Bytes,
    pub(super) watermark: Option<Watermark>,
    /// If the position is within a scan for changes: the epoch of that scan's first reply.
    scan_epoch: Option<u64>,
    /// True if the ring has changed during that scan.
    is_of_former_ring: bool,
    /// True if this position is the end of the initial listing of the shard's keys.
    pub(super) is_end: bool,
    /// In a listing, the token before which the shard has named all its keys.
    pub(super) listed: Token,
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
            last_request: FollowerRequestId::default(),
            has_backlog: false,
            has_turn: false,
            is_answered: false,
            caught_up: None,
            failures: None,
        }
    }

    /// Rewinds the feed on this shard to the last fully processed reply, whose keys have all been read.
    ///
    /// After a ring change the feed discards the shard's position, and resumes from its watermark. A scan for changes is
    /// finished first, because it may take longer than each step of a move. It may have passed virtual nodes that the
    /// shard has gained. Its watermark therefore keeps the epoch in which it began, and the next scan reads those.
    pub(super) fn rewind(&mut self, is_same_ring: bool) {
        let mut stream = FeedStream::new(self.shards, self.done.watermark);
        if is_same_ring || self.done.scan_epoch.is_some() {
            stream.done = self.done.clone();
            stream.done.is_of_former_ring |= !is_same_ring;
            stream.ahead = stream.done.clone();
        }
        *self = FeedStream { failures: self.failures, ..stream };
    }

    /// True if the feed may send its next request to this shard. For backpressure, it sends none while the unprocessed
    /// change notifications take `reply_bytes` or more. That is the maximum size of one reply.
    pub(super) fn is_ready(&self, reply_bytes: usize) -> bool {
        self.asked.is_none() && !self.ahead.is_end && self.open_bytes < reply_bytes
    }

    /// True if the stream has no request in progress, and all its keys are read.
    pub(super) fn is_idle(&self) -> bool {
        self.asked.is_none() && self.open_bytes == 0
    }

    /// True if the shard has replied in the current topology epoch.
    pub(super) fn has_replied(&self) -> bool {
        0 < self.last_batch
    }

    /// Records a reply from this shard, and returns the reply's sequence number.
    ///
    /// `asked_at` is the time at which the request was sent. If the reply has the status `Complete`, `caught_up`
    /// advances to that time once the reply's keys are read. Pass `None` to leave `caught_up` unchanged.
    ///
    /// `listed` is `None` unless the stream is a listing. It is then the token of the reply's last key, or 0.
    pub(super) fn add_reply(
        &mut self,
        reply: &ChangesReply,
        FeedProgress { status, watermark }: FeedProgress,
        listed: Option<Token>,
        asked_at: Option<Instant>,
    ) -> u64 {
        let is_listing = listed.is_some();
        let former_epoch = self.ahead.scan_epoch.filter(|_| self.ahead.is_of_former_ring);
        let is_complete = status == FeedStatus::Complete && former_epoch.is_none();
        let is_within_scan =
            status == FeedStatus::Partial && watermark == Hlc(0) && !is_listing && self.ahead.watermark.is_some();
        let keeps_position = is_within_scan || former_epoch.is_none();
        let epoch = former_epoch.unwrap_or(reply.epoch);
        self.has_backlog = !is_complete && (is_listing || self.ahead.watermark.is_some());
        self.is_answered |= is_complete && self.ahead.watermark.is_some();
        let watermark = (watermark != Hlc(0)).then_some(Watermark { epoch, time: watermark });
        self.ahead = StreamPlace {
            position: if keeps_position { Bytes::copy_from_slice(&reply.position) } else { Bytes::new() },
            scan_epoch: is_within_scan.then(|| self.ahead.scan_epoch.unwrap_or(reply.epoch)),
            is_of_former_ring: is_within_scan && former_epoch.is_some(),
            watermark: watermark.or(self.ahead.watermark),
            is_end: is_listing && is_complete,
            listed: if is_listing && is_complete {
                Token(u128::MAX)
            } else {
                listed.unwrap_or_default().max(self.ahead.listed)
            },
        };
        // Drop the previous reply's entry if all its keys have been read. The length of `batches` is then bounded by
        // the number of keys still to be read.
        let replaced =
            self.batches.back().is_some_and(|batch| batch.open == 0).then(|| self.batches.pop_back()).flatten();
        let caught_up = asked_at.filter(|_| is_complete).or(replaced.and_then(|batch| batch.caught_up));
        (self.last_batch, self.failures) = (self.last_batch + 1, None);
        self.batches.push_back(ReplyBatch { number: self.last_batch, open: 0, place: self.ahead.clone(), caught_up });
        self.last_batch
    }

    /// Counts one more changed key to be read for the latest reply. `cost` is the memory of the key's notification, in
    /// bytes.
    pub(super) fn open(&mut self, cost: usize) {
        self.batches.back_mut().into_iter().for_each(|batch| batch.open += 1);
        self.open_bytes += cost;
    }

    /// Records that a changed key has been read. `number` is the sequence number of the reply that reported the key.
    /// `cost` is the memory of the key's notification, in bytes.
    pub(super) fn close(&mut self, number: u64, cost: usize) {
        let Ok(index) = self.batches.binary_search_by_key(&number, |batch| batch.number) else { return };
        self.batches[index].open -= 1;
        self.open_bytes -= cost;
        if self.batches[index].open == 0 && index + 1 < self.batches.len() && 0 < index {
            self.batches.remove(index);
        }
    }

    /// Removes the fully processed replies from the front of the queue, and advances `done` past them. A reply is fully
    /// processed once every key in it has been read. Returns true if any reply was removed.
    pub(super) fn advance(&mut self) -> bool {
        let count = self.batches.iter().take_while(|batch| batch.open == 0).count();
        for batch in self.batches.drain(..count) {
            (self.done, self.caught_up) = (batch.place, self.caught_up.max(batch.caught_up));
        }
        0 < count
    }
}
