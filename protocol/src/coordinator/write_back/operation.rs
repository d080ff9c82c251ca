//! The state machine of one write-back: replicates the object, counts acknowledgements, and replies.

use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::ring::ObjectKey;
use crate::shard_state::context::{Context, refused};
use crate::ticket::Ticket;
use crate::watch::reply::reply_of_versions;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::{DataReply, Refusal};

#[derive(Debug)]
pub(crate) struct WriteBack {
    pub(crate) requesters: Vec<Requester>,
    pub(crate) key: ObjectKey,
    /// The plan (replicas, quorum and deadline) of the read that triggered this write-back.
    pub(crate) plan: Plan,
    /// The merge of the replicas' answers.
    pub(crate) object: EncodedObject,
    /// True if this node has already stored `object` durably.
    pub(crate) is_stored: bool,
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

impl WriteBack {
    /// The bytes of the object that this operation holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.object.bytes().len()
    }

    pub(super) fn replicate(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        for place in self.plan.quorum.replicas().places() {
            let message = || PeerMessage::Replicate {
                ticket,
                key: self.key.clone(),
                object: self.object.clone(),
                terms: Default::default(),
            };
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
