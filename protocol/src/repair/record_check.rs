//! Validates the records that a peer has sent for a fill. The store runs the check on each record, outside the shard's
//! executor.

use std::sync::Arc;

use bytes::Bytes;

use super::messages::StoredRecords;
use crate::causality::Hlc;
use crate::limits::CLOCK_SKEW_MAX;
use crate::now::Now;
use crate::object::EncodedObject;
use crate::ring::{Copies, KeyRef, ReplicaGroup, Token, TokenRange};
use crate::view::ClusterView;

/// A page of a fill, with the replica group and the token range that were requested.
#[derive(Clone, Debug)]
pub struct RecordChunk {
    pub group: ReplicaGroup,
    pub tokens: TokenRange,
    /// The records as the peer sent them, not yet validated.
    pub records: StoredRecords,
    /// A time that is not before any compressed object of the page, if the source has stated a credible one.
    pub latest: Option<Hlc>,
}

impl RecordChunk {
    pub(super) fn bytes(&self) -> usize {
        self.records.bytes() + size_of::<RecordChunk>()
    }
}

/// The verdict on one record of a fill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordVerdict {
    /// The record is imported. The shard's clock must pass this time.
    Accepted(Hlc),
    /// The record is a tombstone that counts as absent.
    Purged,
    /// A normal merge would refuse the object, or it was not requested.
    Rejected,
}

#[derive(Clone, Debug)]
pub struct RecordCheck {
    view: Arc<ClusterView>,
    pages: Vec<(TokenRange, Copies, Option<Hlc>)>,
    time_max: Hlc,
}

impl RecordCheck {
    pub fn new(chunks: &[RecordChunk], view: Arc<ClusterView>, now: Now, time_max: Hlc) -> RecordCheck {
        let time_max = time_max.min(now.wall.plus(CLOCK_SKEW_MAX));
        let page = |chunk: &RecordChunk| {
            (chunk.tokens, chunk.group.copies, chunk.latest.filter(|time| *time <= time_max && !view.is_retiming()))
        };
        RecordCheck { pages: chunks.iter().map(page).collect(), view, time_max }
    }

    /// True if the compressed objects of the chunk with index `page` must be decompressed for their check.
    pub fn needs_objects(&self, page: usize) -> bool {
        self.pages.get(page).is_none_or(|(.., latest)| latest.is_none())
    }

    /// Judges a record of the chunk with index `page`. `object` is `None` if the record stays compressed.
    pub fn check(
        &self,
        page: usize,
        token: Token,
        routed: &[u8],
        object: Option<&Bytes>,
        purge_at: Hlc,
    ) -> RecordVerdict {
        match self.latest_of(page, token, routed, object) {
            Some(_) if self.view.is_gone(purge_at) => RecordVerdict::Purged,
            Some(latest) if latest <= self.time_max => RecordVerdict::Accepted(latest),
            Some(_) | None => RecordVerdict::Rejected,
        }
    }

    /// The latest time of a valid record that was requested.
    fn latest_of(&self, page: usize, token: Token, routed: &[u8], object: Option<&Bytes>) -> Option<Hlc> {
        let key = KeyRef::from_routed(routed).filter(|key| key.token() == token)?;
        let (tokens, copies, latest) = *self.pages.get(page)?;
        if !tokens.contains(token) || self.view.place(key.keyspace())?.1 != copies {
            return None;
        }
        let Some(object) = object else { return latest };
        let object = EncodedObject::decode(object.clone()).ok().filter(|object| object.check_limits().is_ok())?;
        // A comparison brings the retimed object instead.
        self.view.retimed(key.keyspace(), &object).is_none().then(|| object.latest())
    }
}
