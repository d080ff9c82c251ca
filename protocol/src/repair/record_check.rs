//! Checks the records that a peer has sent for a bulk fill. The store calls it for each of them, beside the executor.

use std::sync::Arc;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::limits::CLOCK_SKEW_MAX;
use crate::now::Now;
use crate::object::EncodedObject;
use crate::ring::{Copies, KeyRef, Token, TokenRange};
use crate::view::ClusterView;

/// A page of stored records, with the request that it answers.
#[derive(Clone, Debug)]
pub struct RecordChunk {
    pub copies: Copies,
    pub tokens: TokenRange,
    /// Not checked yet.
    pub records: Bytes,
}

/// Accepts the objects that a merge would accept, if they were asked for.
#[derive(Clone, Debug)]
pub struct RecordCheck {
    view: Arc<ClusterView>,
    requested: Vec<(TokenRange, Copies)>,
    time_max: Hlc,
}

impl RecordCheck {
    /// `chunks` are ascending and disjoint.
    pub fn new(chunks: &[RecordChunk], view: Arc<ClusterView>, now: Now) -> RecordCheck {
        let requested = chunks.iter().map(|chunk| (chunk.tokens, chunk.copies)).collect();
        RecordCheck { view, requested, time_max: now.wall.plus(CLOCK_SKEW_MAX) }
    }

    /// The latest time in the object, which the clock has to pass; `None` if the record is left out.
    pub fn check(&self, token: Token, routed: &[u8], object: &Bytes) -> Option<Hlc> {
        let key = KeyRef::from_routed(routed).filter(|key| key.token() == token)?;
        let (tokens, copies) = self.requested.get(self.requested.partition_point(|(tokens, _)| tokens.last < token))?;
        let is_requested = tokens.contains(token) && self.view.place(key.keyspace())?.1 == *copies;
        let object = EncodedObject::decode(object.clone()).ok().filter(|object| object.check_limits().is_ok())?;
        let is_gone = object.gone().is_some_and(|gone| self.view.is_gone(gone));
        Some(object.latest()).filter(|latest| is_requested && !is_gone && *latest <= self.time_max)
    }
}
