//! A shard's state for key watches: the open requests, their indexes, and the tail.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::tail::Tail;
use super::{ChangesRequest, Notification, state};
use crate::effect::Record;
use crate::event::LoadResult;
use crate::limits::{WATCH_KEY_OVERHEAD_BYTES, WATCH_REQUEST_OVERHEAD_BYTES, WATCH_WAIT_MAX};
use crate::now::Instant;
use crate::ring::{ObjectKey, Token};
use crate::slab::Slab;
use crate::ticket::Ticket;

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
    pub(super) requests: Slab<OpenRequest>,
    /// The memory used by `requests` in bytes, as estimated by [`bytes_of`].
    pub(super) bytes: usize,
    pub(super) tail: Tail<Token>,
    /// The time until which writes are recorded for watches. `None` means that recording is off.
    pub(super) active_until: Option<Instant>,
    /// An index of the waiting requests by key: pairs of a key's token and a slot in `requests`.
    pub(super) waiting: BTreeSet<(Token, u32)>,
    /// The deadlines of the waiting requests, each with the request's slot in `requests`.
    pub(super) wait_ends: BTreeSet<(Instant, u32)>,
    /// The waiting requests for which a watched key was just written. They are answered when the shard has finished
    /// handling its current event.
    pub(super) notified: Vec<Ticket>,
    /// The requests that need to load a key from the store, and are waiting because at most
    /// [`crate::limits::WATCH_LOADS_MAX`] loads run concurrently.
    pub(super) load_queue: VecDeque<Ticket>,
    pub(super) loads: usize,
}

#[derive(Debug)]
pub(super) struct OpenRequest {
    /// The client's request, with its keys sorted by token.
    pub(super) request: KeysRequest,
    pub(super) is_moving: bool,
    pub(super) notifications: Vec<Notification>,
    pub(super) stage: RequestStage,
}

#[derive(Debug)]
pub(super) enum RequestStage {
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
        }
    }

    pub(crate) fn limit_tail(&mut self, writes: usize) {
        self.tail.limit(writes);
    }

    /// The number of requests in progress, and their memory in bytes.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.requests.len(), self.bytes)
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

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<OpenRequest> {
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
    pub(super) fn next_key(&self) -> Option<&ObjectKey> {
        let RequestStage::Listing { left, .. } = &self.stage else { return None };
        Some(&self.request.query.filter[*left.last()?])
    }

    pub(super) fn add_loaded(&mut self, found: &LoadResult) {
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
pub(super) fn bytes_of(request: &KeysRequest) -> usize {
    let keys = request.query.filter.iter().map(|key| WATCH_KEY_OVERHEAD_BYTES + key.routed().len());
    WATCH_REQUEST_OVERHEAD_BYTES + keys.sum::<usize>()
}
