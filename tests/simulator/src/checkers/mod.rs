//! The promises, one file each, held against what clients were told.
//!
//! A checker knows nothing of how the cluster works. It reads the history, the births of dots and the copies that the
//! replicas hold in the end, and says in one sentence what was broken.

pub mod acknowledged;
pub mod connection_order;
pub mod convergence;
pub mod deadlines;
pub mod deleted;
pub mod dots;
pub mod expiry;
pub mod in_sync;
pub mod limits;
pub mod linearizable;
pub mod liveness;
pub mod lww;
pub mod new_ring;
pub mod runs;
pub mod shown;
pub mod siblings;
pub mod status;
#[cfg(test)]
mod tests;
pub mod versions;

use core::fmt;
use core::time::Duration;

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;

use crate::fault::Seat;
use crate::history::{History, Key, Operation};
use dots::Dots;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub checker: &'static str,
    /// What is wrong, in one sentence.
    pub what: String,
}

/// What one node holds of one key when all is over.
#[derive(Clone, Debug)]
pub struct Copy {
    pub node: Seat,
    /// Is it a replica of the key?
    pub is_replica: bool,
    /// Does its shard say that it is in sync?
    pub is_in_sync: bool,
    pub key: Key,
    pub object: Option<EncodedObject>,
}

/// What the checkers of a finished run read.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// What clients asked and were told.
    pub history: &'a History,
    /// Which write got which dot.
    pub dots: &'a Dots,
    /// What every node holds of each key when all are healed.
    pub copies: &'a [Copy],
    /// When nodes lost what they had stored, or some of it.
    pub losses: &'a [Instant],
    /// When the ring was replaced by another one.
    pub ring_changes: &'a [Instant],
    /// Since when what was deleted by then is gone.
    pub horizons: &'a [(Instant, Hlc)],
    /// Has there been time in the end for all that is deleted to go?
    pub is_swept: bool,
    /// All were healed, and whoever reads later must be shown everything.
    pub healed_at: Instant,
    /// Did all wall clocks show the same all the time, and no shard start again (which puts its clock ahead for a while)?
    pub clocks_agree: bool,
    /// How far two wall clocks were apart at most.
    pub clock_difference: Duration,
}

impl Evidence<'_> {
    /// May this write be gone? Only if as many replicas have lost something since as had acknowledged it.
    pub fn is_excused(&self, write: &Operation) -> bool {
        let lost = self.losses.iter().filter(|at| write.started <= **at).count();
        usize::from(write.required) <= lost
    }

    /// Must a read have seen this write? When the ring is replaced, the new replicas have what most of the old ones had: what fewer had
    /// acknowledged comes to them later.
    pub fn must_meet(&self, write: &Operation, read: &Operation) -> bool {
        let is_left_behind =
            self.ring_changes.iter().any(|at| write.started <= *at && *at <= read.ended.unwrap_or(*at));
        self.healed_at <= read.started || write.meets(read) && (write.is_of_most() || !is_left_behind)
    }
}

impl Violation {
    /// `checker` found that `what`.
    pub fn new(checker: &'static str, what: impl Into<String>) -> Violation {
        Violation { checker, what: what.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}

/// Every checker of a finished run, in the order in which their findings explain most. Says how many values reads came too late for.
pub fn check(evidence: &Evidence<'_>) -> Result<u64, Violation> {
    acknowledged::check(evidence)?;
    shown::check(evidence)?;
    let expired = expiry::check(evidence)?;
    deleted::check(evidence)?;
    siblings::check(evidence)?;
    lww::check(evidence)?;
    convergence::check(evidence)?;
    Ok(expired)
}
