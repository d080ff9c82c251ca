//! The identity of one attempt to write a register.

use super::{ActorId, Dot};
use crate::encoding::fields;

/// The Paxos ballot of one attempt to write a register. Ballots of a key are ordered by the epoch first, because
/// promises of an older epoch do not count. They are unique, as dots are.
///
/// The default is lower than every ballot of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot {
    pub epoch: u64,
    /// The coordinator of the attempt, and the clock time that serves as round number.
    pub dot: Dot,
}

fields!(Ballot: epoch, dot);

impl Ballot {
    /// The next ballot of the same coordinator. It needs no prepare phase if this ballot has a quorum.
    #[must_use]
    pub fn successor(mut self) -> Ballot {
        self.dot.hlc.0 = self.dot.hlc.0.saturating_add(1);
        self
    }

    /// The version of values that were written under this ballot and replaced in the same attempt. No register ever has
    /// it. It is later than all versions before the attempt, because no other actor of the same node has created a dot at
    /// that time.
    #[must_use]
    pub(crate) fn replaced(mut self) -> Ballot {
        self.dot.actor = ActorId::from_u64(self.dot.actor.to_u64().saturating_sub(1));
        self
    }
}
