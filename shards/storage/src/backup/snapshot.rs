//! The runs of a shard that a backup copies, and the check that none is missing.
//!
//! A running shard keeps serving a removed file from its open descriptor. The snapshot is taken from the directory, so
//! it has to notice such a file by itself.

use super::error::BackupError;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::record::Lsn;
use crate::runs::{
    Layout, RunChanges, RunInventory, RunName, RunSetMark, ShardThrottle, Source, UnloadedRun, absent_runs,
    look_at_footers,
};
use crate::set_aside::unix_seconds;
use crate::sorted_store::STORE_DIR;
use crate::wounds::Wound;
use core::sync::atomic::AtomicU64;
use rondo_protocol::ring::TokenRange;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A snapshot of a shard's store. It stays readable while the shard writes, compacts and removes files.
pub struct ShardSnapshot {
    disk: StdDisk,
    /// The live runs, each with the ranges in which it is live.
    runs: Vec<(UnloadedRun<StdDisk>, Vec<TokenRange>)>,
    inventory: RunInventory,
    /// The inventory from before the runs were opened. The mark of a later drop would hide keys of this snapshot.
    marked: RunInventory,
    /// The runs that the inventory lists, and that are missing.
    missing: Vec<RunName>,
    pub(super) throttle: ShardThrottle,
    /// Counts the bytes that are read from the files.
    pub(super) read_bytes: Arc<AtomicU64>,
}

/// The part of a snapshot that a backup must read.
pub(super) struct Selection {
    pub(super) mark: RunSetMark,
    pub(super) changes: RunChanges,
    pub(super) sources: Vec<Source<StdDisk>>,
    /// The ranges for which a file is missing or was replaced by another one.
    pub(super) losses: Vec<Wound>,
}

impl ShardSnapshot {
    /// Takes a snapshot of the shard in `shard_path`, which may be running. Reads one page of each run.
    pub fn take(shard: u16, shard_path: &Path, keyring: &Keyring) -> Result<ShardSnapshot, BackupError> {
        let failed = |error: io::Error| BackupError::Store { shard, what: error.to_string() };
        let read_bytes = Arc::default();
        let [home, disk] = [shard_path.to_owned(), shard_path.join(STORE_DIR)]
            .map(|path| StdDisk::of_existing(path, keyring).counting(&read_bytes));
        let marked = RunInventory::read_for_drop_marks(&home).map_err(failed)?;
        let runs = look_at_footers(&disk).map_err(failed)?;
        let (missing, inventory) = match absent_runs(&home, &disk) {
            // The shard rebuilds a damaged inventory from the files, so it would not reveal more than their names.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(shard, %error, "cannot use the inventory of the data files; checking only their names");
                Default::default()
            }
            absent => absent.map_err(failed)?,
        };
        let missing = missing.iter().filter_map(|(file, _)| RunName::parse(file)).collect();
        Ok(ShardSnapshot {
            disk,
            runs,
            inventory,
            marked,
            missing,
            throttle: ShardThrottle::of(shard_path),
            read_bytes,
        })
    }

    /// Loads the runs that may have changes since `base`, and closes the others. `upto` is the record up to which the
    /// shard has checkpointed its log.
    ///
    /// A run that was replaced by another file gives a mark that the journal does not have. All runs are then loaded, so
    /// its identity is checked.
    pub(super) fn select(mut self, base: Option<RunSetMark>, upto: Lsn) -> io::Result<Selection> {
        let footers: Vec<_> = self.runs.iter().map(|(run, _)| (run.name, run.footer())).collect();
        let mark = RunSetMark::of(footers.iter().map(|(name, footer)| (*name, footer)));
        let (changes, mut sources) = RunChanges::find(&self.disk, base, mark);
        let gaps = self.gaps(upto);
        for (run, tokens) in self.runs.into_iter().filter(|(run, live)| changes.may_be_in(&run.footer(), live)) {
            let run = Arc::new(run.load()?);
            self.missing.extend(self.inventory.check_identity(&run).is_err().then_some(run.name));
            sources.push(changes.narrow(&self.disk, Source { run, tokens }));
        }
        self.marked.apply_drop_marks(sources.iter().map(|source| &*source.run));
        Ok(Selection { mark, changes, sources, losses: losses(gaps, &self.missing, upto) })
    }

    /// The ranges for which the names and footers show that a file is missing, each with its last record.
    fn gaps(&self, upto: Lsn) -> Vec<(TokenRange, Lsn)> {
        let names: Vec<RunName> = self.runs.iter().map(|(run, _)| run.name).collect();
        let last = names.iter().map(|name| name.area.last).max().unwrap_or(0);
        let found_upto = self.runs.iter().map(|(run, _)| run.footer().upto).max().unwrap_or_default();
        let gaps = Layout::of(&names, &[]).gaps(|index| names[index as usize].area, last);
        let since = |next: u32| self.runs[next as usize].0.footer().since;
        let gaps = gaps.into_iter().map(|(area, next)| (area.tokens, next.map_or(found_upto, since)));
        // The loss of the newest run leaves no gap, but the store then ends too early.
        gaps.chain((found_upto < upto).then_some((TokenRange::ALL, upto))).collect()
    }
}

fn losses(mut lost: Vec<(TokenRange, Lsn)>, missing: &[RunName], upto: Lsn) -> Vec<Wound> {
    // Only the inventory reveals a replaced file, or a missing last run whose objects have bypassed the log.
    for tokens in missing.iter().map(|name| name.area.tokens) {
        if !lost.iter().any(|(known, _)| known.intersection(tokens).is_some()) {
            lost.push((tokens, upto));
        }
    }
    let what = "a file of the sorted store was missing when the backup was made";
    lost.into_iter().map(|(tokens, upto)| Wound::of_store(tokens, upto, None, what, unix_seconds())).collect()
}
