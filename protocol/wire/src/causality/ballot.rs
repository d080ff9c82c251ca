//! The identity of one attempt to write a register.

use super::{ActorId, Dot};
use crate::encoding::fields;

/// The Paxos ballot of one attempt to write a register. No two attempts on a key have the same ballot. Ballots are
/// ordered by topology epoch first, because promises from an older epoch do not count.
///
/// The default value is lower than the ballot of any attempt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot {
    pub epoch: u64,
    /// The unique part of the ballot: the writer ID of the coordinator, and a timestamp that serves as the Paxos round
    /// number.
    pub dot: Dot,
}

fields!(Ballot: epoch, dot);

impl Ballot {
    /// Returns the next ballot of the same coordinator. If a quorum has accepted this ballot, the next one can skip the
    /// Paxos prepare phase.
    #[must_use]
    #[inline]
    pub fn successor(mut self) -> Ballot {
        self.dot.hlc.0 = self.dot.hlc.0.saturating_add(1);
        self
    }

    /// Returns the version to report for a write that was overwritten by a later write in the same Paxos attempt. All
    /// writes of an attempt share this ballot, but two different values must not be reported with the same version. The
    /// returned version is never stored as a register's version.
    ///
    /// It is this ballot with its actor ID lowered by one. It still sorts after all versions from before the attempt,
    /// because no other actor of the same node has used the ballot's timestamp.
    #[must_use]
    #[inline]
    pub fn replaced(mut self) -> Ballot {
        self.dot.actor = ActorId::from_u64(self.dot.actor.to_u64().saturating_sub(1));
        self
    }
}
