//! The wounds of a running shard: adds them, tracks whether they are on the disk, and clears them after a repair.
//!
//! The wound of an unreadable block ends only after the block is removed ([`crate::runs`]):
//!
//! ```text
//! none ──take_findings──► reported ──clear_wounds──► repaired ──take_removal──► removing ──unreadable_removed──► none
//!                            ▲──────────── a further wound ───────┴─────────────────╯
//! ```

use super::ShardStore;
use crate::planted::{StorageBug, is_planted};
use crate::runs::Findings;
use crate::store_thread::worker::StoreRequest;
use crate::wounds::{Wound, Wounds};
use rondo_protocol::ring::{Token, TokenRange};

/// Tracks which changes of the wounds are durable. The changes are numbered from 1.
#[derive(Debug, Default)]
pub(super) struct WoundRecord {
    last_change: u64,
    /// The last change that has added a wound.
    last_loss: u64,
    /// The last change that is being written, or was.
    recording: u64,
    recorded: u64,
}

impl WoundRecord {
    #[inline]
    pub(super) fn has_changes(&self) -> bool {
        self.recorded < self.last_change
    }
}

/// The unreadable blocks that the runs still have.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportedBlocks {
    /// The number of their last report.
    report: u64,
    stage: BlockStage,
}

/// `votes` is the argument of [`ShardStore::clear_wounds`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BlockStage {
    Reported,
    Repaired { votes: bool },
    Removing { votes: bool },
}

impl ShardStore {
    pub fn wounds(&self) -> &Wounds {
        &self.wounds
    }

    /// Adds wounds that recovery has read from the disk, or written to it.
    pub(crate) fn add_recorded_wounds(&mut self, wounds: impl IntoIterator<Item = Wound>) {
        self.wounds.extend(wounds);
    }

    /// Adds newly found wounds. Memory forgets what the runs should have, or it would hide the loss from repair.
    pub fn add_wounds(&mut self, wounds: impl IntoIterator<Item = Wound>) {
        self.wounds.extend(wounds);
        self.wound_record.last_change += 1;
        self.wound_record.last_loss = self.wound_record.last_change;
        self.blocks.iter_mut().for_each(|blocks| blocks.stage = BlockStage::Reported);
        self.cache.clear();
        let is_kept = is_planted(StorageBug::WrittenMemtableHidesLoss) && self.awaits_manifest();
        if !is_kept {
            self.retire_written_table();
        }
    }

    /// Adds the wounds that the store thread reports. Returns true if their repair must begin again.
    ///
    /// That is so even for known wounds if repair may have relied on a block or an entry that has failed since. A damaged
    /// record misleads no reader, and each merge that meets it reports it again.
    pub fn take_findings(&mut self, findings: &Findings) -> bool {
        if findings.has_blocks {
            self.blocks = Some(ReportedBlocks { report: findings.report, stage: BlockStage::Reported });
        }
        let are_records = !findings.has_blocks && findings.failed_checks.is_empty();
        let is_known = |wound: &Wound| are_records && self.wounds.has_loss_of(wound.tokens());
        let is_new = !findings.wounds.iter().all(is_known);
        if is_new {
            self.add_wounds(findings.wounds.iter().cloned());
        }
        is_new
    }

    /// Adds the wounds that a read has met, unless all are within known losses. Returns true if it has added them.
    pub fn meet_damage(&mut self, wounds: Vec<Wound>) -> bool {
        let are_ending = self.blocks.is_some_and(|blocks| blocks.stage != BlockStage::Reported);
        let is_new = !wounds.iter().all(|wound| !are_ending && self.wounds.has_loss_of(wound.tokens()));
        if is_new {
            self.add_wounds(wounds);
        }
        is_new
    }

    /// The wound of a get that has ended with [`super::ReadResult::Lost`].
    pub fn wound_of_object(&self, token: Token) -> Wound {
        Wound::of_store(TokenRange::single(token), self.committed, Some(1), "a stored object is damaged", 0)
    }

    /// True if a loss is not on the disk yet. Until then nothing may overwrite the damage, and no bulk change may be
    /// queued: after a crash, the damage would be the only evidence of the loss.
    #[inline]
    pub fn has_unrecorded_loss(&self) -> bool {
        self.wound_record.recorded < self.wound_record.last_loss
    }

    /// Returns the wounds if the disk lacks a change of them. The caller writes them with [`Wounds::note`], and then
    /// calls [`ShardStore::wounds_recorded`]. After an error it asks again.
    #[inline]
    pub fn wounds_to_record(&mut self) -> Option<Wounds> {
        let record = Some(&mut self.wound_record).filter(|record| record.has_changes())?;
        record.recording = record.last_change;
        Some(self.wounds.clone())
    }

    pub fn wounds_recorded(&mut self) {
        self.wound_record.recorded = self.wound_record.recording;
    }

    /// Clears the wounds after a repair from the other replicas. Returns true if anything has changed. If the runs
    /// have unreadable blocks, the wounds end later, in [`ShardStore::unreadable_removed`].
    ///
    /// `has_single_copies` is true if some keys have no other replica, and so cannot be repaired. The wounds for actual
    /// data losses then stay. `votes` is false if this replica must not take part in Paxos yet. Each cleared wound is
    /// then replaced by a `Promises` wound, which records that restriction.
    pub fn clear_wounds(&mut self, has_single_copies: bool, votes: bool) -> bool {
        if let Some(blocks) = &mut self.blocks {
            if !has_single_copies {
                blocks.stage = BlockStage::Repaired { votes };
                return false;
            }
            blocks.stage = BlockStage::Reported;
        }
        let left = self.wounds.healed(has_single_copies, votes);
        debug_assert!(self.blocks.is_none() || !left.is_empty(), "invariant 8 of the store: a block has no wound");
        let has_changed = core::mem::replace(&mut self.wounds, left) != self.wounds;
        self.wound_record.last_change += u64::from(has_changed);
        has_changed
    }

    /// Returns the request that removes the unreadable blocks, once they are repaired and their loss is on the disk.
    #[inline]
    pub fn take_removal(&mut self) -> Option<StoreRequest> {
        let ReportedBlocks { report, stage: BlockStage::Repaired { votes } } = self.blocks? else { return None };
        if self.has_unrecorded_loss() {
            return None;
        }
        self.blocks = Some(ReportedBlocks { report, stage: BlockStage::Removing { votes } });
        Some(StoreRequest::RemoveUnreadable { report })
    }

    /// Records that the blocks up to `report` are removed. Returns true if the wounds have ended with that.
    pub fn unreadable_removed(&mut self, report: u64) -> bool {
        match self.blocks.take_if(|blocks| blocks.report == report).map(|blocks| blocks.stage) {
            Some(BlockStage::Repaired { votes } | BlockStage::Removing { votes }) => self.clear_wounds(false, votes),
            Some(BlockStage::Reported) | None => false,
        }
    }
}
