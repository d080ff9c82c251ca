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
//! the shard is wounded, is stopping or has too many requests.
//!
//! A topology change, a data loss or a bulk import invalidates all positions, and restarts each request in progress.
//!
//! These requests do not count towards the shard's limit on operations in progress. So thousands of watches on one key
//! cannot crowd out its writers. A reply does not wait until the log is durable. The client's subsequent `WATCH_GET`
//! does wait for that.

use super::watches::{KeysRequest, Opened};
use super::{ChangesOutcome, ChangesRequest};
use crate::access::GuardedAction;
use crate::effect::Effect;
use crate::event::LoadResult;
use crate::operations::in_flight::{InFlight, Operation};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// Starts serving a client's `CHANGES` request for single keys.
pub(crate) fn begin(request: KeysRequest, operations: &mut InFlight, cx: &mut Context<'_>) {
    let origin = request.origin;
    let is_moving = match admit(&request, cx) {
        Ok(is_moving) => is_moving,
        Err(refusal) => return cx.effects.push(Effect::Changes { origin, outcome: ChangesOutcome::Refused(refusal) }),
    };
    match cx.state.watches.open(request, is_moving, cx.now.instant) {
        Opened::Waiting => {}
        Opened::Listing => begin_loads(operations, cx),
        Opened::TooMany => cx.effects.push(Effect::Changes { origin, outcome: ChangesOutcome::TooManyWatches }),
    }
}

/// Checks that this shard can serve all keys of a watch request. Returns `Ok(true)` if a ring change is moving any of
/// the keys to other replicas, and `Ok(false)` otherwise.
fn admit(ChangesRequest { principal, query, .. }: &KeysRequest, cx: &Context<'_>) -> Result<bool, Refusal> {
    let keyspace = query.filter.first().ok_or(Refusal::BadRequest)?.keyspace();
    if cx.state.is_stopping {
        return Err(Refusal::Stopping);
    }
    // Check the epoch before the keyspace: this node may not know a new keyspace yet, and an unknown keyspace would end
    // the watch.
    if cx.members.epoch() < query.epoch {
        return Err(Refusal::EpochTooOld);
    }
    if !cx.members.view().access.allows(*principal, GuardedAction::Read(keyspace)) {
        return Err(Refusal::UnknownKeyspace);
    }
    query.filter.iter().try_fold(false, |is_moving, key| {
        let group = cx.members.group(key).ok_or(Refusal::UnknownKeyspace)?;
        if !cx.members.owns(key.borrowed()) || !cx.members.view().is_present(group) {
            return Err(Refusal::EpochTooOld);
        }
        if cx.state.local_replica().is_recovering(group, key.token()) {
            return Err(Refusal::Unreadable);
        }
        let placement = cx.members.view().placement(group);
        Ok(is_moving || placement.ring != placement.next)
    })
}

/// Starts loading the next key of each queued request, until the limit on concurrent loads is reached.
fn begin_loads(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some((request, key)) = cx.state.watches.begin_load() {
        cx.load(operations.insert(Operation::WatchLoad(request), None), &key);
    }
}

/// Handles the result of loading one key from the store for a watch request. `ticket` is the ID of the load. Sends the
/// reply to the client if this was the request's last key.
pub(crate) fn loaded(ticket: Ticket, found: &LoadResult, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::WatchLoad(request)) = operations.remove(ticket) else { return };
    if cx.state.watches.end_load(request, found) {
        reply(request, cx);
    }
    begin_loads(operations, cx);
}

/// Replies to the requests whose keys were written during the current event.
#[inline]
pub(crate) fn finish_event(cx: &mut Context<'_>) {
    while let Some(ticket) = cx.state.watches.take_notified() {
        reply(ticket, cx);
    }
}

/// Replies to the waiting watch requests whose deadline has passed.
pub(crate) fn end_waits(cx: &mut Context<'_>) {
    while let Some(ticket) = cx.state.watches.take_due(cx.state.is_stopping, cx.now.instant) {
        reply(ticket, cx);
    }
}

/// Invalidates all resume positions that clients hold, and restarts the watch requests in progress. Restarting a
/// request rechecks its access rights.
pub(crate) fn restart_all(operations: &mut InFlight, cx: &mut Context<'_>) {
    for request in cx.state.watches.reset() {
        begin(request, operations, cx);
    }
}

fn reply(ticket: Ticket, cx: &mut Context<'_>) {
    let (origin, outcome) = if cx.state.is_stopping {
        let Some(request) = cx.state.watches.cancel(ticket) else { return };
        (request.origin, ChangesOutcome::Refused(Refusal::Stopping))
    } else {
        let Some((origin, reply)) = cx.state.watches.finish(ticket, cx.members.epoch()) else { return };
        (origin, ChangesOutcome::Reply(reply))
    };
    cx.effects.push(Effect::Changes { origin, outcome });
}
