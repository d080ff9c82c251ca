//! Remote calls between the admin services of two nodes, such as for a cluster-wide backup. The first shard of each
//! node transports the calls without interpreting them. In the diagram, "there" means the remote node. The first line
//! shows the call, and the second line its answer.
//!
//! ```text
//! admin side ──call──► first shard ──CALL──► first shard there ──Output::Call──► admin side there
//!            ◄─Output::CallEnded── first shard ◄──CALLED── first shard there ◄──answer_call──
//! ```
//! Every call ends with an answer or with an error. No call is sent twice.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::limits::CALL_BODY_BYTES_MAX;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::PeerMessage;

use crate::cluster::peer_links::PeerLinks;
use crate::limits::{CALL_WITHIN_MAX, CALLS_MAX};
use crate::output::{Output, Outputs};

/// A remote call to the admin service of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    /// The node to call, which may be the local node.
    pub to: NodeId,
    pub kind: u16,
    pub body: Bytes,
    /// How long to wait for the call's answer, at most [`CALL_WITHIN_MAX`].
    pub within: Duration,
}

/// Identifies a received call, so that its answer can be sent back to the caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallerTicket {
    pub from: NodeId,
    ticket: Ticket,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CallAnswer {
    pub status: u16,
    pub body: Bytes,
}

impl CallAnswer {
    /// The answer of a node whose admin service has too many calls queued.
    pub const BUSY: CallAnswer = CallAnswer {
        status: 503,
        body: Bytes::from_static(br#"{"error":"too many calls wait there: try again later"}"#),
    };
    /// The error answer that is sent in place of an admin call's answer if that exceeds [`CALL_BODY_BYTES_MAX`].
    const TOO_LONG: CallAnswer =
        CallAnswer { status: 500, body: Bytes::from_static(br#"{"error":"the answer is too long for a call"}"#) };
}

/// Why a call has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallFailure {
    /// The called node is unreachable or not a member. Nothing was sent.
    #[error("the node is unreachable")]
    OutOfReach,
    /// Too many calls already wait for answers. Nothing was sent.
    #[error("too many calls to other nodes are in progress: try again later")]
    Busy,
    /// The body exceeds the size limit. Nothing was sent.
    #[error("the request to the node was not sent: it exceeds the limit of {CALL_BODY_BYTES_MAX} bytes")]
    TooLong,
    /// The call timed out, and may have been executed.
    #[error("the call timed out; it may still have taken effect")]
    NoAnswer,
}

/// The calls of this node that wait for their answers.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The last call ID issued. IDs count up from the process's start time,
    /// [`Introduction::life`](crate::Introduction::life). A late answer to a call from before a restart therefore
    /// matches no current call.
    last: u64,
    waiting: BTreeMap<u64, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    id: u64,
    to: NodeId,
    until: Instant,
}

impl Calls {
    pub(crate) fn new(life: u64) -> Calls {
        Calls { last: life, waiting: BTreeMap::new() }
    }

    /// Sends `call`, or fails it at once. [`Output::CallEnded`] returns the result under `id`.
    pub(crate) fn call(
        &mut self,
        now: Instant,
        id: u64,
        call: Call,
        view: &ClusterView,
        peers: &mut PeerLinks,
        out: &mut Outputs,
    ) {
        let Call { to, kind, body, within } = call;
        let (me, links) = (view.me, peers.links());
        let failure = if CALL_BODY_BYTES_MAX < body.len() {
            Some(CallFailure::TooLong)
        } else if CALLS_MAX <= self.waiting.len() {
            Some(CallFailure::Busy)
        } else if to != me && (view.ring.node(to).is_none() || !links.is_up(to)) {
            Some(CallFailure::OutOfReach)
        } else {
            None
        };
        if let Some(failure) = failure {
            return out.push(Output::CallEnded { id, outcome: Err(failure) });
        }
        self.last += 1;
        let ticket = Ticket::from_u64(self.last);
        self.waiting.insert(self.last, Waiting { id, to, until: now + within.min(CALL_WITHIN_MAX) });
        if to == me {
            return out.push(Output::Call { caller: CallerTicket { from: me, ticket }, kind, body });
        }
        peers.send_to_control(to, view.epoch, PeerMessage::Call { ticket, kind, body }, now);
    }

    /// Passes a member's call to the admin service, unless it is too long.
    pub(crate) fn on_call(from: NodeId, (ticket, kind, body): (Ticket, u16, Bytes), out: &mut Outputs) {
        if body.len() <= CALL_BODY_BYTES_MAX {
            out.push(Output::Call { caller: CallerTicket { from, ticket }, kind, body });
        }
    }

    /// Returns the admin service's answer to the caller. An answer that is too long is replaced by an error.
    pub(crate) fn answer(
        &mut self,
        now: Instant,
        caller: CallerTicket,
        answer: CallAnswer,
        view: &ClusterView,
        peers: &mut PeerLinks,
        out: &mut Outputs,
    ) {
        let CallerTicket { from, ticket } = caller;
        let CallAnswer { status, body } = match answer {
            CallAnswer { body, .. } if CALL_BODY_BYTES_MAX < body.len() => CallAnswer::TOO_LONG,
            answer => answer,
        };
        if from == view.me {
            return self.on_answer(from, ticket, CallAnswer { status, body }, out);
        }
        peers.send_to_control(from, view.epoch, PeerMessage::Called { ticket, status, body }, now);
    }

    /// Handles a member's answer to a call. The answer is ignored unless the call was sent to that member.
    pub(crate) fn on_answer(&mut self, from: NodeId, ticket: Ticket, answer: CallAnswer, out: &mut Outputs) {
        let number = ticket.to_u64();
        if self.waiting.get(&number).is_some_and(|waiting| waiting.to == from)
            && let Some(Waiting { id, .. }) = self.waiting.remove(&number)
        {
            out.push(Output::CallEnded { id, outcome: Ok(answer) });
        }
    }

    /// Fails the admin calls that have timed out. Called periodically, whenever the connections to peers are checked.
    pub(crate) fn end_late(&mut self, now: Now, out: &mut Outputs) {
        let late = self.waiting.extract_if(.., |_, waiting| waiting.until <= now.instant);
        out.extend(late.map(|(_, Waiting { id, .. })| Output::CallEnded { id, outcome: Err(CallFailure::NoAnswer) }));
    }
}
