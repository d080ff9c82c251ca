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

use std::collections::{BTreeSet, VecDeque};

use super::messages::ChangeAsk;
use crate::event::ScannedObject;
use crate::limits::{
    CHANGE_SCAN_TIME_MAX, CHANGES_ANSWER_MAX, NAMED_CHANGES, OBJECTS_ANSWER_BYTES, OBJECTS_ANSWER_MAX,
    RANGE_GAP_OBJECTS_MAX,
};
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
    /// The hashes of the objects that the requester already has.
    known: BTreeSet<u64>,
    /// The scan's time limit: no further page is read after it.
    ends_at: Instant,
    /// The size at which the answer ends, if the requester has named one. It then waits as long as the source works.
    pub(super) bytes_max: Option<usize>,
    /// The first token that the scan does not cover, if it has ended early.
    next: Option<Token>,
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
}

impl ChangeScan {
    /// Creates the scan that a replica runs before it requests an incremental repair. It collects the hashes of the
    /// local objects written after log record `since`.
    pub(super) fn naming(since: Lsn, tokens: TokenRange, now: Instant) -> ChangeScan {
        let (stage, ends_at) = (ChangeStage::Naming(Vec::new()), now + CHANGE_SCAN_TIME_MAX);
        ChangeScan { since, tokens, stage, known: BTreeSet::new(), ends_at, bytes_max: None, next: None }
    }

    /// Creates the scan that answers a request for incremental repair. It collects the local objects written after log
    /// record `since`, except those whose hash is in `known`.
    pub(super) fn answering(
        since: Lsn,
        ChangeAsk { tokens, known, bytes_max, .. }: ChangeAsk,
        now: Instant,
    ) -> ChangeScan {
        let stage = match known.is_empty() {
            true => ChangeStage::Reading { objects: Vec::new(), bytes: 0 },
            false => ChangeStage::Listing { lacking: Vec::new(), objects: 0, bytes: 0, gap: 0 },
        };
        let bytes_max = bytes_max.map(|bytes| OBJECTS_ANSWER_BYTES.min(bytes as usize));
        ChangeScan { stage, known: known.into_iter().collect(), bytes_max, ..ChangeScan::naming(since, tokens, now) }
    }

    /// True if the scan's next page needs full objects rather than digests.
    pub(super) fn reads_objects(&self) -> bool {
        matches!(self.stage, ChangeStage::Reading { .. })
    }

    /// Adds a scanned object to the result, if the scan needs it. `mark` is the object's hash, and `take_room` reserves
    /// memory for it. Returns false if the result is full; the scan then ends before this object.
    pub(super) fn add(&mut self, found: ScannedObject, mark: u64, take_room: impl FnOnce(usize) -> bool) -> bool {
        let (token, is_known) = (found.key.token(), self.known.contains(&mark));
        let bytes_max = self.bytes_max.unwrap_or(OBJECTS_ANSWER_BYTES);
        let objects_max = probe::small(if self.bytes_max.is_some() { CHANGES_ANSWER_MAX } else { OBJECTS_ANSWER_MAX });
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
                (*objects, *bytes, *gap) = (*objects + 1, *bytes + found.object_bytes as usize, 0);
                true
            }
            ChangeStage::Reading { objects, bytes } => {
                let Some(object) = found.object.filter(|_| !is_known) else { return true };
                let keyed = KeyedObject { key: found.key, object };
                *bytes += keyed.bytes();
                // Leave out an object that would overflow the answer, unless it is the first. A message can hold one
                // object of maximum size, but nothing more.
                let is_full = bytes_max < *bytes || objects_max <= objects.len();
                let has_room = (objects.is_empty() || !is_full) && take_room(keyed.bytes());
                objects.extend(has_room.then_some(keyed));
                has_room
            }
        };
        if !goes_on {
            probe::reach(Probe::ChangeScanFull);
            self.next = Some(token);
        }
        goes_on
    }

    /// Updates `rest`, the token ranges still to be read, after each page. If the time limit has passed, `rest` is
    /// cleared. When the first pass (digests only) ends, `rest` becomes the ranges whose full objects must be read.
    pub(super) fn after_page(&mut self, rest: &mut VecDeque<TokenRange>, now: Instant) {
        if let Some(unread) = rest.front().filter(|_| self.ends_at <= now) {
            probe::reach(Probe::ChangeScanOutOfTime);
            self.next = Some(unread.first);
            rest.clear();
        }
        if let ChangeStage::Listing { lacking, .. } = &mut self.stage
            && rest.is_empty()
        {
            *rest = core::mem::take(lacking).into();
            // An answer that ends before all listed objects are read has them listed again.
            if self.bytes_max.is_some() {
                self.ends_at = Instant(u64::MAX);
            }
            self.stage = ChangeStage::Reading { objects: Vec::new(), bytes: 0 };
        }
    }

    /// Returns the result of a [`ChangeScan::naming`] scan: the token and hash of each recently written object, sorted
    /// by token. The second element is the last token that the scan covered.
    pub(super) fn into_names(self) -> (Vec<(Token, u64)>, Token) {
        let last = self.next.map_or(self.tokens.last, |next| Token(next.0.saturating_sub(1)).max(self.tokens.first));
        match self.stage {
            ChangeStage::Naming(marks) => (marks, last),
            ChangeStage::Listing { .. } | ChangeStage::Reading { .. } => (Vec::new(), last),
        }
    }

    /// Returns the objects found by a [`ChangeScan::answering`] scan. If the scan ended early, also returns the token
    /// at which to continue.
    pub(super) fn into_objects(self) -> (Vec<KeyedObject>, Option<Token>) {
        match self.stage {
            ChangeStage::Reading { objects, .. } => (objects, self.next),
            ChangeStage::Naming(_) | ChangeStage::Listing { .. } => (Vec::new(), self.next),
        }
    }
}
