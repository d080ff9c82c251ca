//! The operations of a shard for a standby: the read of a page at the primary, and the merge of one object.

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
use crate::ring::{Token, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::Origin;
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

/// An object of the primary that waits for the replicas of the standby.
#[derive(Debug)]
pub(crate) struct ObjectCopy {
    /// The batch, until it has the outcome of this object.
    pub(super) batch: Option<u64>,
    pub(super) keyed: KeyedObject,
    pub(crate) plan: Plan,
    pub(super) refusal: Refusal,
}

impl ObjectCopy {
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

    /// Reports the object to its batch as soon as a majority has it. The other replicas get a little longer.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) -> Progress {
        let quorum = &self.plan.quorum;
        if quorum.is_complete() || !quorum.can_still_be_reached() {
            return self.end(cx);
        }
        if self.batch.is_none() || !quorum.is_reached() {
            return Progress::Waits;
        }
        self.report(cx);
        Progress::WaitsUntil(cx.now.instant + COPY_GRACE)
    }

    /// Stops waiting. The replicas that have not answered are repaired. The plan must be that of the current epoch.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.report(cx);
        if 0 < self.plan.quorum.answered() {
            missed::notify(&self.plan, &self.keyed.key.copied(), cx);
        }
        cx.state.standby.copies -= 1;
        cx.state.standby.copy_bytes -= self.keyed.bytes();
        Progress::Settled
    }

    /// Gives the batch the outcome of this object. A second call does nothing.
    fn report(&mut self, cx: &mut Context<'_>) {
        let Some(batch) = self.batch.take().and_then(|batch| cx.state.standby.batches.get_mut(&batch)) else { return };
        batch.open -= 1;
        // Invariant 2: the follower advances its cursor over all objects that the batch does not return.
        if self.plan.quorum.is_reached() || is_planted(Planted::FailedCopyCounts) {
            cx.state.standby.counters.standby_objects_copied += 1;
        } else {
            batch.failed.push(self.keyed.clone());
            batch.refusal = Some(self.refusal);
        }
    }
}
