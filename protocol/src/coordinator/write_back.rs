//! Write-back for a watch's get: if the replicas gave different answers, writes the merged result to a majority before
//! replying.
//!
//! ```text
//! merging into the own log ──durable──► replicating ──a majority has acknowledged──► replied
//!    ╰──refused, too few left, view change, deadline──► refused
//! ```
//! The write-back replies once a majority has acknowledged the object. It fails if the local write is refused, too few
//! replicas are left, the topology changes, or the deadline passes.
//!
//! The local log is written first. A replica that acknowledges and then loses its disk is repaired from the others, so
//! one of them must already hold the object. For the same reason, the other replicas' answers to the read do not count
//! as acknowledgements.

pub(crate) mod operation;

use crate::operations::in_flight::{InFlight, Operation};
use crate::replica;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;
use operation::{WriteBack, WriteBackStep};

/// Performs the write-back steps that were queued during the current event.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(step) = cx.state.write_backs.pop() {
        match step {
            WriteBackStep::Begin(write_back) => begin(write_back, operations, cx),
            WriteBackStep::Merged(ticket, outcome) => merged(ticket, outcome, operations, cx),
        }
    }
}

fn begin(mut write_back: Box<WriteBack>, operations: &mut InFlight, cx: &mut Context<'_>) {
    if !operations.has_room_for_write(write_back.bytes()) {
        let _ = write_back.refuse(Refusal::Busy, cx);
        return;
    }
    cx.state.read_counters.watch_write_backs += 1;
    write_back.plan.quorum = write_back.plan.quorum.anew();
    let (key, object) = (write_back.key.clone(), write_back.object.clone());
    let (is_stored, deadline) = (write_back.is_stored, write_back.plan.deadline);
    let ticket = operations.insert(Operation::WriteBack(write_back), Some(deadline));
    match is_stored {
        true => merged(ticket, Ok(()), operations, cx),
        false => replica::merge_for_write_back(ticket, key, object, operations, cx),
    }
}

fn merged(ticket: Ticket, outcome: Result<(), Refusal>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::WriteBack(write_back)) = operations.get_mut(ticket) else { return };
    let progress = match outcome {
        Ok(()) => write_back.replicate(ticket, cx),
        Err(refusal) => write_back.refuse(refusal, cx),
    };
    operations.settle(ticket, progress);
}
