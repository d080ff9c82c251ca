//! The server side of key watches: serves one shard's `CHANGES` requests (long polls) for individual keys.
//!
//! ```text
//! begin ──no key was written since the position──► waiting ──a key is written, or the wait ends──► replied
//!   │ ╲──some were, or the position is invalid──► listing: these keys are loaded in turn ────────► replied
//!   ╰──no right, not a replica, wounded, stopping, too many──► refused
//! ```
//! A request carries a position in the shard's buffer of recent writes, at which the previous reply ended. If no
//! watched key was written since, the request waits for such a write or for its deadline. Otherwise the written keys
//! are loaded and reported. If the position is invalid, all watched keys are reported.
//!
//! A request is refused if the client lacks read permission, or if this node is not a replica. It is also refused if
//! the shard has lost data (is wounded), is stopping or has too many requests.
//!
//! A topology change, a data loss or a bulk import invalidates all positions, and restarts each request in progress.
//!
//! These requests do not count towards the shard's limit on operations in progress. So thousands of watches on one key
//! cannot crowd out its writers. A reply does not wait until the log is durable. The client's subsequent `WATCH_GET`
//! does wait for that.

use std::collections::BTreeSet;

use super::tail::{Tail, TailPosition};
use super::watches::{KeysRequest, OpenRequest, RequestStage, bytes_of, end_of_wait};
use super::{ChangesOutcome, ChangesReply, ChangesRequest};
use crate::access::GuardedAction;
use crate::coordinator::context::{Context, CoreState};
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::effect::Effect;
use crate::event::LoadResult;
use crate::limits::{WATCH_BYTES_MAX, WATCH_BYTES_NEW_MAX, WATCH_LOADS_MAX, WATCH_TAIL_KEPT};
use crate::ring::{ObjectKey, Token};
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// Starts serving a client's `CHANGES` request for single keys.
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
    let stage = RequestStage::Listing { left, position: watches.tail.end().to_bytes() };
    let ticket = watches.requests.insert(OpenRequest { request, is_moving, notifications: Vec::new(), stage });
    watches.load_queue.push_back(ticket);
    begin_loads(operations, cx);
}

/// Checks that this shard can serve all keys of a watch request. Returns `Ok(true)` if a ring change is moving any of
/// the keys to other replicas, and `Ok(false)` otherwise.
fn admit(ChangesRequest { principal, query, .. }: &KeysRequest, state: &CoreState) -> Result<bool, Refusal> {
    let keyspace = query.filter.first().ok_or(Refusal::BadRequest)?.keyspace();
    if state.is_stopping {
        return Err(Refusal::Stopping);
    }
    // Check the epoch before the keyspace: this node may not know a new keyspace yet, and an unknown keyspace would end
    // the watch.
    if state.members.view().epoch < query.epoch {
        return Err(Refusal::EpochTooOld);
    }
    if !state.members.view().access.allows(*principal, GuardedAction::Read(keyspace)) {
        return Err(Refusal::UnknownKeyspace);
    }
    query.filter.iter().try_fold(false, |is_moving, key| {
        let group = state.members.group(key).ok_or(Refusal::UnknownKeyspace)?;
        if !state.members.owns(key.borrowed()) || !state.members.view().is_present(group) {
            return Err(Refusal::EpochTooOld);
        }
        if state.repair.is_recovering(group, key.token()) {
            return Err(Refusal::Unreadable);
        }
        let placement = state.members.view().placement(group);
        Ok(is_moving || placement.ring != placement.next)
    })
}

/// Finds which of the sorted `keys` were written after `position`, and returns their indexes. `tail` is the shard's
/// buffer of recent writes. Returns `None` if the position is invalid.
fn written_since(tail: &Tail<Token>, position: &[u8], keys: &[ObjectKey]) -> Option<Vec<usize>> {
    let written = tail
        .after(TailPosition::from_bytes(position)?)?
        .filter_map(|token| keys.binary_search_by_key(token, ObjectKey::token).ok());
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

/// Starts loading the next key of each queued request, until the limit on concurrent loads is reached.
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

/// Handles the result of loading one key from the store for a watch request. `ticket` is the ID of the load. Sends the
/// reply to the client if this was the request's last key.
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

/// Replies to the waiting watch requests whose deadline has passed.
pub(crate) fn end_waits(cx: &mut Context<'_>) {
    while cx.state.watches.next_deadline(cx.state.is_stopping).is_some_and(|until| until <= cx.now.instant)
        && let Some((_, slot)) = cx.state.watches.wait_ends.pop_first()
    {
        cx.state.watches.requests.ticket_at(slot as usize).into_iter().for_each(|ticket| reply(ticket, cx));
    }
}

/// Invalidates all resume positions that clients hold, and restarts the watch requests in progress. Restarting a
/// request rechecks its access rights.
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
        RequestStage::Waiting { .. } => cx.state.watches.tail.end().to_bytes(),
    };
    let outcome = if cx.state.is_stopping {
        ChangesOutcome::Refused(Refusal::Stopping)
    } else {
        cx.state.stats.watch_notifications += notifications.len() as u64;
        ChangesOutcome::Reply(Box::new(ChangesReply {
            epoch: cx.state.members.view().epoch,
            is_moving,
            position,
            notifications,
            feed: None,
        }))
    };
    cx.effects.push(Effect::Changes { origin: request.origin, outcome });
}
