//! An incremental pull (pull by cursor): fetches the objects that the source has written since the last pull, range by
//! range.
//!
//! Most of these objects have already arrived through ordinary replication. So each request lists the hashes of the
//! recent local objects in its range. The list need not be complete: an omitted object is only sent needlessly.

use super::{Pull, PullStage, fail, go_on, merging, pull_from};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::effect::Effect;
use crate::node::PeerShard;
use crate::probe::{self, Probe};
use crate::repair::change_scan::ChangeScan;
use crate::repair::messages::{ChangeAnswer, ChangeAsk, SourceState};
use crate::repair::scheduler::PullPosition;
use crate::repair::tree_node::TreeNode;
use crate::ring::{Token, TokenRange};
use crate::ticket::Ticket;

/// The progress of an incremental repair through the token range of one virtual node.
#[derive(Debug)]
pub(super) struct ChangePull {
    position: PullPosition,
    /// The token range that is still to be fetched.
    rest: TokenRange,
    /// The recently written local objects, which the source replica need not send, as (token, hash) pairs. The list
    /// covers the tokens from the start of `rest` through the second element.
    named: Option<(Vec<(Token, u64)>, Token)>,
}

impl ChangePull {
    pub(super) fn new(position: PullPosition, tokens: TokenRange) -> ChangePull {
        ChangePull { position, rest: tokens, named: None }
    }

    /// Builds the next incremental repair request. The request includes the hashes of recently written local objects.
    /// Returns `None` if a scan must collect those hashes first.
    pub(super) fn ask(&self) -> Option<ChangeAsk> {
        let (marks, last) = self.named.as_ref()?;
        let known = marks.iter().filter(|(token, _)| self.rest.first <= *token).map(|(_, mark)| *mark).collect();
        Some(ChangeAsk { cursor: self.position.cursor, tokens: TokenRange { last: *last, ..self.rest }, known })
    }

    /// Creates a scan that collects the hashes of recently written local objects. Incremental repair requests include
    /// them, so that the source replica can skip those objects.
    pub(super) fn naming(&self, cx: &Context<'_>) -> ChangeScan {
        ChangeScan::naming(self.position.own, self.rest, cx.now.instant)
    }

    pub(super) fn set_names(&mut self, scan: ChangeScan) {
        self.named = Some(scan.into_names());
    }

    /// Shrinks the token range still to be fetched, after an answer. `next` is the token at which the answer stopped,
    /// or `None` if it was complete. Returns whether any tokens remain, or `None` if the answer made no progress.
    fn advance(&mut self, next: Option<Token>) -> Option<bool> {
        let (_, last) = *self.named.as_ref()?;
        match next {
            Some(next) if self.rest.first < next && next <= last => self.rest.first = next,
            Some(_) => return None,
            None if last == self.rest.last => return Some(false),
            None => (self.rest.first, self.named) = (Token(last.0 + 1), None),
        }
        Some(true)
    }
}

/// Handles the answer to an incremental repair request, which holds the objects that the other replica has written
/// recently. If `answer` is `None`, that replica has rejected the request's cursor (a position in its log). The repair
/// then falls back to a Merkle tree comparison.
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
    if objects.iter().any(|keyed| cx.state.group(&keyed.key) != Some(pull.task.group)) {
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
            cx.state.repair.rounds.set_position(self.task.group, self.task.source, None);
        }
    }

    /// Returns the log positions from which the next incremental repair resumes, or `None` if the source replica
    /// provides no cursor. Save them only after everything merged in this session is durable.
    pub(super) fn reached(&self) -> Option<PullPosition> {
        Some(PullPosition { cursor: self.source_state?.cursor?, own: self.own })
    }
}
