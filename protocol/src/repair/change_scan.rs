//! Scans the objects of a replica group that were written after a record, for a pull by cursor.
//!
//! ```text
//! requester: naming its own recent objects ──hashes──► source: listing its recent objects ──► reading those not named
//! ```
//! The source lists digests first, because it usually has to send nothing. A scan ends early when its result is large
//! or it has taken long, and then returns the token at which the next one begins.

use std::collections::{BTreeSet, VecDeque};

use crate::event::ScannedObject;
use crate::limits::{CHANGE_SCAN_TIME_MAX, MERGED_OBJECTS_MAX, NAMED_CHANGES, OBJECTS_ANSWER_BYTES};
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;

/// A scan of recent objects in progress.
#[derive(Debug)]
pub(crate) struct ChangeScan {
    pub(super) since: Lsn,
    pub(super) tokens: TokenRange,
    stage: ChangeStage,
    /// Hashes that the requester has named.
    known: BTreeSet<u64>,
    /// No further page is begun after this time.
    ends_at: Instant,
    /// The first token that the scan does not cover, if it has ended early.
    next: Option<Token>,
}

#[derive(Debug)]
enum ChangeStage {
    /// Collects the tokens and hashes of the own objects.
    Naming(Vec<(Token, u64)>),
    /// Finds the ranges of the objects that were not named.
    Listing {
        lacking: Vec<TokenRange>,
        objects: usize,
        is_adjacent: bool,
    },
    Reading {
        objects: Vec<KeyedObject>,
        bytes: usize,
    },
}

impl ChangeScan {
    /// The requester's scan of its own objects.
    pub(super) fn naming(since: Lsn, tokens: TokenRange, now: Instant) -> ChangeScan {
        let (stage, ends_at) = (ChangeStage::Naming(Vec::new()), now + CHANGE_SCAN_TIME_MAX);
        ChangeScan { since, tokens, stage, known: BTreeSet::new(), ends_at, next: None }
    }

    /// The source's scan for objects other than the `known` ones.
    pub(super) fn answering(since: Lsn, tokens: TokenRange, known: Vec<u64>, now: Instant) -> ChangeScan {
        let stage = match known.is_empty() {
            true => ChangeStage::Reading { objects: Vec::new(), bytes: 0 },
            false => ChangeStage::Listing { lacking: Vec::new(), objects: 0, is_adjacent: false },
        };
        ChangeScan { stage, known: known.into_iter().collect(), ..ChangeScan::naming(since, tokens, now) }
    }

    /// True if the next page has to contain whole objects.
    pub(super) fn reads_objects(&self) -> bool {
        matches!(self.stage, ChangeStage::Reading { .. })
    }

    /// Processes an object with its hash. Returns false if the scan ends before it. `take_room` reserves memory.
    pub(super) fn add(&mut self, found: ScannedObject, mark: u64, take_room: impl FnOnce(usize) -> bool) -> bool {
        let (token, is_known) = (found.key.token(), self.known.contains(&mark));
        let goes_on = match &mut self.stage {
            ChangeStage::Naming(marks) => {
                let has_room = marks.len() < NAMED_CHANGES;
                marks.extend(has_room.then_some((token, mark)));
                has_room
            }
            ChangeStage::Listing { is_adjacent, .. } if is_known => {
                *is_adjacent = false;
                true
            }
            ChangeStage::Listing { objects, .. } if usize::from(MERGED_OBJECTS_MAX) <= *objects => false,
            ChangeStage::Listing { lacking, objects, is_adjacent } => {
                match lacking.last_mut().filter(|range| *is_adjacent || range.last == token) {
                    Some(range) => range.last = token,
                    None => lacking.push(TokenRange { first: token, last: token }),
                }
                (*objects, *is_adjacent) = (*objects + 1, true);
                true
            }
            ChangeStage::Reading { objects, bytes } => {
                let Some(object) = found.object.filter(|_| !is_known) else { return true };
                let keyed = KeyedObject { key: found.key, object };
                *bytes += keyed.bytes();
                // The largest object and a second one exceed the size of a message.
                let is_full = OBJECTS_ANSWER_BYTES < *bytes || usize::from(MERGED_OBJECTS_MAX) <= objects.len();
                let has_room = (objects.is_empty() || !is_full) && take_room(keyed.bytes());
                objects.extend(has_room.then_some(keyed));
                has_room
            }
        };
        if !goes_on {
            self.next = Some(token);
        }
        goes_on
    }

    /// Decides after a page what is read next. `rest` are the ranges that the current stage has not read.
    pub(super) fn after_page(&mut self, rest: &mut VecDeque<TokenRange>, now: Instant) {
        if let Some(unread) = rest.front().filter(|_| self.ends_at <= now) {
            self.next = Some(unread.first);
            rest.clear();
        }
        if let ChangeStage::Listing { lacking, .. } = &mut self.stage
            && rest.is_empty()
        {
            *rest = core::mem::take(lacking).into();
            self.stage = ChangeStage::Reading { objects: Vec::new(), bytes: 0 };
        }
    }

    /// The result of [`ChangeScan::naming`], ascending, and the last token that it covers.
    pub(super) fn into_names(self) -> (Vec<(Token, u64)>, Token) {
        let last = self.next.map_or(self.tokens.last, |next| Token(next.0.saturating_sub(1)).max(self.tokens.first));
        match self.stage {
            ChangeStage::Naming(marks) => (marks, last),
            ChangeStage::Listing { .. } | ChangeStage::Reading { .. } => (Vec::new(), last),
        }
    }

    /// The result of [`ChangeScan::answering`], and the first token that it does not cover.
    pub(super) fn into_objects(self) -> (Vec<KeyedObject>, Option<Token>) {
        match self.stage {
            ChangeStage::Reading { objects, .. } => (objects, self.next),
            ChangeStage::Naming(_) | ChangeStage::Listing { .. } => (Vec::new(), self.next),
        }
    }
}
