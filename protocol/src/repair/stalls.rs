//! Finds the pulls that fail again and again without progress, although their source is reachable.

use std::collections::BTreeMap;

use crate::limits::{STALL_GAP_MAX, STALLED_AFTER, STALLS_MAX};
use crate::node::NodeId;
use crate::now::Instant;
use crate::ring::ReplicaGroup;
use crate::trouble::Trouble;

/// A pull that has made no progress for [`STALLED_AFTER`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stall {
    pub group: ReplicaGroup,
    pub source: NodeId,
    /// The cause of the last failure.
    pub trouble: Trouble,
}

#[derive(Debug, Default)]
pub(super) struct Stalls(BTreeMap<(ReplicaGroup, NodeId), Failures>);

#[derive(Debug)]
struct Failures {
    first: Instant,
    last: Instant,
    trouble: Trouble,
}

impl Stalls {
    pub(super) fn on_failure(&mut self, Stall { group, source, trouble }: Stall, now: Instant) {
        let known = self.0.remove(&(group, source)).filter(|known| now < known.last + STALL_GAP_MAX);
        if STALLS_MAX <= self.0.len() {
            self.0.retain(|_, failures| now < failures.last + STALL_GAP_MAX);
        }
        if self.0.len() < STALLS_MAX {
            self.0.insert(
                (group, source),
                Failures { first: known.map_or(now, |known| known.first), last: now, trouble },
            );
        }
    }

    /// Records progress, or that the source is unreachable, which is a trouble of its own.
    pub(super) fn forget(&mut self, group: ReplicaGroup, source: NodeId) {
        self.0.remove(&(group, source));
    }

    pub(super) fn at(&self, now: Instant) -> impl Iterator<Item = Stall> {
        let is_stalled = move |Failures { first, last, .. }: &Failures| {
            *first + STALLED_AFTER <= *last && now < *last + STALL_GAP_MAX
        };
        let stalled = self.0.iter().filter(move |(_, failures)| is_stalled(failures));
        stalled.map(|(&(group, source), failures)| Stall { group, source, trouble: failures.trouble })
    }
}
