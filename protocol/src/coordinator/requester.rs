//! The originator of a request.

use crate::node::PeerShard;
use crate::ticket::{Origin, Ticket};

/// The originator of a request, which receives the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Requester {
    /// A client of this node.
    Client(Origin),
    /// A client of this node that reads a key on which it has a watch. The get must include this node's copy. It may
    /// return only a state that is stored on a majority of the replicas.
    Watcher(Origin),
    /// A peer that forwards a request of its client.
    Peer { peer: PeerShard, ticket: Ticket },
    /// A key listing that this shard coordinates. The listing uses a get to check whether one of its keys exists;
    /// `place` is the index of that key in the listing.
    KeyList { ticket: Ticket, place: u32 },
}

impl Requester {
    pub(crate) fn is_peer(self) -> bool {
        matches!(self, Requester::Peer { .. })
    }

    pub(crate) fn is_watcher(self) -> bool {
        matches!(self, Requester::Watcher(_))
    }
}
