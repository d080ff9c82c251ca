//! Collects the keys whose last record a merge purges.

use super::bookmark::Bookmark;
use super::steps::{PurgeFile, Unlisted};
use crate::disk::run_ready;
use crate::limits::{PURGE_LIST_BYTES_MAX, RunLimits};
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::file::record::Kind;
use crate::runs::file::writer::{RunWriter, WrittenRun};
use crate::runs::side_file::remove_file;
use rondo_protocol::ring::TokenRange;
use std::io;

/// The temporary name of the list.
const NEW_PURGED: &str = "new-purged";

pub(in crate::runs) struct PurgeList<D: RunDisk> {
    disk: D,
    /// The LSN of the oldest bookmark. Its backup has the records up to there. `None` if no key is listed.
    after: Option<Lsn>,
    /// The last LSN of the merge's inputs. A delete that 0.5.0 wrote ahead of its checkpoint has a higher one. It is
    /// not listed, because a newer run may have an earlier record of its key.
    upto: Lsn,
    writer: Option<RunWriter<D>>,
    finished: Option<PurgeFile>,
    has_file: bool,
    /// The highest LSN of the purged records that are listed, and of the others.
    listed_upto: Option<Lsn>,
    unlisted_upto: Option<Lsn>,
}

impl<D: RunDisk> PurgeList<D> {
    /// Begins the list of a merge whose inputs end at `upto`. On a full disk it lists nothing.
    pub(in crate::runs) fn new(disk: &D, upto: Lsn, is_full: bool) -> PurgeList<D> {
        // Without the bookmarks all purges count as unlisted, which is always correct.
        let after = if is_full { None } else { Bookmark::all(disk).ok().and_then(|all| Some(all.first()?.upto)) };
        let (writer, finished, has_file, listed_upto, unlisted_upto) = Default::default();
        PurgeList { disk: disk.clone(), after, upto, writer, finished, has_file, listed_upto, unlisted_upto }
    }

    /// Notes that the merge drops the last record of `key`. Keys must ascend.
    pub(in crate::runs) fn add(&mut self, key: &[u8], lsn: Lsn) {
        let has_space = self.writer.as_ref().is_none_or(|writer| writer.fullness(0, PURGE_LIST_BYTES_MAX) < 1.0);
        if !has_space || self.upto < lsn || self.after.is_none_or(|after| lsn <= after) {
            self.unlisted_upto = self.unlisted_upto.max(Some(lsn));
            return;
        }
        self.listed_upto = self.listed_upto.max(Some(lsn));
        if let Err(error) = self.append(key, lsn) {
            self.abandon(&error);
        }
    }

    /// True if the merge drops the last record of any key.
    pub(in crate::runs) fn has_keys(&self) -> bool {
        self.listed_upto.or(self.unlisted_upto).is_some()
    }

    /// Makes the list durable, still under its temporary name. `tokens` is the range of the merge's output.
    pub(in crate::runs) fn finish(&mut self, tokens: TokenRange) {
        match self.writer.take().map(|writer| writer.finish(Lsn(0), self.upto)).transpose() {
            Ok(written) => {
                self.finished = written.map(|WrittenRun { content, .. }| PurgeFile {
                    number: 0,
                    identity: content.identity,
                    bytes: content.footer.directory_at,
                    from: tokens.first,
                    to: tokens.last,
                });
            }
            Err(error) => self.abandon(&error),
        }
    }

    /// Names the finished list after the merge's output, which has this sequence `number`. Also returns the changes in
    /// `tokens` that the list lacks.
    pub(super) fn publish(mut self, number: u32, tokens: TokenRange) -> (Option<PurgeFile>, Option<Unlisted>) {
        debug_assert!(self.writer.is_none(), "a purge list is finished before its run is placed");
        let file = self.finished.map(|file| PurgeFile { number, ..file }).filter(|file| {
            let renamed = run_ready(self.disk.rename(NEW_PURGED, &file.name()));
            renamed.inspect_err(|error| self.abandon(error)).is_ok()
        });
        let purges = |upto: Lsn| Unlisted { purged_upto: Some(upto.0), ..Unlisted::any(tokens) };
        (file, self.unlisted_upto.map(purges))
    }

    fn append(&mut self, key: &[u8], lsn: Lsn) -> io::Result<()> {
        self.has_file = true;
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(RunWriter::create(&self.disk, NEW_PURGED, &RunLimits::default())?),
        };
        writer.append(key, lsn, Kind::Removed, &[])
    }

    fn abandon(&mut self, error: &io::Error) {
        tracing::debug!(%error, "cannot list the purged keys; the next incremental backup compares their range");
        self.after = None;
        self.writer = None;
        self.unlisted_upto = self.unlisted_upto.max(self.listed_upto);
    }
}

impl<D: RunDisk> Drop for PurgeList<D> {
    fn drop(&mut self) {
        if self.has_file
            && let Err(error) = remove_file(&self.disk, NEW_PURGED)
        {
            tracing::debug!(%error, "cannot delete a partial list of purged keys; it stays until the next start");
        }
    }
}
