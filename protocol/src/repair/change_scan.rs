//! Scans the objects of a replica group that were written after a given log record, for incremental repair.
//!
//! ```text
//! requester: naming its own recent objects ──hashes──► source: listing its recent objects ──► reading those not named
//! ```
//! The requesting replica sends the hashes of its own recently written objects. The source replica lists its recently
//! written objects, and returns those whose hashes were not sent.
//!
//! The source reads only digests first, because it usually has nothing to send. A scan ends early if its result is
//! large or it has taken too long. It then returns the token at which the next scan must start.
//!
//! The requester may have far more recent objects than the source, for example after the source was down for a day.
//! Naming them all in each pass could take so long that no pass ends. The source then adds a [`ChangePreview`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::messages::{ChangeAnswer, ChangeAsk, ChangePreview, RepairCursor};
use crate::event::ScannedObject;
use crate::limits::{
    CHANGE_SCAN_TIME_MAX, CHANGES_ANSWER_MAX, LACKING_SAMPLE_MIN, NAMED_CHANGES, OBJECTS_ANSWER_BYTES,
    PREVIEW_FROM_NAMES, PREVIEW_TOKENS_MAX, RANGE_GAP_OBJECTS_MAX,
};
use crate::node::NodeId;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::probe::{self, Probe};
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;

/// A store scan in progress for incremental repair. It finds the objects written after log record `since`.
#[derive(Debug)]
pub(crate) struct ChangeScan {
    pub(super) since: Lsn,
    pub(super) tokens: TokenRange,
    stage: ChangeStage,
    /// The hashes of the objects that the requester already has, each with its index in the request.
    known: BTreeMap<u64, usize>,
    /// See [`ChangeAnswer::matches`].
    matches: Vec<u8>,
    /// The scan's time limit: no further page is read after it.
    ends_at: Instant,
    /// The size at which the answer ends, if the requester has named one. It then waits as long as the source works.
    pub(super) bytes_max: usize,
    /// The first token that the scan does not cover, if it has ended early.
    next: Option<Token>,
    /// The only tokens that a requester names, in ascending order.
    previewed: Option<Vec<Token>>,
    /// The rest of the virtual node, if the requester can use a preview of it.
    beyond: Option<TokenRange>,
    /// The number of changes that the source has listed.
    listed: usize,
}

#[derive(Debug)]
enum ChangeStage {
    /// The scan runs on the replica that requests repair. It collects the tokens and hashes of that replica's recently
    /// written objects, so that the source need not send them.
    Naming(Vec<(Token, u64)>),
    /// The scan runs on the replica that serves a repair request. It looks for recently written objects whose hashes
    /// are missing from the request, and collects their token ranges.
    Listing {
        lacking: Vec<TokenRange>,
        objects: usize,
        bytes: usize,
        /// The number of known objects since the last lacking one.
        gap: usize,
    },
    Reading {
        objects: Vec<KeyedObject>,
        bytes: usize,
    },
    Previewing {
        objects: Vec<KeyedObject>,
        preview: ChangePreview,
    },
}

impl ChangeScan {
    /// Creates the scan that a replica runs before it requests an incremental repair. It collects the hashes of the
    /// local objects written after log record `since`.
    pub(super) fn naming(since: Lsn, tokens: TokenRange, now: Instant) -> ChangeScan {
        let (stage, ends_at) = (ChangeStage::Naming(Vec::new()), now + CHANGE_SCAN_TIME_MAX);
        ChangeScan {
            since,
            tokens,
            stage,
            known: BTreeMap::new(),
            matches: Vec::new(),
            ends_at,
            bytes_max: OBJECTS_ANSWER_BYTES,
            next: None,
            previewed: None,
            beyond: None,
            listed: 0,
        }
    }

    /// Limits a requester's scan to the tokens of `preview`, which must cover its first token.
    pub(super) fn follow(&mut self, preview: &ChangePreview) {
        self.tokens.last = self.tokens.last.min(preview.last);
        let listed = preview.tokens.iter().copied().take(PREVIEW_TOKENS_MAX);
        let sorted: BTreeSet<Token> = listed.filter(|token| self.tokens.contains(*token)).collect();
        self.previewed = Some(sorted.into_iter().collect());
    }

    /// Creates the scan that answers a request for incremental repair. It collects the local objects written after log
    /// record `since`, except those whose hash is in `known`.
    pub(super) fn answering(
        since: Lsn,
        ChangeAsk { tokens, known, bytes_max, .. }: ChangeAsk,
        vnode: TokenRange,
        now: Instant,
    ) -> ChangeScan {
        let stage = match known.is_empty() {
            true => ChangeStage::Reading { objects: Vec::new(), bytes: 0 },
            false => ChangeStage::Listing { lacking: Vec::new(), objects: 0, bytes: 0, gap: 0 },
        };
        let bytes_max = bytes_max.map_or(OBJECTS_ANSWER_BYTES, |bytes| OBJECTS_ANSWER_BYTES.min(bytes as usize));
        let has_beyond = tokens.last < vnode.last;
        let beyond = has_beyond.then(|| TokenRange { first: Token(tokens.last.0 + 1), ..vnode });
        ChangeScan {
            stage,
            known: known.into_iter().zip(0..).collect(),
            bytes_max,
            beyond,
            ..ChangeScan::naming(since, tokens, now)
        }
    }

    /// The ranges to read first. There are none unless the virtual node `has_changed` after the record `since`.
    pub(super) fn plan(&mut self, has_changed: bool, now: Instant) -> VecDeque<TokenRange> {
        match &self.previewed {
            _ if !has_changed => {
                self.begin_preview(now);
                VecDeque::new()
            }
            Some(tokens) => tokens.iter().copied().map(TokenRange::single).collect(),
            None => [self.tokens].into(),
        }
    }

    /// True if the scan's next page needs full objects rather than digests.
    pub(super) fn reads_objects(&self) -> bool {
        matches!(self.stage, ChangeStage::Reading { .. })
    }

    /// Adds a scanned object to the result, if the scan needs it. `mark` is the object's hash, and `take_room` reserves
    /// memory for it. Returns false if the result is full; the scan then ends before this object.
    pub(super) fn add(&mut self, found: ScannedObject, mark: u64, take_room: impl FnOnce(usize) -> bool) -> bool {
        let token = found.key.token();
        let is_known = self.note_match(mark);
        let bytes_max = self.bytes_max;
        let objects_max = probe::small(CHANGES_ANSWER_MAX);
        self.listed += usize::from(matches!(self.stage, ChangeStage::Listing { .. }));
        let goes_on = match &mut self.stage {
            ChangeStage::Naming(marks) => {
                let has_room = marks.len() < probe::small(NAMED_CHANGES);
                marks.extend(has_room.then_some((token, mark)));
                has_room
            }
            ChangeStage::Listing { gap, .. } if is_known => {
                *gap += 1;
                true
            }
            ChangeStage::Listing { objects, bytes, .. } if objects_max <= *objects || bytes_max < *bytes => false,
            ChangeStage::Listing { lacking, objects, bytes, gap } => {
                match lacking.last_mut().filter(|range| *gap <= RANGE_GAP_OBJECTS_MAX || range.last == token) {
                    Some(range) => range.last = token,
                    None => lacking.push(TokenRange { first: token, last: token }),
                }
                *objects += 1;
                *bytes += found.object_bytes as usize;
                *gap = 0;
                true
            }
            ChangeStage::Reading { objects, bytes } => {
                if is_known {
                    return true;
                }
                let Some(object) = found.object else { return true };
                let keyed = KeyedObject { key: found.key, object };
                *bytes += keyed.bytes();
                // Leave out an object that would overflow the answer, unless it is the first. A message can hold one
                // object of maximum size, but nothing more.
                let is_full = bytes_max < *bytes || objects_max <= objects.len();
                let has_room = (objects.is_empty() || !is_full) && take_room(keyed.bytes());
                objects.extend(has_room.then_some(keyed));
                has_room
            }
            ChangeStage::Previewing { preview, .. } => {
                let has_room = preview.tokens.len() < probe::small(PREVIEW_TOKENS_MAX);
                preview.tokens.extend(has_room.then_some(token));
                has_room
            }
        };
        if !goes_on {
            probe::reach(Probe::ChangeScanFull);
            self.end_before(token);
        }
        goes_on
    }

    /// Updates `rest`, the token ranges still to be read, after each page. If the time limit has passed, `rest` is
    /// cleared. When the first pass (digests only) ends, `rest` becomes the ranges whose full objects must be read.
    pub(super) fn after_page(&mut self, rest: &mut VecDeque<TokenRange>, now: Instant) {
        if self.ends_at <= now
            && let Some(unread) = rest.front()
        {
            probe::reach(Probe::ChangeScanOutOfTime);
            self.end_before(unread.first);
            rest.clear();
        }
        // If the requester lacks most objects, listing the rest would only read their names twice.
        if let ChangeStage::Listing { lacking, objects, .. } = &mut self.stage
            && (rest.is_empty() || probe::small(LACKING_SAMPLE_MIN) <= *objects && self.listed < 2 * *objects)
        {
            // An answer that ends before all listed objects are read has them listed again.
            if rest.is_empty() {
                self.ends_at = Instant(u64::MAX);
            }
            *rest = lacking.drain(..).chain(core::mem::take(rest)).collect();
            self.stage = ChangeStage::Reading { objects: Vec::new(), bytes: 0 };
        }
        if rest.is_empty() {
            rest.extend(self.begin_preview(now));
        }
    }

    /// Returns true if the request has named the object with the hash `mark`.
    fn note_match(&mut self, mark: u64) -> bool {
        let Some(&index) = self.known.get(&mark) else { return false };
        self.matches.resize(self.matches.len().max(index / 8 + 1), 0);
        self.matches[index / 8] |= 1 << (index % 8);
        true
    }

    fn end_before(&mut self, token: Token) {
        match &mut self.stage {
            ChangeStage::Previewing { preview, .. } => preview.last = Token(token.0 - 1),
            ChangeStage::Naming(_) | ChangeStage::Listing { .. } | ChangeStage::Reading { .. } => {
                self.next = Some(token)
            }
        }
    }

    /// Returns the range of the preview, if the answer is complete and should have one.
    fn begin_preview(&mut self, now: Instant) -> Option<TokenRange> {
        let is_useful = self.next.is_none() && self.listed * PREVIEW_FROM_NAMES < self.known.len();
        let beyond = self.beyond.take()?;
        if !is_useful {
            return None;
        }
        probe::reach(Probe::ChangesPreviewed);
        let objects = if let ChangeStage::Reading { objects, .. } = &mut self.stage {
            core::mem::take(objects)
        } else {
            Vec::new()
        };
        self.stage =
            ChangeStage::Previewing { objects, preview: ChangePreview { tokens: Vec::new(), last: beyond.last } };
        self.ends_at = now + CHANGE_SCAN_TIME_MAX;
        Some(beyond)
    }

    /// Returns the result of a [`ChangeScan::naming`] scan: the token and hash of each recently written object, sorted
    /// by token. The second element is the last token that the scan covered.
    pub(super) fn into_names(self) -> (Vec<(Token, u64)>, Token) {
        let last = self.next.map_or(self.tokens.last, |next| Token(next.0.saturating_sub(1)).max(self.tokens.first));
        match self.stage {
            ChangeStage::Naming(marks) => (marks, last),
            ChangeStage::Listing { .. } | ChangeStage::Reading { .. } | ChangeStage::Previewing { .. } => {
                (Vec::new(), last)
            }
        }
    }

    /// Returns the result of a [`ChangeScan::answering`] scan.
    pub(super) fn into_answer(self, is_behind: bool, cursors: Vec<(NodeId, RepairCursor)>) -> ChangeAnswer {
        let (objects, preview) = match self.stage {
            ChangeStage::Reading { objects, .. } => (objects, None),
            ChangeStage::Previewing { objects, preview } => (objects, Some(preview)),
            ChangeStage::Naming(_) | ChangeStage::Listing { .. } => (Vec::new(), None),
        };
        let matches = self.matches.into();
        ChangeAnswer { first: self.tokens.first, next: self.next, is_behind, objects, cursors, preview, matches }
    }
}
