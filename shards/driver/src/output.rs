//! Everything that a shard asks its caller to do.

use bytes::Bytes;
use rondo_protocol::cluster::LinkAction;
use rondo_protocol::effect::{Holding, RequestTimings};
use rondo_protocol::standby::StandbyOutcome;
use rondo_protocol::ticket::Origin;
use rondo_protocol::topology::{DurableState, Topology, Undecided};
use rondo_protocol::watch::ChangesOutcome;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_storage::{PageRead, StoreRequest};

use crate::calls::{CallAnswer, CallFailure, CallerTicket};
use crate::disk::device_reads::ReadId;
use crate::log::LogTask;

/// The outputs of one step of the shard. Outputs of the same kind are in order. The caller owns and reuses the buffer.
pub type Outputs = Vec<Output>;

#[derive(Debug)]
pub enum Output {
    /// Answer a client. Each request is answered exactly once.
    Reply { origin: Origin, reply: DataReply, timings: RequestTimings },
    /// Answer a `CHANGES` request, with [`Clients::answer_changes`](crate::clients::Clients::answer_changes).
    Changes { origin: Origin, outcome: ChangesOutcome },
    /// Deliver the outcome of an [`Event::Standby`](rondo_protocol::Event::Standby).
    Standby { origin: Origin, outcome: Box<StandbyOutcome> },
    /// Deliver the result of a key inspection: what each replica stores for the key, or why the inspection was refused.
    KeyInspected { origin: Origin, outcome: Result<Vec<Holding>, Refusal> },
    /// Perform an action on a connection to another node. The action is never [`LinkAction::Changed`], which the shard
    /// handles itself.
    Link(LinkAction),
    /// Perform this operation on the log with [`ShardLog::perform`](crate::ShardLog::perform), and pass the result to
    /// [`Shard::log_done`](crate::Shard::log_done). At most one operation of each kind is in progress.
    Log(LogTask),
    /// Read these pages, and pass them to [`Shard::read_done`](crate::Shard::read_done). Reads may end in any order.
    Read { id: ReadId, pages: PageRead },
    /// Send this request to the store thread, and pass its answers to
    /// [`Shard::store_answered`](crate::Shard::store_answered). If the thread's queue is full, return the request with
    /// [`Shard::take_back`](crate::Shard::take_back).
    Store(StoreRequest),
    /// Durably save this state of the topology consensus, replacing the old one, then call
    /// [`Shard::kept`](crate::Shard::kept). Only the node's first shard emits `Keep`, and only one is outstanding at a
    /// time.
    Keep(Box<DurableState>),
    /// Pass the new topology to all shards of the node, this one included, with [`Shard::adopt`](crate::Shard::adopt).
    /// If the new topology does not list this node as a member, the node must stop.
    Adopt(Box<Topology>),
    /// The result of a topology change proposed with [`Shard::request`](crate::Shard::request): the topology version
    /// that contains the change, or why it was not made.
    Decided { id: u64, outcome: Result<u64, Undecided> },
    /// Pass this call to the node's admin service, and return the answer with
    /// [`Shard::answer_call`](crate::Shard::answer_call). The call comes from another node or from this one.
    Call { caller: CallerTicket, kind: u16, body: Bytes },
    /// The result of [`Shard::call`](crate::Shard::call).
    CallEnded { id: u64, outcome: Result<CallAnswer, CallFailure> },
    /// Measure the shard's files and pass the result to [`Shard::measured`](crate::Shard::measured).
    Measure,
}
