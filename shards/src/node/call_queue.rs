//! The queue that passes incoming admin calls from shard 0 to the admin service.

use bytes::Bytes;
use flume::{Receiver, Sender};
use rondo_driver::calls::CallerTicket;
use rondo_protocol::node::NodeId;

use crate::limits::CALLS_WAITING_MAX;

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

impl CallQueue {
    /// Queues a call. Returns false, and drops the call, if the queue is full.
    pub(crate) fn try_push(&self, call: IncomingCall) -> bool {
        self.sender.try_send(call).is_ok()
    }

    pub(crate) fn receiver(&self) -> Receiver<IncomingCall> {
        self.calls.clone()
    }
}
