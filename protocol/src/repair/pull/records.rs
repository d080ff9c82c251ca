//! The receiver's side of a fill: requests pages of stored records from another replica, and passes them to the store
//! without decoding them. The store validates them outside the executor ([`crate::repair::RecordCheck`]).

use super::operation::{Pull, PullStage};
use super::{fail, go_on, waiting};
use crate::limits::PULL_TIME_MAX;
use crate::node::PeerShard;
use crate::operations::in_flight::InFlight;
use crate::probe::{self, Probe};
use crate::repair::ingest;
use crate::repair::messages::{FillPage, SourceState};
use crate::repair::record_check::RecordChunk;
use crate::ring::{Token, TokenRange, VNodeBits};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

impl Pull {
    /// Returns the next token range to request as stored records. Adjacent parts form one range.
    pub(super) fn next_records(&mut self, bits: VNodeBits) -> Option<TokenRange> {
        if self.filling.is_none() {
            self.fills.sort_by_key(|part| core::cmp::Reverse(part.span()));
            let first = self.fills.pop()?;
            let mut last = first;
            while let Some(next) = self.fills.pop_if(|next| next.span().0 == last.span().1) {
                last = next;
            }
            let vnode = self.task.group.vnode;
            self.filling = Some(TokenRange { last: last.tokens(vnode, bits).last, ..first.tokens(vnode, bits) });
        }
        self.filling
    }
}

/// Handles a page of a fill.
pub(crate) fn on_page(
    step: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    FillPage { first, next, has_omitted, lsn_max, latest, mut records }: FillPage,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some((ticket, pull)) = waiting::take_answer(from, step, records.bytes(), operations, cx) else { return };
    let is_awaited = |tokens: &TokenRange| matches!(pull.stage, PullStage::FetchingRecords) && tokens.first == first;
    let Some((asked, slot)) = pull.filling.filter(is_awaited).zip(pull.slot) else {
        return fail(ticket, operations, cx);
    };
    // The source lacks the memory for a page.
    if next == Some(first) {
        return waiting::retry_page(ticket, operations, cx);
    }
    pull.refusal = cx.state.durability.check_append(false).err();
    let is_progress = next.is_none_or(|next| first < next && next <= asked.last);
    // The page may be from the epoch before. The second pull of the fill is the one that counts for an epoch.
    let is_valid = pull.accept_answer(epoch.max(pull.epoch), source_state) && source_state.is_whole && is_progress;
    if !is_valid || pull.refusal.is_some() || !ingest::complete_dictionaries(&mut records, cx) {
        return fail(ticket, operations, cx);
    }
    if next.is_some() {
        probe::reach(Probe::FillPageContinued);
    }
    pull.filling = next.map(|next| TokenRange { first: next, ..asked });
    pull.refused_since = None;
    pull.has_advanced = true;
    pull.end = cx.now.instant + PULL_TIME_MAX;
    // Compressed objects are decompressed for their timestamps only if the source's clock is too far ahead.
    let latest = (!records.entries.is_empty() && cx.observe(latest).is_ok()).then_some(latest);
    let tokens = TokenRange { first, last: next.map_or(asked.last, |next| Token(next.0 - 1)) };
    let chunk = RecordChunk { group: pull.task.group, tokens, records, latest };
    match ingest::take_page(slot, chunk, (source_state.cursor, lsn_max), !has_omitted, cx) {
        Some(rested) => {
            pull.stage = PullStage::Resting;
            operations.wake_at(ticket, rested);
        }
        None => go_on(ticket, operations, cx),
    }
}
