//! Calls between the admin services of nodes, as an interface for threads. [`Node::call`] calls another node. The admin
//! service receives calls from [`Node::calls`] and answers them with [`Node::answer`].

use core::time::Duration;

use flume::Receiver;
use rondo_driver::calls::{Call, CallAnswer};
use rondo_protocol::node::NodeId;

use crate::node::Node;
use crate::node::call_queue::IncomingCall;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::waiting_threads::CallOutcome;

impl Node {
    /// Calls the admin service of the member `to`, which may be this node. Within the timeout `within`, the returned
    /// channel yields either the answer or the reason why there is none. The channel yields nothing if this node stops.
    pub fn call(&self, to: NodeId, kind: u16, body: Vec<u8>, within: Duration) -> Receiver<CallOutcome> {
        let (sender, answer) = flume::bounded(1);
        let call = Call { to, kind, body: body.into(), within };
        self.mesh.run(FIRST_SHARD, WaitForRoom::Briefly, move |reactor| reactor.call(call, sender));
        answer
    }

    /// Returns the channel of incoming admin calls, each of which is to be answered with [`Node::answer`].
    pub fn calls(&self) -> Receiver<IncomingCall> {
        self.local.calls.receiver()
    }

    pub fn answer(&self, call: &IncomingCall, answer: CallAnswer) {
        let caller = call.caller;
        self.mesh.run(FIRST_SHARD, WaitForRoom::Briefly, move |reactor| {
            reactor.drive(|driver, now, out| driver.answer_call(now, caller, answer, out));
        });
    }
}
