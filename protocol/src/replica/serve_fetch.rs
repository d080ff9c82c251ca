//! The state machine of one fetch at a replica: answers with the loaded object once it is durable.

use super::peer_request::{ABANDONED, PeerRequest};
use crate::event::LoadResult;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::ring::VNode;
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};
use crate::wire::peer::{Doubt, FetchAnswer, PeerMessage};
use crate::wire::reply::Refusal;

/// A replica read in progress: loads one object for a coordinator on another node.
#[derive(Debug)]
pub(crate) struct ServeFetch {
    pub(super) question: PeerRequest,
    pub(super) digest_only: bool,
    /// The loaded object, held back until its log record is durable.
    pub(super) found: Option<EncodedObject>,
    /// Set if the coordinator checks a covered answer: the key's virtual node, and the end of the log at the time of
    /// the request. The cursor covers the loaded object unless that virtual node has been written since.
    pub(super) covered_at: Option<(VNode, Lsn)>,
    /// The doubt from before the load. A later one may miss that a write has arrived in between.
    pub(super) doubt: Option<Doubt>,
    /// True if the timer is set to the coordinator's deadline.
    pub(super) has_deadline: bool,
}

impl ServeFetch {
    pub(crate) fn loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        match found {
            LoadResult::Nothing => self.answer(FetchAnswer::Nothing, cx),
            LoadResult::Lost | LoadResult::Unreadable => self.answer(FetchAnswer::Refused(Refusal::Unreadable), cx),
            LoadResult::Object { object, lsn } => {
                self.found = Some(object);
                if cx.state.durability.is_durable(lsn) {
                    return self.durable(cx);
                }
                if cx.state.durability.is_failing() {
                    return self.refuse(Refusal::DiskFailed, cx);
                }
                cx.await_durable(lsn, ticket);
                return Progress::Waits;
            }
        }
        Progress::Settled
    }

    /// Answers the fetch with the object or its digest, once the object is durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        let is_covered = self.covered_at.is_some_and(|(vnode, lsn)| !cx.state.local_replica().has_changed(vnode, lsn));
        let answer = match self.found.take() {
            Some(object) if is_covered => FetchAnswer::Checked(object),
            Some(object) if self.digest_only => FetchAnswer::Digest(object.digest()),
            Some(object) => FetchAnswer::Object(object),
            None => FetchAnswer::Nothing,
        };
        self.answer(answer, cx);
        Progress::Settled
    }

    /// Answers a fetch whose time is over.
    pub(crate) fn time_out(&self, cx: &mut Context<'_>) {
        cx.state.replica_counters.reads_abandoned += u64::from(self.has_deadline);
        self.answer(FetchAnswer::Refused(if self.has_deadline { ABANDONED } else { Refusal::DiskFailed }), cx);
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.answer(FetchAnswer::Refused(refusal), cx);
        Progress::Settled
    }

    pub(super) fn answer(&self, answer: FetchAnswer, cx: &mut Context<'_>) {
        let is_outdated = self.question.is_outdated(cx);
        let answer = if is_outdated { FetchAnswer::Refused(Refusal::EpochTooOld) } else { answer };
        cx.send_back(
            self.question.peer,
            PeerMessage::Fetched { ticket: self.question.ticket, answer, doubt: self.doubt },
        );
    }
}
