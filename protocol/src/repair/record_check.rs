//! Validates the raw records that a peer has sent for a bulk import. The store runs the check on each record, outside
//! the shard's executor thread.

use std::sync::Arc;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::limits::CLOCK_SKEW_MAX;
use crate::now::Now;
use crate::object::EncodedObject;
use crate::ring::{Copies, KeyRef, Token, TokenRange};
use crate::view::ClusterView;

/// A page of raw records that a peer has sent for a bulk import, with the replication factor and token range that were
/// requested.
#[derive(Clone, Debug)]
pub struct RecordChunk {
    pub copies: Copies,
    pub tokens: TokenRange,
    /// The encoded records as the peer sent them, not yet validated.
    pub records: Bytes,
}

/// Validates the raw records of a bulk import. It accepts an object only if the object was requested and a normal merge
/// would accept it too.
#[derive(Clone, Debug)]
pub struct RecordCheck {
    view: Arc<ClusterView>,
    requested: Vec<(TokenRange, Copies)>,
    time_max: Hlc,
}

impl RecordCheck {
    /// Creates the validator for `chunks`, which must be sorted by token and disjoint.
    pub fn new(chunks: &[RecordChunk], view: Arc<ClusterView>, now: Now, time_max: Hlc) -> RecordCheck {
        let requested = chunks.iter().map(|chunk| (chunk.tokens, chunk.copies)).collect();
        RecordCheck { view, requested, time_max: time_max.min(now.wall.plus(CLOCK_SKEW_MAX)) }
    }

    /// Validates one record. Returns the object's latest timestamp, which the shard's clock must advance past; `None`
    /// if the record is rejected.
    pub fn check(&self, token: Token, routed: &[u8], object: &Bytes) -> Option<Hlc> {
        let key = KeyRef::from_routed(routed).filter(|key| key.token() == token)?;
        let (tokens, copies) = self.requested.get(self.requested.partition_point(|(tokens, _)| tokens.last < token))?;
        let is_requested = tokens.contains(token) && self.view.place(key.keyspace())?.1 == *copies;
        let object = EncodedObject::decode(object.clone()).ok().filter(|object| object.check_limits().is_ok())?;
        let is_gone = object.purge_at().is_some_and(|purge_at| self.view.is_gone(purge_at));
        Some(object.latest()).filter(|latest| is_requested && !is_gone && *latest <= self.time_max)
    }
}
