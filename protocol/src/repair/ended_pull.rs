//! The record of a successful pull, which only the simulator's checkers request.

use crate::node::NodeId;
use crate::now::Instant;
use crate::ring::ReplicaGroup;

#[derive(Clone, Copy, Debug)]
pub struct EndedPull {
    pub group: ReplicaGroup,
    pub source: NodeId,
    pub begun: Instant,
    /// True if the source was intact. This replica then claims to have all that the source had at `begun`.
    pub is_source_intact: bool,
    /// True if the pull has completed a fill without a comparison.
    pub ends_fill: bool,
}
