//! Checks that deleted values do not reappear, even after their tombstones are purged.
//!
//! Sweeps determine when a tombstone is purged (`rondo_protocol::topology::sweeps`). From then on no read returns a
//! version that it deleted, whatever the read's quorum. After the final anti-entropy and sweeps, no replica stores
//! anything for a deleted key.

use rondo_protocol::causality::Dot;
use rondo_protocol::now::Instant;

use super::siblings::in_view;
use super::{Evidence, Violation};
use crate::history::{Key, OpId, Outcome};

impl Evidence<'_> {
    /// Finds a delete or expired write that is this version or replaces it, and that is purged by the time `at`.
    pub fn buried_by(&self, key: Key, version: Dot, at: Instant) -> Option<OpId> {
        self.burials(key, version, at).next()
    }

    fn burials(&self, key: Key, version: Dot, at: Instant) -> impl Iterator<Item = OpId> {
        let horizon = self.horizons.iter().rev().find(|(since, _)| *since <= at).map(|(_, horizon)| *horizon);
        let deletes = self
            .dots
            .of_key(key)
            .filter(move |(_, birth)| birth.purge_at.is_some_and(|purge_at| Some(purge_at) <= horizon));
        let covering = deletes.filter(move |(dot, birth)| match key.lww {
            true => version <= *dot,
            false => version == *dot || in_view(self, birth).covers(version),
        });
        covering.map(|(_, birth)| birth.writer)
    }

    /// Whether the write certainly took effect: it was acknowledged, and data loss does not excuse its absence.
    fn is_certain(&self, id: OpId) -> bool {
        let write = self.history.operation(id);
        matches!(write.outcome, Outcome::Written { .. }) && !self.losses.excuses(id)
    }
}

/// Looks for deleted values in the results of reads and in the final copies.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys() {
        for (id, read) in evidence.history.of_key(key) {
            let Outcome::Read { writers, .. } = &read.outcome else { continue };
            for writer in writers {
                let mut dots = evidence.dots.of_write(key, *writer).map(|(dot, _)| dot).peekable();
                let is_known = dots.peek().is_some();
                let buried: Option<Vec<OpId>> = dots
                    .map(|dot| evidence.burials(key, dot, read.started).find(|id| evidence.is_certain(*id)))
                    .collect();
                if let Some(by) = buried.filter(|_| is_known) {
                    return Err(broken(format!(
                        "{id} on {key} shows {writer}, which {by:?} had deleted, and was swept"
                    )));
                }
            }
        }
    }
    let left =
        evidence.copies.iter().find(|copy| copy.object.as_ref().is_some_and(|object| object.purge_at().is_some()));
    match left.filter(|_| evidence.is_swept) {
        Some(copy) => {
            Err(broken(format!("{} still has {:?} of {}, which is deleted", copy.node, copy.object, copy.key)))
        }
        None => Ok(()),
    }
}

fn broken(what: String) -> Violation {
    Violation::new("deleted", what)
}
