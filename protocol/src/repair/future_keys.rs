//! Searches a shard's store for the keys with versions from the future, and stores those that a correction retimes.
//!
//! ```text
//! idle ──the shard has seen a time far ahead, or a new correction──► scanning ◄──► storing a few keys
//!   ▲                                                                   │
//!   ╰──────────all objects are read; again later if one was not stored──╯
//! ```
//! A shard's clock passes each time that it stores, so a shard whose clock is right and has always been never searches.
//! The search reads all objects, and keeps no progress across restarts.
//!
//! Until a search has stored all results of the corrections in force, the shard delays the next sweep, and gives nothing
//! to a standby or a backup: these do not know the corrections.

pub(crate) mod operation;
pub(crate) mod state;

use crate::event::ScannedObject;
use crate::key_queue;
use crate::limits::{PEER_WAIT_MAX, RETIMES_AT_ONCE};
use crate::operations::in_flight::{InFlight, Operation};
use crate::shard_state::context::Context;
use operation::Retime;

/// Begins a search if one is due. Returns true if so; the caller then starts its scan.
pub(super) fn begin_search(cx: &mut Context<'_>) -> bool {
    let Some(goal) = cx.state.due_future_search(cx.members.view(), cx.now) else { return false };
    cx.state.future_keys.begin(goal);
    true
}

/// Queues a scanned key if a correction changes its object, and counts it if that is still in the future.
pub(super) fn on_found(found: ScannedObject, cx: &mut Context<'_>) {
    let view = cx.members.view();
    let (Some(search), Some(stored)) = (&mut cx.state.future_keys.search, &found.object) else { return };
    if view.is_gone(found.purge_at) {
        return;
    }
    let Some(keyspace) = view.keyspace(found.key.keyspace()) else { return };
    let retimed = view.retimed(found.key.keyspace(), stored);
    search.found.add(&found.key, keyspace.policy, retimed.as_ref().unwrap_or(stored).latest(), cx.now.wall);
    if retimed.is_some() {
        search.queued.push_back(found.key);
        search.unstored += 1;
    }
}

/// Starts the next queued keys, once the last ones have ended. Returns false if the scan may read its next page.
pub(super) fn step(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    let Some(search) = &mut cx.state.future_keys.search else { return false };
    search.begun.retain(|ticket| operations.has(*ticket));
    if !search.begun.is_empty() || search.queued.is_empty() {
        return !search.begun.is_empty();
    }
    for _ in 0..RETIMES_AT_ONCE {
        let has_room = !cx.state.is_overloaded && operations.has_room_for_write(0);
        if !has_room {
            break;
        }
        let Some(search) = cx.state.future_keys.search.as_mut() else { break };
        let Some(key) = search.queued.pop_front() else { break };
        let retime = Operation::Retime(Retime { key: key.copied() });
        let ticket = operations.insert(retime, Some(cx.now.instant + PEER_WAIT_MAX));
        search.begun.push(ticket);
        key_queue::begin(ticket, operations, cx);
    }
    true
}
