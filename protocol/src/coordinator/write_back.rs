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

use super::Requester;
use super::context::{Context, refused};
use super::in_flight::{InFlight, Operation, Progress};
use super::plan::Plan;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::replica;
use crate::ring::ObjectKey;
use crate::ticket::Ticket;
use crate::watch::state::reply_of_versions;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::{DataReply, Refusal};

#[derive(Debug)]
pub(crate) struct WriteBack {
    pub(super) requesters: Vec<Requester>,
    pub(super) key: ObjectKey,
    /// The plan (replicas, quorum and deadline) of the read that triggered this write-back.
    pub(super) plan: Plan,
    /// The merge of the replicas' answers.
    pub(super) object: EncodedObject,
    /// True if this node has already stored `object` durably.
    pub(super) is_stored: bool,
}

/// A queued step of a write-back, which copies the result of a read to a majority of the replicas. The steps run at the
/// end of the current event.
#[derive(Debug)]
pub(crate) enum WriteBackStep {
    Begin(Box<WriteBack>),
    /// The write-back has finished merging its object into the local copy. `Ok` means that the merge is durable, and
    /// `Err` that it was refused.
    Merged(Ticket, Result<(), Refusal>),
}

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
    cx.state.stats.watch_write_backs += 1;
    if !is_planted(Planted::WriteBackCountsReads) {
        write_back.plan.quorum = write_back.plan.quorum.anew();
    }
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

impl WriteBack {
    /// The bytes of the object that this operation holds in memory.
    pub(super) fn bytes(&self) -> usize {
        self.object.bytes().len()
    }

    fn replicate(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        for place in self.plan.quorum.replicas().places() {
            let message = || PeerMessage::Replicate { ticket, key: self.key.clone(), object: self.object.clone() };
            if self.plan.me.map(usize::from) == Some(place) {
                self.plan.quorum.record_answer(place);
            } else if !cx.send(&self.plan, place, message()) {
                self.plan.quorum.record_failure(place);
            }
        }
        self.conclude(cx)
    }

    /// Handles a replica's answer. An answer from another epoch counts as a failure.
    pub(crate) fn replicated(
        &mut self,
        (from, epoch): (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        let Some(place) = self.plan.place_asked(from, cx) else { return Progress::Waits };
        match outcome {
            Ok(()) if epoch == self.plan.epoch => self.plan.quorum.record_answer(place),
            Ok(()) | Err(_) => self.plan.quorum.record_failure(place),
        }
        self.conclude(cx)
    }

    /// Counts a node as failed because its link went down.
    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.replicated((node, self.plan.epoch), Err(Refusal::NotEnoughReplicas), cx)
    }

    fn conclude(&mut self, cx: &mut Context<'_>) -> Progress {
        if self.plan.quorum.is_reached() {
            let reply = reply_of_versions(&self.key, Some(self.object.clone()), self.plan.receipt(), cx);
            return self.answer(&reply, cx);
        }
        match self.plan.quorum.can_still_be_reached() {
            true => Progress::Waits,
            false => self.refuse(Refusal::NotEnoughReplicas, cx),
        }
    }

    /// Refuses the gets that are waiting for this write-back. A refusal guarantees that the request had no effect. That
    /// is true here, because a write-back, like a read repair, only copies versions that already exist.
    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.answer(&refused(refusal), cx)
    }

    fn answer(&mut self, reply: &DataReply, cx: &mut Context<'_>) -> Progress {
        self.requesters.drain(..).for_each(|requester| cx.answer(requester, reply.clone()));
        Progress::Settled
    }
}
