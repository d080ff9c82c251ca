//! Appends a step to the journal for each run that a store publishes, and keeps the journal within its limits.

use super::bookmark::Bookmark;
use super::purge_list::PurgeList;
use super::steps::{FORMAT, Journal, PURGED, PurgeFile, RunSetMark, Step, Unlisted};
use crate::disk::run_ready;
use crate::limits::{JOURNAL_STEPS_MAX, PURGE_LISTS_BYTES_MIN, PURGE_LISTS_INDEX_PART, PURGE_LISTS_MAX};
use crate::planted::{StorageBug, is_planted};
use crate::runs::RunDisk;
use crate::runs::file::run::Run;
use crate::runs::indexes::stretch_lsns::StretchLsns;
use crate::runs::run_set::RunSet;
use crate::runs::side_file::{awaits_encryption, remove_file, write_side_file};
use rondo_protocol::ring::TokenRange;
use std::io;

/// The journal of an open store.
#[derive(Debug)]
pub(in crate::runs) struct JournalRecorder {
    journal: Journal,
}

/// The effect of a new run on the store's content.
pub(in crate::runs) enum RunEffect<D: RunDisk> {
    /// The run has records of the log that follow the store's last LSN, and replaces nothing.
    Logged,
    /// Any key in the range may change, without a new LSN.
    Unlogged(TokenRange),
    /// The run is the output of a merge.
    Merged(Box<PurgeList<D>>, StretchLsns),
}

impl JournalRecorder {
    /// Reads the journal in `disk`, and removes the purge lists that it does not name. An unusable journal is removed,
    /// and so is a plain one in an encrypted store, whose next backup is a full one.
    pub(in crate::runs) fn open<D: RunDisk>(disk: &D) -> io::Result<JournalRecorder> {
        let journal = Journal::read(disk).inspect_err(|error| {
            tracing::warn!(%error, "cannot use the journal of the data files; the next incremental backup reads all keys");
        });
        let journal = match journal {
            Ok(journal) if !awaits_encryption(disk, FORMAT.name) => journal,
            Ok(_) | Err(_) => Default::default(),
        };
        let is_needed = |name: &String| match name.starts_with(PURGED) {
            true => journal.purge_files().any(|file| file.name() == *name),
            false => name != FORMAT.name || !journal.steps.is_empty(),
        };
        run_ready(disk.list(""))?.iter().filter(|name| !is_needed(name)).for_each(|name| remove(disk, name));
        Ok(JournalRecorder { journal })
    }

    /// Records that `run` is about to change the set `before` into `after`. Failures are only logged (invariant 3).
    pub(in crate::runs) fn record<D: RunDisk>(
        &mut self,
        disk: &D,
        run: &Run<D>,
        effect: RunEffect<D>,
        [before, after]: [&RunSet<D>; 2],
    ) {
        let bookmarks = match Bookmark::all(disk) {
            Ok(bookmarks) => bookmarks,
            Err(error) => return tracing::debug!(%error, "cannot list the bookmarks of backups"),
        };
        let mut files: Vec<PurgeFile> = self.journal.purge_files().collect();
        if let Some(oldest) = bookmarks.first() {
            let (purged, unlisted) = match effect {
                RunEffect::Logged => (None, None),
                RunEffect::Unlogged(tokens) => (None, Some(Unlisted::any(tokens))),
                RunEffect::Merged(purges, lsns) => {
                    if oldest.upto < run.footer().upto {
                        lsns.write(disk, run);
                    }
                    purges.publish(run.name.number, run.name.area.tokens)
                }
            };
            files.extend(purged);
            let [before, RunSetMark { hash, upto }] = [before, after].map(mark_of);
            let purged = if is_planted(StorageBug::IncrementMissesPurges) { None } else { purged };
            self.append(Step { before: before.hash, after: hash, upto, unlisted, purged });
            self.journal.steps.retain(|step| oldest.upto <= step.upto);
            self.expire(disk, &bookmarks, index_bytes(after));
        } else if core::mem::take(&mut self.journal.steps).is_empty() {
            return;
        }
        self.save(disk);
        files.retain(|file| self.journal.purge_files().all(|kept| kept.number != file.number));
        files.iter().for_each(|file| remove(disk, &file.name()));
    }

    /// Appends `step`. First drops the steps that do not lead to it (invariant 1).
    fn append(&mut self, step: Step) {
        let steps = &mut self.journal.steps;
        steps.truncate(steps.iter().rposition(|earlier| earlier.after == step.before).map_or(0, |last| last + 1));
        steps.push(step);
    }

    /// Drops the oldest steps while the journal exceeds a limit, and removes the bookmarks that need them. A series of
    /// backups that has ended therefore stops costing anything.
    fn expire<D: RunDisk>(&mut self, disk: &D, bookmarks: &[Bookmark], index_bytes: u64) {
        let bytes_max = (index_bytes / PURGE_LISTS_INDEX_PART).max(PURGE_LISTS_BYTES_MIN);
        let exceeds = |journal: &Journal| {
            JOURNAL_STEPS_MAX < journal.steps.len()
                || PURGE_LISTS_MAX < journal.purge_files().count()
                || bytes_max < journal.purge_files().map(|file| file.bytes).sum()
        };
        let mut dropped = None;
        while exceeds(&self.journal) {
            dropped = Some(self.journal.steps.remove(0).upto);
        }
        for bookmark in bookmarks.iter().filter(|bookmark| Some(bookmark.upto) <= dropped) {
            tracing::info!(%bookmark, "too much has changed since a backup; an increment of it reads all keys");
            remove(disk, &bookmark.to_string());
        }
    }

    fn save<D: RunDisk>(&self, disk: &D) {
        if self.journal.steps.is_empty() {
            remove(disk, FORMAT.name);
        } else if let Err(error) = write_side_file(disk, FORMAT.name, &FORMAT.encode(&self.journal)) {
            tracing::debug!(%error, "cannot write the journal of the data files; retrying with the next file");
        }
    }
}

fn mark_of<D: RunDisk>(run_set: &RunSet<D>) -> RunSetMark {
    RunSetMark::of(run_set.parts.iter().map(|part| (part.run.name, part.run.footer())))
}

/// The size of the key indexes of the runs, which a comparison reads.
fn index_bytes<D: RunDisk>(run_set: &RunSet<D>) -> u64 {
    run_set.parts.iter().map(|part| part.run.footer().directory_at - part.run.footer().summary_at).sum()
}

fn remove<D: RunDisk>(disk: &D, name: &str) {
    if let Err(error) = remove_file(disk, name) {
        tracing::debug!(file = name, %error, "cannot delete a file of the journal");
    }
}
