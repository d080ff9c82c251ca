//! Sends a pull's requests, and waits for their answers. Only silence is a failure.
//!
//! ```text
//! request ──► answer
//!    ╰─ each 500 ms: WANT_SCAN_STATUS ──► the source works: wait on, or divide a slice that is too large
//!                          │       ╰────► the source has no such request: send it again
//!                          ╰─ silence ──► the pull fails, and keeps its progress
//! ```
//! A status does not pass an answer on its link. So a request is sent again only if it, or its answer, was lost. On a slow
//! link the status is late too; [`crate::repair::sources`] learns that, and allows a longer silence.

use core::time::Duration;

use super::operation::{Pull, PullStage, SourceRequest};
use super::{comparison, fail};
use crate::limits::{
    FILL_RETRY_PAUSE, FILL_SOURCE_AWAITED_FOR, REQUEST_REPEATS_MAX, SCAN_STATUS_INTERVAL, SILENT_SOURCE_PAUSE_MAX,
    SLOW_LINK_SILENCE_MAX,
};
use crate::node::PeerShard;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::repair::tree_node::NodeDigest;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// The pull whose current step has the ticket `step`, and the ticket of that pull.
pub(super) fn pull_at(step: Ticket, operations: &mut InFlight) -> Option<(Ticket, &mut Pull)> {
    let index = Some(step.index as usize).filter(|index| *index < operations.places())?;
    let ticket = operations.ticket_at(index)?;
    match operations.get_mut(ticket) {
        Some(Operation::Pull(pull)) if pull.step == step => Some((ticket, pull)),
        Some(_) | None => None,
    }
}

/// Like [`pull_at`], if the pull waits for `from`. Checking the peer keeps unsolicited answers from affecting a pull.
fn pull_awaiting(from: PeerShard, step: Ticket, operations: &mut InFlight) -> Option<(Ticket, &mut Pull)> {
    pull_at(step, operations).filter(|(_, pull)| pull.source == from && pull.request.is_some())
}

impl Pull {
    /// Sends the request of the current step.
    pub(super) fn send_request(&mut self, message: PeerMessage, cx: &mut Context<'_>) {
        let now = cx.now.instant;
        self.send(message.clone(), cx);
        self.request = Some(SourceRequest { message, sent_at: now, heard_at: now, repeats: 0 });
    }

    /// A fill outlasts its link, and the source may return with another number of shards.
    fn is_link_up(&self, cx: &Context<'_>) -> bool {
        cx.members.reach().owner(self.task.source, self.task.group.vnode) == Some(self.source)
    }

    fn send(&self, message: PeerMessage, cx: &mut Context<'_>) {
        if self.is_link_up(cx) {
            cx.send_back(self.source, message);
        }
    }

    fn repeat_request(&mut self, cx: &mut Context<'_>) {
        let Some(request) = &mut self.request else { return };
        probe::reach(Probe::RequestRepeated);
        request.sent_at = cx.now.instant;
        request.repeats = request.repeats.saturating_add(1);
        let message = request.message.clone();
        self.send(message, cx);
    }

    /// True if the pull has begun a fill.
    pub(super) fn has_filled(&self, cx: &Context<'_>) -> bool {
        self.slot.and(cx.state.repair.ingest.source_of(self.task.group)) == Some(self.task.source)
    }

    /// True for a fill and for the pull that completes it. With another source they would have to compare the group.
    fn outlasts_pauses(&self, cx: &Context<'_>) -> bool {
        self.has_filled(cx) || cx.state.repair.scheduler.progress(self.task).is_some_and(|progress| progress.ends_fill)
    }

    /// The silence after which the pull gives up its request.
    fn silence_allowed(&self, cx: &Context<'_>) -> Duration {
        let (sources, now) = (&cx.state.repair.sources, cx.now.instant);
        let learned = sources.silence_allowed(self.source, now);
        match (self.is_link_up(cx), self.outlasts_pauses(cx)) {
            (true, _) if sources.is_link_busy(self.source, now) => SLOW_LINK_SILENCE_MAX.max(learned),
            (_, true) => FILL_SOURCE_AWAITED_FOR.max(learned),
            (true, false) => self.patience().max(learned),
            (false, false) => self.patience(),
        }
    }
}

/// Returns the pull that waits for this answer, which has `bytes` bytes of objects. A second copy finds none.
pub(super) fn take_answer<'a>(
    from: PeerShard,
    step: Ticket,
    bytes: usize,
    operations: &'a mut InFlight,
    cx: &mut Context<'_>,
) -> Option<(Ticket, &'a mut Pull)> {
    let (sources, now) = (&mut cx.state.repair.sources, cx.now.instant);
    let Some((ticket, pull)) = pull_awaiting(from, step, operations) else {
        sources.on_unawaited(from, step, now);
        return None;
    };
    let request = pull.request.take()?;
    sources.on_silence_ended(from, now - request.heard_at, now);
    sources.on_answer(from, bytes, now - request.sent_at, now - request.heard_at);
    Some((ticket, pull))
}

/// Handles the timer of a pull that waits for a request or for a scan of its own.
pub(super) fn on_timer(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let now = cx.now.instant;
    if pull.end < now {
        return fail(ticket, operations, cx);
    }
    let allowed = pull.silence_allowed(cx);
    let (repair, pause) = (&mut cx.state.repair, pull.patience().min(SILENT_SOURCE_PAUSE_MAX));
    if let Some(request) = &mut pull.request {
        if request.heard_at + allowed <= now {
            repair.sources.on_given_up(pull.source, pull.step, request.heard_at);
            // Other replicas are tried first.
            repair.scheduler.spare(pull.task.source, now + pause);
            return fail(ticket, operations, cx);
        }
        pull.send(PeerMessage::WantScanStatus { ticket: pull.step, group: pull.task.group }, cx);
    }
    operations.wake_at(ticket, now + SCAN_STATUS_INTERVAL);
}

/// Handles the source's report on a request. See [`PeerMessage::ScanStatus`].
pub(crate) fn on_status(
    step: Ticket,
    from: PeerShard,
    working: Option<u64>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some((ticket, pull)) = pull_awaiting(from, step, operations) else { return };
    let Some(request) = &mut pull.request else { return };
    request.heard_at = cx.now.instant;
    match working {
        Some(estimate) => comparison::divide_if_large(ticket, estimate, operations, cx),
        None if request.repeats < REQUEST_REPEATS_MAX => pull.repeat_request(cx),
        None => fail(ticket, operations, cx),
    }
}

/// Fails a pull because its source has refused a request. A fill waits for a source that is busy or in another epoch.
pub(crate) fn refused(
    step: Ticket,
    from: PeerShard,
    refusal: Refusal,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some((ticket, pull)) = pull_awaiting(from, step, operations) else { return };
    pull.request = None;
    match (&pull.stage, refusal) {
        (PullStage::FetchingRecords, Refusal::EpochTooOld | Refusal::Busy) => retry_page(ticket, operations, cx),
        _ => fail(ticket, operations, cx),
    }
}

/// Asks for a page again after a pause, unless the source has refused it for too long.
pub(super) fn retry_page(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    if *pull.refused_since.get_or_insert(cx.now.instant) + FILL_SOURCE_AWAITED_FOR <= cx.now.instant {
        return fail(ticket, operations, cx);
    }
    pull.stage = PullStage::Resting;
    operations.wake_at(ticket, cx.now.instant + FILL_RETRY_PAUSE);
}

/// Counts the digests of an answer.
pub(super) fn count_digests(digests: &[NodeDigest], cx: &mut Context<'_>) {
    cx.state.repair.counters.repair_compared_bytes += size_of_val(digests) as u64;
}

/// Records that no large message holds up the link from `source`.
pub(crate) fn on_heartbeat(source: PeerShard, cx: &mut Context<'_>) {
    cx.state.repair.sources.on_heartbeat(source, cx.now.instant);
}

/// Fails a pull whose source has become unreachable. A fill waits, because the source may only pause. So does a pull that
/// follows a failed one: if links break sooner than one step ends, it would otherwise begin that step anew for ever.
pub(crate) fn link_down(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let waits = 0 < pull.task.patience || pull.outlasts_pauses(cx);
    if !waits {
        fail(ticket, operations, cx);
    }
}
