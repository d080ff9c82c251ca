//! How far a standby has copied each part of the ring.
//!
//! A cursor states facts that stay true. So any cursor that was ever valid for a range may replace another one. An
//! older one only makes the next pass repeat some work.
//!
//! ```text
//! tokens    0 ─────────────────────────────────────────► max
//! as_of     │ 100 s       │ 95 s        │ 0: not copied   │   a `RingCoverage` of three pieces
//! compacted │ 95 s                      │ 0               │   close neighbours share the earlier cursor
//! ```
//! The standby as a whole has reached the least of these times, here 0. The next pass takes the third piece.

use super::limits::{CURSORS_APART_MAX, PIECES_MAX};
use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader, fields};
use crate::node::NodeId;
use crate::ring::{Token, TokenRange};
use crate::watch::feed::Watermark;

/// The progress of a standby in a range of tokens.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StandbyCursor {
    /// The primary's epoch during the last pass that a majority has answered, or at the start of the first copy.
    pub epoch: u64,
    /// The standby has every write that a majority acknowledged before this time. 0 during the first copy.
    pub as_of: Hlc,
    /// The standby has every object of the primary up to this time, or a later version of it.
    pub horizon: Hlc,
    /// The epoch of a paused primary in which the standby has copied all that any member holds, or 0.
    pub drained: u64,
    /// A time that is not before any object that the members held in the last pass.
    pub latest: Hlc,
    /// For each member, the time up to which its log is copied. Sorted by member.
    pub members: Vec<(NodeId, Watermark)>,
    /// The same for all other members. Set if the standby was the primary until that time.
    pub others: Option<Watermark>,
}

fields!(StandbyCursor: epoch, as_of, horizon, drained, latest, members, others);

impl StandbyCursor {
    pub fn is_copied(&self) -> bool {
        self.as_of != Hlc(0)
    }

    pub(super) fn watermark_of(&self, node: NodeId) -> Option<Watermark> {
        let index = self.members.binary_search_by_key(&node, |(member, _)| *member);
        index.ok().map(|index| self.members[index].1).or(self.others)
    }

    pub(super) fn set_watermark(&mut self, node: NodeId, watermark: Watermark) {
        match self.members.binary_search_by_key(&node, |(member, _)| *member) {
            Ok(index) => self.members[index].1 = watermark,
            Err(index) => self.members.insert(index, (node, watermark)),
        }
    }

    /// Makes the next pass read all that `node` holds.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.members.retain(|(member, _)| *member != node);
        self.others = None;
    }

    /// The cursor that is valid for the ranges of both.
    fn least(&self, other: &StandbyCursor) -> StandbyCursor {
        let earlier = |(one, two): (Watermark, Watermark)| Watermark {
            epoch: one.epoch.min(two.epoch),
            time: one.time.min(two.time),
        };
        let mut least = StandbyCursor {
            epoch: self.epoch.min(other.epoch),
            as_of: self.as_of.min(other.as_of),
            horizon: self.horizon.min(other.horizon),
            drained: self.drained.min(other.drained),
            latest: self.latest.max(other.latest),
            members: Vec::new(),
            others: self.others.zip(other.others).map(earlier),
        };
        for (node, _) in self.members.iter().chain(&other.members) {
            if let Some(both) = self.watermark_of(*node).zip(other.watermark_of(*node)) {
                least.set_watermark(*node, earlier(both));
            }
        }
        least
    }

    fn is_close_to(&self, other: &StandbyCursor) -> bool {
        self.as_of.max(other.as_of) <= self.as_of.min(other.as_of).plus(CURSORS_APART_MAX)
    }
}

/// The cursor of every token. Each piece reaches from its token to that of the next one, and the first begins at 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RingCoverage(Vec<(Token, StandbyCursor)>);

impl RingCoverage {
    pub fn new(cursor: StandbyCursor) -> RingCoverage {
        RingCoverage(vec![(Token(0), cursor)])
    }

    /// The pieces within `range`, in order.
    pub fn pieces(&self, range: TokenRange) -> impl Iterator<Item = (TokenRange, &StandbyCursor)> {
        (self.index_of(range.first)..=self.index_of(range.last)).map(move |index| {
            let (first, cursor) = &self.0[index];
            let last = self.0.get(index + 1).map_or(range.last, |(next, _)| Token(next.0 - 1).min(range.last));
            (TokenRange { first: range.first.max(*first), last }, cursor)
        })
    }

    /// The cursor that is valid for all of `range`.
    pub fn least(&self, range: TokenRange) -> StandbyCursor {
        let first = self.0[self.index_of(range.first)].1.clone();
        self.pieces(range).skip(1).fold(first, |least, (_, cursor)| least.least(cursor))
    }

    /// The time before which all acknowledged writes are copied, or 0 during the first copy.
    pub fn as_of(&self) -> Hlc {
        self.0.iter().map(|(_, cursor)| cursor.as_of).min().unwrap_or_default()
    }

    /// The thousandths of the ring that the first copy has finished.
    pub fn copied_permille(&self) -> u16 {
        // The widths are counted in 2^32 parts of the ring, and rounded up: 1000 must mean that all is copied.
        let uncopied = self.pieces(TokenRange::ALL).filter(|(_, cursor)| !cursor.is_copied());
        let widths = uncopied.map(|(range, _)| ((range.last.0 - range.first.0) >> 96) + 1);
        1000u16.saturating_sub((widths.sum::<u128>() * 1000).div_ceil(1 << 32) as u16)
    }

    /// The part of `range` to copy next: the piece that is furthest behind, with the following ones that are close.
    pub(super) fn most_behind(&self, range: TokenRange) -> TokenRange {
        let Some((_, oldest)) = self.pieces(range).min_by_key(|(_, cursor)| cursor.as_of) else { return range };
        let is_close = |(_, cursor): &(TokenRange, &StandbyCursor)| cursor.is_close_to(oldest);
        let close = self.pieces(range).skip_while(|piece| !is_close(piece)).take_while(is_close);
        close.map(|(part, _)| part).reduce(|all, part| TokenRange { last: part.last, ..all }).unwrap_or(range)
    }

    /// Sets `cursor` for the parts of `range` that have no later one.
    pub(crate) fn improve(&mut self, range: TokenRange, cursor: &StandbyCursor) {
        let start = self.split(range.first);
        let end = range.last.0.checked_add(1).map_or(self.0.len(), |next| self.split(Token(next)));
        for (_, known) in &mut self.0[start..end] {
            if (known.epoch, known.as_of) <= (cursor.epoch, cursor.as_of) {
                known.clone_from(cursor);
            }
        }
        self.0.dedup_by(|(_, later), (_, earlier)| later == earlier);
    }

    pub(crate) fn improve_all(&mut self, other: &RingCoverage) {
        other.pieces(TokenRange::ALL).for_each(|(range, cursor)| self.improve(range, cursor));
    }

    /// Joins neighbours whose cursors are close, and further ones until at most [`PIECES_MAX`] are left.
    #[must_use]
    pub(crate) fn compacted(self) -> RingCoverage {
        let mut pieces: Vec<(Token, StandbyCursor)> = Vec::new();
        for (first, cursor) in self.0 {
            match pieces.last_mut() {
                Some((_, earlier)) if earlier.is_close_to(&cursor) => *earlier = earlier.least(&cursor),
                Some(_) | None => pieces.push((first, cursor)),
            }
        }
        let mut compacted = RingCoverage(pieces);
        compacted.join(TokenRange::ALL, PIECES_MAX);
        compacted
    }

    /// Joins neighbours until at most `count_max` pieces begin in `range`. Each interrupted pass leaves one, so a copy of
    /// many hours would collect thousands. It takes those that repeat the least work, so it undoes no first copy if it
    /// has a choice.
    pub(super) fn join(&mut self, range: TokenRange, count_max: usize) {
        let start = self.0.partition_point(|(first, _)| *first < range.first);
        let mut end = self.index_of(range.last) + 1;
        while start + count_max.max(1) < end {
            let width = |index: usize| {
                let last = self.0.get(index + 1).map_or(u128::MAX, |(next, _)| next.0 - 1);
                ((last - self.0[index].0.0) >> 64) + 1
            };
            let repeated = |index: &usize| {
                let (one, next) = (self.0[*index].1.as_of.0, self.0[index + 1].1.as_of.0);
                width(if one < next { index + 1 } else { *index }) * u128::from(one.abs_diff(next))
            };
            let Some(index) = (start..end - 1).min_by_key(repeated) else { return };
            let (_, next) = self.0.remove(index + 1);
            self.0[index].1 = self.0[index].1.least(&next);
            end -= 1;
        }
    }

    fn index_of(&self, token: Token) -> usize {
        self.0.partition_point(|(first, _)| *first <= token) - 1
    }

    /// Makes a piece begin at `token`, and returns its index.
    fn split(&mut self, token: Token) -> usize {
        let index = self.index_of(token);
        if self.0[index].0 == token {
            return index;
        }
        self.0.insert(index + 1, (token, self.0[index].1.clone()));
        index + 1
    }
}

impl Field for RingCoverage {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<RingCoverage, DecodeError> {
        let pieces: Vec<(Token, StandbyCursor)> = reader.read(what)?;
        let is_whole = pieces.first().is_some_and(|(first, _)| *first == Token(0));
        match is_whole && pieces.is_sorted_by(|one, other| one.0 < other.0) {
            true => Ok(RingCoverage(pieces)),
            false => Err(DecodeError::BadValue { what, found: pieces.len() as u64 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> StandbyCursor {
        StandbyCursor { as_of: Hlc::from_millis(seconds * 1000), ..StandbyCursor::default() }
    }

    #[test]
    fn interrupted_first_copy_continues_with_the_rest() {
        let mut coverage = RingCoverage::new(at(0));
        coverage.improve(TokenRange::new(0, u128::MAX / 4), &at(100));
        assert_eq!(coverage.most_behind(TokenRange::ALL), TokenRange::new(u128::MAX / 4 + 1, u128::MAX));
        assert_eq!((coverage.copied_permille(), coverage.as_of()), (250, Hlc(0)));

        coverage.improve(TokenRange::ALL, &at(95));
        assert_eq!(coverage.most_behind(TokenRange::ALL), TokenRange::ALL);
        assert_eq!(coverage.least(TokenRange::new(0, 5)), at(100));
        assert_eq!(coverage.compacted(), RingCoverage::new(at(95)));
    }

    #[test]
    fn checkpoint_of_a_copy_of_hours_keeps_all_its_progress() {
        let (mut coverage, step) = (RingCoverage::new(at(0)), u128::MAX / 64 / 100);
        for minute in 0..50 {
            for first in (0..64).map(|copier| (copier * 100 + minute) * step) {
                coverage.improve(TokenRange::new(first, first + step - 1), &at(1_800_000_000 + 60 * minute as u64));
            }
        }
        let (permille, compacted) = (coverage.copied_permille(), coverage.compacted());
        assert!(499 <= permille && compacted.copied_permille() == permille && compacted.0.len() <= PIECES_MAX);
    }

    #[test]
    fn joined_cursor_has_only_the_members_of_both() {
        let (mut one, mut other) = (at(1), at(1));
        let mark = |time| Watermark { epoch: 1, time: Hlc(time) };
        one.members = vec![(NodeId(1), mark(5)), (NodeId(2), mark(5))];
        other.members = vec![(NodeId(2), mark(3))];
        assert_eq!(one.least(&other).members, [(NodeId(2), mark(3))]);
    }

    #[test]
    fn checkpoint_of_many_pieces_is_bounded_and_claims_no_more() {
        let mut coverage = RingCoverage::new(at(0));
        (0..1000).for_each(|piece| coverage.improve(TokenRange::new(piece, piece), &at(100 * (piece as u64 % 7))));
        let compacted = coverage.clone().compacted();
        assert!(compacted.0.len() <= PIECES_MAX);
        let as_of = |coverage: &RingCoverage, token| coverage.least(TokenRange::new(token, token)).as_of;
        assert!((0..1000).all(|token| as_of(&compacted, token) <= as_of(&coverage, token)));
    }
}
