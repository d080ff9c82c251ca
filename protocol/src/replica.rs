//! The replica's side of reads and writes: returns stored objects to coordinators on other nodes, and merges the
//! objects that they replicate.
//!
//! ```text
//! fetch:     loading ──► (waiting until the object is durable) ──► fetched
//! replicate: queued, loading ──► merged ──appended if changed; in any case durable──► replicated
//! ```
//! Objects from a repair pull or a read repair are merged the same way, but the outcome is reported within this shard.
//! A pull gets it before the record is durable.
//!
//! A request is valid only in its epoch: after a view change the answer is `EpochTooOld`. Each request times out after
//! [`PEER_WAIT_MAX`], by which time the coordinator has given up. Otherwise requests would pile up behind a hung disk.
//! A read also carries its deadline in this node's monotonic clock, and is dropped then. No wall clock takes part.
//!
//! An acknowledgement covers everything that the key holds after the merge. So it waits until the key's last log record
//! is durable, even if the merge appended nothing.

pub(crate) mod merge;
pub(crate) mod peer_request;
pub(crate) mod serve_fetch;

use crate::deadline::Deadline;
use crate::event::LoadResult;
use crate::key_queue;
use crate::limits::PEER_WAIT_MAX;
use crate::object::EncodedObject;
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::{ObjectKey, ReplicaGroup};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::wire::peer::{FetchAnswer, WriteTerms};
use crate::wire::reply::Refusal;
use merge::{Merge, MergeSource, PulledBy};
use peer_request::PeerRequest;
use serve_fetch::ServeFetch;

/// Loads an object for a peer. `is_covered` is true if the peer's cursor covers the key, and the peer checks that.
pub(crate) fn fetch(
    question: PeerRequest,
    key: &ObjectKey,
    (digest_only, is_covered): (bool, bool),
    deadline: Deadline,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let covered_at = is_covered.then(|| (cx.members.view().ring.vnode(key.token()), cx.state.durability.appended()));
    let group = cx.members.group(key);
    let doubt = group.and_then(|group| cx.state.doubt(group, cx.members, cx.now.instant));
    let (now, timeout) = (cx.now.instant, cx.now.instant + PEER_WAIT_MAX);
    let deadline = deadline.instant(now).filter(|deadline| *deadline < timeout);
    let serve = ServeFetch { question, digest_only, found: None, covered_at, doubt, has_deadline: deadline.is_some() };
    if deadline.is_some_and(|deadline| deadline <= now) {
        return serve.time_out(cx);
    }
    if !operations.has_room() || question.epoch < cx.members.epoch() {
        return serve.answer(FetchAnswer::Refused(Refusal::Busy), cx);
    }
    if group.is_some_and(|group| cx.state.local_replica().is_recovering(group, key.token())) {
        return serve.answer(FetchAnswer::Refused(Refusal::Unreadable), cx);
    }
    let ticket = operations.insert(Operation::ServeFetch(serve), deadline.or(Some(timeout)));
    cx.load(ticket, key);
}

/// Handles a replicated write from a coordinator, by merging it into the local store. The second element of `object` is
/// the key's stored object, if the caller already has it; this saves a load.
pub(crate) fn replicate(
    (question, terms): (PeerRequest, WriteTerms),
    key: ObjectKey,
    object: (EncodedObject, Option<LoadResult>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    merge(MergeSource::Peer(question, terms), key, object, operations, cx);
}

/// Merges an object that a pull or a read repair has fetched.
pub(crate) fn absorb(
    pull: Option<PulledBy>,
    key: ObjectKey,
    object: EncodedObject,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let merge_source = pull.map_or_else(|| MergeSource::ReadRepair(cx.members.group(&key)), MergeSource::Pull);
    merge(merge_source, key, (object, None), operations, cx);
}

/// Merges the result of a read into the local store, as part of writing it back to the replicas. Notifies the operation
/// `ticket` when the result is durable.
pub(crate) fn merge_for_write_back(
    ticket: Ticket,
    key: ObjectKey,
    object: EncodedObject,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    merge(MergeSource::WriteBack(ticket), key, (object, None), operations, cx);
}

/// Merges an object of the primary into the local store, and notifies the operation `ticket` when it is durable.
pub(crate) fn merge_for_standby(
    ticket: Ticket,
    key: ObjectKey,
    object: EncodedObject,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    merge(MergeSource::Standby(ticket), key, (object, None), operations, cx);
}

fn merge(
    merge_source: MergeSource,
    key: ObjectKey,
    (object, known): (EncodedObject, Option<LoadResult>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let object = cx.members.view().retimed(key.keyspace(), &object).unwrap_or(object);
    match admit(merge_source, &key, &object, operations, cx) {
        Err(refusal) => merge_source.reply(Err(refusal), cx),
        Ok((policy, group)) => {
            let merge = Merge { merge_source, key, object, policy, group };
            let ticket = operations.insert(Operation::Merge(merge), Some(cx.now.instant + PEER_WAIT_MAX));
            key_queue::begin_knowing(ticket, known, operations, cx);
        }
    }
}

fn admit(
    merge_source: MergeSource,
    key: &ObjectKey,
    object: &EncodedObject,
    operations: &InFlight,
    cx: &mut Context<'_>,
) -> Result<(ConflictPolicy, ReplicaGroup), Refusal> {
    let (keyspace, group) = cx.members.place(key.borrowed()).ok_or(Refusal::UnknownKeyspace)?;
    let policy = keyspace.policy;
    if let MergeSource::Peer(question, _) = merge_source {
        if question.epoch < cx.members.epoch() {
            return Err(Refusal::EpochTooOld);
        }
        if cx.members.epoch() < question.epoch && has_unknown_mark(object, cx) {
            return Err(Refusal::Busy);
        }
        if cx.state.rollback.suspects(question.peer, cx.now.instant) {
            return Err(Refusal::Busy);
        }
        if cx.state.local_replica().is_recovering(group, key.token()) {
            return Err(Refusal::Unreadable);
        }
        if !cx.members.view().is_replica(group) {
            let room = cx.state.local_replica().check_hint_space(group, object.bytes().len());
            cx.state.replica_counters.hints_refused += u64::from(room.is_err());
            room?;
        }
    }
    cx.check_merge(object, |_| true)?;
    if cx.state.is_overloaded || !operations.has_room_for_write(object.bytes().len()) {
        return Err(Refusal::Busy);
    }
    // Advance the clock past the object's timestamps before storing it, so that this shard's future versions are newer
    // than the versions that they replace.
    let is_in_time = cx.observe(object.latest()).is_ok();
    if !is_in_time {
        cx.state.replica_counters.clock_refused += 1;
        return Err(Refusal::ClockSkew);
    }
    Ok((policy, group))
}

/// True if `object` was written after a correction of the time that this shard does not know. A stored version from the
/// future could win against it.
fn has_unknown_mark(object: &EncodedObject, cx: &Context<'_>) -> bool {
    let is_known = |mark| cx.members.view().corrections.as_ref().is_some_and(|known| known.has_mark(mark));
    object.correction_mark().is_some_and(|mark| !is_known(mark))
}
