//! The round of a get that asks the nodes which its replicas doubt. [`super::doubts`] decides when there is one.

use super::doubts::Doubts;
use super::operation::Get;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::deadline::Deadline;
use crate::event::LoadResult;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::Refusal;
use crate::wire::request::DataRequest;

#[derive(Debug)]
pub(crate) struct Search {
    pub(super) requester: Requester,
    pub(super) joined: Vec<Requester>,
    pub(super) key: ObjectKey,
    pub(crate) plan: Plan,
    pub(super) doubts: Box<Doubts>,
    awaited: ReplicaSet,
    /// This node's object, held back until its log record is durable.
    own: Option<EncodedObject>,
}

impl Search {
    pub(super) fn new(Get { requester, joined, key, plan, doubts, .. }: Get) -> Search {
        let mut doubts = doubts.unwrap_or_default();
        doubts.of_replicas.clear();
        Search { requester, joined, key: key.copied(), plan, doubts, awaited: ReplicaSet::NONE, own: None }
    }

    pub(crate) fn into_request(mut self) -> (Vec<Requester>, DataRequest) {
        self.joined.push(self.requester);
        (self.joined, DataRequest::Get { key: self.key, options: self.plan.options })
    }

    pub(super) fn ask(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        cx.state.read_counters.reads_searched += 1;
        self.awaited = self.plan.reachable(self.doubts.open.without(self.doubts.searched), cx);
        for place in self.awaited.places() {
            let fetch = PeerMessage::Fetch {
                ticket,
                key: self.key.clone(),
                digest_only: false,
                cover: None,
                deadline: Deadline::UNSAID,
            };
            if cx.send(&self.plan, place, fetch) {
                continue;
            }
            // The only reachable node without a link is this one.
            if self.plan.is_recovering {
                self.doubts.searched.set(place);
                self.awaited.clear(place);
            } else {
                cx.load(ticket, &self.key);
            }
        }
        self.advance(cx)
    }

    pub(crate) fn loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        let answer = match found {
            LoadResult::Nothing => FetchAnswer::Nothing,
            LoadResult::Lost | LoadResult::Unreadable => FetchAnswer::Refused(Refusal::Unreadable),
            LoadResult::Object { object, lsn } if cx.await_durable(lsn, ticket) => FetchAnswer::Object(object),
            LoadResult::Object { object, .. } => {
                self.own = Some(object);
                return Progress::Waits;
            }
        };
        self.on_answer(cx.members.view().me, answer, cx)
    }

    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        let Some(object) = self.own.take() else { return Progress::Waits };
        self.on_answer(cx.members.view().me, FetchAnswer::Object(object), cx)
    }

    pub(crate) fn fetched(
        &mut self,
        (from, epoch): (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        let answer = if epoch == self.plan.epoch { answer } else { FetchAnswer::Refused(Refusal::EpochTooOld) };
        self.on_answer(from, answer, cx)
    }

    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.on_answer(node, FetchAnswer::Refused(Refusal::NotEnoughReplicas), cx)
    }

    pub(crate) fn give_up(&mut self, cx: &mut Context<'_>) -> Progress {
        self.joined.drain(..).chain([self.requester]).for_each(|each| cx.refuse(each, Refusal::NotEnoughReplicas));
        Progress::Settled
    }

    fn on_answer(&mut self, from: NodeId, answer: FetchAnswer, cx: &mut Context<'_>) -> Progress {
        let Some(place) = self.plan.place(from, cx).filter(|place| self.awaited.has(*place)) else {
            return Progress::Waits;
        };
        self.awaited.clear(place);
        self.doubts.searched.set(place);
        match answer {
            FetchAnswer::Nothing => self.doubts.heard.set(place),
            FetchAnswer::Object(object) => {
                self.doubts.heard.set(place);
                let object = cx.members.view().retimed(self.key.keyspace(), &object).unwrap_or(object);
                let merged =
                    self.doubts.found.as_ref().map(|it| it.merge(&object, self.plan.policy, &mut cx.state.arena));
                self.doubts.found = merged.or(Some(object));
            }
            FetchAnswer::Refused(_) | FetchAnswer::Digest(_) | FetchAnswer::Covered | FetchAnswer::Checked(_) => {}
        }
        self.advance(cx)
    }

    /// Ends the search once the nodes that have not answered are no quorum, so that a hung one delays nothing.
    fn advance(&self, cx: &Context<'_>) -> Progress {
        let unheard = self.doubts.open.without(self.doubts.heard);
        let is_over = self.awaited.is_empty() || !cx.members.view().could_hold_write(self.plan.group, unheard);
        if is_over { Progress::NextRound } else { Progress::Waits }
    }
}
