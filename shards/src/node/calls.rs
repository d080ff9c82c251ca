//! Calls between the admin services of nodes, as an interface for threads. [`Node::call`] calls another node. The admin
//! service receives calls from [`Node::calls`] and answers them with [`Node::answer`].

use core::time::Duration;

use bytes::Bytes;
use flume::{Receiver, Sender};
use rondo_driver::calls::{Call, CallAnswer, CallFailure, CallerTicket};
use rondo_protocol::node::NodeId;

use crate::limits::CALLS_WAITING_MAX;
use crate::node::Node;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::reactor::Reactor;

/// An admin call received from another node or from this one.
#[derive(Debug)]
pub struct IncomingCall {
    pub(crate) caller: CallerTicket,
    pub kind: u16,
    pub body: Bytes,
}

impl IncomingCall {
    pub fn from(&self) -> NodeId {
        self.caller.from
    }
}

/// The answer to an admin call, or a failure that says why there is none and whether the call may have been executed.
pub type CallOutcome = Result<CallAnswer, CallFailure>;

/// The queue of incoming calls that the admin service has not taken yet.
#[derive(Debug)]
pub(crate) struct CallQueue {
    sender: Sender<IncomingCall>,
    calls: Receiver<IncomingCall>,
}

impl Default for CallQueue {
    fn default() -> CallQueue {
        let (sender, calls) = flume::bounded(CALLS_WAITING_MAX);
        CallQueue { sender, calls }
    }
}

impl Node {
    /// Calls the admin service of the member `to`, which may be this node. Within the timeout `within`, the returned
    /// channel yields either the answer or the reason why there is none. The channel yields nothing if this node stops.
    pub fn call(&self, to: NodeId, kind: u16, body: Vec<u8>, within: Duration) -> Receiver<CallOutcome> {
        let (sender, answer) = flume::bounded(1);
        let call = Call { to, kind, body: body.into(), within };
        self.mesh.run(FIRST_SHARD, WaitForRoom::Briefly, move |reactor| {
            let id = reactor.calls.add(sender);
            reactor.drive(|driver, now, out| driver.call(now, id, call, out));
        });
        answer
    }

    /// Returns the channel of incoming admin calls, each of which is to be answered with [`Node::answer`].
    pub fn calls(&self) -> Receiver<IncomingCall> {
        self.local.calls.calls.clone()
    }

    pub fn answer(&self, call: &IncomingCall, answer: CallAnswer) {
        let caller = call.caller;
        self.mesh.run(FIRST_SHARD, WaitForRoom::Briefly, move |reactor| {
            reactor.drive(|driver, now, out| driver.answer_call(now, caller, answer, out));
        });
    }
}

impl Reactor {
    /// Passes a received call to the admin service.
    pub(crate) fn hand_on_call(&mut self, call: IncomingCall) {
        let caller = call.caller;
        if self.local.calls.sender.try_send(call).is_err() {
            self.drive(|driver, now, out| driver.answer_call(now, caller, CallAnswer::BUSY, out));
        }
    }
}
