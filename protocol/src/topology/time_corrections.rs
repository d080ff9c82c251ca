//! The corrections of the time that are in force, and their life in the topology.
//!
//! [`TimeCorrection`] defines what a correction does to an object. It applies from its epoch on to each object that a
//! shard loads or receives, so it takes effect at once and on all keys. The shards then store the results
//! (`repair::future_keys`).
//!
//! ```text
//! decided: objects are retimed, and writes marked ──a sweep──► writes are marked ──a sweep──► removed
//! ```
//! Invariants:
//!
//! 1. While any member retimes by a correction, all members that know it mark their writes. Each sweep proves that all
//!    members know the epoch before it.
//! 2. The first sweep waits until each shard has stored its results, so an absent member keeps a correction in force.
//! 3. New versions are later than the mark, and so are the sweeps after a correction.
//! 4. Sweeps in the future are set back to the correction's time, which is before the mark. So no retimed tombstone counts
//!    as purged. A replica that does not know the correction yet takes no marked write.
//! 5. Only a primary has corrections, and a standby receives only their results.

use crate::causality::{Ballot, Hlc, VersionVector};
use crate::encoding::fields;
use crate::object::{ConflictPolicy, EncodedObject, TimeCorrection};

/// A correction in the topology.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DecidedCorrection {
    pub epoch: u64,
    pub correction: TimeCorrection,
}

fields!(DecidedCorrection: epoch, correction);

/// The corrections of one epoch, oldest first. There is at least one.
#[derive(Debug)]
pub struct TimeCorrections {
    all: Vec<TimeCorrection>,
    /// The number of those at the start by which nothing is retimed any more.
    stored: usize,
}

impl TimeCorrections {
    /// Returns `None` if nothing is `decided`. `swept_in` is the epoch of the latest sweep.
    pub(super) fn new(decided: &[DecidedCorrection], swept_in: u64) -> Option<TimeCorrections> {
        let stored = decided.iter().take_while(|known| known.epoch < swept_in).count();
        (!decided.is_empty())
            .then(|| TimeCorrections { all: decided.iter().map(|known| known.correction).collect(), stored })
    }

    /// The mark of new writes.
    pub fn mark(&self) -> Hlc {
        self.all.last().map_or(Hlc(0), |last| last.mark())
    }

    /// True while stored objects may need to be retimed.
    pub fn are_applied(&self) -> bool {
        self.stored < self.all.len()
    }

    pub fn has_mark(&self, mark: Hlc) -> bool {
        self.all.iter().any(|correction| correction.mark() == mark)
    }

    /// Returns the retimed `object`. `None` if it stays as it is, also if the result would exceed a limit.
    pub fn apply(&self, object: &EncodedObject, policy: ConflictPolicy) -> Option<EncodedObject> {
        let retimed = self
            .after(object.correction_mark())
            .fold(None, |retimed, correction| correction.apply(retimed.as_ref().unwrap_or(object), policy).or(retimed));
        retimed.filter(|retimed| retimed.check_limits().is_ok())
    }

    /// Retimes a causal context that a client may have received before a correction.
    pub fn context(&self, seen: VersionVector) -> VersionVector {
        let retimed = |seen: VersionVector, correction: TimeCorrection| {
            if seen.latest() <= correction.time { seen } else { correction.vector(&seen) }
        };
        self.after(seen.correction_mark()).fold(seen, retimed)
    }

    /// Retimes the version of a register that a client may have received before a correction.
    pub fn version(&self, written: Ballot) -> Ballot {
        self.after(None).fold(written, |written, correction| correction.ballot(written))
    }

    /// The corrections that concern an object with `mark`.
    fn after(&self, mark: Option<Hlc>) -> impl Iterator<Item = TimeCorrection> {
        let seen = self.all.iter().position(|correction| Some(correction.mark()) == mark).map_or(0, |index| index + 1);
        self.all[seen.max(self.stored)..].iter().copied()
    }
}
