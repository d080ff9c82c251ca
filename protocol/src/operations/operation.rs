//! An operation of any kind. Its methods are those of [`OperationKind`], and pass each call on to its kind.

use super::kind::OperationKind;
use super::progress::Progress;
use crate::coordinator::flow::held_write::HeldWrite;
use crate::coordinator::forward::operation::Forward;
use crate::coordinator::get::operation::Get;
use crate::coordinator::get::search::Search;
use crate::coordinator::key_inspection::operation::KeyInspection;
use crate::coordinator::key_list::operation::KeyList;
use crate::coordinator::missed::Outstanding;
use crate::coordinator::plan::Plan;
use crate::coordinator::put::operation::Put;
use crate::coordinator::register::operation::Register;
use crate::coordinator::requester::Requester;
use crate::coordinator::write_back::operation::WriteBack;
use crate::event::LoadResult;
use crate::key_list::scan::KeyScan;
use crate::key_queue::load::KeyLoad;
use crate::node::NodeId;
use crate::register::voting::Voting;
use crate::repair::future_keys::operation::Retime;
use crate::repair::pull::operation::Pull;
use crate::repair::read_repair::operation::ReadRepair;
use crate::repair::store_scan::operation::StoreScan;
use crate::repair::trims::operation::Trim;
use crate::replica::merge::Merge;
use crate::replica::serve_fetch::ServeFetch;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::standby::operation::{BatchCopy, PageRead, ReceivedBatch};
use crate::ticket::Ticket;
use crate::watch::feed::scan::operation::FeedScan;
use crate::wire::peer::FetchAnswer;
use crate::wire::reply::Refusal;
use crate::wire::request::DataRequest;

/// An operation in progress, which is waiting for the disk, a peer or a timer.
#[derive(Debug)]
pub(crate) enum Operation {
    Get(Get),
    /// The round of a get that asks the nodes which may have a write that its replicas lack.
    Search(Box<Search>),
    /// A put or delete that this shard coordinates.
    Put(Put),
    /// A write that flow control has not started yet.
    Held(Box<HeldWrite>),
    /// A put or delete that this shard has forwarded to another node to coordinate.
    Forward(Forward),
    ServeFetch(ServeFetch),
    /// An operation that merges an object from a peer into the local store.
    Merge(Merge),
    /// A read of a key's stored object, on behalf of the writes that are queued for that key.
    KeyLoad(KeyLoad),
    /// An anti-entropy pull, which fetches the objects that this replica lacks from another replica.
    Pull(Box<Pull>),
    /// A scan of the local store for repair.
    StoreScan(Box<StoreScan>),
    /// A read repair, which fetches a key whose local copy is stale.
    ReadRepair(ReadRepair),
    /// An operator's query for each replica's copy of a key.
    KeyInspection(KeyInspection),
    /// A key listing that this shard coordinates for a client.
    KeyList(Box<KeyList>),
    /// A scan of this shard's keys, requested by the coordinator of a key listing.
    KeyScan(Box<KeyScan>),
    /// A Paxos operation on a register, started by a client's request or by repair.
    Register(Box<Register>),
    /// A register change that was reported to the client, but that some replicas have not acknowledged yet.
    Outstanding(Box<Outstanding>),
    /// A Paxos request that this shard serves as an acceptor of a register.
    Voting(Voting),
    /// A write-back: it stores the result of a quorum read of a watched key on a majority of the replicas.
    WriteBack(Box<WriteBack>),
    /// A load of a watched key from the store. Holds the ID of the client's long-poll request (`CHANGES`) that needs
    /// the key.
    WatchLoad(Ticket),
    /// A scan that reads one page of objects from the store for a change feed.
    FeedScan(Box<FeedScan>),
    /// The read of a page for a standby.
    StandbyPull(Box<PageRead>),
    /// The merge of one of the primary's objects into the replicas of this standby.
    StandbyCopy(BatchCopy),
    /// A batch of a standby at one of its replicas.
    StandbyBatch(Box<ReceivedBatch>),
    /// The replacement of an expired object with a tombstone.
    Trim(Trim),
    /// The replacement of an object from the future with its retimed form.
    Retime(Retime),
}

/// Evaluates `$call` with the content of any variant. Unlike a trait object, this lets the compiler inline each call.
macro_rules! each_kind {
    ($operation:expr, $kind:ident => $call:expr) => {
        match $operation {
            Operation::Get($kind) => $call,
            Operation::Search($kind) => $call,
            Operation::Put($kind) => $call,
            Operation::Held($kind) => $call,
            Operation::Forward($kind) => $call,
            Operation::ServeFetch($kind) => $call,
            Operation::Merge($kind) => $call,
            Operation::KeyLoad($kind) => $call,
            Operation::Pull($kind) => $call,
            Operation::StoreScan($kind) => $call,
            Operation::ReadRepair($kind) => $call,
            Operation::KeyInspection($kind) => $call,
            Operation::KeyList($kind) => $call,
            Operation::KeyScan($kind) => $call,
            Operation::Register($kind) => $call,
            Operation::Outstanding($kind) => $call,
            Operation::Voting($kind) => $call,
            Operation::WriteBack($kind) => $call,
            Operation::WatchLoad($kind) => $call,
            Operation::FeedScan($kind) => $call,
            Operation::StandbyPull($kind) => $call,
            Operation::StandbyCopy($kind) => $call,
            Operation::StandbyBatch($kind) => $call,
            Operation::Trim($kind) => $call,
            Operation::Retime($kind) => $call,
        }
    };
}

impl Operation {
    #[inline]
    pub(crate) fn plan(&self) -> Option<&Plan> {
        each_kind!(self, kind => OperationKind::key_plan(kind))
    }

    #[inline]
    pub(crate) fn write_bytes(&self) -> usize {
        each_kind!(self, kind => OperationKind::write_bytes(kind))
    }

    #[inline]
    pub(crate) fn has_waiting_peer(&self) -> bool {
        each_kind!(self, kind => OperationKind::has_waiting_peer(kind))
    }

    #[inline]
    pub(crate) fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        each_kind!(self, kind => OperationKind::written_key(kind))
    }

    #[inline]
    pub(crate) fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        each_kind!(self, kind => OperationKind::into_restart(kind))
    }

    #[inline]
    pub(crate) fn on_key_ready(
        &mut self,
        ticket: Ticket,
        current: Option<&mut LoadResult>,
        cx: &mut Context<'_>,
    ) -> Progress {
        each_kind!(self, kind => OperationKind::on_key_ready(kind, ticket, current, cx))
    }

    #[inline]
    pub(crate) fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_loaded(kind, ticket, found, cx))
    }

    #[inline]
    pub(crate) fn on_durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_durable(kind, ticket, cx))
    }

    #[inline]
    pub(crate) fn on_replicated(
        &mut self,
        ticket: Ticket,
        from: (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        each_kind!(self, kind => OperationKind::on_replicated(kind, ticket, from, outcome, cx))
    }

    #[inline]
    pub(crate) fn on_fetched(
        &mut self,
        ticket: Ticket,
        from: (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        each_kind!(self, kind => OperationKind::on_fetched(kind, ticket, from, answer, cx))
    }

    #[inline]
    pub(crate) fn on_link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_link_down(kind, ticket, node, cx))
    }

    #[inline]
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_timer(kind, cx))
    }

    #[inline]
    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_local_failure(kind, refusal, cx))
    }

    #[inline]
    pub(crate) fn on_epoch_end(&mut self, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_epoch_end(kind, cx))
    }

    #[inline]
    pub(crate) fn on_view_change(&mut self, cx: &mut Context<'_>) -> Progress {
        each_kind!(self, kind => OperationKind::on_view_change(kind, cx))
    }

    #[inline]
    pub(crate) fn on_cut_short(&self, cx: &mut Context<'_>) {
        each_kind!(self, kind => OperationKind::on_cut_short(kind, cx))
    }

    pub(crate) fn is_repair(&self) -> bool {
        matches!(self, Operation::Pull(_) | Operation::StoreScan(_) | Operation::ReadRepair(_))
    }

    /// True if it may hold a version of a key in memory. Only pulls and their scans of the store never do.
    pub(crate) fn may_hold_version(&self) -> bool {
        !matches!(self, Operation::Pull(_) | Operation::StoreScan(_))
    }
}
