//! Serializes the writes to a key. A write loads the stored object, merges its version into it, and appends the result
//! to the log. Writes that arrive while the key is being loaded wait in a queue.
//!
//! ```text
//! begin ──key is not loading, no load needed──► applied at once
//!   │ ╲──key is not loading──► the key is loaded ──► all queued writers are applied in turn, each on the last one's object
//!   ╰──key is loading──► queued (bounded)
//! ```
//! After the load, the queued writes are applied in order, each to the result of the previous one.
//!
//! If the caller already knows the key's stored object, nothing is loaded.
//!
//! Only the load takes time. An append is immediately visible to later loads, so the key is free again right after the
//! append.

pub(crate) mod load;

use crate::event::LoadResult;
use crate::limits::WRITERS_PER_KEY_MAX;
use crate::operations::in_flight::{InFlight, Operation};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;
use load::KeyLoad;

/// Runs the write operation of `ticket` immediately, or queues it until its key is loaded.
pub(crate) fn begin(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    begin_knowing(ticket, None, operations, cx);
}

/// Runs the write operation with the ID `ticket` immediately, or queues it until its key is loaded from the store. If
/// the caller already has the key's stored state, passing it in `known` avoids the load.
pub(crate) fn begin_knowing(
    ticket: Ticket,
    known: Option<LoadResult>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    // The operation may have ended, for example at its deadline.
    let Some((key, needs_load)) = operations.get_mut(ticket).and_then(|operation| operation.written_key()) else {
        return;
    };
    let token = key.token();
    match (cx.state.loading.get(&token).copied(), known) {
        (Some(load), _) => enqueue(load, ticket, operations, cx),
        (None, Some(mut found)) => apply(ticket, Some(&mut found), operations, cx),
        (None, None) if needs_load || cx.state.clock.is_rewound() => {
            let key = key.clone();
            let load =
                operations.insert(Operation::KeyLoad(KeyLoad { token, first: ticket, others: Vec::new() }), None);
            cx.state.loading.insert(token, load);
            cx.load(load, &key);
        }
        (None, None) => apply(ticket, None, operations, cx),
    }
}

/// Handles a completed `load` of a key by applying all writes that were waiting for it, in order.
pub(crate) fn loaded(load: Ticket, mut found: LoadResult, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyLoad(KeyLoad { token, first, others })) = operations.remove(load) else { return };
    cx.state.loading.remove(&token);
    apply(first, Some(&mut found), operations, cx);
    others.into_iter().for_each(|ticket| apply(ticket, Some(&mut found), operations, cx));
}

fn enqueue(load: Ticket, ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyLoad(queue)) = operations.get_mut(load) else { return };
    if queue.others.len() < WRITERS_PER_KEY_MAX - 1 {
        queue.others.push(ticket);
        cx.state.write_counters.writers_queued += 1;
        return;
    }
    let Some(writer) = operations.get_mut(ticket) else { return };
    let progress = writer.refuse(Refusal::Busy, cx);
    operations.settle(ticket, progress);
}

/// Applies the write operation of `ticket`. `current` is the key's stored state and is updated in place; it is `None`
/// if the write does not depend on it. The write sees that state as the corrections of the time leave it.
fn apply(ticket: Ticket, mut current: Option<&mut LoadResult>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(writer) = operations.get_mut(ticket) else { return };
    if cx.members.view().is_retiming()
        && let (Some((key, _)), Some(LoadResult::Object { object, .. })) = (writer.written_key(), &mut current)
        && let Some(retimed) = cx.members.view().retimed(key.keyspace(), object)
    {
        *object = retimed;
    }
    let progress = writer.on_key_ready(ticket, current, cx);
    operations.settle(ticket, progress);
}
