//! Sends the primary's objects to the standby's replicas, until a strict majority has stored them.
//!
//! A task of the follower is cut into *batches*, each with consecutive objects of one replica group.
//!
//! ```text
//! queued ──capacity──► sent to all replicas ──a majority has it──► counted as copied
//!    │                      │                                           │ all have answered,
//!    │ another batch of     │ too few replicas are left, the            │ or `COPY_GRACE` is over
//!    │ its task has failed  │ deadline, or a new epoch                  ▼
//!    ╰──────► returned ◄────╯                                         ended
//! ```
//! The drawing shows one batch. It takes up capacity until it has ended, and a replica answers only when it has stored
//! the batch. So the slowest replica sets the pace, without refusing anything.
//!
//! A task ends when each of its objects is counted or returned. Its outcome has the returned ones, which the follower
//! sends again. A merge is idempotent, so it does no harm that some replicas have them.

use std::collections::VecDeque;

use super::limits::{BATCH_BYTES_MAX, BATCH_OBJECTS_MAX, COPIES_MAX, COPY_BYTES_MAX};
use super::operation::{BatchCopy, BatchSender};
use super::pages::{CopyTask, StandbyOutcome};
use super::receive;
use super::state::RunningTask;
use crate::coordinator::plan::{Access, Plan};
use crate::effect::Effect;
use crate::membership::Membership;
use crate::object::KeyedObject;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::shard_state::context::Context;
use crate::ticket::Origin;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use crate::wire::request::{Level, QuorumKind, RequestOptions};

pub(super) fn begin(origin: Origin, CopyTask { epoch, is_first, objects }: CopyTask, cx: &mut Context<'_>) {
    let standby = &mut cx.state.standby;
    let task =
        RunningTask { origin, epoch, is_first, queued: objects.into(), open: 0, failed: Vec::new(), refusal: None };
    standby.last_task += 1;
    standby.tasks.insert(standby.last_task, task);
}

/// Counts this shard's own answers, starts queued batches, and reports the tasks that have ended. Returns true if it has
/// started a batch.
pub(super) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    while let Some((ticket, outcome)) = cx.state.standby.own_answers.pop() {
        let Some(Operation::StandbyCopy(copy)) = operations.get_mut(ticket) else { continue };
        let progress = copy.on_answer((copy.plan.coordinator, copy.plan.epoch), outcome, cx);
        operations.settle(ticket, progress);
    }
    let mut has_started = false;
    while start_next(operations, cx) {
        has_started = true;
    }
    report_ended_tasks(cx);
    has_started
}

fn report_ended_tasks(cx: &mut Context<'_>) {
    for (_, task) in cx.state.standby.tasks.extract_if(.., |_, task| task.has_ended()) {
        let RunningTask { origin, queued, mut failed, refusal, .. } = task;
        failed.extend(queued);
        failed.sort_by_key(|keyed| keyed.key.token());
        let outcome = Box::new(StandbyOutcome::Copied(refusal.map_or(Ok(()), |refusal| Err((refusal, failed)))));
        cx.effects.push(Effect::Standby { origin, outcome });
    }
}

/// Starts the next batch of the oldest task. Returns false if there is none, or no capacity for it.
fn start_next(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    let standby = &mut cx.state.standby;
    standby.rests_until.take_if(|until| *until <= cx.now.instant);
    if COPIES_MAX <= standby.copies || COPY_BYTES_MAX <= standby.copy_bytes || standby.rests_until.is_some() {
        return false;
    }
    let is_due = |(_, task): &(&u64, &mut RunningTask)| task.refusal.is_none() && !task.queued.is_empty();
    let Some((&number, task)) = standby.tasks.iter_mut().find(is_due) else { return false };
    let (epoch, is_first) = (task.epoch, task.is_first);
    let mut objects = take_batch(&mut task.queued, cx.members);
    let planned = plan(&objects[0], epoch, operations, cx);
    let Some(task) = cx.state.standby.tasks.get_mut(&number) else { return false };
    match planned {
        Err(refusal) => {
            probe::reach(Probe::StandbyCopyRefused);
            task.failed.extend(objects);
            task.refusal = Some(refusal);
        }
        Ok(plan) => {
            // Invariant 5: the standby has had the other versions, and may have purged the tombstones that replaced them.
            objects.retain(|keyed| cx.members.view().sweeps.latest.time < keyed.object.touched());
            if !objects.is_empty() {
                task.open += 1;
                let copy = BatchCopy { task: Some(number), objects, plan, refusal: Refusal::NotEnoughReplicas };
                send(copy, is_first, operations, cx);
            }
        }
    }
    true
}

/// Removes the first of `queued`, which is not empty, and the following objects of its replica group that fit.
fn take_batch(queued: &mut VecDeque<KeyedObject>, members: &Membership) -> Vec<KeyedObject> {
    let ring = &members.view().ring;
    let (vnode, group) = (ring.vnode(queued[0].key.token()), members.group(&queued[0].key));
    let mut bytes = 0;
    let fits = |keyed: &&KeyedObject| {
        bytes += keyed.bytes();
        bytes <= BATCH_BYTES_MAX && ring.vnode(keyed.key.token()) == vnode
    };
    let count = queued.iter().take(BATCH_OBJECTS_MAX).take_while(fits).count().max(1);
    let (batch, others): (Vec<_>, Vec<_>) = queued.drain(..count).partition(|keyed| members.group(&keyed.key) == group);
    others.into_iter().rev().for_each(|keyed| queued.push_front(keyed));
    batch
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

/// Sends the batch to its replicas, of which this shard may be one.
fn send(copy: BatchCopy, is_first: bool, operations: &mut InFlight, cx: &mut Context<'_>) {
    debug_assert!(
        copy.objects.iter().all(|keyed| cx.members.view().sweeps.latest.time < keyed.object.touched()),
        "invariant 5: a standby merges an object from before its latest sweep"
    );
    cx.state.standby.copies += 1;
    cx.state.standby.copy_bytes += copy.bytes();
    // Later passes must keep up with the primary's writes, so they count as requests.
    if is_first {
        cx.state.standby.rests_until = cx.spend_on_standby(copy.bytes() as u64);
    }
    let (objects, group, deadline) = (copy.objects.clone(), copy.plan.group, copy.plan.deadline);
    let ticket = operations.insert(Operation::StandbyCopy(copy), Some(deadline));
    let Some(Operation::StandbyCopy(copy)) = operations.get_mut(ticket) else { return };
    let own = copy.plan.place(copy.plan.coordinator, cx).filter(|own| copy.plan.is_replica(*own));
    let message = || PeerMessage::CopyBatch { ticket, group, is_first, objects: objects.clone() };
    for place in copy.plan.quorum.replicas().places().filter(|place| Some(*place) != own) {
        if !cx.send(&copy.plan, place, message()) {
            copy.plan.quorum.record_failure(place);
        }
    }
    if own.is_some() && !copy.plan.is_recovering {
        receive::begin(BatchSender::Own(ticket), (group, is_first), objects, operations, cx);
    } else {
        let progress = copy.advance(cx);
        operations.settle(ticket, progress);
    }
}
