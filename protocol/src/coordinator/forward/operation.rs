//! The state of one forwarded write, and the choice of its next target.

use crate::coordinator::context::Context;
use crate::coordinator::plan::Plan;
use crate::coordinator::progress::Progress;
use crate::coordinator::replica_set::ReplicaSet;
use crate::coordinator::requester::Requester;
use crate::node::NodeId;
use crate::now::Instant;
use crate::ticket::{Origin, Ticket};
use crate::wire::peer::PeerMessage;
use crate::wire::reply::DataReply;
use crate::wire::request::DataRequest;

#[derive(Debug)]
pub(crate) struct Forward {
    pub(super) origin: Origin,
    pub(super) request: DataRequest,
    pub(crate) plan: Plan,
    pub(super) tried: ReplicaSet,
    pub(super) target: NodeId,
    pub(super) begun: Instant,
}

impl Forward {
    /// The bytes of the request's payload that this operation holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.request.payload_bytes()
    }

    pub(crate) fn into_request(self) -> (Vec<Requester>, DataRequest) {
        (vec![Requester::Client(self.origin)], self.request)
    }

    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        if node == self.target { self.woken(cx) } else { Progress::Waits }
    }

    pub(crate) fn woken(&mut self, cx: &mut Context<'_>) -> Progress {
        let receipt = self.plan.receipt();
        let reply = DataReply::Unknown { receipt };
        cx.answer_after(self.begun, Some(self.begun), Requester::Client(self.origin), reply);
        Progress::Settled
    }

    /// Forwards the write to the next reachable node that can coordinate it. Returns where the write goes: to a peer,
    /// to this node, or nowhere if no node is left. A node that is still becoming a replica in a ring change cannot
    /// coordinate, and a fallback node can only in a sloppy quorum.
    pub(super) fn next(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> ForwardTarget {
        let replicas = cx.state.members.view().placement(self.plan.group).ring;
        while let Some(place) = cx.least_late(&self.plan, replicas.without(self.tried)) {
            if self.send_to(place, ticket, cx) {
                return ForwardTarget::Peer;
            }
        }
        for place in 0..self.plan.nodes(cx.state.members.view()).len() {
            if self.tried.has(place) || self.plan.is_replica(place) || !self.plan.is_sloppy {
                continue;
            }
            if self.plan.nodes(cx.state.members.view())[place] == cx.state.members.view().me {
                return ForwardTarget::Here;
            }
            if self.send_to(place, ticket, cx) {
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
            self.target = self.plan.nodes(cx.state.members.view())[place];
        }
        is_sent
    }
}

pub(super) enum ForwardTarget {
    Peer,
    Here,
    Nobody,
}
