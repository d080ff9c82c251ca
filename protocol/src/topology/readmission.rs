//! Readmission: gives members their vote on topology changes back after their data directories were copied. It is
//! needed when most keepers (voting members) run on such copies.
//!
//! A directory that was copied, restored or moved to another disk gets a new ID. Its member cannot vote until a
//! topology change records that ID, because the original directory may hold later Paxos promises. If most keepers lose
//! their vote at the same time, too few are left to agree on that change. Readmission instead records all the new IDs
//! in one special change. This change needs a majority of all members, including a majority of the keepers.

use std::collections::BTreeMap;

use super::{ChangeError, Topology};
use crate::limits::READMISSION_EPOCHS;
use crate::node::NodeId;

/// Mask for the bits of a data directory's ID that are randomised when the directory is copied. The other bits stay the
/// same, so that copies can be recognised.
const COPY_BITS: u64 = u32::MAX as u64;

/// Returns the ID for a copy of a data directory. It is the `original` ID with its low 32 bits taken from the random
/// number `drawn`.
pub(super) fn number_of_copy(original: u64, drawn: u64) -> u64 {
    original & !COPY_BITS | drawn & COPY_BITS
}

/// True if the two IDs belong to different copies of the same data directory.
pub(super) fn is_copy(disk: u64, other: u64) -> bool {
    disk != other && disk & !COPY_BITS == other & !COPY_BITS
}

/// Returns the topology epoch for a readmission, the change that lets members vote again after their data directories
/// were copied. It is the first multiple of `READMISSION_EPOCHS` above `known`, the latest epoch.
pub(super) fn readmission_epoch(known: u64) -> u64 {
    (known / READMISSION_EPOCHS + 1) * READMISSION_EPOCHS
}

impl Topology {
    /// Finds the members that lost their vote on topology changes because they run on a copied data directory. Returns
    /// the recorded and the current directory ID of each. `disk` returns a node's current directory ID, or `None` if
    /// the node does not answer.
    ///
    /// Returns `None` if too few members answer. Also returns `None` if most keepers (voting members) can still vote,
    /// because a normal topology change is then enough.
    pub fn copies_to_readmit(&self, disk: impl Fn(NodeId) -> Option<u64>) -> Option<Vec<(u64, u64)>> {
        let there: BTreeMap<NodeId, (u64, u64)> =
            self.present().filter_map(|member| Some((member.id(), (member.disk, disk(member.id())?)))).collect();
        let votes = |node: &NodeId| there.get(node).is_some_and(|(known, present)| known == present);
        let is_on_copy = |node: &NodeId| there.get(node).is_some_and(|(known, present)| is_copy(*known, *present));
        let would_vote = |node: &NodeId| votes(node) || is_on_copy(node);
        let keepers = self.keepers();
        let is_needed = keepers.iter().filter(|keeper| votes(keeper)).count() <= keepers.len() / 2;
        let is_possible = keepers.len() / 2 < keepers.iter().filter(|keeper| would_vote(keeper)).count()
            && self.present().count() / 2 < there.keys().filter(|node| would_vote(node)).count();
        let copies = there.iter().filter(|(node, _)| is_on_copy(node)).map(|(_, numbers)| *numbers);
        (is_needed && is_possible).then(|| copies.collect())
    }

    /// Records the current IDs of copied data directories, so that their members can vote on topology changes again.
    /// Directories that were declared lost are skipped. The epoch jumps to the next multiple of `READMISSION_EPOCHS`.
    pub(super) fn readmit(&mut self, copies: &[(u64, u64)]) -> Result<(), ChangeError> {
        let before = self.epoch - 1;
        let mut is_news = false;
        for (known, present) in copies {
            let is_lost = self.lost.iter().any(|lost| [*known, *present].contains(&lost.disk));
            if let Some(member) = self.members.iter_mut().find(|member| member.disk == *known && !is_lost) {
                member.disk = *present;
                member.since = before;
                is_news = true;
            }
        }
        self.epoch = readmission_epoch(before);
        if is_news { Ok(()) } else { Err(ChangeError::NobodyToReadmit) }
    }
}
