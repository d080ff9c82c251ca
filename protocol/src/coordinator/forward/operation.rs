//! The state of one forwarded write, and the choice of its next target.

use crate::coordinator::late_replicas::LateRank;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::node::NodeId;
use crate::now::Instant;
use crate::operations::progress::Progress;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;

#[derive(Debug)]
pub(crate) struct Forward {
    pub(crate) requester: Requester,
    pub(super) request: DataRequest,
    pub(crate) plan: Plan,
    pub(super) tried: ReplicaSet,
    pub(super) target: NodeId,
    pub(super) begun: Instant,
    /// A replica's refusal that the others may share, such as `Busy`. They are still tried, but no fallback is: an
    /// overloaded cluster must not keep hints too.
    pub(super) shared_refusal: Option<Refusal>,
}

impl Forward {
    pub(super) fn new(
        requester: Requester,
        mut request: DataRequest,
        plan: Plan,
        tried: ReplicaSet,
        cx: &Context<'_>,
    ) -> Forward {
        *request.options_mut() = plan.lifetime.for_peer(plan.options, cx.now.wall);
        let target = cx.members.view().me;
        Forward { requester, request, plan, tried, target, begun: cx.now.instant, shared_refusal: None }
    }

    /// True if this node could coordinate the write itself, but its disk is slow or full.
    pub(super) fn is_passed_on(&self) -> bool {
        self.plan.me.is_some()
    }

    /// The bytes of the request's payload that this operation holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.request.payload_bytes()
    }

    pub(crate) fn into_request(self) -> (Vec<Requester>, DataRequest) {
        (vec![self.requester], self.request)
    }

    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        if node == self.target { self.woken(cx) } else { Progress::Waits }
    }

    pub(crate) fn woken(&mut self, cx: &mut Context<'_>) -> Progress {
        let receipt = self.plan.receipt();
        let reply = DataReply::Unknown { receipt };
        cx.answer_after(self.begun, Some(self.begun), self.requester, reply);
        Progress::Settled
    }

    /// Forwards the write to the next reachable node that can coordinate it. Returns where the write goes: to a peer,
    /// to this node, or nowhere if no node is left. A node that is still becoming a replica in a ring change cannot
    /// coordinate, and a fallback node can only in a sloppy quorum.
    pub(super) fn next(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> ForwardTarget {
        let replicas = cx.members.view().placement(self.plan.group).ring;
        while let Some(place) = cx.least_late(&self.plan, replicas.without(self.tried)) {
            if self.is_passed_on() && cx.rank_at(&self.plan, place) != LateRank::IN_TIME {
                break;
            }
            if self.send_to(place, ticket, cx) {
                return ForwardTarget::Peer;
            }
        }
        if self.is_passed_on() {
            return ForwardTarget::Here;
        }
        if !self.plan.is_sloppy || self.shared_refusal.is_some() || !self.plan.reachable(replicas, cx).is_empty() {
            return ForwardTarget::Nobody;
        }
        for place in cx.members.view().stand_ins(self.plan.group).without(self.tried).places() {
            if self.plan.nodes(cx.members.view())[place] == cx.members.view().me {
                return ForwardTarget::Here;
            }
            if cx.rank_at(&self.plan, place) != LateRank::STOPPING && self.send_to(place, ticket, cx) {
                return ForwardTarget::Peer;
            }
        }
        ForwardTarget::Nobody
    }

    /// Sends the write to the node at index `place` of the preference list. Returns false if that node is unreachable.
    fn send_to(&mut self, place: usize, ticket: Ticket, cx: &mut Context<'_>) -> bool {
        self.tried.set(place);
        let is_sent =
            cx.send(&self.plan, place, PeerMessage::Forward { ticket, request: Box::new(self.request.clone()) });
        if is_sent {
            self.target = self.plan.nodes(cx.members.view())[place];
        }
        is_sent
    }
}

pub(super) enum ForwardTarget {
    Peer,
    Here,
    Nobody,
}
