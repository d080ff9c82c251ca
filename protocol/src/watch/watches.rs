//! A shard's state for key watches: the open requests, their indexes, and the tail.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::tail::{Tail, TailPosition};
use super::{ChangesReply, ChangesRequest, Notification, state};
use crate::effect::Record;
use crate::event::LoadResult;
use crate::limits::{
    WATCH_BYTES_MAX, WATCH_BYTES_NEW_MAX, WATCH_KEY_OVERHEAD_BYTES, WATCH_LOADS_MAX, WATCH_REQUEST_OVERHEAD_BYTES,
    WATCH_TAIL_KEPT, WATCH_WAIT_MAX,
};
use crate::now::Instant;
use crate::ring::{ObjectKey, Token};
use crate::slab::Slab;
use crate::stats::Stats;
use crate::ticket::{Origin, Ticket};

/// The digest reported for a local copy that cannot be read. It matches no real state, so the watching client tries to
/// read the key.
const DIGEST_UNREADABLE: u64 = u64::MAX;

/// The granularity of long-poll deadlines: each is rounded down to a multiple of the wait time divided by this number.
/// Many watches then time out together, and their empty replies share one network write.
const WAIT_STEPS: u64 = 16;

pub(super) type KeysRequest = ChangesRequest<Vec<ObjectKey>>;

/// The `CHANGES` requests for single keys in progress on one shard.
#[derive(Debug)]
pub(crate) struct Watches {
    requests: Slab<OpenRequest>,
    /// The memory used by `requests` in bytes, as estimated by [`bytes_of`].
    bytes: usize,
    tail: Tail<Token>,
    /// The time until which writes are recorded for watches. `None` means that recording is off.
    active_until: Option<Instant>,
    /// An index of the waiting requests by key: pairs of a key's token and a slot in `requests`.
    waiting: BTreeSet<(Token, u32)>,
    /// The deadlines of the waiting requests, each with the request's slot in `requests`.
    wait_ends: BTreeSet<(Instant, u32)>,
    /// The waiting requests for which a watched key was just written. They are answered when the shard has finished
    /// handling its current event.
    notified: Vec<Ticket>,
    /// The requests that need to load a key from the store, and are waiting because at most
    /// [`WATCH_LOADS_MAX`] loads run concurrently.
    load_queue: VecDeque<Ticket>,
    loads: usize,
    /// See [`Stats::watches_refused`].
    refused: u64,
    /// See [`Stats::watch_listings`].
    listings: u64,
    /// See [`Stats::watch_notifications`].
    notifications: u64,
}

/// The result of [`Watches::open`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Opened {
    /// The request waits for a write or for its deadline.
    Waiting,
    /// The request has keys for [`Watches::begin_load`].
    Listing,
    /// The request is dropped, because the requests in progress have used up their memory.
    TooMany,
}

#[derive(Debug)]
struct OpenRequest {
    /// The client's request, with its keys sorted by token.
    request: KeysRequest,
    is_moving: bool,
    notifications: Vec<Notification>,
    stage: RequestStage,
}

#[derive(Debug)]
enum RequestStage {
    /// The request is loading its keys from the store, in order to report their digests. `left` holds the indexes of
    /// the remaining keys, in reverse order. `position` is the resume position for the reply: the end of the buffer of
    /// recent writes before loading began.
    Listing {
        left: Vec<usize>,
        position: Bytes,
    },
    Waiting {
        until: Instant,
    },
}

impl Watches {
    /// Creates a shard's watch state, with no requests. `salt` must differ between process starts.
    pub(crate) fn new(salt: u64) -> Watches {
        Watches {
            requests: Slab::default(),
            bytes: 0,
            tail: Tail::new(salt),
            active_until: None,
            waiting: BTreeSet::new(),
            wait_ends: BTreeSet::new(),
            notified: Vec::new(),
            load_queue: VecDeque::new(),
            loads: 0,
            refused: 0,
            listings: 0,
            notifications: 0,
        }
    }

    pub(crate) fn limit_tail(&mut self, writes: usize) {
        self.tail.limit(writes);
    }

    /// Adds the counters and gauges of watches to `stats`.
    pub(crate) fn add_stats(&self, stats: &mut Stats) {
        stats.watches = self.requests.len() as u64;
        stats.watch_bytes = self.bytes as u64;
        stats.watches_refused += self.refused;
        stats.watch_listings += self.listings;
        stats.watch_notifications += self.notifications;
    }

    /// Takes an admitted request. `is_moving` is true if a ring change moves any of its keys.
    pub(super) fn open(&mut self, mut request: KeysRequest, is_moving: bool, now: Instant) -> Opened {
        request.query.filter.sort_unstable();
        request.query.filter.dedup();
        request.query.filter.shrink_to_fit();
        let bytes = bytes_of(&request);
        let bytes_max = if request.query.position.is_empty() { WATCH_BYTES_NEW_MAX } else { WATCH_BYTES_MAX };
        if bytes_max < self.bytes + bytes {
            self.refused += 1;
            return Opened::TooMany;
        }
        self.bytes += bytes;
        self.active_until = Some(now + WATCH_TAIL_KEPT);
        let query = &request.query;
        let left = self.written_since(&query.position, &query.filter).unwrap_or_else(|| {
            self.listings += 1;
            (0..query.filter.len()).collect()
        });
        if left.is_empty() {
            self.wait(request, is_moving, now);
            return Opened::Waiting;
        }
        let stage = RequestStage::Listing { left, position: self.tail.end().to_bytes() };
        let ticket = self.requests.insert(OpenRequest { request, is_moving, notifications: Vec::new(), stage });
        self.load_queue.push_back(ticket);
        Opened::Listing
    }

    /// The indexes of those of the sorted `keys` that were written after `position`. `None` if that is invalid.
    fn written_since(&self, position: &[u8], keys: &[ObjectKey]) -> Option<Vec<usize>> {
        let written = self.tail.after(TailPosition::from_bytes(position)?)?;
        let indexes = written.filter_map(|token| keys.binary_search_by_key(token, ObjectKey::token).ok());
        Some(indexes.collect::<BTreeSet<usize>>().into_iter().collect())
    }

    fn wait(&mut self, request: KeysRequest, is_moving: bool, now: Instant) {
        let until = end_of_wait(request.query.wait, now);
        let stage = RequestStage::Waiting { until };
        let ticket = self.requests.insert(OpenRequest { request, is_moving, notifications: Vec::new(), stage });
        let keys = self.requests.get(ticket).into_iter().flat_map(|open| &open.request.query.filter);
        self.waiting.extend(keys.map(|key| (key.token(), ticket.index)));
        self.wait_ends.insert((until, ticket.index));
    }

    /// Returns the next queued request and the key to load for it, unless [`WATCH_LOADS_MAX`] loads are in progress.
    pub(super) fn begin_load(&mut self) -> Option<(Ticket, ObjectKey)> {
        while self.loads < WATCH_LOADS_MAX {
            let request = self.load_queue.pop_front()?;
            if let Some(key) = self.requests.get(request).and_then(OpenRequest::next_key) {
                self.loads += 1;
                return Some((request, key.clone()));
            }
        }
        None
    }

    /// Takes the result of a load. Returns true if `request` has all its keys, and must be answered.
    pub(super) fn end_load(&mut self, request: Ticket, found: &LoadResult) -> bool {
        self.loads -= 1;
        let Some(open) = self.requests.get_mut(request) else { return false };
        open.add_loaded(found);
        let is_complete = open.next_key().is_none();
        if !is_complete {
            self.load_queue.push_back(request);
        }
        is_complete
    }

    /// Records a write for the watches. If there has been no recent watch request, this costs only one branch.
    #[inline]
    pub(crate) fn on_write(&mut self, key: &ObjectKey, record: &Record, now: Instant) {
        if self.active_until.is_some() {
            self.record_write(key, record, now);
        }
    }

    #[inline(never)]
    fn record_write(&mut self, key: &ObjectKey, record: &Record, now: Instant) {
        if self.requests.is_empty() && self.active_until.is_some_and(|until| until <= now) {
            self.active_until = None;
            return self.tail.reset();
        }
        self.tail.push(key.token());
        let mut notification = None;
        for (_, slot) in self.waiting.range((key.token(), 0)..=(key.token(), u32::MAX)) {
            let notification = notification.get_or_insert_with(|| notification_of(key, digest_of(record)));
            let Some(ticket) = self.requests.ticket_at(*slot as usize) else { continue };
            let Some(open) = self.requests.get_mut(ticket) else { continue };
            if open.notifications.is_empty() {
                self.notified.push(ticket);
            }
            open.notifications.retain(|earlier| earlier.key != notification.key);
            open.notifications.push(notification.clone());
        }
    }

    /// Returns the time at which [`super::serve::end_waits`] must be called next. A stopping shard ends all waits
    /// immediately.
    pub(crate) fn next_deadline(&self, is_stopping: bool) -> Option<Instant> {
        self.wait_ends.first().map(|(until, _)| if is_stopping { Instant(0) } else { *until })
    }

    /// Returns a waiting request that a write has matched during the current event.
    #[inline]
    pub(super) fn take_notified(&mut self) -> Option<Ticket> {
        self.notified.pop()
    }

    /// Returns a request whose wait has ended.
    pub(super) fn take_due(&mut self, is_stopping: bool, now: Instant) -> Option<Ticket> {
        while self.next_deadline(is_stopping)? <= now {
            let (_, slot) = self.wait_ends.pop_first()?;
            if let Some(ticket) = self.requests.ticket_at(slot as usize) {
                return Some(ticket);
            }
        }
        None
    }

    /// Ends a request, and returns its reply.
    pub(super) fn finish(&mut self, ticket: Ticket, epoch: u64) -> Option<(Origin, Box<ChangesReply>)> {
        let OpenRequest { request, is_moving, notifications, stage } = self.remove(ticket)?;
        let position = match stage {
            RequestStage::Listing { position, .. } => position,
            RequestStage::Waiting { .. } => self.tail.end().to_bytes(),
        };
        self.notifications += notifications.len() as u64;
        Some((request.origin, Box::new(ChangesReply { epoch, is_moving, position, notifications, feed: None })))
    }

    /// Ends a request without a reply, and returns it.
    pub(super) fn cancel(&mut self, ticket: Ticket) -> Option<KeysRequest> {
        self.remove(ticket).map(|open| open.request)
    }

    /// Invalidates all positions, and cancels all requests.
    pub(super) fn reset(&mut self) -> Vec<KeysRequest> {
        self.tail.reset();
        self.load_queue.clear();
        let tickets: Vec<Ticket> = self.requests.iter_mut().map(|(ticket, _)| ticket).collect();
        tickets.into_iter().filter_map(|ticket| self.cancel(ticket)).collect()
    }

    fn remove(&mut self, ticket: Ticket) -> Option<OpenRequest> {
        let open = self.requests.remove(ticket)?;
        self.bytes -= bytes_of(&open.request);
        if let RequestStage::Waiting { until } = open.stage {
            self.wait_ends.remove(&(until, ticket.index));
            for key in &open.request.query.filter {
                self.waiting.remove(&(key.token(), ticket.index));
            }
        }
        Some(open)
    }
}

pub(super) fn end_of_wait(wait: Duration, now: Instant) -> Instant {
    let wait = wait.min(WATCH_WAIT_MAX);
    let (end, step) = ((now + wait).0, (wait.as_nanos() as u64 / WAIT_STEPS).max(1));
    Instant(end - end % step)
}

impl OpenRequest {
    /// Returns the next key that this watch request must load from the store. Returns `None` if it is not loading keys,
    /// or has loaded them all.
    fn next_key(&self) -> Option<&ObjectKey> {
        let RequestStage::Listing { left, .. } = &self.stage else { return None };
        Some(&self.request.query.filter[*left.last()?])
    }

    fn add_loaded(&mut self, found: &LoadResult) {
        let RequestStage::Listing { left, .. } = &mut self.stage else { return };
        let digest = match found {
            LoadResult::Nothing => 0,
            LoadResult::Object { object, .. } => state::digest(object),
            LoadResult::Lost | LoadResult::Unreadable => DIGEST_UNREADABLE,
        };
        let key = left.pop().map(|index| &self.request.query.filter[index]);
        self.notifications.extend(key.map(|key| notification_of(key, digest)));
    }
}

fn notification_of(key: &ObjectKey, digest: u64) -> Notification {
    Notification { key: key.routed().slice_ref(key.key()), digest }
}

fn digest_of(record: &Record) -> u64 {
    match record {
        Record::Object { object, .. } => state::digest(object),
        Record::Removed { .. } | Record::HlcBound(_) => 0,
    }
}

/// The estimated memory of a request in progress in bytes, including its index entries and notifications.
fn bytes_of(request: &KeysRequest) -> usize {
    let keys = request.query.filter.iter().map(|key| WATCH_KEY_OVERHEAD_BYTES + key.routed().len());
    WATCH_REQUEST_OVERHEAD_BYTES + keys.sum::<usize>()
}
