//! The events that the world delivers to a shard.

use bytes::Bytes;
use rondo_driver::ExpectedKey;
use rondo_protocol::ClientRequest;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::standby::{StandbyRequest, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::watch::ChangesRequest;
use rondo_protocol::wire::gossip::NodeState;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::{PeerAdmitted, PeerHello};

use crate::handover::Handover;
use crate::network::End;

/// An event for a shard. It is queued while the core is stalled.
#[derive(Clone, Debug)]
pub(crate) enum ShardEvent {
    /// An event on a peer connection.
    Call(End, Heard),
    /// A turn for the client connection with this number.
    Client(u64),
    /// The shard receives the view of this epoch.
    View(u64),
    /// The node's topology state has become durable.
    StateDurable,
    /// The state of another shard of the node.
    Part(ShardIndex, Box<NodeState>),
    /// A shard's use of the quotas, for the first shard.
    QuotaUse(Box<rondo_driver::ShardUse>),
    /// The answer to it.
    QuotaShares(Box<rondo_driver::QuotaShares>),
    /// The dialled node answers that the caller is not a member any more.
    PeerAdmitted(NodeId, Box<PeerAdmitted>),
    /// A disk operation has ended.
    Disk(u64),
    Redis(RedisEvent),
    /// A timer tick.
    Tick,
    /// One step of the store worker.
    StoreStep,
    /// The store worker's flush task runs.
    StoreTask,
    /// The worker gets the result of that task.
    StoreTaskDone,
    /// A read of a sorted run has ended.
    Read(rondo_driver::ReadId, rondo_storage::PageRead),
    /// Compaction does one step.
    Compact,
    /// A request for a key that the shard owns.
    Request(ClientRequest),
    /// A watcher's request for notifications.
    Changes(Box<ChangesRequest>),
    /// A request of the other site, and a task of this node's follower. Both have a number of [`crate::sites`].
    SiteRequest(u64, Box<StandbyRequest>),
    SiteTask(u64, Box<StandbyTask>),
    /// A reply for a connection that the shard has.
    Reply(Origin, DataReply, RequestTimings),
}

impl ShardEvent {
    /// The hand-over between threads that this event completes.
    pub(crate) fn handover(&self) -> Option<Handover> {
        match self {
            ShardEvent::StoreStep => Some(Handover::Request),
            ShardEvent::StoreTask => Some(Handover::Flush),
            ShardEvent::StoreTaskDone => Some(Handover::Flushed),
            ShardEvent::Compact => Some(Handover::Compaction),
            ShardEvent::Read(..) => Some(Handover::Read),
            ShardEvent::View(_) => Some(Handover::View),
            ShardEvent::StateDurable => Some(Handover::Topology),
            // A hung disk, a stalled core and the network delay the others.
            _ => None,
        }
    }
}

/// An event that arrives at one end of a peer connection.
#[derive(Clone, Debug)]
pub(crate) enum Heard {
    /// The first message, and the key that the called node has to prove.
    Hello(Box<PeerHello>, ExpectedKey),
    Welcome(Box<Caller>),
    /// The dial failed. Ignored if it has already succeeded.
    Nothing {
        to: PeerShard,
        failure: DialFailure,
    },
    /// A whole message, or no bytes if only a part of one has arrived.
    Message(Bytes),
    /// The other side has closed the connection gracefully.
    Farewell,
    Gone,
}

/// A Redis event for a shard.
#[derive(Clone, Debug)]
pub(crate) enum RedisEvent {
    /// A turn for the connection, with newly arrived bytes, if any.
    Commands {
        connection: u64,
        bytes: Bytes,
    },
    /// The client has disconnected.
    Closed {
        connection: u64,
    },
    ScriptRun {
        script: u64,
    },
    Tick,
}
