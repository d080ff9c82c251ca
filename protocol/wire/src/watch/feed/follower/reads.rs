//! Fetches the current state of the keys that shards have reported to a change feed. Each key is read at the replica
//! that reported it.
//!
//! A key normally has one read in progress at a time. If that read is slow, a second read may start at another replica.
//! The first result to arrive is accepted, and the other is discarded. So each accepted read starts after the previous
//! one has ended, and cannot return an older state.

use std::collections::{BTreeMap, VecDeque};

use super::stream::StreamId;
use crate::limits::{FEED_READS_PER_SHARD_MAX, FEED_STATE_BYTES, VALUE_BYTES_MAX, WATCH_READ_SLOW_AFTER};
use crate::message::DataAnswer;
use crate::now::Instant;
use crate::ring::{ObjectKey, Token};
use crate::watch::following::{Failures, retry_at};
use crate::watch::{FollowerFailure, FollowerQuery, FollowerRequest, FollowerRequestId, WatchedAnswer};

#[derive(Debug)]
pub(super) struct Reads {
    /// The change notifications that are still waiting for their key to be read, by key. Each shard's stream of replies
    /// contributes at most two notifications per key.
    notices: BTreeMap<ObjectKey, Vec<Notice>>,
    queues: BTreeMap<StreamId, ReadQueue>,
    /// The reads that await a reply, including those whose result will be discarded.
    in_progress: BTreeMap<FollowerRequestId, KeyRead>,
    /// Reads with an ID up to this one count as slow. While a slow read is in progress, a second read of its key may
    /// start at another replica.
    slow_upto: FollowerRequestId,
    /// A cache of the last known state of recently read keys. Each entry holds two digests: one of the whole stored
    /// object, and one of only its live values.
    states: BTreeMap<Token, (u64, u64)>,
    /// The keys of the `states` cache, oldest first, which is the order of eviction.
    order: VecDeque<Token>,
    /// The memory budget in bytes. Half is for the `states` cache, and half for the values that the reads in progress
    /// will return.
    memory_bytes: usize,
    /// The size in bytes of the largest recent read result.
    value_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Notice {
    stream: StreamId,
    batch: u64,
    /// The digest that the replica reported for the key. `None` if the key comes from the initial listing of existing
    /// keys. Any known state of the key then makes a read unnecessary.
    digest: Option<u64>,
    stage: NoticeStage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NoticeStage {
    /// The changed key is waiting in the read queue of the shard that reported it.
    Queued,
    /// The changed key cannot be read yet, because another read of it is in progress.
    Parked,
    Reading(FollowerRequestId),
}

#[derive(Debug, Default)]
struct ReadQueue {
    fresh: VecDeque<ObjectKey>,
    /// The keys whose read has failed and must be retried. The backoff delays only these keys.
    retries: VecDeque<ObjectKey>,
    reads: usize,
    failures: Option<Failures>,
}

#[derive(Debug)]
struct KeyRead {
    key: ObjectKey,
    stream: StreamId,
    asked_at: Instant,
}

/// A completed read whose result is accepted as the key's new state.
#[derive(Debug)]
pub(super) struct AcceptedKey {
    pub(super) key: ObjectKey,
    pub(super) is_event: bool,
    /// The change notifications that this read resolves. Each is identified by the reply in which it arrived, as a pair
    /// of the shard's stream and the reply's sequence number.
    pub(super) covered: Vec<(StreamId, u64)>,
}

impl Reads {
    pub(super) fn new(memory_bytes: usize) -> Reads {
        let (notices, queues, in_progress, slow_upto, states, order) = Default::default();
        Reads { notices, queues, in_progress, slow_upto, states, order, memory_bytes, value_bytes: VALUE_BYTES_MAX }
    }

    /// Records a notification that `key` has changed, and queues a read of the key. Returns false if no new read is
    /// needed, because the reported state is already known or a read is already queued.
    pub(super) fn add(&mut self, stream: StreamId, batch: u64, key: ObjectKey, digest: Option<u64>) -> bool {
        let state = self.states.get(&key.token());
        if state.is_some_and(|(known, _)| digest.is_none_or(|digest| digest == *known)) {
            return false;
        }
        let notices = self.notices.entry(key.clone()).or_default();
        let is_unread =
            |notice: &&mut Notice| notice.stream == stream && !matches!(notice.stage, NoticeStage::Reading(_));
        // This stream has already reported the key, and the read has not started, so one read serves both
        // notifications. Replies are completed in order, so the feed cannot advance past either reply until the key is
        // read.
        if let Some(earlier) = notices.iter_mut().find(is_unread) {
            earlier.digest = digest;
            return false;
        }
        notices.push(Notice { stream, batch, digest, stage: NoticeStage::Queued });
        self.queues.entry(stream).or_default().fresh.push_back(key);
        true
    }

    /// Starts the key reads that are due, and returns their requests. Request IDs are allocated by incrementing
    /// `last_id`.
    pub(super) fn take_due(&mut self, last_id: &mut FollowerRequestId, now: Instant) -> Vec<FollowerRequest> {
        while let Some((id, read)) = self.first_quick().filter(|(_, read)| read.asked_at + WATCH_READ_SLOW_AFTER <= now)
        {
            let key = read.key.clone();
            self.slow_upto = id;
            self.requeue(&key, |stage| stage == NoticeStage::Parked);
        }
        let in_memory = self.memory_bytes / 2 / self.queues.len().max(1) / self.value_bytes.max(1);
        let (reads_max, mut requests) = (in_memory.clamp(1, FEED_READS_PER_SHARD_MAX), Vec::new());
        for (stream, queue) in &mut self.queues {
            let may_retry = retry_at(queue.failures) <= now;
            while queue.reads < reads_max
                && let Some(key) = queue.fresh.pop_front().or_else(|| may_retry.then(|| queue.retries.pop_front())?)
            {
                let Some(notices) = self.notices.get_mut(&key) else { continue };
                let blocks = |notice: &Notice| matches!(notice.stage, NoticeStage::Reading(id) if self.slow_upto < id || notice.stream == *stream);
                let is_blocked = notices.iter().any(blocks);
                let is_own = |notice: &&mut Notice| notice.stream == *stream && notice.stage == NoticeStage::Queued;
                let Some(notice) = notices.iter_mut().find(is_own) else { continue };
                if is_blocked {
                    notice.stage = NoticeStage::Parked;
                    continue;
                }
                (last_id.0, queue.reads) = (last_id.0 + 1, queue.reads + 1);
                notice.stage = NoticeStage::Reading(*last_id);
                self.in_progress.insert(*last_id, KeyRead { key: key.clone(), stream: *stream, asked_at: now });
                requests.push(FollowerRequest { id: *last_id, to: stream.to, query: FollowerQuery::Read(key) });
            }
            if queue.reads == 0 && queue.retries.is_empty() {
                queue.failures = None;
            }
        }
        requests
    }

    /// Returns the times at which [`Reads::take_due`] should be called again, because a retry becomes due or a read
    /// becomes slow.
    pub(super) fn wake_times(&self) -> impl Iterator<Item = Instant> {
        let retries = self.queues.values().filter(|queue| !queue.retries.is_empty());
        let slow = self.first_quick().map(|(_, read)| read.asked_at + WATCH_READ_SLOW_AFTER);
        retries.map(|queue| retry_at(queue.failures)).chain(slow)
    }

    /// Handles the result of the read `id`. Returns `None` if the result is discarded, because the read was cancelled
    /// or superseded.
    pub(super) fn end(&mut self, id: FollowerRequestId, read: &WatchedAnswer) -> Option<AcceptedKey> {
        let KeyRead { key, stream, .. } = self.remove_read(id)?;
        let bytes = match &read.answer {
            DataAnswer::Found { values, .. } => values.iter().map(|value| value.len()).sum(),
            _ => 0,
        };
        self.value_bytes = bytes.max(self.value_bytes - self.value_bytes / 8);
        self.queues.get_mut(&stream).into_iter().for_each(|queue| queue.failures = None);
        let is_own = |notice: &Notice| notice.stage == NoticeStage::Reading(id);
        let notices = self.notices.get_mut(&key).filter(|notices| notices.iter().any(is_own))?;
        let state = (read.identity.digest, read.identity.live_digest);
        let is_covered = |notice: &mut Notice| is_own(notice) || notice.digest.is_none_or(|digest| digest == state.0);
        let covered = notices.extract_if(.., is_covered).map(|notice| (notice.stream, notice.batch)).collect();
        if notices.is_empty() {
            self.notices.remove(&key);
        } else {
            self.requeue(&key, |stage| stage != NoticeStage::Queued);
        }
        let is_event = self.remember(key.token(), state).is_none_or(|(_, live_digest)| live_digest != state.1);
        Some(AcceptedKey { key, is_event, covered })
    }

    pub(super) fn fail(&mut self, id: FollowerRequestId, failure: FollowerFailure, now: Instant) {
        let Some(KeyRead { key, stream, .. }) = self.remove_read(id) else { return };
        let mut notices = self.notices.get_mut(&key).into_iter().flatten();
        let Some(notice) = notices.find(|notice| notice.stage == NoticeStage::Reading(id)) else { return };
        notice.stage = NoticeStage::Queued;
        let queue = self.queues.entry(stream).or_default();
        // Reads that fail within the same backoff period count as one failure.
        if retry_at(queue.failures) <= now {
            queue.failures = Some(Failures::add(queue.failures, failure, now));
        }
        queue.retries.push_back(key.clone());
        self.requeue(&key, |stage| stage == NoticeStage::Parked);
    }

    pub(super) fn failures_of(&self, stream: StreamId) -> Option<Failures> {
        self.queues.get(&stream)?.failures
    }

    /// Drops all pending notifications. The results of the reads in progress will be discarded.
    pub(super) fn cancel(&mut self) {
        self.notices.clear();
        self.queues.retain(|_, queue| 0 < queue.reads);
        self.queues.values_mut().for_each(|queue| *queue = ReadQueue { reads: queue.reads, ..ReadQueue::default() });
    }

    /// Drops the pending reads for keys that came from the initial listing. Reads for keys that were reported as
    /// changed are kept.
    pub(super) fn cancel_listings(&mut self) {
        self.queues.retain(|stream, _| !stream.is_listing);
        self.notices.retain(|_, notices| {
            notices.retain(|notice| !notice.stream.is_listing);
            !notices.is_empty()
        });
        let keys: Vec<ObjectKey> = self.notices.keys().cloned().collect();
        keys.iter().for_each(|key| self.requeue(key, |stage| stage == NoticeStage::Parked));
    }

    /// Forgets the cached key states, so that the next read of each key produces an event.
    pub(super) fn forget_states(&mut self) {
        (self.states, self.order) = Default::default();
    }

    /// Returns the oldest key read in progress that has not been marked as slow.
    fn first_quick(&self) -> Option<(FollowerRequestId, &KeyRead)> {
        self.in_progress.range(FollowerRequestId(self.slow_upto.0 + 1)..).next().map(|(id, read)| (*id, read))
    }

    fn remove_read(&mut self, id: FollowerRequestId) -> Option<KeyRead> {
        let read = self.in_progress.remove(&id)?;
        self.queues.get_mut(&read.stream).into_iter().for_each(|queue| queue.reads = queue.reads.saturating_sub(1));
        Some(read)
    }

    /// Queues `key` to be read again, once for each of its change notifications whose stage satisfies `is_due`.
    fn requeue(&mut self, key: &ObjectKey, is_due: impl Fn(NoticeStage) -> bool) {
        for notice in self.notices.get_mut(key).into_iter().flatten().filter(|notice| is_due(notice.stage)) {
            notice.stage = NoticeStage::Queued;
            self.queues.entry(notice.stream).or_default().fresh.push_back(key.clone());
        }
    }

    /// Caches the state of a key, and returns the key's previous state if that is still cached.
    fn remember(&mut self, token: Token, state: (u64, u64)) -> Option<(u64, u64)> {
        let previous = self.states.insert(token, state);
        if previous.is_none() {
            self.order.push_back(token);
        }
        if self.memory_bytes / 2 / FEED_STATE_BYTES < self.order.len() {
            self.order.pop_front().and_then(|oldest| self.states.remove(&oldest));
        }
        previous
    }
}
