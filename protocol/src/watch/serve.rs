//! Serves the `CHANGES` requests for single keys at one shard.
//!
//! ```text
//! begin ──no key was written since the position──► waiting ──a key is written, or the wait ends──► replied
//!   │ ╲──some were, or the position is invalid──► listing: these keys are loaded in turn ────────► replied
//!   ╰──no right, not a replica, wounded, stopping, too many──► refused
//! ```
//! A view change, a wound and a bulk fill invalidate all positions, and each request in progress begins again.
//!
//! Requests are not operations of the core, so that thousands of watches of one key take no capacity from its writers.
//! A reply does not wait for the log: the watch get that follows does.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::tail::Tail;
use super::{ChangesOutcome, ChangesReply, ChangesRequest, Notification, state};
use crate::access::Action;
use crate::coordinator::context::{Context, CoreState};
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::effect::{Effect, Record};
use crate::event::LoadResult;
use crate::limits::{
    WATCH_BYTES_MAX, WATCH_BYTES_NEW_MAX, WATCH_KEY_OVERHEAD_BYTES, WATCH_LOADS_MAX, WATCH_REQUEST_OVERHEAD_BYTES,
    WATCH_TAIL_KEPT, WATCH_WAIT_MAX,
};
use crate::now::Instant;
use crate::ring::{ObjectKey, Token};
use crate::slab::Slab;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// The digest of a copy that cannot be read. It matches no state, so the client tries to read the key.
const DIGEST_UNREADABLE: u64 = u64::MAX;
/// A wait ends at a multiple of this fraction of its length, so that the empty replies of many watches share a send.
const WAIT_STEPS: u64 = 16;

type KeysRequest = ChangesRequest<Vec<ObjectKey>>;

/// The `CHANGES` requests for single keys in progress on one shard.
#[derive(Debug)]
pub(crate) struct Watches {
    requests: Slab<OpenRequest>,
    /// The memory of `requests`, by [`bytes_of`].
    bytes: usize,
    tail: Tail,
    /// Until when writes are recorded; `None` while they are not.
    active_until: Option<Instant>,
    /// The keys of the waiting requests, each with the slot of its request.
    waiting: BTreeSet<(Token, u32)>,
    /// The ends of the waits, each with the slot of its request.
    wait_ends: BTreeSet<(Instant, u32)>,
    /// The waiting requests whose keys were written during the current event.
    notified: Vec<Ticket>,
    /// The listing requests that wait for one of the [`WATCH_LOADS_MAX`] loads.
    load_queue: VecDeque<Ticket>,
    loads: usize,
}

#[derive(Debug)]
struct OpenRequest {
    /// Its keys are sorted by token.
    request: KeysRequest,
    is_moving: bool,
    notifications: Vec<Notification>,
    stage: RequestStage,
}

#[derive(Debug)]
enum RequestStage {
    /// `left` has the indexes of the keys to load, the next one last. `position` precedes the first load.
    Listing {
        left: Vec<usize>,
        position: Bytes,
    },
    Waiting {
        until: Instant,
    },
}

impl Watches {
    /// Creates the state without requests. `salt` must differ between starts.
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

    /// The number of requests in progress, and their memory in bytes.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.requests.len(), self.bytes)
    }

    /// Notes an appended record. Without a recent request this is one branch.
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

    /// When [`end_waits`] must be called next. A stopping shard ends all waits at once.
    pub(crate) fn next_deadline(&self, is_stopping: bool) -> Option<Instant> {
        self.wait_ends.first().map(|(until, _)| if is_stopping { Instant(0) } else { *until })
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

/// Starts a client's request.
pub(crate) fn begin(mut request: KeysRequest, operations: &mut InFlight, cx: &mut Context<'_>) {
    let origin = request.origin;
    let is_moving = match admit(&request, cx.state) {
        Ok(is_moving) => is_moving,
        Err(refusal) => return cx.effects.push(Effect::Changes { origin, outcome: ChangesOutcome::Refused(refusal) }),
    };
    request.query.filter.sort_unstable();
    request.query.filter.dedup();
    request.query.filter.shrink_to_fit();
    let (watches, bytes) = (&mut cx.state.watches, bytes_of(&request));
    let bytes_max = if request.query.position.is_empty() { WATCH_BYTES_NEW_MAX } else { WATCH_BYTES_MAX };
    if bytes_max < watches.bytes + bytes {
        cx.state.stats.watches_refused += 1;
        return cx.effects.push(Effect::Changes { origin, outcome: ChangesOutcome::TooManyWatches });
    }
    watches.bytes += bytes;
    watches.active_until = Some(cx.now.instant + WATCH_TAIL_KEPT);
    let query = &request.query;
    let left = written_since(&watches.tail, &query.position, &query.filter).unwrap_or_else(|| {
        cx.state.stats.watch_listings += 1;
        (0..query.filter.len()).collect()
    });
    if left.is_empty() {
        return wait(request, is_moving, cx);
    }
    let stage = RequestStage::Listing { left, position: watches.tail.position() };
    let ticket = watches.requests.insert(OpenRequest { request, is_moving, notifications: Vec::new(), stage });
    watches.load_queue.push_back(ticket);
    begin_loads(operations, cx);
}

/// Checks that this shard can serve all keys. Returns true if the replicas of one of them are changing.
fn admit(ChangesRequest { principal, query, .. }: &KeysRequest, state: &CoreState) -> Result<bool, Refusal> {
    let keyspace = query.filter.first().ok_or(Refusal::BadRequest)?.keyspace();
    if state.is_stopping {
        return Err(Refusal::Stopping);
    }
    // Checked first, because an unknown keyspace ends the watch. This node may not know a new one yet.
    if state.view.epoch < query.epoch {
        return Err(Refusal::EpochTooOld);
    }
    if !state.view.access.allows(*principal, Action::Read(keyspace)) {
        return Err(Refusal::UnknownKeyspace);
    }
    query.filter.iter().try_fold(false, |is_moving, key| {
        let group = state.group(key).ok_or(Refusal::UnknownKeyspace)?;
        if !state.owns(key.borrowed()) || !state.view.is_present(group) {
            return Err(Refusal::EpochTooOld);
        }
        if state.repair.is_recovering(group, key.token()) {
            return Err(Refusal::Unreadable);
        }
        let placement = state.view.placement(group);
        Ok(is_moving || placement.ring != placement.next)
    })
}

/// The indexes of the sorted `keys` that were written after `position`; `None` if the position is invalid.
fn written_since(tail: &Tail, position: &[u8], keys: &[ObjectKey]) -> Option<Vec<usize>> {
    let written = tail.since(position)?.filter_map(|token| keys.binary_search_by_key(&token, ObjectKey::token).ok());
    Some(written.collect::<BTreeSet<usize>>().into_iter().collect())
}

fn wait(request: KeysRequest, is_moving: bool, cx: &mut Context<'_>) {
    let watches = &mut cx.state.watches;
    let until = end_of_wait(request.query.wait, cx.now.instant);
    let stage = RequestStage::Waiting { until };
    let ticket = watches.requests.insert(OpenRequest { request, is_moving, notifications: Vec::new(), stage });
    let keys = watches.requests.get(ticket).into_iter().flat_map(|open| &open.request.query.filter);
    watches.waiting.extend(keys.map(|key| (key.token(), ticket.index)));
    watches.wait_ends.insert((until, ticket.index));
}

pub(super) fn end_of_wait(wait: Duration, now: Instant) -> Instant {
    let wait = wait.min(WATCH_WAIT_MAX);
    let (end, step) = ((now + wait).0, (wait.as_nanos() as u64 / WAIT_STEPS).max(1));
    Instant(end - end % step)
}

/// Loads the next key of the queued requests, as far as the limit allows.
fn begin_loads(operations: &mut InFlight, cx: &mut Context<'_>) {
    while cx.state.watches.loads < WATCH_LOADS_MAX
        && let Some(request) = cx.state.watches.load_queue.pop_front()
    {
        let Some(key) = cx.state.watches.requests.get(request).and_then(OpenRequest::next_key).cloned() else {
            continue;
        };
        cx.state.watches.loads += 1;
        cx.load(operations.insert(Operation::WatchLoad(request), None), &key);
    }
}

/// Handles the result of the load `ticket`, and replies if it was the last one of its request.
pub(crate) fn loaded(ticket: Ticket, found: &LoadResult, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::WatchLoad(request)) = operations.remove(ticket) else { return };
    cx.state.watches.loads -= 1;
    if let Some(open) = cx.state.watches.requests.get_mut(request) {
        open.add_loaded(found);
        match open.next_key() {
            Some(_) => cx.state.watches.load_queue.push_back(request),
            None => reply(request, cx),
        }
    }
    begin_loads(operations, cx);
}

/// Replies to the requests whose keys were written during the current event.
#[inline]
pub(crate) fn finish_event(cx: &mut Context<'_>) {
    while let Some(ticket) = cx.state.watches.notified.pop() {
        reply(ticket, cx);
    }
}

/// Replies to the requests whose wait has ended.
pub(crate) fn end_waits(cx: &mut Context<'_>) {
    while cx.state.watches.next_deadline(cx.state.is_stopping).is_some_and(|until| until <= cx.now.instant)
        && let Some((_, slot)) = cx.state.watches.wait_ends.pop_first()
    {
        cx.state.watches.requests.ticket_at(slot as usize).into_iter().for_each(|ticket| reply(ticket, cx));
    }
}

/// Invalidates all positions, and begins the requests in progress again. This also checks their rights again.
pub(crate) fn restart_all(operations: &mut InFlight, cx: &mut Context<'_>) {
    let watches = &mut cx.state.watches;
    watches.tail.reset();
    watches.load_queue.clear();
    let tickets: Vec<Ticket> = watches.requests.iter_mut().map(|(ticket, _)| ticket).collect();
    let all: Vec<OpenRequest> = tickets.into_iter().filter_map(|ticket| watches.remove(ticket)).collect();
    all.into_iter().for_each(|open| begin(open.request, operations, cx));
}

fn reply(ticket: Ticket, cx: &mut Context<'_>) {
    let Some(OpenRequest { request, is_moving, notifications, stage }) = cx.state.watches.remove(ticket) else {
        return;
    };
    let position = match stage {
        RequestStage::Listing { position, .. } => position,
        RequestStage::Waiting { .. } => cx.state.watches.tail.position(),
    };
    let outcome = if cx.state.is_stopping {
        ChangesOutcome::Refused(Refusal::Stopping)
    } else {
        cx.state.stats.watch_notifications += notifications.len() as u64;
        ChangesOutcome::Reply(Box::new(ChangesReply {
            epoch: cx.state.view.epoch,
            is_moving,
            position,
            notifications,
            feed: None,
        }))
    };
    cx.effects.push(Effect::Changes { origin: request.origin, outcome });
}

impl OpenRequest {
    /// The key that a listing request loads next.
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

/// The memory of a request in progress, with its index entries and notifications.
fn bytes_of(request: &KeysRequest) -> usize {
    let keys = request.query.filter.iter().map(|key| WATCH_KEY_OVERHEAD_BYTES + key.routed().len());
    WATCH_REQUEST_OVERHEAD_BYTES + keys.sum::<usize>()
}
