//! Merges batches of the primary's objects into a strict majority of the standby's replicas.
//!
//! ```text
//! queued ──capacity──► sent to all replicas ──a majority has it──► counted as copied
//!    │                      │                                           │ all have answered,
//!    │ its batch was        │ too few replicas are left, the            │ or `COPY_GRACE` is over
//!    │ refused              │ deadline, or a new epoch                  ▼
//!    ╰──────► returned ◄────╯                                         ended
//! ```
//! The drawing shows one object. A batch ends when each of its objects is counted or returned. Its outcome has the
//! returned ones, which the follower sends again. A merge is idempotent, so it does no harm that some replicas have
//! them.

use bytes::Bytes;

use super::limits::{COPIES_MAX, COPY_BYTES_MAX};
use super::operation::ObjectCopy;
use super::pages::StandbyOutcome;
use super::state::CopyBatch;
use crate::coordinator::plan::{Access, Plan};
use crate::effect::Effect;
use crate::object::{EncodedObject, KeyedObject};
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::replica;
use crate::shard_state::context::Context;
use crate::ticket::Origin;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use crate::wire::request::{Level, QuorumKind, RequestOptions};

pub(super) fn begin(origin: Origin, epoch: u64, objects: Vec<KeyedObject>, cx: &mut Context<'_>) {
    let standby = &mut cx.state.standby;
    let batch = CopyBatch { origin, epoch, queued: objects.into(), open: 0, failed: Vec::new(), refusal: None };
    standby.last_batch += 1;
    standby.batches.insert(standby.last_batch, batch);
}

/// Counts the local merges, starts queued objects, and reports the batches that have ended.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.standby.has_work() {
        proceed(operations, cx);
    }
}

#[inline(never)]
fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    // A local merge that ends frees capacity, and an object that starts may end its local merge at once.
    loop {
        if let Some((ticket, outcome)) = cx.state.standby.take_merged() {
            let Some(Operation::StandbyCopy(copy)) = operations.get_mut(ticket) else { continue };
            let progress = copy.on_answer((copy.plan.coordinator, copy.plan.epoch), outcome, cx);
            operations.settle(ticket, progress);
        } else if !start_next(operations, cx) {
            break;
        }
    }
    report_ended_batches(cx);
}

fn report_ended_batches(cx: &mut Context<'_>) {
    for (_, batch) in cx.state.standby.batches.extract_if(.., |_, batch| batch.has_ended()) {
        let CopyBatch { origin, queued, mut failed, refusal, .. } = batch;
        failed.extend(queued);
        let outcome = Box::new(StandbyOutcome::Copied(refusal.map_or(Ok(()), |refusal| Err((refusal, failed)))));
        cx.effects.push(Effect::Standby { origin, outcome });
    }
}

/// Starts the oldest queued object. Returns false if there is none, or no capacity for it.
fn start_next(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    let standby = &mut cx.state.standby;
    if COPIES_MAX <= standby.copies || COPY_BYTES_MAX <= standby.copy_bytes {
        return false;
    }
    let mut running = standby.batches.iter_mut().filter(|(_, batch)| batch.refusal.is_none());
    let next = running.find_map(|(number, batch)| Some((*number, batch.epoch, batch.queued.pop_front()?)));
    let Some((number, epoch, keyed)) = next else { return false };
    let planned = plan(&keyed, epoch, operations, cx);
    let Some(batch) = cx.state.standby.batches.get_mut(&number) else { return false };
    match planned {
        Err(refusal) => {
            probe::reach(Probe::StandbyCopyRefused);
            batch.failed.push(keyed);
            batch.refusal = Some(refusal);
        }
        // Invariant 5: the standby has had this version, and may have purged the tombstone that replaced it.
        Ok(_) if keyed.object.touched() <= cx.members.view().sweeps.latest.time => {}
        Ok(plan) => {
            batch.open += 1;
            send(ObjectCopy { batch: Some(number), keyed, plan, refusal: Refusal::NotEnoughReplicas }, operations, cx);
        }
    }
    true
}

fn plan(keyed: &KeyedObject, epoch: u64, operations: &InFlight, cx: &Context<'_>) -> Result<Plan, Refusal> {
    let view = cx.members.view();
    if cx.state.is_stopping {
        return Err(Refusal::Stopping);
    }
    // In another epoch the keyspace may be a different one of the same name, or the cluster may be promoted.
    if epoch != view.epoch || view.site.link().is_none() {
        return Err(Refusal::EpochTooOld);
    }
    if !operations.has_room() {
        return Err(Refusal::Busy);
    }
    let options = RequestOptions { level: Level::Quorum, quorum: QuorumKind::Strict, ..RequestOptions::default() };
    let plan = Plan::new(
        keyed.key.borrowed(),
        Access::Write,
        options,
        cx.now.instant,
        cx.members,
        cx.state.local_replica(),
        cx.now,
    )?;
    if plan.quorum.can_still_be_reached() { Ok(plan) } else { Err(Refusal::NotEnoughReplicas) }
}

/// Sends the object to the other replicas, and merges it into this shard's store if that is one.
fn send(copy: ObjectCopy, operations: &mut InFlight, cx: &mut Context<'_>) {
    debug_assert!(
        cx.members.view().sweeps.latest.time < copy.keyed.object.touched(),
        "invariant 5: a standby merges an object from before its latest sweep"
    );
    cx.state.standby.copies += 1;
    cx.state.standby.copy_bytes += copy.keyed.bytes();
    let KeyedObject { key, object } = copy.keyed.clone();
    let deadline = copy.plan.deadline;
    let ticket = operations.insert(Operation::StandbyCopy(copy), Some(deadline));
    let Some(Operation::StandbyCopy(copy)) = operations.get_mut(ticket) else { return };
    let own = copy.plan.place(copy.plan.coordinator, cx).filter(|own| copy.plan.is_replica(*own));
    for place in copy.plan.quorum.replicas().places().filter(|place| Some(*place) != own) {
        if !cx.send(&copy.plan, place, PeerMessage::Replicate { ticket, key: key.clone(), object: object.clone() }) {
            copy.plan.quorum.record_failure(place);
        }
    }
    if own.is_some() && !copy.plan.is_recovering {
        // The memtable must not keep the whole page in memory.
        let object = EncodedObject::from_checked(Bytes::copy_from_slice(object.bytes()));
        replica::merge_for_standby(ticket, key.copied(), object, operations, cx);
    } else {
        let progress = copy.advance(cx);
        operations.settle(ticket, progress);
    }
}
