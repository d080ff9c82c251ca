//! The implementation of [`OperationKind`] for each kind of operation.
//!
//! A kind that refuses with `DiskFailed` at its wake time waits only for the local disk, which was too slow to load its
//! key or to sync its log record.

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

impl OperationKind for Get {
    #[inline]
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    #[inline]
    fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        Some(self.into_request())
    }

    #[inline]
    fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        self.loaded(ticket, found, cx)
    }

    #[inline]
    fn on_durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(ticket, cx)
    }

    #[inline]
    fn on_fetched(
        &mut self,
        ticket: Ticket,
        from: (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.fetched(ticket, from, answer, cx)
    }

    #[inline]
    fn on_link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(ticket, node, cx)
    }
}

impl OperationKind for Box<Search> {
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        Some(self.into_request())
    }

    fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        self.loaded(ticket, found, cx)
    }

    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    fn on_fetched(
        &mut self,
        _ticket: Ticket,
        from: (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.fetched(from, answer, cx)
    }

    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.give_up(cx)
    }
}

impl OperationKind for Put {
    #[inline]
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    #[inline]
    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    #[inline]
    fn has_waiting_peer(&self) -> bool {
        self.is_awaited_by_peer()
    }

    #[inline]
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        self.wants()
    }

    #[inline]
    fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        self.into_request()
    }

    #[inline]
    fn on_key_ready(&mut self, ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        self.apply(ticket, current, cx)
    }

    #[inline]
    fn on_durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(ticket, cx)
    }

    #[inline]
    fn on_replicated(
        &mut self,
        ticket: Ticket,
        from: (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.replicated(ticket, from, outcome, cx)
    }

    #[inline]
    fn on_link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(ticket, node, cx)
    }

    #[inline]
    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }

    #[inline]
    fn on_epoch_end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end_if_replied(cx)
    }

    #[inline]
    fn on_cut_short(&self, cx: &mut Context<'_>) {
        let _ = self.end_if_replied(cx);
    }
}

impl OperationKind for Box<HeldWrite> {
    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    fn has_waiting_peer(&self) -> bool {
        self.requester.is_peer()
    }
}

impl OperationKind for Forward {
    #[inline]
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    #[inline]
    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    #[inline]
    fn has_waiting_peer(&self) -> bool {
        self.requester.is_peer()
    }

    #[inline]
    fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        Some(self.into_request())
    }

    #[inline]
    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    #[inline]
    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.woken(cx)
    }
}

impl OperationKind for ServeFetch {
    #[inline]
    fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        self.loaded(ticket, found, cx)
    }

    #[inline]
    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    #[inline]
    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.time_out(cx);
        Progress::Settled
    }

    #[inline]
    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }
}

impl OperationKind for Merge {
    #[inline]
    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    #[inline]
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        Some((self.key(), true))
    }

    #[inline]
    fn on_key_ready(&mut self, ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        self.apply(ticket, current, cx)
    }

    #[inline]
    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    #[inline]
    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::DiskFailed, cx)
    }

    #[inline]
    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }
}

impl OperationKind for ReadRepair {
    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.woken(cx)
    }
}

impl OperationKind for KeyInspection {
    fn on_loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        self.loaded(ticket, found, cx)
    }

    fn on_durable(&mut self, ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(ticket, cx)
    }

    fn on_fetched(
        &mut self,
        ticket: Ticket,
        from: (NodeId, u64),
        answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.on_answer(ticket, from.0, Some(answer), cx)
    }

    fn on_link_down(&mut self, ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.on_answer(ticket, node, None, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.reply(cx)
    }
}

impl OperationKind for Box<KeyScan> {
    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::DiskFailed, cx)
    }

    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }
}

impl OperationKind for Box<Register> {
    #[inline]
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    #[inline]
    fn write_bytes(&self) -> usize {
        self.bytes()
    }
}

impl OperationKind for Box<Outstanding> {
    fn key_plan(&self) -> Option<&Plan> {
        Some(self.plan())
    }

    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx)
    }

    fn on_epoch_end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx)
    }

    fn on_cut_short(&self, cx: &mut Context<'_>) {
        let _ = self.end(cx);
    }
}

impl OperationKind for Voting {
    #[inline]
    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    #[inline]
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        Some((self.key(), true))
    }

    #[inline]
    fn on_key_ready(&mut self, ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        self.apply(ticket, current, cx)
    }

    #[inline]
    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    #[inline]
    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::DiskFailed, cx)
    }

    #[inline]
    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }
}

impl OperationKind for Box<WriteBack> {
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    fn write_bytes(&self) -> usize {
        self.bytes()
    }

    fn on_replicated(
        &mut self,
        _ticket: Ticket,
        from: (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.replicated(from, outcome, cx)
    }

    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::NotEnoughReplicas, cx)
    }

    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }

    fn on_view_change(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::EpochTooOld, cx)
    }
}

impl OperationKind for Box<PageRead> {
    fn on_durable(&mut self, _ticket: Ticket, cx: &mut Context<'_>) -> Progress {
        self.durable(cx)
    }

    fn on_local_failure(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.refuse(refusal, cx)
    }
}

impl OperationKind for Box<ReceivedBatch> {
    fn write_bytes(&self) -> usize {
        self.bytes
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.woken(cx)
    }

    fn on_epoch_end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.refuse(Refusal::EpochTooOld, cx)
    }
}

impl OperationKind for BatchCopy {
    fn key_plan(&self) -> Option<&Plan> {
        Some(&self.plan)
    }

    fn on_replicated(
        &mut self,
        _ticket: Ticket,
        from: (NodeId, u64),
        outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        self.on_answer(from, outcome, cx)
    }

    fn on_link_down(&mut self, _ticket: Ticket, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.link_down(node, cx)
    }

    fn on_timer(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx)
    }

    fn on_epoch_end(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx)
    }
}

impl OperationKind for Trim {
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        Some((&self.key, true))
    }

    fn on_key_ready(&mut self, _ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        self.apply(current, cx);
        Progress::Settled
    }

    fn on_timer(&mut self, _cx: &mut Context<'_>) -> Progress {
        Progress::Settled
    }

    fn on_local_failure(&mut self, _refusal: Refusal, _cx: &mut Context<'_>) -> Progress {
        Progress::Settled
    }
}

impl OperationKind for Retime {
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        Some((&self.key, true))
    }

    fn on_key_ready(&mut self, _ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        self.apply(current, cx);
        Progress::Settled
    }

    fn on_timer(&mut self, _cx: &mut Context<'_>) -> Progress {
        Progress::Settled
    }

    fn on_local_failure(&mut self, _refusal: Refusal, _cx: &mut Context<'_>) -> Progress {
        Progress::Settled
    }
}

// Each step of these kinds needs the table of operations.
impl OperationKind for KeyLoad {}
impl OperationKind for Box<Pull> {}
impl OperationKind for Box<StoreScan> {}
impl OperationKind for Box<KeyList> {}
impl OperationKind for Box<FeedScan> {}
/// The content of `Operation::WatchLoad`.
impl OperationKind for Ticket {}
