//! Copies a shard into a backup by merging its current runs into new ones. The shard can keep running meanwhile.
//!
//! Merging has three advantages over copying files: an incremental backup holds only new writes, no matter how much was
//! compacted in between; a single keyspace can be backed up; and every copied object is verified.

use super::chain::Chain;
use super::error::BackupError;
use super::manifest::{RunFile, ShardPart};
use super::partial::Partial;
use super::snapshot::{Selection, ShardSnapshot};
use crate::job_progress::JobProgress;
use crate::keys::{split_stored_key, token_at};
use crate::limits::{MERGE_AHEAD_BYTES, RunLimits};
use crate::record::Lsn;
use crate::runs::{Codec, Kind, Merged, Newest, RunChanges, RunDisk, RunWriter, Source, SpareThrottle};
use crate::set_aside::unix_seconds;
use crate::wounds::Wound;
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::ring::{Token, TokenRange};
use std::io;
use std::path::Path;

/// The result of copying one shard.
#[derive(Clone, Debug)]
pub struct CopiedShard {
    pub part: ShardPart,
    /// The bytes that were read from the files of the shard and of backups.
    pub read_bytes: u64,
    /// The share of the ring in which all keys were read, from 0 to 1.
    pub compared_share: f64,
}

/// Copies a shard's snapshot into the backup `to`, and blocks until the result is durable. Only keys that begin with
/// `prefix` are copied; here a key includes its keyspace prefix. Records that the earlier backups in `parents` already
/// contain are skipped.
///
/// `part` is the shard's entry in the backup manifest, filled in as far as is known before the copy. It lists the
/// ranges in which the shard has lost data. In those ranges, a record is omitted if a newer version may have been lost.
/// The same holds for the ranges of files that are missing from the snapshot.
///
/// Where the shard's journal does not name the changes since `parents`, the keys of both are compared. If `parents` has a
/// key that the snapshot lacks, the backup records it as removed, unless the shard may have lost it.
pub fn copy_shard(
    snapshot: ShardSnapshot,
    mut part: ShardPart,
    prefix: &[u8],
    parents: Option<&Chain>,
    to: &Partial,
    progress: &JobProgress,
    is_cancelled: &AtomicBool,
) -> Result<CopiedShard, BackupError> {
    // A restore relies on LSNs that grow along a chain, to tell which records a damaged file may have replaced.
    if part.upto < part.after {
        let what = "has fewer records than in that backup, so its data directory was rolled back";
        return Err(BackupError::Parent(format!("shard {} {what}", part.shard)));
    }
    let (shard, read_bytes) = (part.shard, snapshot.read_bytes.clone());
    let rate_limiter = SpareThrottle::new(snapshot.throttle.clone());
    let base = parents.and_then(|parents| parents.newest().shards[usize::from(shard)].mark);
    let selection = snapshot.select(base, Lsn(part.upto));
    let Selection { mark, changes, sources, losses } =
        selection.map_err(|error| BackupError::Store { shard, what: error.to_string() })?;
    part.wounds.extend(losses);
    let known = parents.map_or(Ok(Vec::new()), |parents| parents.runs(shard, &changes, part.upto, &read_bytes))?;
    let on_file = &|file: &mut RunFile| to.add_file(shard, file);
    let target = CopyTarget { disk: to.disk(), path: &to.path(), run_bytes_max: to.run_bytes_max(), on_file };
    let mut part = copy_records(sources, known, &changes, part, prefix, &target, &|token, bytes| {
        if is_cancelled.load(Ordering::Acquire) {
            return Err(BackupError::Cut);
        }
        progress.advance(1, bytes.into(), (token.0 >> 112) as u64, JobProgress::WHOLE);
        rate_limiter.spend(1, bytes.into(), progress);
        Ok(())
    })?;
    progress.advance(0, 0, 1, 1);
    part.mark = part.wounds.is_empty().then_some(mark);
    let read_again: u64 = if to.reads_files_again() { part.runs.iter().map(|file| file.bytes).sum() } else { 0 };
    let read_bytes = read_bytes.load(Ordering::Relaxed) + read_again;
    Ok(CopiedShard { part, read_bytes, compared_share: changes.compared_share() })
}

/// The destination to which the files of a backup are written.
pub(crate) struct CopyTarget<'a, D: RunDisk> {
    pub(crate) disk: &'a D,
    /// The path of `disk`, for messages.
    pub(crate) path: &'a Path,
    pub(crate) run_bytes_max: u64,
    /// Called for each file after it is closed.
    pub(crate) on_file: &'a dyn Fn(&mut RunFile) -> Result<(), BackupError>,
}

/// Copies the records of a store into backup files. `on_key` is called for each key, with the key's token and the
/// number of bytes copied. The source and the target can be different kinds of disk.
pub(crate) fn copy_records<S: RunDisk, D: RunDisk>(
    store: Vec<Source<S>>,
    parents: Vec<Source<D>>,
    changes: &RunChanges,
    part: ShardPart,
    prefix: &[u8],
    to: &CopyTarget<'_, D>,
    on_key: &dyn Fn(Token, u32) -> Result<(), BackupError>,
) -> Result<ShardPart, BackupError> {
    let of_parent = |error| BackupError::of_parent(to.path.parent().unwrap_or(to.path), error);
    let unread = |error: io::Error| BackupError::Store { shard: part.shard, what: error.to_string() };
    let (mut files, mut lost) = (Files { to, part: &part, writer: None, done: Vec::new() }, Vec::new());
    let compared = |Source { run, tokens }: Source<D>| Source { run, tokens: changes.compared_in(&tokens) };
    let mut parents = Merged::new(parents.into_iter().map(compared), MERGE_AHEAD_BYTES);
    let mut known = Known { next: parents.next().map_err(of_parent)?, merged: parents, same: None };
    let merged = Merged::new(store, MERGE_AHEAD_BYTES);
    let mut merged = if part.after == 0 { merged } else { merged.sparse() };
    loop {
        let newest = merged.next().map_err(unread)?;
        // An unreadable block may have a newer record of any key in its range.
        let is_in_gap = |token: Token| merged.gaps.iter().any(|gap| gap.tokens().contains(token));
        let next_key = newest.as_ref().map(|newest| &newest.key[..]);
        while let Some(Newest { token, key, entry, .. }) = known.missing_before(next_key).map_err(of_parent)? {
            on_key(token, 0)?;
            if entry.spot.kind == Kind::Object && !part.wounds.doubt(token, Lsn(0)) && !is_in_gap(token) {
                files.append(&key, |writer| writer.append(&key, Lsn(part.upto), Kind::Removed, &[]))?;
            }
        }
        let Some(newest) = newest else { break };
        let Some((token, routed)) = split_stored_key(&newest.key) else { continue };
        let lsn = newest.entry.lsn;
        let is_new = match changes.is_compared(token) {
            true => Lsn(part.after) < lsn || !known.has(&newest),
            false => changes.since < lsn,
        };
        if !is_new
            || !routed.starts_with(prefix)
            || part.wounds.doubt(token, lsn)
            || merged.gaps.iter().any(|gap| gap.tokens().contains(token) && lsn <= gap.upto)
        {
            on_key(token, 0)?;
            continue;
        }
        on_key(token, newest.entry.plain_record_bytes(&newest.key))?;
        if newest.entry.spot.kind == Kind::Removed {
            files.append(&newest.key, |writer| writer.append(&newest.key, lsn, Kind::Removed, &[]))?;
            continue;
        }
        match merged.record(&newest) {
            Ok(record) if record.kind() != Kind::Lost => {
                files.append(&newest.key, |writer| writer.copy(&record, &newest.entry, Codec::Plain))?;
            }
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(unread(error)),
            Ok(_) | Err(_) => {
                let what = "an object was unreadable when the backup was made";
                lost.push(Wound::of_store(TokenRange::single(token), lsn, Some(1), what, unix_seconds()));
            }
        }
    }
    files.finish()?;
    let runs = files.done;
    let mut wounds = part.wounds.clone();
    wounds.extend(lost.into_iter().chain(merged.gaps));
    Ok(ShardPart { runs, wounds, ..part })
}

/// A cursor over the keys in the parent backups, in ring order.
struct Known<D: RunDisk> {
    merged: Merged<D>,
    next: Option<Newest>,
    /// The record from the parent backups that this cursor passed last. If the parents have the key that is being
    /// copied, this is their record of it.
    same: Option<Newest>,
}

impl<D: RunDisk> Known<D> {
    /// Returns the next record of the parent backups whose key the shard lacks. The search stops at `key`, the shard's
    /// next key.
    fn missing_before(&mut self, key: Option<&[u8]>) -> io::Result<Option<Newest>> {
        while let Some(known) = self.next.take_if(|known| key.is_none_or(|key| &known.key[..] <= key)) {
            self.next = self.merged.next()?;
            if key != Some(&known.key[..]) {
                return Ok(Some(known));
            }
            self.same = Some(known);
        }
        self.merged.none_missing().map(|()| None)
    }

    /// True if the parent backups already contain `record`. A record's LSN alone cannot decide this. A data directory
    /// that was rolled back gives the same LSNs to other writes, objects that repair has imported in bulk all have LSN
    /// 0, and an interrupted parent backup can lack records of any LSN.
    fn has(&self, record: &Newest) -> bool {
        if record.entry.spot.kind == Kind::Removed {
            return !self
                .same
                .as_ref()
                .is_some_and(|same| same.key == record.key && same.entry.spot.kind == Kind::Object);
        }
        self.same.as_ref().is_some_and(|Newest { key, entry, .. }| {
            let is_equal = entry.digest == record.entry.digest;
            let is_same_object = entry.spot.kind == Kind::Object && is_equal;
            *key == record.key && entry.lsn == record.entry.lsn && is_same_object
        })
    }
}

/// Writes the run files of one shard's backup, in ring order.
struct Files<'a, D: RunDisk> {
    to: &'a CopyTarget<'a, D>,
    part: &'a ShardPart,
    writer: Option<(RunWriter<D>, RunFile)>,
    done: Vec<RunFile>,
}

impl<D: RunDisk> Files<'_, D> {
    /// Appends the record of `key` to the current run file, starting a new file if needed. `write` writes the record to
    /// the file's writer.
    fn append(
        &mut self,
        key: &[u8],
        write: impl FnOnce(&mut RunWriter<D>) -> io::Result<()>,
    ) -> Result<(), BackupError> {
        let token = token_at(key);
        let is_full = |(writer, file): &(RunWriter<D>, RunFile)| {
            1.0 <= writer.fullness(0, self.to.run_bytes_max) && file.to < token
        };
        if self.writer.as_ref().is_some_and(is_full) {
            self.finish()?;
        }
        let CopyTarget { disk, path, .. } = *self.to;
        let (writer, file) = match &mut self.writer {
            Some(open) => open,
            none => {
                let name = RunFile::name(self.part.shard, self.done.len());
                let writer = RunWriter::create(disk, &name, &RunLimits::default());
                let writer = writer.map_err(BackupError::io("write", &path.join(&name)))?;
                none.insert((writer, RunFile { name, from: token, ..RunFile::default() }))
            }
        };
        file.records += 1;
        file.to = token;
        write(writer).map_err(|error| BackupError::io("write", &path.join(&file.name))(error))
    }

    fn finish(&mut self) -> Result<(), BackupError> {
        let Some((writer, mut file)) = self.writer.take() else { return Ok(()) };
        writer
            .finish(Lsn(self.part.since(self.done.len())), Lsn(self.part.upto))
            .and_then(|written| written.close())
            .map_err(BackupError::io("write", &self.to.path.join(&file.name)))?;
        (self.to.on_file)(&mut file)?;
        self.done.push(file);
        Ok(())
    }
}
