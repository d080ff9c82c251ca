//! Makes a change of the runs durable by writing the inventory, or takes it back.
//!
//! ```text
//! written ──rename, sync──► named ──inventory, sync──► published: readers see it, and its inputs are deleted
//!                 ╰────────────┴──an error──► withdrawn: the inventory is as before, and the file is durably deleted
//! ```
//! A failed sync leaves it open what a start would find. So the run is withdrawn, and nothing else is published until
//! that has succeeded. Invariants:
//!
//! 1. A run is listed only after its name is durable, so a power cut never makes a listed run look lost.
//! 2. Nothing depends on a run before it is durably listed. So the loss of its file is noticed.
//! 3. The directory has at most one run that was never published, and that run has the highest number.
//! 4. A lost run stays listed until another run replaces it.

use super::RunDisk;
use super::compaction::replaced::Replaced;
use super::dropped::forget_oldest;
use super::indexes::index_files::index_files;
use super::inventory::{FORMAT, RunInventory};
use super::name::RunName;
use super::run_set::RunSet;
use super::side_file::{awaits_encryption, install_side_file, prepare_side_file, remove_file};
use super::state::StoreState;
use crate::disk::run_ready;
use crate::label::Label;
use crate::panics::lock;
use crate::wounds::Wound;
use core::sync::atomic::Ordering;
use rondo_protocol::ring::TokenRange;
use std::io;

/// The inventory of an open store. It is changed only under [`StoreState::change`].
pub(super) struct InventoryFile<D> {
    /// The directory that holds the file.
    home: D,
    content: RunInventory,
    saved: Saved,
    /// The run whose publication has failed, until it is withdrawn.
    unpublished: Option<RunName>,
}

/// What a start would find in the inventory's file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Saved {
    Content,
    /// A file that should be written again, such as a damaged or unencrypted one.
    Outdated,
    /// Either the content, or the list of a write that has failed.
    Uncertain,
}

impl<D: RunDisk> InventoryFile<D> {
    /// Reads the inventory in `home` of the store in `disk`. Without a usable one, the pieces that `replaced` names
    /// must exist: that is the only list in a store of version 0.2.0.
    pub(super) fn open(home: D, disk: &D, replaced: &Replaced) -> io::Result<InventoryFile<D>> {
        // A process that was killed may have left names that are not durable. The start is about to rely on them.
        run_ready(disk.sync_dir("")).and_then(|()| run_ready(home.sync_dir("")))?;
        let label = Label::read(disk)?;
        let (found, is_usable) = match RunInventory::read(&home, label.as_ref()) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "cannot use the inventory of the data files; rebuilding it");
                (None, false)
            }
            found => (found?, true),
        };
        let is_saved = match &found {
            Some(found) => found.label == label && !awaits_encryption(&home, FORMAT.name),
            None => is_usable && replaced.is_empty(),
        };
        let is_piece = |name: &&String| RunName::parse(name).is_some_and(|name| name.area.tokens != TokenRange::ALL);
        let pieces = || replaced.keys().filter(is_piece).map(|name| (name.clone(), None)).collect();
        let found = found.unwrap_or_else(|| RunInventory { runs: pieces(), ..RunInventory::default() });
        let saved = if is_saved { Saved::Content } else { Saved::Outdated };
        Ok(InventoryFile { home, content: RunInventory { label, ..found }, saved, unpublished: None })
    }

    pub(super) fn content(&self) -> &RunInventory {
        &self.content
    }

    /// The content with the runs of `run_set`.
    fn listing(&self, run_set: &RunSet<D>) -> RunInventory {
        let present = run_set.parts.iter().map(|part| (part.run.name.to_string(), Some(part.run.identity)));
        let identity_of = |name: &RunName| self.content.runs.get(&name.to_string()).copied().flatten();
        let lost = run_set.lost.iter().map(|name| (name.to_string(), identity_of(name)));
        let RunInventory { label, dropped, disorder, .. } = &self.content;
        RunInventory {
            label: label.clone(),
            runs: present.chain(lost).collect(),
            dropped: dropped.clone(),
            disorder: *disorder,
        }
    }

    /// Makes `content` durable, unless it is.
    fn save(&mut self, content: RunInventory) -> io::Result<()> {
        if self.saved != Saved::Content || self.content != content {
            prepare_side_file(&self.home, FORMAT.name, &FORMAT.encode(&content))?;
            self.saved = Saved::Uncertain;
            install_side_file(&self.home, FORMAT.name)?;
            run_ready(self.home.sync_dir(""))?;
            self.content = content;
            self.saved = Saved::Content;
        }
        Ok(())
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Gives the file `temporary` the name of `run`, and durably lists `next`, which has that run. The caller holds
    /// [`StoreState::change`], and publishes `next` afterwards.
    pub(super) fn commit(&self, temporary: &str, run: RunName, next: &RunSet<D>) -> io::Result<()> {
        let file = &mut *lock(&self.inventory);
        debug_assert!(file.unpublished.is_none(), "invariant 3 of the publication: {run} follows a failed run");
        let committed = run_ready(self.disk.rename(temporary, &run.to_string()))
            .and_then(|()| run_ready(self.disk.sync_dir("")))
            .and_then(|()| file.save(file.listing(next)));
        if committed.is_err() {
            file.unpublished = Some(run);
        }
        committed
    }

    /// Makes sure that no start finds a run whose publication has failed. The caller holds [`StoreState::change`].
    pub(super) fn withdraw(&self) -> io::Result<()> {
        self.withdraw_from(&mut lock(&self.inventory))
    }

    fn withdraw_from(&self, file: &mut InventoryFile<D>) -> io::Result<()> {
        let Some(run) = file.unpublished else { return Ok(()) };
        if file.saved == Saved::Uncertain {
            file.save(file.listing(&self.run_set()))?;
        }
        [run.to_string()].into_iter().chain(index_files(&run)).try_for_each(|name| remove_file(&self.disk, &name))?;
        run_ready(self.disk.sync_dir(""))?;
        file.unpublished = None;
        Ok(())
    }

    /// Lists the runs that a start has found, unless the inventory has them. On a full disk that is left to a later call.
    pub(super) fn update_inventory(&self) -> io::Result<()> {
        let _changing = self.change();
        let file = &mut *lock(&self.inventory);
        match self.withdraw_from(file).and_then(|()| file.save(file.listing(&self.run_set()))) {
            Err(error) if crate::DiskTrouble::of(&error) == crate::DiskTrouble::NoSpace => Ok(()),
            updated => updated,
        }
    }

    /// The columns whose runs are out of order, unless the shard has recorded that.
    pub(super) fn disorder(&self) -> Vec<Wound> {
        let recorded = lock(&self.inventory).content.disorder;
        self.run_set().disorder(recorded.unwrap_or(0))
    }

    /// Notes that the shard has recorded the wounds of [`StoreState::disorder`].
    pub(super) fn forget_disorder(&self) -> io::Result<()> {
        if self.disorder().is_empty() {
            return Ok(());
        }
        let (last, file) = (self.change(), &mut *lock(&self.inventory));
        file.save(RunInventory { disorder: Some(*last), ..file.listing(&self.run_set()) })
    }

    /// The disk space that a publication needs for the inventory, in bytes.
    pub(super) fn inventory_bytes(run_set: &RunSet<D>) -> u64 {
        const BYTES_A_RUN: u64 = 160;
        run_set.parts.len() as u64 * BYTES_A_RUN
    }

    /// See [`crate::SortedStore::mark_dropped`].
    pub(super) fn mark_dropped(&self, keyspaces: &[String]) -> io::Result<()> {
        let last = self.change();
        if self.is_repeating_merge.load(Ordering::SeqCst) {
            return Err(io::Error::new(io::ErrorKind::WouldBlock, "compaction must first finish a piece"));
        }
        self.withdraw()?;
        let run_set = self.run_set();
        let Some(first) = run_set.parts.iter().map(|part| part.run.name.number).min() else { return Ok(()) };
        let mut marks = self.drop_marks.read().clone();
        marks.extend(keyspaces.iter().map(|name| (name.clone(), *last)));
        forget_oldest(&mut marks, first);
        // The file comes first: on a full disk, the failed attempts must not discard the merges that free space.
        let file = &mut *lock(&self.inventory);
        file.save(RunInventory { dropped: marks.clone(), ..file.listing(&run_set) })?;
        self.drop_marks.replace(marks);
        run_set.parts.iter().for_each(|part| part.run.obey(&self.drop_marks));
        self.has_mark_since_merge.store(true, Ordering::SeqCst);
        Ok(())
    }
}
