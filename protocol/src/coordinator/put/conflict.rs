//! Orders a write after all that was acknowledged before it began, whatever the clocks show.
//!
//! The coordinator may lack an earlier write, and its clock may be behind that write's time. Its version then loses in
//! last-write-wins, and its tombstone leaves a sibling. But two write quorums meet, so a node of its quorum has that write:
//!
//! 1. A node that has a version which the write does not replace answers with its version vector, at once.
//! 2. If a quorum acknowledges without a conflict, the write is done. That is the usual case, and costs nothing.
//! 3. Otherwise, once a quorum has answered in either way, the coordinator makes a second version that replaces all
//!    reported ones. Further conflicts are with concurrent writes, so the second round asks for none.
//!
//! This is the write of Attiya, Bar-Noy and Dolev ("Sharing Memory Robustly in Message-Passing Systems", 1995), with
//! its two rounds sent as one.
//!
//! A client may have given the write up and sent a later one, which the second version must not replace. So that version
//! is made before the write's deadline, and within [`WRITE_REPEATED_WITHIN`] of the first. After that a conflict counts
//! as a failure of its node.

use super::operation::{Put, PutStage};
use crate::causality::{ActorId, Dot, Hlc, VersionVector};
use crate::coordinator::plan::Plan;
use crate::limits::WRITE_REPEATED_WITHIN;
use crate::node::NodeId;
use crate::operations::progress::Progress;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;

/// The conflicts of a write with earlier ones.
#[derive(Debug)]
pub(super) struct Order {
    /// True if the nodes must report conflicts in this round.
    pub(super) is_checked: bool,
    conflicts: Option<Box<Conflicts>>,
}

#[derive(Debug, Default)]
struct Conflicts {
    nodes: ReplicaSet,
    seen: Vec<Dot>,
}

impl Order {
    /// `seen` is the context of the client.
    #[inline]
    pub(super) fn new(plan: &Plan, seen: &VersionVector, is_delete: bool) -> Order {
        let replaces_all = match plan.policy {
            ConflictPolicy::Lww => !plan.options.is_backdated,
            ConflictPolicy::Siblings => is_delete && seen.is_empty(),
            ConflictPolicy::Register => false,
        };
        Order { is_checked: replaces_all && !plan.quorum.is_of_one(), conflicts: None }
    }

    #[inline]
    pub(super) fn has_conflicts(&self) -> bool {
        self.conflicts.is_some()
    }

    /// Forgets the conflicts, and returns the nodes that have reported them.
    pub(super) fn forget_conflicts(&mut self) -> ReplicaSet {
        self.conflicts.take().map_or(ReplicaSet::NONE, |conflicts| conflicts.nodes)
    }
}

impl Put {
    /// Handles the report of a node that has the versions `seen`.
    pub(crate) fn on_conflict(
        &mut self,
        ticket: Ticket,
        (from, epoch): (NodeId, u64),
        seen: &[(ActorId, Hlc)],
        cx: &mut Context<'_>,
    ) -> Progress {
        if matches!(self.stage, PutStage::Replied) {
            return self.replicated(ticket, (from, epoch), Ok(()), cx);
        }
        let Some(place) = self.plan.place_asked(from, cx) else { return Progress::Waits };
        let seen = seen.iter().map(|&(actor, hlc)| Dot { hlc, actor });
        let latest = seen.clone().map(|dot| dot.hlc).max().unwrap_or_default();
        // The node is asked again while its version is too far ahead of this clock.
        if epoch != self.plan.epoch || !self.order.is_checked || cx.observe(latest).is_err() {
            return self.replicated(ticket, (from, epoch), Err(Refusal::Busy), cx);
        }
        let conflicts = self.order.conflicts.get_or_insert_default();
        conflicts.nodes.set(place);
        conflicts.seen.extend(seen);
        self.conclude(ticket, cx)
    }

    /// Prepares the second version if a quorum has answered, and returns true in that case.
    #[cold]
    pub(super) fn repeat_if_due(&mut self, cx: &mut Context<'_>) -> bool {
        let (PutStage::Storing { object, .. }, Some(conflicts)) = (&self.stage, &self.order.conflicts) else {
            return false;
        };
        if object.newest().hlc.plus(WRITE_REPEATED_WITHIN) < cx.state.clock.last().max(cx.now.wall) {
            self.order.forget_conflicts().places().for_each(|place| self.plan.quorum.record_failure(place));
            return false;
        }
        // The first version replaces all that this node has, even before it is durable.
        let mut answers = self.plan.quorum.answers().or(conflicts.nodes);
        self.plan.me.into_iter().for_each(|me| answers.set(me.into()));
        if !self.plan.holds_write(answers, self.absent, cx) {
            return false;
        }
        let own = object.seen();
        let own = own.entries().map(|(actor, hlc)| Dot { hlc, actor });
        let seen = conflicts.seen.iter().copied().chain(own).collect();
        let value = object.siblings().find_map(|sibling| sibling.kind.value());
        let expiry = object.siblings().find_map(|sibling| sibling.kind.expires_at());
        self.stage = PutStage::Repeating { seen, value: value.map(|value| object.bytes().slice_ref(value)), expiry };
        self.order = Order { is_checked: false, conflicts: None };
        cx.state.write_counters.writes_repeated += 1;
        true
    }

    /// Counts the nodes with a conflict as having the write, which has its outcome without them. Each has merged it.
    #[cold]
    pub(super) fn settle_conflicts(&mut self) {
        self.order.forget_conflicts().places().for_each(|place| self.plan.quorum.record_answer(place));
    }
}
