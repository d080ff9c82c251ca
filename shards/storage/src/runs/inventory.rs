//! The inventory of a sorted store: the durable list of the runs that must exist, each with its identity.
//!
//! The file names alone reveal a missing run only if a later run exists. They cannot reveal a missing last run, or
//! another file under the right name. The inventory is stored in the shard's directory, so that it also survives the
//! loss of the store's whole directory.
//!
//! Invariants:
//!
//! 1. A run is listed only after its name is durable, so a power cut never makes a listed run look lost.
//! 2. The list may be outdated: after a crash, on a full disk, or after a version without inventories has used the
//!    store. So an unlisted run counts, and a listed run is lost only where no later run replaces it.
//! 3. Objects that bypass the log are reported as durable only after the list is. The manifest covers all others.
//! 4. A lost run stays listed until another run replaces it.

use super::RunDisk;
use super::compaction::replaced::Replaced;
use super::dropped::{DropMarks, SharedDropMarks, forget_oldest};
use super::file::run::Run;
use super::layout::Layout;
use super::name::RunName;
use super::side_file::{awaits_encryption, read_side_file, write_side_file};
use super::state::StoreState;
use crate::checked_json::{CheckedJson, Fault};
use crate::disk::run_ready;
use crate::error::is_unreadable;
use crate::label::Label;
use crate::panics::lock;
use crate::planted::{StorageBug, is_planted};
use core::sync::atomic::Ordering;
use rondo_protocol::ring::TokenRange;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

pub(crate) const FORMAT: CheckedJson = CheckedJson::new("inventory", 1);

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RunInventory {
    /// The label of the store's directory, if it has one.
    label: Option<Label>,
    /// The file name of each run, with its [`Run::identity`] if that is known.
    runs: BTreeMap<String, Option<u64>>,
    #[serde(default, skip_serializing_if = "DropMarks::is_empty")]
    dropped: DropMarks,
}

/// The file names of missing runs, each with the reason.
type Missing = Vec<(String, String)>;

/// The inventory of an open store.
pub(super) struct InventoryFile<D> {
    /// The directory that holds the file.
    home: D,
    content: RunInventory,
    /// True if the file has `content`.
    is_saved: bool,
}

impl RunInventory {
    /// Reads the inventory in `home` of the store with this `label`. Returns `None` if there is none.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged or describes another store, and `Unsupported` if it has another version.
    fn read<D: RunDisk>(home: &D, label: Option<&Label>) -> io::Result<Option<RunInventory>> {
        let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let bytes = read_side_file(home, FORMAT.name);
        let bytes = bytes.map_err(|error| if is_unreadable(&error) { damaged(error.to_string()) } else { error })?;
        let Some(bytes) = bytes else { return Ok(None) };
        let found: RunInventory = FORMAT.decode(&bytes).map_err(|fault| match fault {
            Fault::Bad(what) => damaged(what),
            Fault::Version { .. } => io::Error::new(io::ErrorKind::Unsupported, format!("inventory: {fault}")),
        })?;
        match found.label.as_ref().zip(label) {
            Some((other, own)) if other != own => Err(damaged(format!("it lists the files in {other}"))),
            Some(_) | None => Ok(Some(found)),
        }
    }

    /// Reads the inventory in `home` for its marks of drops. A damaged one has none, as for the store itself.
    pub(crate) fn read_for_drop_marks<D: RunDisk>(home: &D) -> io::Result<RunInventory> {
        match RunInventory::read(home, None) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(RunInventory::default()),
            found => Ok(found?.unwrap_or_default()),
        }
    }

    /// An inventory with a value in every field that all versions write.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn sample() -> RunInventory {
        let label = Label { cluster_id: 7, node_name: "n1".to_owned(), path: "layout-0001/shard-000/runs".to_owned() };
        let runs = [(RunName::at(1).to_string(), Some(9)), (RunName::at(2).to_string(), None)];
        RunInventory { label: Some(label), runs: runs.into(), dropped: DropMarks::new() }
    }

    /// Returns the listed runs that are not among `present`, whether or not other runs have replaced them.
    pub(super) fn absent_from(&self, present: &[RunName]) -> Vec<RunName> {
        let present: BTreeSet<String> = present.iter().map(RunName::to_string).collect();
        self.runs.keys().filter(|name| !present.contains(*name)).filter_map(|name| RunName::parse(name)).collect()
    }

    /// Makes those of `runs` that are listed hide the records of dropped keyspaces. Returns the marks that they share.
    pub(crate) fn apply_drop_marks<'a, D: RunDisk>(&self, runs: impl Iterator<Item = &'a Run<D>>) -> SharedDropMarks {
        let marks = SharedDropMarks::new(self.dropped.clone());
        let is_listed = |run: &&Run<D>| self.runs.get(&run.name.to_string()) == Some(&Some(run.identity));
        runs.filter(is_listed).for_each(|run| run.obey(&marks));
        marks
    }

    /// Opens a run like [`Run::open`]. Also fails with `InvalidData` if the file is not the listed one.
    pub(super) fn open_run<D: RunDisk>(&self, disk: &D, name: RunName) -> io::Result<Run<D>> {
        let run = Run::open(disk, &name.to_string(), name)?;
        self.check_identity(&run).map(|()| run)
    }

    /// Fails with `InvalidData` if another file is listed under the name of `run`.
    pub(crate) fn check_identity<D: RunDisk>(&self, run: &Run<D>) -> io::Result<()> {
        match self.runs.get(&run.name.to_string()).copied().flatten() {
            Some(listed) if listed != run.identity => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("another file has replaced it: its identity is {:016x}, not {listed:016x}", run.identity),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the listed runs that `open` does not find in `disk` and that no later run replaces, each with the reason.
    fn check<D: RunDisk>(&self, disk: &D, open: impl Fn(RunName) -> io::Result<()>) -> io::Result<Missing> {
        let present: Vec<RunName> = run_ready(disk.list(""))?.iter().filter_map(|name| RunName::parse(name)).collect();
        let all = [&present[..], &self.absent_from(&present)].concat();
        let live = all.iter().zip(Layout::of(&all, &[]).live(all.len())).filter(|(_, live)| !live.is_empty());
        let mut missing = Vec::new();
        for (name, _) in live.filter(|(name, _)| self.runs.contains_key(&name.to_string())) {
            let what = match open(*name) {
                Ok(()) => continue,
                Err(error) if error.kind() == io::ErrorKind::NotFound => "the data file is missing".to_owned(),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => error.to_string(),
                Err(error) => return Err(error),
            };
            missing.push((name.to_string(), what));
        }
        Ok(missing)
    }
}

/// Compares the store in `disk` with its inventory in `home`. Returns each run that is missing, unusable or replaced
/// by another file, with the reason. The store may be in use.
///
/// # Errors
/// `InvalidData` if the inventory is damaged. Other errors come from the disk.
pub(crate) fn missing_runs<D: RunDisk>(home: &D, disk: &D) -> io::Result<Missing> {
    Ok(compare(home, disk, |inventory, name| inventory.open_run(disk, name).map(drop))?.0)
}

/// Like [`missing_runs`], but reads no run. Also returns the inventory, with which the caller checks the identities of
/// the runs that it reads.
pub(crate) fn absent_runs<D: RunDisk>(home: &D, disk: &D) -> io::Result<(Missing, RunInventory)> {
    compare(home, disk, |_, name| run_ready(disk.open(&name.to_string())).map(drop))
}

fn compare<D: RunDisk>(
    home: &D,
    disk: &D,
    open: impl Fn(&RunInventory, RunName) -> io::Result<()>,
) -> io::Result<(Missing, RunInventory)> {
    let label = Label::read(disk)?;
    let check = || -> io::Result<(Missing, RunInventory)> {
        let inventory = RunInventory::read(home, label.as_ref())?.unwrap_or_default();
        Ok((inventory.check(disk, |name| open(&inventory, name))?, inventory))
    };
    let (mut missing, inventory) = check()?;
    // Compaction may have replaced a run between the listing and the opening. The next listing shows its successor.
    if !missing.is_empty() {
        let (again, _) = check()?;
        missing.retain(|run| again.contains(run));
    }
    Ok((missing, inventory))
}

impl<D: RunDisk> InventoryFile<D> {
    /// Reads the inventory in `home` of the store in `disk`. Without a usable one, the pieces that `replaced` names
    /// must exist: that is the only list in a store of version 0.2.0.
    pub(super) fn open(home: D, disk: &D, replaced: &Replaced) -> io::Result<InventoryFile<D>> {
        let label = Label::read(disk)?;
        let (found, is_usable) = match RunInventory::read(&home, label.as_ref()) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "cannot use the inventory of the data files; rebuilding it");
                (None, false)
            }
            found => (found?.filter(|_| !is_planted(StorageBug::InventoryIgnored)), true),
        };
        let is_saved = match &found {
            Some(found) => found.label == label && !awaits_encryption(&home, FORMAT.name),
            None => is_usable && replaced.is_empty(),
        };
        let is_piece = |name: &&String| RunName::parse(name).is_some_and(|name| name.area.tokens != TokenRange::ALL);
        let pieces = || replaced.keys().filter(is_piece).map(|name| (name.clone(), None)).collect();
        let (runs, dropped) = found.map_or_else(|| (pieces(), DropMarks::new()), |found| (found.runs, found.dropped));
        Ok(InventoryFile { home, content: RunInventory { label, runs, dropped }, is_saved })
    }

    pub(super) fn content(&self) -> &RunInventory {
        &self.content
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Lists the current runs in the inventory. After a failure, the next step of compaction tries again.
    pub(super) fn update_inventory(&self) {
        if let Err(error) = self.write_inventory() {
            tracing::debug!(%error, "cannot write the inventory of the data files");
        }
    }

    /// Lists the current runs in the inventory, and makes it durable (invariant 3).
    pub(super) fn sync_inventory(&self) -> io::Result<()> {
        self.write_inventory()?;
        let home = lock(&self.inventory).home.clone();
        run_ready(home.sync_dir(""))
    }

    /// See [`crate::SortedStore::mark_dropped`].
    pub(super) fn mark_dropped(&self, keyspaces: &[String]) -> io::Result<()> {
        let last = self.change();
        if self.is_repeating_merge.load(Ordering::SeqCst) {
            return Err(io::Error::new(io::ErrorKind::WouldBlock, "compaction must first finish a piece"));
        }
        let run_set = self.run_set();
        let Some(first) = run_set.parts.iter().map(|part| part.run.name.number).min() else { return Ok(()) };
        let mut marks = self.drop_marks.read().clone();
        marks.extend(keyspaces.iter().map(|name| (name.clone(), *last)));
        forget_oldest(&mut marks, first);
        // The file comes first: on a full disk, the failed attempts must not discard the merges that free space.
        let file = &mut *lock(&self.inventory);
        self.write_inventory_with(file, marks.clone())?;
        run_ready(file.home.sync_dir(""))?;
        self.drop_marks.replace(marks);
        run_set.parts.iter().for_each(|part| part.run.obey(&self.drop_marks));
        self.has_mark_since_merge.store(true, Ordering::SeqCst);
        Ok(())
    }

    fn write_inventory(&self) -> io::Result<()> {
        let file = &mut *lock(&self.inventory);
        let dropped = self.drop_marks.read().clone();
        self.write_inventory_with(file, dropped)
    }

    fn write_inventory_with(&self, file: &mut InventoryFile<D>, dropped: DropMarks) -> io::Result<()> {
        let run_set = self.run_set();
        let present = run_set.parts.iter().map(|part| (part.run.name.to_string(), Some(part.run.identity)));
        let identity_of = |name: &RunName| file.content.runs.get(&name.to_string()).copied().flatten();
        let lost = run_set.lost.iter().map(|name| (name.to_string(), identity_of(name)));
        let runs: BTreeMap<String, Option<u64>> = present.chain(lost).collect();
        drop(run_set);
        if !file.is_saved || file.content.runs != runs || file.content.dropped != dropped {
            (file.content.runs, file.content.dropped, file.is_saved) = (runs, dropped, false);
            write_side_file(&file.home, FORMAT.name, &FORMAT.encode(&file.content))?;
            file.is_saved = true;
        }
        Ok(())
    }
}
