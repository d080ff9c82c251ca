//! Coordinates a put or delete on a replica: creates the new version with its dot, then appends it to the log and sends
//! it to the other replicas in parallel.
//!
//! ```text
//! waiting (for the key queue, a load, a clock bound) ──► storing ──W copies durable──► replied ──N answers, or the deadline──► over
//!    ╰──deadline, too few reachable, disk, ...──► refused    │ ╰──deadline, too few left──► unknown
//!                                                            ╰──most replicas are away──► stand-ins are asked
//! ```
//! A write first waits for earlier writes of its key, for the stored object and for a timestamp, as far as needed. It
//! replies once W of the N replicas have stored it durably, and then waits for the others until its deadline.
//!
//! A write that is still waiting after [`crate::limits::REQUEST_STUCK_AFTER`] is passed on to another replica, if one is
//! in time ([`super::forward::pass_on`]).
//!
//! A write that must replace all earlier versions is repeated once if a replica has one that it does not ([`conflict`]).
//!
//! Before the append the write has had no effect, and a refusal guarantees that. After the append, the write either
//! gets W acknowledgements or has an unknown outcome. A delete is a put of a tombstone.
//!
//! A replica in another epoch does not count, a busy one refuses its copy, and one that flow control has left behind may
//! get none. If the quorum needs such a replica, the write is sent to it later ([`resend`]).
//!
//! In a sloppy quorum other nodes may [stand in](super::stand_ins) for absent replicas. A write that a stand-in
//! coordinates is reported as sloppy, even if enough replicas acknowledge it. The coordinator learns only after the reply
//! which replicas lack the write.

mod conflict;
pub(crate) mod operation;
mod resend;
mod version;

use super::late_replicas::stuck_at;
use super::plan::{Access, Plan};
use super::requester::Requester;
use crate::causality::decode_context;
use crate::key_queue;
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;
use conflict::Order;
use operation::{Put, PutStage, WhenStuck};
use resend::Resend;
use version::{check_possible, retimed_context};

/// Starts coordinating a put or delete whose replicas, quorum and deadline are already selected.
pub(crate) fn start(
    requester: Requester,
    request: DataRequest,
    plan: Plan,
    when_stuck: WhenStuck,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let bytes = request.payload_bytes();
    let (key, context, value) = match request {
        DataRequest::Put { key, context, value, .. } => (key, context, Some(value)),
        DataRequest::Delete { key, context, .. } => (key, context, None),
        DataRequest::Get { .. }
        | DataRequest::WatchGet { .. }
        | DataRequest::Change { .. }
        | DataRequest::Edit { .. }
        | DataRequest::ListKeys { .. } => {
            return cx.refuse(requester, Refusal::BadRequest);
        }
    };
    let admitted = decode_context(&context, key.token()).map_err(|_| Refusal::BadContext).and_then(|seen| {
        let seen = retimed_context(seen, cx);
        cx.observe(seen.latest()).map_err(|_| Refusal::ContextFromFuture)?;
        check_possible(&plan, value.is_none(), cx)?;
        let has_room = !cx.state.is_overloaded && operations.has_room_for_write(bytes);
        if has_room { Ok(seen) } else { Err(Refusal::Busy) }
    });
    match admitted {
        Err(refusal) => cx.refuse(requester, refusal),
        Ok(seen) => {
            let put = Put {
                order: Order::new(&plan, &seen, value.is_none()),
                requester,
                plan,
                key,
                stage: PutStage::Waiting { context, seen, value },
                absent: ReplicaSet::NONE,
                resend: Resend::default(),
                when_stuck,
            };
            let wake = put.next_wake(cx);
            let ticket = operations.insert(Operation::Put(put), Some(wake));
            key_queue::begin(ticket, operations, cx);
            if let Some(Operation::Put(put)) = operations.get_mut(ticket)
                && put.is_waiting()
            {
                let stuck_at = stuck_at(cx.now.instant, put.plan.deadline);
                operations.wake_at(ticket, wake.min(stuck_at));
            }
        }
    }
}

/// Begins another round of a write that has had an effect, after a conflict, or a change of the topology or of the
/// absent replicas. Earlier acknowledgements do not count in it, so the write selects its replicas again and gets a
/// new ticket.
#[cold]
pub(crate) fn next_round(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Put(Put { requester, plan, key, stage, mut order, .. })) = operations.remove(ticket) else {
        return;
    };
    order.forget_conflicts();
    let is_stand_in = !plan.is_by_replica();
    let Ok(mut plan) = Plan::new(
        key.borrowed(),
        Access::Write,
        plan.options,
        cx.now.instant,
        cx.members,
        cx.state.local_replica(),
        cx.now,
    ) else {
        return cx.answer(requester, DataReply::Unknown { receipt: plan.receipt() });
    };
    // A correction of the time makes the write earlier than those that others have acknowledged before it began.
    if matches!(&stage, PutStage::Storing { object, .. } if cx.members.view().retimed(key.keyspace(), object).is_some())
    {
        return cx.answer(requester, DataReply::Unknown { receipt: plan.receipt() });
    }
    if is_stand_in {
        plan.stand_in_here(cx);
    }
    let is_repeating = matches!(stage, PutStage::Repeating { .. });
    // Only a node whose copy counts may create a version.
    if is_repeating && plan.me.is_none() {
        return cx.answer(requester, DataReply::Unknown { receipt: plan.receipt() });
    }
    let (absent, resend) = (ReplicaSet::NONE, Resend::default());
    let put = Put { requester, plan, key, stage, order, absent, resend, when_stuck: WhenStuck::Waits };
    let wake = put.next_wake(cx);
    let ticket = operations.insert(Operation::Put(put), Some(wake));
    if is_repeating {
        key_queue::begin(ticket, operations, cx);
    } else if let Some(Operation::Put(put)) = operations.get_mut(ticket) {
        let progress = put.replicate(ticket, cx);
        operations.settle(ticket, progress);
    }
}
