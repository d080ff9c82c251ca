//! An incremental pull (pull by cursor): fetches the objects that the source has written since the last pull, range by
//! range.
//!
//! Most of these objects have already arrived through ordinary replication. So each request lists the hashes of the
//! recent local objects in its range. The list need not be complete: an omitted object is only sent needlessly.

use super::operation::{Pull, PullStage};
use super::{fail, go_on, merging, pull_from};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::effect::Effect;
use crate::node::PeerShard;
use crate::probe::{self, Probe};
use crate::repair::messages::{ChangeAnswer, SourceState};
use crate::repair::scheduler::PullPosition;
use crate::repair::tree_node::TreeNode;
use crate::ticket::Ticket;

/// Handles the answer to an incremental repair request, which holds the objects that the other replica has written
/// recently. If `answer` is `None`, that replica has rejected the request's cursor. The repair then falls back to a
/// Merkle tree comparison.
pub(crate) fn on_changes(
    ticket: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    answer: Option<ChangeAnswer>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(pull) = pull_from(from, ticket, operations) else { return };
    // Ignore a duplicate message, whose first copy may already have advanced the pull.
    let PullStage::FetchingChanges { first } = pull.stage else { return };
    if answer.as_ref().is_some_and(|answer| answer.first != first) {
        return;
    }
    if !pull.accept_answer(epoch, source_state) {
        return fail(ticket, operations, cx);
    }
    let Some(ChangeAnswer { is_behind, next, objects, .. }) = answer else {
        probe::reach(Probe::CursorRefused);
        pull.give_up_cursor(cx);
        return go_on(ticket, operations, cx);
    };
    if objects.iter().any(|keyed| cx.state.members.group(&keyed.key) != Some(pull.task.group)) {
        cx.effects.push(Effect::Disconnect { peer: from });
        return fail(ticket, operations, cx);
    }
    let Some(changes) = &mut pull.changes else { return };
    if is_behind {
        // The source replica is behind, and is about to fetch our recent objects. They will then look new in its log.
        // Keep the old local log position, so that the next repair again tells it to skip them.
        pull.own = changes.position.own;
    }
    match changes.advance(next) {
        Some(true) => {}
        Some(false) => (pull.changes, pull.is_caught_up) = (None, true),
        None => return fail(ticket, operations, cx),
    }
    merging::take_in(ticket, objects, false, operations, cx);
}

impl Pull {
    /// Abandons incremental repair: discards the saved position in the other replica's log, and falls back to a full
    /// Merkle tree comparison.
    pub(super) fn give_up_cursor(&mut self, cx: &mut Context<'_>) {
        if self.changes.take().is_some() {
            self.parts = vec![TreeNode::WHOLE];
            cx.state.repair.scheduler.set_position(self.task.group, self.task.source, None);
        }
    }

    /// Returns the log positions from which the next incremental repair resumes, or `None` if the source replica
    /// provides no cursor. Save them only after everything merged in this session is durable.
    pub(super) fn reached(&self) -> Option<PullPosition> {
        Some(PullPosition { cursor: self.source_state?.cursor?, own: self.own })
    }
}
