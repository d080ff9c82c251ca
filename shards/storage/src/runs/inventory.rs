//! The inventory of a sorted store: the durable list of the runs that count, each with its identity.
//!
//! File names alone cannot reveal a missing last run, another file under the right name, or a run that was never
//! published. The inventory is stored in the shard's directory, so that it also survives the loss of the store's whole
//! directory. [`super::publication`] writes it.
//!
//! | At a start, a run is | It |
//! |---|---|
//! | listed, and missing or another file | is lost, wherever no later run replaces it |
//! | not listed, and has a lower number than a listed one | does not count: it was replaced, or never published |
//! | not listed, and has a higher number than all | counts: a crash has interrupted its publication, or an older version wrote it |

use super::RunDisk;

use super::dropped::{DropMarks, SharedDropMarks};
use super::file::run::Run;
use super::layout::Layout;
use super::name::RunName;
use super::side_file::read_side_file;

use crate::checked_json::{CheckedJson, Fault};
use crate::disk::run_ready;
use crate::error::is_unreadable;
use crate::label::Label;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

pub(crate) const FORMAT: CheckedJson = CheckedJson::new("inventory", 1);

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RunInventory {
    /// The label of the store's directory, if it has one.
    pub(super) label: Option<Label>,
    /// The file name of each run, with its [`Run::identity`] if that is known.
    pub(super) runs: BTreeMap<String, Option<u64>>,
    #[serde(default, skip_serializing_if = "DropMarks::is_empty")]
    pub(super) dropped: DropMarks,
    /// The number of the last run at the time when runs out of order were recorded as a wound; see [`super::order`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) disorder: Option<u32>,
}

/// The file names of missing runs, each with the reason.
type Missing = Vec<(String, String)>;

impl RunInventory {
    /// Reads the inventory in `home` of the store with this `label`. Returns `None` if there is none.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged or describes another store, and `Unsupported` if it has another version.
    pub(super) fn read<D: RunDisk>(home: &D, label: Option<&Label>) -> io::Result<Option<RunInventory>> {
        let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        // The error may pass, and nothing else has what the file says.
        let bytes = read_side_file(home, FORMAT.name).or_else(|_| read_side_file(home, FORMAT.name));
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
        RunInventory { label: Some(label), runs: runs.into(), ..RunInventory::default() }
    }

    /// Returns the listed runs that are not among `present`, whether or not other runs have replaced them.
    pub(super) fn absent_from(&self, present: &[RunName]) -> Vec<RunName> {
        let present: BTreeSet<String> = present.iter().map(RunName::to_string).collect();
        self.runs.keys().filter(|name| !present.contains(*name)).filter_map(|name| RunName::parse(name)).collect()
    }

    /// Returns those of `present` that are not listed, although a later run is.
    pub(super) fn excluded_from(&self, present: &[RunName]) -> Vec<RunName> {
        // A list with no identity stands in for a missing inventory, and is incomplete.
        let listed = self.runs.iter().filter(|(_, identity)| identity.is_some());
        let last = listed.filter_map(|(name, _)| RunName::parse(name)).map(|name| name.number).max().unwrap_or(0);
        let is_excluded = |name: &&RunName| name.number < last && !self.runs.contains_key(&name.to_string());
        present.iter().filter(is_excluded).copied().collect()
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
