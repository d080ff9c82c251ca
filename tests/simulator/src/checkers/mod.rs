//! The checkers: one file for each guarantee that rondo gives its clients.
//!
//! A checker does not depend on how the cluster works. It reads the history, the assigned dots and the replicas' final
//! copies, and describes a violation in one sentence.

pub mod acknowledged;
pub mod connection_order;
pub mod contexts;
pub mod convergence;
pub mod deadlines;
pub mod deleted;
pub mod dots;
pub mod expiry;
pub mod in_sync;
pub mod limits;
pub mod linearizable;
pub mod liveness;
pub mod losses;
pub mod lww;
pub mod new_ring;
pub mod progress;
pub mod replicas;
pub mod runs;
pub mod shortcuts;
pub mod shown;
pub mod siblings;
pub mod status;
#[cfg(test)]
mod tests;
pub mod versions;
pub mod watch;

use core::fmt;
use core::time::Duration;

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;

use crate::fault::Seat;
use crate::history::{History, Key, OpId, Operation};
use dots::Dots;
use losses::Losses;

/// The words of a description that tell its cause. Later ones often describe the state of the cluster.
const CAUSE_WORDS: usize = 5;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub checker: &'static str,
    /// A one-sentence description of the violation.
    pub what: String,
}

/// One node's copy of one key at the end of a run.
#[derive(Clone, Debug)]
pub struct Copy {
    pub node: Seat,
    /// Whether the node is a replica of the key.
    pub is_replica: bool,
    /// Whether the owning shard reports being in sync.
    pub is_in_sync: bool,
    pub key: Key,
    pub object: Option<EncodedObject>,
}

/// The data of a finished run that the checkers examine.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// The clients' requests and their outcomes.
    pub history: &'a History,
    /// The dots assigned to the writes.
    pub dots: &'a Dots,
    /// Every node's copy of each key after the faults are healed.
    pub copies: &'a [Copy],
    /// The losses of stored data, and the writes that they excuse.
    pub losses: &'a Losses,
    /// Whether all nodes have always spoken the current version of the peer protocol.
    pub is_upgraded: bool,
    pub has_sloppy_keyspaces: bool,
    /// Whether the network has delivered every message between two running nodes, in time.
    pub is_connected: bool,
    /// The times at which the ring was replaced.
    pub ring_changes: &'a [Instant],
    /// Each sweep horizon and the time at which it took effect. Tombstones up to the horizon may be purged.
    pub horizons: &'a [(Instant, Hlc)],
    /// Whether the end of the run left enough time to purge all tombstones.
    pub is_swept: bool,
    /// The time at which all faults were healed. Later reads must see every write.
    pub healed_at: Instant,
    /// Whether all wall clocks always agreed and no shard restarted (a restart puts its clock ahead for a while).
    pub clocks_agree: bool,
    /// The maximum difference between two wall clocks.
    pub clock_difference: Duration,
}

impl Evidence<'_> {
    /// Whether the read must have seen this write. After a ring change, the new replicas have only the writes that a
    /// majority of the old ones had; other writes reach them later.
    pub fn must_meet(&self, write: &Operation, read: &Operation) -> bool {
        let is_kept = (write.is_of_most() || !self.has_ring_changed(write, read)) && !read.is_cut_off;
        self.healed_at <= read.started || write.meets(read) && is_kept || self.must_find_stand_ins(write, read)
    }

    /// Whether the read must have seen this write, although stand-ins have taken it. Without a partition that holds
    /// whatever its receipt says.
    fn must_find_stand_ins(&self, write: &Operation, read: &Operation) -> bool {
        let are_of_most = write.is_of_most() && read.is_of_most() && 1 < write.replicas;
        let has_all_copies = !self.has_ring_changed(write, read) && !self.losses.has_hit_key(write.key);
        let is_promised = read.is_strict() || self.is_connected && !write.is_strict();
        let allows_stand_ins = read.is_sloppy || self.has_sloppy_keyspaces;
        self.is_upgraded && allows_stand_ins && are_of_most && has_all_copies && is_promised
    }

    /// Whether the write `later` must replace `earlier`, because it began afterwards and their quorums share a replica.
    pub fn must_replace(&self, (id, earlier): (OpId, &Operation), later: &Operation) -> bool {
        let is_kept = (earlier.is_of_most() || !self.has_ring_changed(earlier, later)) && !self.losses.excuses(id);
        self.is_upgraded && earlier.is_before(later) && earlier.meets(later) && is_kept
    }

    fn has_ring_changed(&self, write: &Operation, later: &Operation) -> bool {
        self.ring_changes.iter().any(|at| write.started <= *at && *at <= later.ended.unwrap_or(*at))
    }
}

impl Violation {
    /// Creates a violation found by `checker`.
    pub fn new(checker: &'static str, what: impl Into<String>) -> Violation {
        Violation { checker, what: what.into() }
    }

    /// The checker and the first plain words of the description. Violations of one fault have these in common.
    pub fn cause(&self) -> String {
        let words = self.what.split(' ').filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()));
        format!("{}: {}", self.checker, words.take(CAUSE_WORDS).collect::<Vec<_>>().join(" "))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}

/// Runs all checkers on a finished run, the most informative first. Returns how often reads encountered expired values.
pub fn check(evidence: &Evidence<'_>) -> Result<u64, Violation> {
    acknowledged::check(evidence)?;
    shown::check(evidence)?;
    let expired = expiry::check(evidence)?;
    deleted::check(evidence)?;
    siblings::check(evidence)?;
    contexts::check(evidence)?;
    lww::check(evidence)?;
    convergence::check(evidence)?;
    Ok(expired)
}
