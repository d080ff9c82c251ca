//! The cursor from which a change feed resumes. For each member it holds a watermark: the time up to which that
//! member's changes have been delivered. Its binary encoding takes at most 161 bytes.

use core::fmt;
use core::str::FromStr;

use xxhash_rust::xxh3::xxh3_64;

use super::{FeedSelection, Watermark};
use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader, read_body};
use crate::limits::{CLOCK_SKEW_MAX, FEED_CURSOR_BEHIND_MAX, FEED_OVERLAP};
use crate::message::site_fields::FeedHandover;
use crate::node::NodeId;
use crate::ring::Token;

const VERSION: u8 = 1;
/// The version of a cursor within a listing. Clients that cannot continue a listing must refuse such a cursor.
const VERSION_LISTING: u8 = 2;
/// Marks the entry of `behind` that holds the latest watermark. Other clients ignore it, because it names no member.
const LATEST: NodeId = NodeId(u32::MAX);
const CHECKSUM_BYTES: usize = 4;
/// The maximum length of a feed cursor's text form, in hexadecimal digits.
const DIGITS_MAX: usize = 2 * (45 + 12 * FEED_CURSOR_BEHIND_MAX + size_of::<Token>() + CHECKSUM_BYTES);

/// The position at which a change feed resumes. Its text form is opaque and at most 322 characters long. Holding a
/// cursor grants no access rights.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedCursor {
    cluster_id: u64,
    /// The hash of the [`FeedSelection`], the set of keys that the feed covers.
    selection: u64,
    pub(super) floor: Watermark,
    /// The time up to which changes have been delivered. It applies to all members except those in `behind`, which have
    /// their own times.
    time: Hlc,
    behind: Vec<(NodeId, Hlc)>,
    /// Within a listing, the token at which it continues.
    pub(super) listed: Option<Token>,
}

/// Why a cursor cannot be used. A retry does not help.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CursorError {
    #[error("the cursor is damaged or does not come from a feed: start without a cursor")]
    Damaged,
    #[error("the cursor belongs to another cluster: check the address, or start without a cursor")]
    OtherCluster,
    #[error(
        "the cursor belongs to another keyspace, prefix or part: use those of the feed that returned the cursor, or \
         start without a cursor"
    )]
    OtherSelection,
    #[error("the cursor belongs to an earlier keyspace of this name, which was dropped: start without a cursor")]
    KeyspaceDropped,
}

impl FeedCursor {
    /// Creates a feed cursor. `times` holds, for each member, the time up to which its changes have been delivered.
    ///
    /// To stay small, the cursor stores one shared time for most members. A few members that are far behind get their
    /// own entries. Otherwise one unreachable member would hold the shared time back, and all others would resend their
    /// changes when the feed resumes.
    ///
    /// These times are the earliest of several shards, so they may precede changes that were delivered. The `latest`
    /// watermark follows them, which lets its shard notice if a restore has undone them.
    pub(super) fn new(
        (cluster_id, selection): (u64, &FeedSelection),
        floor: Watermark,
        mut times: Vec<(NodeId, Hlc)>,
        latest: Option<Hlc>,
    ) -> FeedCursor {
        times.sort_by_key(|(_, time)| *time);
        let newest = times.last().map_or(floor.time, |(_, time)| *time);
        let is_behind = |(_, time): &&(NodeId, Hlc)| time.plus(FEED_OVERLAP) < newest;
        let behind_max = FEED_CURSOR_BEHIND_MAX - usize::from(latest.is_some());
        let behind = times.iter().take(behind_max).take_while(is_behind).count();
        let time = times.get(behind).map_or(newest, |(_, time)| *time);
        times.truncate(behind);
        times.extend(latest.map(|latest| (LATEST, latest)));
        FeedCursor { cluster_id, selection: hash_of(selection), floor, time, behind: times, listed: None }
    }

    /// The cluster whose feed has returned this cursor.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The cursor with which the feed continues at the cluster `cluster_id`, which has taken over by a switch. `None` if
    /// `handover` does not cover this cursor.
    ///
    /// A change that the feed has not reported reached the former primary after the floor, and its standby later still.
    pub fn handed_over(&self, cluster_id: u64, handover: FeedHandover) -> Option<FeedCursor> {
        let FeedHandover { former, epoch_min, time_min, epoch } = handover;
        let is_covered = self.cluster_id == former && epoch_min <= self.floor.epoch && time_min <= self.floor.time;
        let time = self.floor.time.minus(CLOCK_SKEW_MAX);
        let floor = Watermark { epoch, time };
        is_covered.then(|| FeedCursor { cluster_id, floor, time, behind: Vec::new(), ..self.clone() })
    }

    pub(super) fn check(&self, cluster_id: u64, selection: &FeedSelection) -> Result<(), CursorError> {
        if self.cluster_id != cluster_id {
            return Err(CursorError::OtherCluster);
        }
        if self.selection == hash_of(selection) { Ok(()) } else { Err(CursorError::OtherSelection) }
    }

    pub(super) fn watermark_of(&self, node: NodeId) -> Watermark {
        let time = self.behind.iter().find(|(behind, _)| *behind == node).map_or(self.time, |(_, time)| *time);
        Watermark { epoch: self.floor.epoch, time }
    }

    pub(super) fn latest(&self) -> Option<Hlc> {
        self.behind.iter().find(|(node, _)| *node == LATEST).map(|(_, time)| *time)
    }
}

impl Field for FeedCursor {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(if self.listed.is_some() { VERSION_LISTING } else { VERSION });
        [self.cluster_id, self.selection].append(out);
        (self.floor, self.time).append(out);
        self.behind.append(out);
        self.listed.iter().for_each(|listed| listed.append(out));
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<FeedCursor, DecodeError> {
        let version: u8 = reader.read(what)?;
        let [cluster_id, selection]: [u64; 2] = reader.read(what)?;
        let ((floor, time), behind) = (reader.read(what)?, reader.read(what)?);
        let listed = match version {
            VERSION => None,
            VERSION_LISTING => Some(reader.read(what)?),
            found => return Err(DecodeError::BadValue { what, found: found.into() }),
        };
        Ok(FeedCursor { cluster_id, selection, floor, time, behind, listed })
    }
}

fn hash_of(selection: &FeedSelection) -> u64 {
    let mut bytes = Vec::new();
    selection.append(&mut bytes);
    xxh3_64(&bytes)
}

fn checksum_of(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (xxh3_64(bytes) as u32).to_le_bytes()
}

impl fmt::Display for FeedCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::new();
        self.append(&mut bytes);
        bytes.iter().chain(&checksum_of(&bytes)).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for FeedCursor {
    type Err = CursorError;

    /// Parses a cursor from the text that [`fmt::Display`] produces. Surrounding whitespace is ignored.
    fn from_str(text: &str) -> Result<FeedCursor, CursorError> {
        let digits = text.trim().as_bytes();
        let digit = |digit: &u8| char::from(*digit).to_digit(16);
        let byte = |pair: &[u8]| Some((digit(pair.first()?)? << 4 | digit(pair.get(1)?)?) as u8);
        let bytes = (digits.len() <= DIGITS_MAX).then(|| digits.chunks(2).map(byte).collect::<Option<Vec<u8>>>());
        let bytes = bytes.flatten().ok_or(CursorError::Damaged)?;
        let (body, _) = bytes
            .split_last_chunk::<CHECKSUM_BYTES>()
            .filter(|(body, checksum)| checksum_of(body) == **checksum)
            .ok_or(CursorError::Damaged)?;
        read_body(body.to_vec().into(), "cursor").map_err(|_| CursorError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(prefix: &'static str) -> FeedSelection {
        let tokens = FeedSelection::slice(0, 1).expect("the whole ring");
        FeedSelection { keyspace: "default".into(), prefix: prefix.into(), tokens }
    }

    /// Member `n` has the watermark `10 * n` seconds.
    fn cursor_of(members: u32) -> FeedCursor {
        let times = (0..members).map(|number| (NodeId(number), Hlc::from_millis(10_000 * u64::from(number))));
        FeedCursor::new((7, &selection("a")), Watermark { epoch: 3, time: Hlc(1) }, times.collect(), None)
    }

    #[test]
    fn no_member_resumes_after_its_own_watermark() {
        for members in [1, 3, 9, 10, 1000] {
            let (cursor, text) = (cursor_of(members), cursor_of(members).to_string());
            assert!(text.len() <= DIGITS_MAX && text.parse() == Ok(cursor.clone()), "{text}");
            for number in 0..members {
                let expected = Hlc::from_millis(10_000 * u64::from(number).min(FEED_CURSOR_BEHIND_MAX as u64));
                assert_eq!(cursor.watermark_of(NodeId(number)), Watermark { epoch: 3, time: expected });
            }
        }
    }

    #[test]
    fn the_longest_cursor_keeps_its_listing_and_its_latest_watermark() {
        let times = (0..20).map(|number| (NodeId(number), Hlc::from_millis(10_000 * u64::from(number))));
        let mut cursor = FeedCursor::new((7, &selection("a")), Watermark::default(), times.collect(), Some(Hlc(9)));
        assert_eq!((&cursor.to_string()[..2], cursor.to_string().len()), ("01", 290), "other clients read it");
        cursor.listed = Some(Token(5));
        let text = cursor.to_string();
        assert_eq!((text.len(), cursor.latest()), (DIGITS_MAX, Some(Hlc(9))));
        assert_eq!(text.parse(), Ok(cursor));
    }

    #[test]
    fn a_changed_cut_or_foreign_cursor_is_refused() {
        let (cursor, text) = (cursor_of(3), cursor_of(3).to_string());
        for index in 0..text.len() {
            let other = if &text[index..=index] == "0" { "1" } else { "0" };
            for wrong in [&text[..index], &[&text[..index], other, &text[index + 1..]].concat(), &text[index + 1..]] {
                assert_eq!(wrong.parse::<FeedCursor>(), Err(CursorError::Damaged), "{wrong}");
            }
        }
        assert_eq!("grün".parse::<FeedCursor>(), Err(CursorError::Damaged));
        assert_eq!(format!(" {text}\r\n").parse(), Ok(cursor.clone()));
        assert_eq!(cursor.check(7, &selection("a")), Ok(()));
        assert_eq!(cursor.check(8, &selection("a")), Err(CursorError::OtherCluster));
        assert_eq!(cursor.check(7, &selection("ab")), Err(CursorError::OtherSelection));
    }
}
