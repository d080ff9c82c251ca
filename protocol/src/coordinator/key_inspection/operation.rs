//! The state machine of one key inspection: collects digests and objects, and reports them.

use crate::deadline::Deadline;
use crate::effect::{Effect, Holding};
use crate::event::LoadResult;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::{Origin, Ticket};
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::Refusal;

#[derive(Debug)]
pub(crate) struct KeyInspection {
    pub(super) origin: Origin,
    pub(super) key: ObjectKey,
    /// Each replica's answer, in preference list order.
    pub(super) holdings: Vec<Holding>,
    pub(super) awaited: ReplicaSet,
    /// The local replica's object. It is not reported until its log record is durable.
    pub(super) own: Option<EncodedObject>,
}

impl KeyInspection {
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
        self.on_answer(ticket, cx.members.view().me, Some(answer), cx)
    }

    pub(crate) fn durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        let own = self.own.take().map(FetchAnswer::Object);
        self.on_answer(ticket, cx.members.view().me, own, cx)
    }

    /// Records a replica's answer. `None` means that the replica will not answer.
    pub(crate) fn on_answer(
        &mut self,
        ticket: Ticket,
        node: NodeId,
        answer: Option<FetchAnswer>,
        cx: &mut Context<'_>,
    ) -> Progress {
        let place = self.holdings.iter().position(|holding| holding.node == node);
        let Some(place) = place.filter(|place| self.awaited.has(*place)) else { return Progress::Waits };
        self.awaited.clear(place);
        self.holdings[place].answer = answer;
        self.advance(ticket, cx)
    }

    pub(super) fn advance(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        if self.awaited.is_empty() {
            self.resolve_digests(ticket, cx);
        }
        if self.awaited.is_empty() { self.reply(cx) } else { Progress::Waits }
    }

    /// Fills in the full object for each replica that has answered with only a digest. If an object with that digest
    /// has already arrived, it is reused. Otherwise the object is requested from one replica that has the digest.
    fn resolve_digests(&mut self, ticket: Ticket, cx: &mut Context<'_>) {
        let vnode = cx.members.view().ring.vnode(self.key.token());
        let mut asked = Vec::new();
        for place in 0..self.holdings.len() {
            let Some(FetchAnswer::Digest(digest)) = self.holdings[place].answer else { continue };
            let same = self.holdings.iter().find(|holding| match &holding.answer {
                Some(FetchAnswer::Object(object)) => object.digest() == digest,
                _ => false,
            });
            if let Some(same) = same {
                self.holdings[place].answer = same.answer.clone();
            } else if !asked.contains(&digest)
                && let Some(to) = cx.members.reach().owner(self.holdings[place].node, vnode)
            {
                asked.push(digest);
                cx.send_back(
                    to,
                    PeerMessage::Fetch {
                        ticket,
                        key: self.key.clone(),
                        digest_only: false,
                        cover: None,
                        deadline: Deadline::UNSAID,
                    },
                );
                self.awaited.set(place);
            }
        }
    }

    /// Replies to the operator with the answers received so far.
    pub(crate) fn reply(&mut self, cx: &mut Context<'_>) -> Progress {
        let outcome = Ok(core::mem::take(&mut self.holdings));
        cx.effects.push(Effect::KeyInspected { origin: self.origin, outcome });
        Progress::Settled
    }
}
