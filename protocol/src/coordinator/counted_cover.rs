//! The record of a covered answer, which only simulations collect.

use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::ticket::Ticket;
use crate::view::ConflictPolicy;

/// A covered answer that has counted towards a quorum, for the simulator to check.
#[derive(Clone, Debug)]
pub struct CountedCover {
    pub ticket: Ticket,
    pub replica: NodeId,
    pub policy: ConflictPolicy,
    /// The result of the get.
    pub object: Option<EncodedObject>,
}
