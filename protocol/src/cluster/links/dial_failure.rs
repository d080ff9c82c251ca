//! The reasons for a failed connection attempt to a peer. Only reasons that affect the next attempt are distinguished.

use crate::wire::RejectReason;

/// Why an attempt to connect to a peer has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DialFailure {
    /// No node has answered.
    Unanswered,
    /// A different node has answered at the dialled address. Its refusal says nothing about the intended node.
    OtherNode,
    /// The dialled node has refused the link.
    Refused,
}

impl From<RejectReason> for DialFailure {
    fn from(reason: RejectReason) -> DialFailure {
        let is_other_node = matches!(reason, RejectReason::WrongTarget | RejectReason::OtherCluster);
        if is_other_node { DialFailure::OtherNode } else { DialFailure::Refused }
    }
}
