//! Stores the batches of a standby at one of its replicas, as fast as the store takes them.
//!
//! ```text
//! a batch of the first copy ──► gathered ──with its neighbours──► imported as one piece
//!                                  │ too few, or repair             │ the objects that stored records hide,
//!                                  ▼ uses the store                 ▼ or all after a failure
//! any other batch ─────────────► merged through the log, while the store has capacity ──all durable──► answered
//! ```
//! An import writes the objects once, into a piece as that of a fill ([`crate::repair::ingest`]). That is as safe as a
//! merge because of these invariants:
//!
//! 1. A stored record hides the imported one of its key. The store lists those keys, and they are merged before the
//!    batch is answered.
//! 2. The imported objects have no log records, so no repair cursor may outlive an import. It gives its virtual nodes a
//!    new lineage, and the other replicas then compare them.
//! 3. That lineage is not durable. So imports begin only during the first copy, and a shard that starts during the first
//!    copy resumes no saved history. A later epoch saves the new lineage.

use bytes::Bytes;

use super::limits::{
    BATCH_MERGES_MAX, BATCHES_QUEUED_MAX, IMPORT_BYTES_MIN, IMPORT_GATHERED_BYTES, IMPORT_GATHERED_FOR,
    IMPORT_OBJECTS_MIN,
};
use super::operation::{BatchSender, ReceivedBatch};
use super::state::GatheredBatch;
use crate::event::Imported;
use crate::limits::{OBJECT_BYTES_MAX, PEER_WAIT_MAX};
use crate::object::{EncodedObject, KeyedObject};
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::repair;
use crate::replica;
use crate::ring::{ReplicaGroup, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;

/// Queues a batch of `group`. `is_first` is true if the standby has not copied its tokens yet.
pub(crate) fn begin(
    sender: BatchSender,
    (group, is_first): (ReplicaGroup, bool),
    objects: Vec<KeyedObject>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let (now, bytes) = (cx.now.instant, objects.iter().map(KeyedObject::bytes).sum());
    let tokens = match admit(group, &objects, bytes, operations, cx) {
        Ok(tokens) => tokens,
        Err(refusal) => return sender.answer(Err(refusal), cx),
    };
    let is_gathered = is_first
        && cx.members.view().site.is_copying()
        && objects.is_sorted_by(|one, other| one.key.token() < other.key.token());
    let (count, deadline, epoch) = (objects.len(), now + PEER_WAIT_MAX, cx.members.epoch());
    let batch = ReceivedBatch {
        sender,
        group,
        epoch,
        objects: objects.into(),
        bytes,
        merges: 0,
        is_importing: false,
        deadline,
    };
    let wake = if is_gathered { now + IMPORT_GATHERED_FOR } else { deadline };
    let ticket = operations.insert(Operation::StandbyBatch(Box::new(batch)), Some(wake));
    match is_gathered {
        true => cx.state.standby.gathered.push(GatheredBatch { ticket, group, tokens, count, bytes, until: wake }),
        false => cx.state.standby.to_merge.push_back(ticket),
    }
}

/// Checks that this shard may store the objects, and returns their tokens from the first to the last.
fn admit(
    group: ReplicaGroup,
    objects: &[KeyedObject],
    bytes: usize,
    operations: &InFlight,
    cx: &Context<'_>,
) -> Result<TokenRange, Refusal> {
    let (view, standby) = (cx.members.view(), &cx.state.standby);
    let is_valid = view.site.link().is_some()
        && objects.iter().all(|keyed| cx.members.group(&keyed.key) == Some(group))
        && view.is_replica(group);
    let (first, last) = objects.first().zip(objects.last()).filter(|_| is_valid).ok_or(Refusal::BadRequest)?;
    if objects.iter().any(|keyed| cx.state.local_replica().is_recovering(group, keyed.key.token())) {
        return Err(Refusal::Unreadable);
    }
    // The merges of the queued batches need some of the same capacity.
    let has_room = standby.gathered.len() + standby.to_merge.len() < BATCHES_QUEUED_MAX
        && operations.has_room_for_write(bytes + OBJECT_BYTES_MAX);
    if has_room { Ok(TokenRange { first: first.key.token(), last: last.key.token() }) } else { Err(Refusal::Busy) }
}

/// Counts the merges that have ended, and starts the imports and merges that are due.
pub(super) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(batches) = take_due_neighbours(operations, cx) {
        import_or_merge(batches, operations, cx);
    }
    loop {
        if let Some((ticket, outcome)) = cx.state.standby.take_merged() {
            let Some(Operation::StandbyBatch(batch)) = operations.get_mut(ticket) else { continue };
            let progress = batch.on_merged(outcome, cx);
            operations.settle(ticket, progress);
        } else if !merge_next(operations, cx) {
            return;
        }
    }
}

/// Removes the oldest gathered batch with its neighbours, in the order of tokens, once it has waited long enough.
fn take_due_neighbours(operations: &InFlight, cx: &mut Context<'_>) -> Option<Vec<GatheredBatch>> {
    let standby = &mut cx.state.standby;
    let oldest = standby.gathered.first().filter(|_| standby.importing.is_empty())?;
    let bytes: usize = standby.gathered.iter().map(|batch| batch.bytes).sum();
    if cx.now.instant < oldest.until && bytes < IMPORT_GATHERED_BYTES {
        return None;
    }
    standby.gathered.retain(|batch| operations.has(batch.ticket));
    let oldest = standby.gathered.first()?.ticket;
    let mut sorted = standby.gathered.clone();
    sorted.sort_by_key(|batch| batch.tokens.first);
    // A piece that spans another virtual node of this shard would have to be merged with the records there.
    let place =
        |batch: &GatheredBatch| cx.members.view().ring.bits().place_in_shard(batch.group.vnode, cx.members.shards());
    let are_neighbours = |one: &GatheredBatch, next: &GatheredBatch| {
        one.tokens.last < next.tokens.first && place(next) <= place(one) + 1
    };
    let batches = sorted.chunk_by(are_neighbours).find(|chunk| chunk.iter().any(|batch| batch.ticket == oldest))?;
    standby.gathered.retain(|batch| batches.iter().all(|taken| taken.ticket != batch.ticket));
    Some(batches.to_vec())
}

fn import_or_merge(batches: Vec<GatheredBatch>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (count, bytes) =
        batches.iter().fold((0, 0), |(count, bytes), batch| (count + batch.count, bytes + batch.bytes));
    let is_large = probe::small(IMPORT_OBJECTS_MIN) <= count || IMPORT_BYTES_MIN <= bytes;
    let tickets = batches.iter().map(|batch| batch.ticket);
    if !is_large || !batches.iter().all(|batch| repair::may_import_copy(batch.group, cx)) {
        return cx.state.standby.to_merge.extend(tickets);
    }
    let mut pages = Vec::new();
    for ticket in tickets {
        let Some(Operation::StandbyBatch(batch)) = operations.get_mut(ticket) else { continue };
        batch.is_importing = true;
        pages.push((batch.group, batch.objects.iter().cloned().collect()));
        cx.state.standby.importing.push(ticket);
    }
    repair::import_copy(pages, cx);
}

/// Handles the end of the store's bulk write, if that is an import of batches. `is_whole` is false if it has failed.
pub(crate) fn on_imported(is_whole: bool, imported: &Imported, operations: &mut InFlight, cx: &mut Context<'_>) {
    let is_exact = is_whole && !imported.has_rejected && !imported.hides_more;
    let mut hidden = imported.hidden.clone();
    hidden.sort_unstable();
    for ticket in core::mem::take(&mut cx.state.standby.importing) {
        let Some(Operation::StandbyBatch(batch)) = operations.get_mut(ticket) else { continue };
        let count = batch.objects.len();
        // Invariant 1.
        batch.objects.retain(|keyed| !is_exact || hidden.binary_search(&keyed.key.token()).is_ok());
        cx.state.standby.counters.standby_objects_imported += (count - batch.objects.len()) as u64;
        if !batch.objects.is_empty() {
            probe::reach(Probe::StandbyImportHidden);
        }
        let progress = batch.on_imported(cx);
        operations.settle(ticket, progress);
        cx.state.standby.to_merge.push_back(ticket);
    }
}

/// Starts the merge of the oldest waiting object. Returns false if there is none, or no capacity for it.
fn merge_next(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    let Some(&ticket) = cx.state.standby.to_merge.front() else { return false };
    let next = match operations.get_mut(ticket) {
        Some(Operation::StandbyBatch(batch)) => batch.objects.front().map(|keyed| keyed.object.bytes().len()),
        Some(_) | None => None,
    };
    let Some(bytes) = next else { return cx.state.standby.to_merge.pop_front().is_some() };
    // A disk that takes no writes refuses the merge at once.
    let is_overloaded = cx.state.is_overloaded && cx.state.durability.check_append(false).is_ok();
    if is_overloaded || BATCH_MERGES_MAX <= cx.state.standby.merges || !operations.has_room_for_write(bytes) {
        return false;
    }
    start_merge(ticket, operations, cx);
    true
}

fn start_merge(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StandbyBatch(batch)) = operations.get_mut(ticket) else { return };
    let Some(KeyedObject { key, object }) = batch.objects.pop_front() else { return };
    batch.merges += 1;
    cx.state.standby.merges += 1;
    if cx.state.local_replica().is_recovering(batch.group, key.token()) {
        return cx.state.standby.report_merged(ticket, Err(Refusal::Unreadable));
    }
    // The memtable must not keep the whole page in memory.
    let object = EncodedObject::from_checked(Bytes::copy_from_slice(object.bytes()));
    replica::merge_for_standby(ticket, key.copied(), object, operations, cx);
}
