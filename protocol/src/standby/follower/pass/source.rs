//! The progress of a pass on one shard of the primary. It has one request at a time, for a page or for unknown marks.
//!
//! ```text
//!   ╭────────────the pass takes the page (`advance`)────────────╮
//!   ▼                                                           │
//! idle ──the pass asks──► `request` is set ──a page──► `reply` is set
//!   ▲                       │          │
//!   ╰──busy, or in another──╯          ╰──any other refusal, an error, or busy for too long──► the pass drops all
//!      epoch: a short pause                                                                    shards of the member
//! ```

use core::num::NonZeroU16;
use std::collections::VecDeque;

use crate::node::PeerShard;
use crate::now::Instant;
use crate::ring::Token;
use crate::standby::limits::{RETRY_FOR, RETRY_PAUSE};
use crate::standby::{ObjectMark, PullOutcome, PullPage, StandbyReply};
use crate::wire::reply::Refusal;

#[derive(Debug)]
pub(super) struct PassSource {
    pub(super) to: PeerShard,
    pub(super) shards: NonZeroU16,
    /// The first token of the last page, and of the next one.
    pub(super) paged_from: Token,
    pub(super) next: Option<Token>,
    /// The first page without its lists. Its position is that of the whole pass.
    pub(super) first: Option<Box<PullPage>>,
    /// The marks that are not known to be copied, in order.
    pub(super) marks: VecDeque<ObjectMark>,
    /// The marks whose objects are being fetched, and the token from which they are still missing.
    pub(super) fetch: Option<(Vec<ObjectMark>, Token)>,
    pub(super) request: Option<u64>,
    pub(super) reply: Option<SourceReply>,
    /// When the first and the last of the current refusals arrived.
    refused: Option<(Instant, Instant)>,
    /// True if the shard has refused the epoch, until the pass has noticed that.
    pub(super) has_other_epoch: bool,
}

#[derive(Debug)]
pub(super) enum SourceReply {
    Page(Box<PullPage>),
    Undone,
    Failed(String),
}

impl PassSource {
    pub(super) fn new(to: PeerShard, shards: NonZeroU16, first: Token) -> PassSource {
        PassSource {
            to,
            shards,
            paged_from: first,
            next: Some(first),
            first: None,
            marks: VecDeque::new(),
            fetch: None,
            request: None,
            reply: None,
            refused: None,
            has_other_epoch: false,
        }
    }

    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.request.is_none() && self.reply.is_none() && self.refused.is_none_or(|(_, last)| last + RETRY_PAUSE <= now)
    }

    pub(super) fn on_reply(&mut self, reply: Result<StandbyReply, String>, now: Instant) {
        self.request = None;
        let since = self.refused.take().map_or(now, |(first, _)| first);
        self.reply = match reply {
            Ok(StandbyReply::Pulled(PullOutcome::Page(page))) => Some(SourceReply::Page(page)),
            Ok(StandbyReply::Pulled(PullOutcome::Undone)) => Some(SourceReply::Undone),
            Ok(StandbyReply::Pulled(PullOutcome::Refused(refusal @ (Refusal::Busy | Refusal::EpochTooOld))))
                if now < since + RETRY_FOR =>
            {
                self.refused = Some((since, now));
                self.has_other_epoch = refusal == Refusal::EpochTooOld;
                None
            }
            Ok(StandbyReply::Pulled(PullOutcome::Refused(refusal))) => {
                Some(SourceReply::Failed(format!("it refuses ({refusal:?})")))
            }
            Ok(StandbyReply::Described(_)) => Some(SourceReply::Failed("its reply is not a page".to_owned())),
            Err(error) => Some(SourceReply::Failed(error)),
        };
    }

    /// Takes a page whose objects the pass has removed.
    pub(super) fn advance(&mut self, mut page: Box<PullPage>) {
        // The reply to a fetch may take several pages. It does not move the pages of changes.
        if let Some((marks, _)) = self.fetch.take() {
            self.fetch = page.next.map(|next| (marks, next));
            return;
        }
        self.marks.extend(core::mem::take(&mut page.marks));
        self.paged_from = self.next.unwrap_or_default();
        self.next = page.next;
        self.first.get_or_insert(page);
    }

    /// The first token of which this shard may have an object that the pass has not received.
    pub(super) fn first_open(&self) -> Option<Token> {
        let marks = self.marks.front().into_iter().chain(self.fetch.iter().filter_map(|(marks, _)| marks.first()));
        marks.map(|mark| ObjectMark::tokens(mark.prefix).first).chain(self.next).min()
    }
}
