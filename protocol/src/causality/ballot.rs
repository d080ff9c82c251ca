//! The identity of one attempt to write a register.

use super::{ActorId, Dot};
use crate::encoding::fields;

/// The Paxos ballot of one attempt to write a register. The ballots of a key are unique, like dots. They are ordered by
/// topology epoch first, because promises from an older epoch do not count.
///
/// The default value is lower than the ballot of any attempt.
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

    /// Returns a version for intermediate values, which were written under this ballot and overwritten within the same
    /// attempt. No register ever stores this version. It sorts after all versions from before the attempt, because no
    /// other actor of the same node has created a dot with that timestamp.
    #[must_use]
    pub(crate) fn replaced(mut self) -> Ballot {
        self.dot.actor = ActorId::from_u64(self.dot.actor.to_u64().saturating_sub(1));
        self
    }
}
