//! Copies a shard that may be running: what its runs hold now, merged into runs of the backup.
//!
//! A merge and not a copy of files: an increment then holds what was written since and no more, however much was merged meanwhile, a
//! keyspace can be had alone, and every object that is copied was read and checked.

use super::chain::Chain;
use super::error::BackupError;
use super::manifest::{RunFile, ShardPart};
use super::repository::Partial;
use super::verify::checksum;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::job_progress::JobProgress;
use crate::record::Lsn;
use crate::runs::{CompactionSignal, Kind, Merged, Newest, Run, RunWriter, look};
use crate::set_aside::unix_seconds;
use crate::sorted_store::{STORE_DIR, split_stored_key, token_at};
use crate::wounds::Wound;
use core::sync::atomic::{AtomicBool, Ordering};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// What the store of a shard holds at one moment. It stays readable whatever the shard writes, merges and removes afterwards.
pub struct ShardSnapshot(Vec<Arc<Run<StdDisk>>>);

impl ShardSnapshot {
    /// That of the shard in `shard_path`, which may be running.
    pub fn take(shard: u16, shard_path: &Path, keyring: &Keyring) -> Result<ShardSnapshot, BackupError> {
        let runs = look(&shard_path.join(STORE_DIR), keyring);
        runs.map(ShardSnapshot).map_err(|error| BackupError::Store { shard, what: error.to_string() })
    }
}

/// Copies a shard into the directory `to`: all records that `parents` lack and whose routed keys begin with `prefix`.
/// `part` says what is known before; what its wounds cast doubt on is left out. What `parents` have, and the shard has forgotten that it
/// ever was, is noted as removed. What comes out is durable. Blocks.
pub fn copy_shard(
    snapshot: &ShardSnapshot,
    part: ShardPart,
    prefix: &[u8],
    parents: Option<&Chain>,
    to: &Partial,
    progress: &JobProgress,
    is_cancelled: &AtomicBool,
) -> Result<ShardPart, BackupError> {
    let unread = |error: io::Error| BackupError::Store { shard: part.shard, what: error.to_string() };
    let (mut lost, rate_limiter) = (Vec::new(), CompactionSignal::default());
    let mut files = Files { to, part: &part, writer: None, done: Vec::new() };
    let known = parents.map_or(Ok(Vec::new()), |parents| parents.runs(part.shard))?;
    let mut known = Merged::new(&known, b"")
        .and_then(|mut merged| Ok(Known { next: merged.next()?, merged, same: None }))
        .map_err(unread)?;
    let mut merged = Merged::new(&snapshot.0, b"").map_err(unread)?;
    loop {
        let newest = merged.next().map_err(unread)?;
        while let Some(key) = known.missing_before(newest.as_ref().map(|newest| &newest.key[..])).map_err(unread)? {
            files.append(&key, Lsn(part.upto), Kind::Removed, &[])?;
        }
        let Some(newest) = newest else { break };
        if is_cancelled.load(Ordering::Acquire) {
            return Err(BackupError::Cut);
        }
        rate_limiter.tick().map_err(unread)?;
        let Some((token, routed)) = split_stored_key(&newest.key) else { continue };
        let lsn = newest.entry.lsn;
        let is_new = Lsn(part.after) < lsn || newest.entry.spot.kind != Kind::Removed && !known.has(&newest);
        if !is_new || !routed.starts_with(prefix) || part.wounds.doubt(token, lsn) {
            progress.advance(1, 0, (token >> 112) as u64, JobProgress::WHOLE);
            continue;
        }
        progress.advance(1, newest.entry.spot.bytes.into(), (token >> 112) as u64, JobProgress::WHOLE);
        match newest.run.read(&newest.key, newest.entry.spot) {
            Ok(record) if record.kind != Kind::Lost => files.append(&newest.key, lsn, record.kind, &record.object)?,
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(unread(error)),
            Ok(_) | Err(_) => {
                let what = "an object was unreadable when the backup was made";
                lost.push(Wound::of_store((token, token), lsn, Some(1), what, unix_seconds()));
            }
        }
    }
    files.finish()?;
    progress.advance(0, 0, 1, 1);
    let runs = files.done;
    let mut wounds = part.wounds.clone();
    wounds.extend(lost.into_iter().chain(merged.gaps));
    Ok(ShardPart { runs, wounds, ..part })
}

/// The keys that the parents of a backup have.
struct Known {
    merged: Merged<StdDisk>,
    next: Option<Newest<StdDisk>>,
    /// Their entry of the key that was passed last.
    same: Option<Newest<StdDisk>>,
}

impl Known {
    /// The next one that comes before `key`, which is the next that the shard has: it was deleted, and the delete is forgotten.
    fn missing_before(&mut self, key: Option<&[u8]>) -> io::Result<Option<Vec<u8>>> {
        while let Some(known) = self.next.take_if(|known| key.is_none_or(|key| &known.key[..] <= key)) {
            self.next = self.merged.next()?;
            if key != Some(&known.key) && known.entry.spot.kind == Kind::Object {
                return Ok(Some(known.key));
            }
            self.same = Some(known);
        }
        self.merged.none_missing().map(|()| None)
    }

    /// True if the parents have this record. Its number alone cannot tell: all objects of a bulk fill have the number 0.
    fn has(&self, record: &Newest<StdDisk>) -> bool {
        self.same.as_ref().is_some_and(|Newest { key, entry, .. }| {
            let is_same_object = entry.spot.kind == Kind::Object && entry.digest == record.entry.digest;
            *key == record.key && entry.lsn == record.entry.lsn && (entry.lsn != Lsn(0) || is_same_object)
        })
    }
}

/// The runs of a shard's part, one after the other on the ring, none larger than a merge makes them.
struct Files<'a> {
    to: &'a Partial,
    part: &'a ShardPart,
    writer: Option<(RunWriter<StdDisk>, RunFile)>,
    done: Vec<RunFile>,
}

impl Files<'_> {
    fn append(&mut self, key: &[u8], lsn: Lsn, kind: Kind, object: &[u8]) -> Result<(), BackupError> {
        if self.writer.as_ref().is_some_and(|(writer, _)| writer.is_full()) {
            self.finish()?;
        }
        let name = RunFile::name(self.part.shard, self.done.len());
        let failed = |error| BackupError::io("write", &self.to.path().join(&name))(error);
        if self.writer.is_none() {
            let disk = StdDisk::open(self.to.path(), self.to.keyring()).map_err(failed)?;
            let writer = RunWriter::create(&disk, &name).map_err(failed)?;
            self.writer = Some((writer, RunFile { name: name.clone(), from: token_at(key), ..RunFile::default() }));
        }
        let (writer, file) = self.writer.as_mut().expect("it was made a line ago");
        (file.records, file.to) = (file.records + 1, token_at(key));
        writer.append(key, lsn, kind, object).map_err(failed)
    }

    fn finish(&mut self) -> Result<(), BackupError> {
        let Some((writer, mut file)) = self.writer.take() else { return Ok(()) };
        let path = self.to.path().join(&file.name);
        // Whoever misses the run before knows by this one how far that went.
        let since = if self.done.is_empty() { self.part.after } else { self.part.upto };
        writer.finish(Lsn(since), Lsn(self.part.upto)).map_err(BackupError::io("write", &path))?;
        (file.bytes, file.crc32c) = checksum(&path, &mut |_| ())?;
        self.done.push(file);
        Ok(())
    }
}
