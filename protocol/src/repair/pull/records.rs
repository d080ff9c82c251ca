//! The receiver's side of a bulk import into an empty token range. It requests pages of raw stored records from another
//! replica, and passes them to the store without decoding them.
//!
//! The records are validated outside the executor thread ([`crate::repair::RecordCheck`]). Objects in the other
//! replica's memtable are not included; the comparison that follows the import fetches them.

use super::operation::{Pull, PullStage};
use super::{fail, go_on, pull_from};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;
use crate::limits::{FILL_RANGE_OBJECTS, OBJECTS_ANSWER_BYTES, PULL_ANSWER_MIN};
use crate::node::PeerShard;
use crate::probe::{self, Probe};
use crate::repair::ingest;
use crate::repair::messages::{RecordPage, SourceState};
use crate::repair::rate_limiter::RepairTraffic;
use crate::ring::{Token, TokenRange, VNodeBits};
use crate::ticket::Ticket;

impl Pull {
    /// Returns the next token range to request in on-disk format, for a bulk import. Returns `None` if no range is
    /// left, or if the source replica must send decoded objects instead.
    ///
    /// The on-disk format is used only if the source has provided a repair cursor. That proves that it supports the
    /// request, and that none of its old objects need to be filtered out.
    pub(super) fn next_records(&mut self, bits: VNodeBits) -> Option<TokenRange> {
        self.source_state?.cursor?;
        if self.filling.is_none() {
            self.fills.sort_by_key(|wanted| core::cmp::Reverse(wanted.part.span()));
            let first = self.fills.pop()?;
            let (mut last, mut objects) = (first.part, first.objects);
            while objects < FILL_RANGE_OBJECTS
                && let Some(next) = self.fills.pop_if(|next| next.part.span().0 == last.span().1)
            {
                (last, objects) = (next.part, objects.saturating_add(next.objects));
            }
            let vnode = self.task.group.vnode;
            self.filling = Some(TokenRange { last: last.tokens(vnode, bits).last, ..first.part.tokens(vnode, bits) });
        }
        self.filling
    }
}

/// Handles a page of raw stored records that another replica has sent to fill an empty range in bulk.
pub(crate) fn on_records(
    ticket: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    RecordPage { first, next, records }: RecordPage,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(pull) = pull_from(from, ticket, operations) else { return };
    // Ignore a page that is not the expected one: a message may arrive twice, and its first copy may have advanced the
    // pull.
    let is_awaited = |tokens: &TokenRange| matches!(pull.stage, PullStage::FetchingRecords) && tokens.first == first;
    let Some(asked) = pull.filling.filter(is_awaited) else { return };
    pull.refusal = cx.state.durability.check_append(false).err();
    let is_progress = next.is_none_or(|next| first < next && next <= asked.last);
    if !pull.accept_answer(epoch, source_state) || !source_state.is_whole || !is_progress || pull.refusal.is_some() {
        return fail(ticket, operations, cx);
    }
    if next.is_some() {
        probe::reach(Probe::FillPageContinued);
    }
    pull.filling = next.map(|next| TokenRange { first: next, ..asked });
    (pull.has_filled, pull.record_bytes) = (true, pull.record_bytes + records.len());
    // Extend the deadline in proportion to the bytes received. The deadline should catch a slow source, not interrupt
    // the bulk import of a large virtual node.
    pull.end = pull.end + PULL_ANSWER_MIN.mul_f64(records.len() as f64 / OBJECTS_ANSWER_BYTES as f64);
    let (now, repair) = (cx.now.instant, &mut cx.state.repair);
    cx.state.stats.repair_moved_bytes += records.len() as u64;
    repair.rate_limiter.spend(RepairTraffic::Records, records.len() as u64, now);
    let tokens = TokenRange { first, last: next.map_or(asked.last, |next| Token(next.0 - 1)) };
    repair.ingest.gather_records(pull.task.group, tokens, records, now);
    match repair.rate_limiter.rests_until(RepairTraffic::Records, now) {
        Some(rested) => {
            pull.stage = PullStage::Resting;
            operations.wake_at(ticket, rested);
        }
        None => go_on(ticket, operations, cx),
    }
    ingest::proceed(cx);
}
