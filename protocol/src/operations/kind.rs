//! The questions that a shard asks each of its operations, and the events that it delivers to them.

use super::progress::Progress;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::event::LoadResult;
use crate::node::NodeId;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::FetchAnswer;
use crate::wire::reply::Refusal;
use crate::wire::request::DataRequest;

/// A kind of operation. It implements the methods that concern it, and by default an event leaves it waiting.
///
/// A method sees only its own operation and the shared state. A step that starts, finds or ends other operations needs
/// their table, so it is a function of its feature, which `wake` or `answers` calls.
pub(super) trait OperationKind: Sized {
    /// The replicas, quorum and deadline, if it coordinates or forwards a request for one key.
    #[inline]
    fn key_plan(&self) -> Option<&Plan> {
        None
    }

    /// The bytes that it holds in memory as a write.
    #[inline]
    fn write_bytes(&self) -> usize {
        0
    }

    /// True if it is a write that a peer has forwarded, and has no reply yet.
    #[inline]
    fn has_waiting_peer(&self) -> bool {
        false
    }

    /// The key that it writes through `key_queue`, and whether the stored object must be loaded first.
    #[inline]
    fn written_key(&self) -> Option<(&ObjectKey, bool)> {
        None
    }

    /// The requesters and the request with which it can begin again.
    #[inline]
    fn into_restart(self) -> Option<(Vec<Requester>, DataRequest)> {
        None
    }

    /// Its turn in `key_queue` has come. `current` is the key's stored state, if that was loaded.
    #[inline]
    fn on_key_ready(&mut self, _ticket: Ticket, _current: Option<&mut LoadResult>, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// The store has answered its load.
    #[inline]
    fn on_loaded(&mut self, _ticket: Ticket, _found: LoadResult, cx: &mut Context<'_>) -> Progress {
        late_answer(cx)
    }

    /// The log record that it waits for is durable.
    #[inline]
    fn on_durable(&mut self, _ticket: Ticket, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// A replica has answered its copy. `from` is that node and its epoch.
    #[inline]
    fn on_replicated(
        &mut self,
        _ticket: Ticket,
        _from: (NodeId, u64),
        _outcome: Result<(), Refusal>,
        cx: &mut Context<'_>,
    ) -> Progress {
        late_answer(cx)
    }

    /// A replica has answered its fetch.
    #[inline]
    fn on_fetched(
        &mut self,
        _ticket: Ticket,
        _from: (NodeId, u64),
        _answer: FetchAnswer,
        cx: &mut Context<'_>,
    ) -> Progress {
        late_answer(cx)
    }

    /// The link to `node` is down.
    #[inline]
    fn on_link_down(&mut self, _ticket: Ticket, _node: NodeId, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// Its wake time has come.
    #[inline]
    fn on_timer(&mut self, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// This shard cannot serve it, for the reason `refusal`.
    #[inline]
    fn on_local_failure(&mut self, _refusal: Refusal, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// The topology is about to change.
    #[inline]
    fn on_epoch_end(&mut self, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// The topology has changed.
    #[inline]
    fn on_view_change(&mut self, _cx: &mut Context<'_>) -> Progress {
        Progress::Waits
    }

    /// It has replied, and has lost its slot because too many others wait for slow replicas.
    #[inline]
    fn on_cut_short(&self, _cx: &mut Context<'_>) {}
}

/// Counts an answer that the operation has not asked for, or whose operation has ended.
#[inline]
pub(super) fn late_answer(cx: &mut Context<'_>) -> Progress {
    cx.state.request_counters.late_answers += 1;
    Progress::Waits
}
