//! The operations of a shard for a standby: the read of a page at the primary, and a batch of objects at its sender and
//! at a replica.

use std::collections::VecDeque;

use super::limits::COPY_GRACE;
use super::pages::{PullOutcome, PullPage, PullQuery, StandbyOutcome};
use crate::coordinator::missed;
use crate::coordinator::plan::Plan;
use crate::effect::Effect;
use crate::node::NodeId;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::operations::progress::Progress;
use crate::planted::{Planted, is_planted};
use crate::replica::peer_request::PeerRequest;
use crate::ring::{ReplicaGroup, Token, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::{Origin, Ticket};
use crate::wire::reply::Refusal;

/// A pull that waits for the store, or for its objects to become durable.
#[derive(Debug)]
pub(crate) struct PageRead {
    pub(super) origin: Origin,
    pub(super) query: Box<PullQuery>,
    /// `next` is the token at which the reading continues.
    pub(super) page: PullPage,
    pub(super) bytes: usize,
    /// The first and last token of the scan in progress, and whether it reads objects regardless of the log.
    pub(super) scanned: TokenRange,
    pub(super) reads_all: bool,
    /// The width of the next scan. Each scan walks the memtables in its range, so it should fill about one page.
    pub(super) width: u128,
    /// True once a few virtual nodes have filled a scan from the disk. Those that send only marks then get scans of
    /// their own, which read no values.
    pub(super) is_dense: bool,
    pub(super) ends_at: Instant,
    /// True if the page takes no further object.
    pub(super) is_full: bool,
    /// True while the read yields to requests.
    pub(super) is_resting: bool,
}

impl PageRead {
    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.reply(PullOutcome::Refused(refusal), cx)
    }

    pub(super) fn reply(&self, outcome: PullOutcome, cx: &mut Context<'_>) -> Progress {
        cx.state.standby.pulls -= 1;
        cx.effects.push(Effect::Standby { origin: self.origin, outcome: Box::new(StandbyOutcome::Pulled(outcome)) });
        Progress::Settled
    }

    /// The tokens of the request that are not read yet.
    pub(super) fn rest(&self) -> Option<TokenRange> {
        self.page.next.map(|first: Token| TokenRange { first, ..self.query.tokens })
    }
}

/// A batch of the primary's objects that waits for the replicas of the standby.
#[derive(Debug)]
pub(crate) struct BatchCopy {
    /// The task, until it has the outcome of this batch.
    pub(super) task: Option<u64>,
    pub(super) objects: Vec<KeyedObject>,
    pub(crate) plan: Plan,
    pub(super) refusal: Refusal,
}

impl BatchCopy {
    pub(super) fn bytes(&self) -> usize {
        self.objects.iter().map(KeyedObject::bytes).sum()
    }

    /// Handles a replica's answer. An answer from another epoch counts as a failure.
    pub(crate) fn on_answer(
        &mut self,
        (from, epoch): (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        let Some(place) = self.plan.place_asked(from, cx) else { return Progress::Waits };
        match outcome {
            Ok(()) if epoch == self.plan.epoch => self.plan.quorum.record_answer(place),
            Ok(()) | Err(_) => {
                self.refusal = outcome.err().unwrap_or(Refusal::EpochTooOld);
                self.plan.quorum.record_failure(place);
            }
        }
        self.advance(cx)
    }

    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.on_answer((node, self.plan.epoch), Err(Refusal::NotEnoughReplicas), cx)
    }

    /// Reports the batch to its task as soon as a majority has it. The other replicas get a little longer.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) -> Progress {
        let quorum = &self.plan.quorum;
        if quorum.is_complete() || !quorum.can_still_be_reached() {
            return self.end(cx);
        }
        if self.task.is_none() || !quorum.is_reached() {
            return Progress::Waits;
        }
        self.report(cx);
        Progress::WaitsUntil(cx.now.instant + COPY_GRACE)
    }

    /// Stops waiting. The replicas that have not answered are repaired. The plan must be that of the current epoch.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.report(cx);
        let quorum = &self.plan.quorum;
        if 0 < quorum.answered() && !quorum.replicas().places().all(|place| quorum.has_answered(place)) {
            self.objects.iter().for_each(|keyed| missed::notify(&self.plan, &keyed.key.copied(), cx));
        }
        cx.state.standby.copies -= 1;
        cx.state.standby.copy_bytes -= self.bytes();
        Progress::Settled
    }

    /// Gives the task the outcome of this batch. A second call does nothing.
    fn report(&mut self, cx: &mut Context<'_>) {
        let Some(task) = self.task.take().and_then(|task| cx.state.standby.tasks.get_mut(&task)) else { return };
        task.open -= 1;
        // Invariant 2: the follower advances its cursor over all objects that the task does not return.
        if is_planted(Planted::FailedCopyCounts) {
            return;
        }
        if self.plan.quorum.is_reached() {
            cx.state.standby.counters.standby_objects_copied += self.objects.len() as u64;
        } else {
            task.failed.extend_from_slice(&self.objects);
            task.refusal = Some(self.refusal);
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum BatchSender {
    Peer(PeerRequest),
    /// A [`BatchCopy`] of this shard.
    Own(Ticket),
}

impl BatchSender {
    pub(super) fn answer(self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
        match self {
            BatchSender::Peer(question) => question.reply(outcome, cx),
            BatchSender::Own(ticket) => cx.state.standby.own_answers.push((ticket, outcome)),
        }
    }
}

/// A batch that a replica has not stored yet. [`super::receive`] has its stages.
#[derive(Debug)]
pub(crate) struct ReceivedBatch {
    pub(super) sender: BatchSender,
    pub(super) group: ReplicaGroup,
    pub(super) epoch: u64,
    /// The objects that are neither imported nor being merged.
    pub(super) objects: VecDeque<KeyedObject>,
    /// The size with which the batch has arrived.
    pub(crate) bytes: usize,
    /// The number of merges in progress.
    pub(super) merges: usize,
    /// An import cannot be taken back. So the batch outlasts its deadline and its epoch, and a sweep waits for it.
    pub(super) is_importing: bool,
    pub(super) deadline: Instant,
}

impl ReceivedBatch {
    pub(super) fn on_imported(&mut self, cx: &mut Context<'_>) -> Progress {
        self.is_importing = false;
        if self.epoch != cx.members.epoch() {
            return self.refuse(Refusal::EpochTooOld, cx);
        }
        if cx.state.local_replica().is_recovering_in(self.group) {
            return self.refuse(Refusal::Unreadable, cx);
        }
        if self.objects.is_empty() { self.end(Ok(()), cx) } else { Progress::WaitsUntil(self.deadline) }
    }

    pub(super) fn on_merged(&mut self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) -> Progress {
        self.merges -= 1;
        let has_ended = outcome.is_err() || self.merges == 0 && self.objects.is_empty();
        if has_ended { self.end(outcome, cx) } else { Progress::Waits }
    }

    /// A gathered batch is also woken when it has waited for its neighbours.
    pub(crate) fn woken(&mut self, cx: &mut Context<'_>) -> Progress {
        if cx.now.instant < self.deadline {
            Progress::WaitsUntil(self.deadline)
        } else {
            self.refuse(Refusal::Busy, cx)
        }
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        if self.is_importing { Progress::Waits } else { self.end(Err(refusal), cx) }
    }

    fn end(&self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) -> Progress {
        self.sender.answer(outcome, cx);
        Progress::Settled
    }
}
