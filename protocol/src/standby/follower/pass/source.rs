//! The progress of a pass on one shard of the primary. After its first page it has several *reads* at a time, each for a
//! span of tokens or for unknown marks.
//!
//! ```text
//!  ╭─────the pass takes the page, which has not reached the last token─────╮
//!  ▼                                                                       │
//! due ──the pass asks──► asked ──a page──► replied ──the pass takes it─────┴──► ended
//!  ▲                      │  │
//!  ╰──busy, or in another─╯  ╰──any other refusal, an error, or busy for too long──► the pass drops all shards
//!     epoch: a short pause                                                           of the member
//! ```
//! The drawing shows one read. The first one is alone, so the position of its page is before all later reads.

use core::num::NonZeroU16;
use std::collections::BTreeSet;

use crate::node::PeerShard;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{Token, TokenRange, VNode};
use crate::standby::limits::{PULL_BYTES_MAX, RETRY_FOR, RETRY_PAUSE, SOURCE_PULLS_MAX};
use crate::standby::{ObjectMark, PullOutcome, PullPage, StandbyReply};
use crate::wire::reply::Refusal;

#[derive(Debug)]
pub(super) struct PassSource {
    pub(super) to: PeerShard,
    pub(super) shards: NonZeroU16,
    /// The shard's virtual nodes in the range of the pass, in order.
    pub(super) vnodes: Vec<VNode>,
    /// The first page without its lists. Its position is that of the whole pass.
    pub(super) first: Option<Box<PullPage>>,
    /// The first token that no span has covered.
    pub(super) rest: Option<Token>,
    pub(super) reads: Vec<SourceRead>,
    /// The marks that are not known to be copied.
    pub(super) marks: BTreeSet<ObjectMark>,
    /// The most pulls in progress. A refusal sets it to 1, and each page raises it.
    pulls_max: usize,
    /// When the first and the last of the current refusals arrived.
    refused: Option<(Instant, Instant)>,
    /// True if the shard has refused the epoch, until the pass has noticed that.
    pub(super) has_other_epoch: bool,
    pub(super) failure: Option<SourceFailure>,
}

#[derive(Debug)]
pub(super) struct SourceRead {
    /// The tokens that are not read yet.
    pub(super) tokens: TokenRange,
    /// The ascending marks whose objects it fetches. Empty for a span.
    pub(super) fetched: Vec<ObjectMark>,
    pub(super) bytes_max: usize,
    pub(super) stage: ReadStage,
}

#[derive(Debug)]
pub(super) enum ReadStage {
    Due,
    Asked(u64),
    Replied(Box<PullPage>),
}

#[derive(Debug)]
pub(super) enum SourceFailure {
    Undone,
    Failed(String),
}

impl SourceRead {
    pub(super) fn is_span(&self) -> bool {
        self.fetched.is_empty()
    }

    /// The first token of which an object may be missing.
    pub(super) fn first_open(&self) -> Token {
        self.fetched.first().map_or(self.tokens.first, |mark| ObjectMark::tokens(mark.prefix).first)
    }
}

impl PassSource {
    pub(super) fn new(to: PeerShard, shards: NonZeroU16, vnodes: Vec<VNode>, first: Token) -> PassSource {
        PassSource {
            to,
            shards,
            vnodes,
            first: None,
            rest: Some(first),
            reads: Vec::new(),
            marks: BTreeSet::new(),
            pulls_max: SOURCE_PULLS_MAX,
            refused: None,
            has_other_epoch: false,
            failure: None,
        }
    }

    /// True if the shard may get another pull.
    pub(super) fn is_ready(&self, now: Instant) -> bool {
        let pulls_max = if is_planted(Planted::CopyHasNoWindow) { 1 } else { self.pulls_max };
        self.asked().count() < pulls_max && self.refused.is_none_or(|(_, last)| last + RETRY_PAUSE <= now)
    }

    /// The reads whose pulls are in progress.
    pub(super) fn asked(&self) -> impl Iterator<Item = &SourceRead> {
        self.reads.iter().filter(|read| matches!(read.stage, ReadStage::Asked(_)))
    }

    pub(super) fn has_replied(&self) -> bool {
        self.first.is_some() || self.reads.iter().any(|read| matches!(read.stage, ReadStage::Replied(_)))
    }

    pub(super) fn fetch(&self) -> Option<&SourceRead> {
        self.reads.iter().find(|read| !read.is_span())
    }

    /// Adds a read for `tokens`, which begin at `rest`. `end` is the last token of the pass.
    pub(super) fn add_span(&mut self, tokens: TokenRange, bytes_max: usize, end: Token) {
        self.rest = (tokens.last < end).then(|| Token(tokens.last.0 + 1));
        self.reads.push(SourceRead { tokens, fetched: Vec::new(), bytes_max, stage: ReadStage::Due });
    }

    pub(super) fn on_reply(&mut self, id: u64, reply: Result<StandbyReply, String>, now: Instant) {
        let Some(read) =
            self.reads.iter_mut().find(|read| matches!(read.stage, ReadStage::Asked(asked) if asked == id))
        else {
            return;
        };
        read.stage = ReadStage::Due;
        let since = self.refused.take().map_or(now, |(first, _)| first);
        self.failure = Some(match reply {
            Ok(StandbyReply::Pulled(PullOutcome::Page(page)))
                if page.next.is_none_or(|next| read.tokens.contains(next)) =>
            {
                read.stage = ReadStage::Replied(page);
                return self.pulls_max = SOURCE_PULLS_MAX.min(self.pulls_max + 1);
            }
            Ok(StandbyReply::Pulled(PullOutcome::Refused(refusal @ (Refusal::Busy | Refusal::EpochTooOld))))
                if now < since + RETRY_FOR =>
            {
                (self.refused, self.pulls_max) = (Some((since, now)), 1);
                return self.has_other_epoch |= refusal == Refusal::EpochTooOld;
            }
            Ok(StandbyReply::Pulled(PullOutcome::Undone)) => SourceFailure::Undone,
            Ok(StandbyReply::Pulled(PullOutcome::Refused(refusal))) => {
                SourceFailure::Failed(format!("it refuses ({refusal:?})"))
            }
            Ok(StandbyReply::Pulled(PullOutcome::Page(_)) | StandbyReply::Described(_)) => {
                SourceFailure::Failed("its reply is not the requested page".to_owned())
            }
            Err(error) => SourceFailure::Failed(error),
        });
    }

    /// Removes a page that has arrived, and returns it with the tokens of its span. The page of a fetch has no span.
    pub(super) fn take_page(&mut self) -> Option<(Box<PullPage>, Option<TokenRange>)> {
        let index = self.reads.iter().position(|read| matches!(read.stage, ReadStage::Replied(_)))?;
        let SourceRead { tokens, fetched, bytes_max, stage: ReadStage::Replied(page) } = self.reads.swap_remove(index)
        else {
            return None;
        };
        let span = fetched.is_empty().then_some(tokens);
        match page.next {
            // The first read was for all tokens. Those that are left are cut into spans.
            next if self.first.is_none() => self.rest = next,
            Some(first) => {
                let (tokens, bytes_max) = (TokenRange { first, ..tokens }, PULL_BYTES_MAX.min(2 * bytes_max));
                self.reads.push(SourceRead { tokens, fetched, bytes_max, stage: ReadStage::Due });
            }
            None => {}
        }
        self.first.get_or_insert_with(|| Box::new(PullPage { marks: Vec::new(), objects: Vec::new(), ..*page }));
        Some((page, span))
    }

    /// True if a mark is before `frontier`, so that no source will send its object unasked.
    pub(super) fn has_marks_before(&self, frontier: Option<Token>) -> bool {
        self.marks.first().is_some_and(|mark| frontier.is_none_or(|frontier| *mark < ObjectMark::new(frontier, 0)))
    }

    /// The first token whose changes this shard has not sent.
    pub(super) fn first_unread(&self) -> Option<Token> {
        self.reads.iter().filter(|read| read.is_span()).map(|read| read.tokens.first).chain(self.rest).min()
    }

    /// The first token of which this shard may have an object that the pass has not received.
    pub(super) fn first_open(&self) -> Option<Token> {
        let marked = self.marks.first().map(|mark| ObjectMark::tokens(mark.prefix).first);
        self.reads.iter().map(SourceRead::first_open).chain(marked).chain(self.rest).min()
    }
}
