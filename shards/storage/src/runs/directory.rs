//! Manages the directory of a sorted store: finds the live runs, and removes obsolete files.

use super::RunDisk;
use super::file::run::UnloadedRun;
use super::indexes::index_files::run_of_index_file;
use super::inventory::RunInventory;
use super::layout::Layout;
use super::merged::Source;
use super::name::{NEW, RunName};
use super::run_set::{RunIndex, RunSet};
use crate::disk::{StdDisk, run_ready};
use crate::planted::{StorageBug, is_planted};
use crate::set_aside::{set_aside, unix_seconds};
use rondo_protocol::ring::TokenRange;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Lists the live runs on `disk`, each with the token ranges in which compaction has not replaced it. Overlapping runs
/// are ordered oldest first.
pub(crate) fn live_runs<D: RunDisk>(disk: &D) -> io::Result<Vec<(RunName, Vec<TokenRange>)>> {
    Ok(counting(run_ready(disk.list(""))?.iter().filter_map(|name| RunName::parse(name)).collect(), &[]))
}

fn counting(mut names: Vec<RunName>, lost: &[RunName]) -> Vec<(RunName, Vec<TokenRange>)> {
    names.sort_unstable_by_key(|name| (name.area.last, name.number));
    let live = Layout::of(&names, lost).live(names.len());
    names.into_iter().zip(live).filter(|(_, live)| !live.is_empty()).collect()
}

/// Opens a consistent snapshot of a store's runs, even while another process or thread changes the directory. While the
/// runs are open they stay readable, and compaction does not punch holes into their files.
pub(crate) fn look(disk: &StdDisk) -> io::Result<Vec<Source<StdDisk>>> {
    let load = |(run, tokens): (UnloadedRun<StdDisk>, _)| Ok(Source { run: Arc::new(run.load()?), tokens });
    look_at_footers(disk)?.into_iter().map(load).collect()
}

/// Like [`look`], but reads only the footers. Returns each run with the ranges in which it is live.
pub(crate) fn look_at_footers(disk: &StdDisk) -> io::Result<Vec<(UnloadedRun<StdDisk>, Vec<TokenRange>)>> {
    let (mut open, mut names) = (BTreeMap::new(), live_runs(disk)?);
    loop {
        for (name, _) in &names {
            if open.contains_key(&name.number) {
                continue;
            }
            match UnloadedRun::open(disk, &name.to_string(), *name) {
                // Skip a file that has disappeared: compaction replaced it after the directory was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                run => open.entry(name.number).or_insert(run?).keep_whole(),
            }
        }
        // List the files again after locking the open ones. Before the locks were taken, compaction may have moved data
        // to a new file and punched holes in an old one. The new listing includes every such new file.
        let before = core::mem::replace(&mut names, live_runs(disk)?);
        if before == names && names.iter().all(|(name, _)| open.contains_key(&name.number)) {
            return Ok(names
                .into_iter()
                .filter_map(|(name, tokens)| Some((open.remove(&name.number)?, tokens)))
                .collect());
        }
    }
}

/// Opens the runs in the directory without loading their indexes. Also returns the highest run sequence number in use.
/// Removes replaced and unfinished files, and quarantines runs that cannot be opened.
///
/// A run is lost if `inventory` lists it, and its file is missing or is another one. The runs that only a lost run
/// replaces are quarantined and not removed, because they may be the last copy of its data. So is a run that the
/// inventory excludes, and that no other one replaces.
pub(super) fn open_runs<D: RunDisk>(disk: &D, inventory: &RunInventory) -> io::Result<(RunSet<D>, u32)> {
    let files = run_ready(disk.list(""))?;
    let names: Vec<RunName> = files.iter().filter_map(|name| RunName::parse(name)).collect();
    let mut lost = inventory.absent_from(&names);
    let newest = names.iter().chain(&lost).map(|name| name.number).max().unwrap_or(0);
    let quarantine = |name: RunName, reason| {
        run_ready(set_aside(disk, &name.to_string(), reason, unix_seconds())).map_err(io::Error::other)
    };
    let (mut runs, mut usable) = (Vec::new(), names.clone());
    let excluded = inventory.excluded_from(&names);
    for (name, _) in counting(names.into_iter().filter(|name| !excluded.contains(name)).collect(), &lost) {
        match inventory.open_run(disk, name) {
            Ok(run) => runs.push((Arc::new(run), RunIndex::MISSING)),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(run = %name, %error, "cannot open a data file: it is corrupt or in an unknown format; \
                    moving it aside");
                quarantine(name, "unusable")?;
                usable.retain(|other| *other != name);
                lost.push(name);
            }
            Err(error) => return Err(error),
        }
    }
    let live: BTreeSet<String> = runs.iter().map(|(run, _)| run.name.to_string()).collect();
    for (name, _) in counting(usable, &[]).into_iter().filter(|(name, _)| !live.contains(&name.to_string())) {
        quarantine(name, "outdated")?;
    }
    for file in run_ready(disk.list(""))? {
        let run = RunName::parse(&file).or_else(|| run_of_index_file(&file));
        if file.starts_with(NEW) || run.is_some_and(|run| !live.contains(&run.to_string())) {
            run_ready(disk.remove(&file))?;
        }
    }
    if is_planted(StorageBug::RunsOpenedOutOfOrder)
        && let [.., (older, _), (newer, _)] = &mut runs[..]
    {
        let [older, newer] = [older, newer].map(|run| Arc::get_mut(run).expect("it was just opened"));
        core::mem::swap(&mut older.name.area, &mut newer.name.area);
    }
    Ok((RunSet::new(runs, lost, 0), newest))
}

/// Removes the obsolete key index that version 0.1.0 keeps next to the run files of a large store.
pub(super) fn remove_old_index(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.file_name().to_string_lossy() {
            name if name == "index.seal" => fs::remove_file(entry.path())?,
            name if name.starts_with("index-") => fs::remove_dir_all(entry.path())?,
            _ => {}
        }
    }
    Ok(())
}
