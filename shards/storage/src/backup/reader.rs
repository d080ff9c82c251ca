//! Reads a chain of backups as if it were a single backup. Returns the newest record of each key in ring order, and
//! keeps track of the data that is unreadable.
//!
//! The runs of all backups are merged like those of a store. A damaged part of an incremental backup may have held
//! overwrites or deletes. The parents' records for that part may thus be outdated, so the reader skips them.

use super::chain::Chain;
use super::disk::BackupDisk;
use super::error::BackupError;
use super::manifest::ShardPart;
use super::medium::Medium;
use super::parallel::in_parallel;
use super::prefetch::{Access, Downloaders, Prefetch};
use crate::keys::split_stored_key;
use crate::limits::{BUCKET_AHEAD_BYTES, SCAN_AHEAD_BYTES};
use crate::record::Lsn;
use crate::runs::{Merged, RunName, Source, shard_of};
use crate::set_aside::unix_seconds;
use crate::sorted_store::ScanEntry;
use crate::wounds::{Wound, Wounds};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An iterator over the records of a backup chain (a full backup and its increments).
pub struct ChainReader {
    /// The path of the newest backup.
    path: PathBuf,
    merged: Merged<BackupDisk>,
    /// Only keys whose routed form begins with these bytes are read.
    prefix: Vec<u8>,
    /// The number of keys that were skipped because they lack `prefix`.
    skipped: u64,
    /// For object storage, the first file of each shard of each backup, until the first record is read.
    cold: Vec<Source<BackupDisk>>,
    /// The paths of the runs that are being merged, indexed by file number.
    files: Vec<PathBuf>,
    /// The paths of the files that are missing, cannot be opened, or belong to another backup.
    unusable: BTreeSet<PathBuf>,
    vnode_bits: u8,
    /// For each shard, the token ranges with lost data. Some were already lost when the newest backup was made; others
    /// are damaged in the backup files.
    wounds: Vec<Wounds>,
    losses: Losses,
}

/// The data that could not be read because the backup is damaged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Losses {
    /// The token ranges with lost data, each with its number of lost records. Adjacent ranges are merged if there are
    /// too many. A key in such a range may still be readable from a newer record.
    pub wounds: Wounds,
    /// The number of records known to be lost. Lost ranges whose record count is unknown are not included.
    pub records: u64,
    /// The number of keys that were skipped although they have a readable record, because a newer record of the key may
    /// be in a damaged part of the backup.
    pub withheld: u64,
}

impl Losses {
    pub fn is_empty(&self) -> bool {
        self.wounds.is_empty() && self.withheld == 0
    }

    /// Adds the losses of another backup chain to these.
    pub fn add(&mut self, other: &Losses) {
        self.wounds.extend(other.wounds.iter().cloned());
        self.records += other.records;
        self.withheld += other.withheld;
    }
}

/// A file of the chain that is about to be opened.
struct Wanted<'a> {
    disk: BackupDisk,
    part: &'a ShardPart,
    index: usize,
    path: PathBuf,
    tokens: TokenRange,
    /// True if no earlier file of `part` is read.
    is_first: bool,
}

/// Lists the files of `chain` that overlap `tokens`, oldest backup first. In object storage, each shard of each backup
/// gets a share of the read-ahead in proportion to its size, because all are read at the same rate of tokens.
fn files_of(chain: &Chain, tokens: TokenRange, access: Access) -> Vec<Wanted<'_>> {
    let downloaders = match chain.repository.medium() {
        Medium::Directory(_) => None,
        Medium::Bucket(bucket) => Some(Downloaders::new(bucket)),
    };
    // The virtual nodes of the shards are interleaved, so a file of each shard spans a given token.
    let (vnode_bits, shards) = (chain.newest().vnode_bits, chain.newest().shards.len() as u16);
    let only_shard = (tokens.first == tokens.last).then(|| shard_of(tokens.first, vnode_bits, shards));
    let all_bytes: f64 = chain.links().iter().map(|link| link.bytes() as f64).sum();
    let mut files = Vec::new();
    for (link, part) in chain.links().iter().flat_map(|link| link.shards.iter().map(move |part| (link, part))) {
        if only_shard.is_some_and(|shard| shard != part.shard) {
            continue;
        }
        let share = part.runs.iter().map(|file| file.bytes as f64).sum::<f64>() / all_bytes.max(1.0);
        let (mut disk, before) = (chain.disk_of(link), files.len());
        let memory_bytes = (share * BUCKET_AHEAD_BYTES as f64) as u64;
        disk.prefetch = downloaders.as_ref().map(|shared| Prefetch::new(shared, memory_bytes, access));
        for (index, file) in part.runs.iter().enumerate() {
            let Some(tokens) = tokens.intersection(TokenRange { first: file.from, last: file.to }) else { continue };
            let path = chain.repository.backup_path(&link.id).join(&file.name);
            files.push(Wanted { disk: disk.clone(), part, index, path, tokens, is_first: files.len() == before });
        }
    }
    files
}

/// Reads the first record of `source`, which fills its read-ahead.
fn warm(source: &Source<BackupDisk>) -> io::Result<()> {
    let mut merged = Merged::new([source.clone()], 0);
    merged.next()?.map_or(Ok(()), |first| merged.record(&first).map(drop))
}

impl ChainReader {
    pub(super) fn open(chain: &Chain, tokens: TokenRange, prefix: &[u8]) -> Result<ChainReader, BackupError> {
        let access =
            if prefix.is_empty() && tokens.first < tokens.last { Access::Sequential } else { Access::Selective };
        let wanted: Vec<(u32, Wanted<'_>)> = (0..).zip(files_of(chain, tokens, access)).collect();
        let opened = in_parallel(&wanted, |(number, file)| {
            file.disk.open_run(file.part, file.index, RunName { number: *number, ..RunName::at(1) })
        });
        let (mut runs, mut cold, mut files, mut missing) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut unusable = BTreeSet::new();
        for ((_, Wanted { disk, part, index, path, tokens, is_first }), run) in wanted.into_iter().zip(opened) {
            disk.prefetch.iter().for_each(|prefetch| prefetch.start());
            match run {
                Ok(run) => {
                    let source = Source { run: Arc::new(run), tokens: vec![tokens] };
                    let is_cold = is_first && disk.prefetch.is_some() && access == Access::Sequential;
                    cold.extend(is_cold.then(|| source.clone()));
                    runs.push(source);
                }
                Err(error) => {
                    let what = BackupError::io("open", &path)(error).damage()?;
                    // The manifest does not say how many of the file's keys have the prefix.
                    let keys = prefix.is_empty().then_some(part.runs[index].records);
                    missing.push((part.shard, Wound::of_store(tokens, Lsn(part.upto), keys, &what, unix_seconds())));
                    unusable.insert(path.clone());
                }
            }
            files.push(path);
        }
        let newest = chain.newest();
        let (vnode_bits, path) = (newest.vnode_bits, chain.repository.backup_path(&newest.id));
        let wounds = newest.shards.iter().map(|part| part.wounds.clone()).collect();
        let (merged, losses) = (Merged::new(runs, SCAN_AHEAD_BYTES), Losses::default());
        let (prefix, skipped) = (prefix.to_vec(), 0);
        let mut reader =
            ChainReader { path, merged, prefix, skipped, cold, files, unusable, vnode_bits, wounds, losses };
        missing.into_iter().for_each(|(shard, wound)| reader.lose(shard.into(), wound));
        Ok(reader)
    }

    /// The losses found so far. Complete once [`ChainReader::next_entry`] has returned `None`.
    pub fn losses(&self) -> &Losses {
        &self.losses
    }

    /// The number of keys that were skipped so far because they lack the prefix.
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Returns the token ranges with lost data, for each shard. They include what the node had lost before the backup,
    /// and the damage found in the backup so far.
    pub(super) fn wounds(&self) -> &[Wounds] {
        &self.wounds
    }

    /// True if the reader has counted all of the file at `path` as lost.
    pub(super) fn is_unusable(&self, path: &Path) -> bool {
        self.unusable.contains(path)
    }

    pub(super) fn lose(&mut self, shard: usize, wound: Wound) {
        self.losses.records += wound.keys.unwrap_or(0);
        self.losses.wounds.add(wound.clone());
        self.wounds[shard].add(wound);
    }

    fn shard_of(&self, token: Token) -> usize {
        usize::from(shard_of(token, self.vnode_bits, self.wounds.len() as u16))
    }

    /// Returns the newest record of the next key that is not removed; `None` at the end. Skips damaged ranges, and
    /// records them.
    ///
    /// # Errors
    /// An I/O error other than damage.
    pub fn next_entry(&mut self) -> Result<Option<ScanEntry>, BackupError> {
        if !self.cold.is_empty() {
            // The merge would wait for these files one by one. It meets and reports any error again.
            drop(in_parallel(&core::mem::take(&mut self.cold), warm));
        }
        loop {
            let newest = self.merged.next().map_err(BackupError::io("read", &self.path))?;
            for gap in core::mem::take(&mut self.merged.gaps) {
                self.lose(self.shard_of(gap.from), gap);
            }
            let Some(newest) = newest else { return Ok(None) };
            let (lsn, file) = (newest.entry.lsn, &self.files[self.merged.run_of(&newest).name.number as usize]);
            let Some((token, routed)) = split_stored_key(&newest.key) else { continue };
            if !routed.starts_with(&self.prefix) {
                self.skipped += 1;
                continue;
            }
            let shard = self.shard_of(token);
            if self.wounds[shard].doubt(token, lsn) {
                self.losses.withheld += 1;
                continue;
            }
            match self.merged.object(&newest) {
                Ok(None) => {}
                Ok(Some(record)) => {
                    let (routed, digest) = (Bytes::copy_from_slice(routed), Some(newest.entry.digest));
                    let (object, purge_at) = (Some(Bytes::copy_from_slice(&record.object())), newest.entry.purge_at);
                    let object_bytes = object.as_ref().map_or(0, |object| object.len() as u32);
                    return Ok(Some(ScanEntry { token, routed, digest, object, object_bytes, lsn, purge_at }));
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    let what = format!("{} at byte {}: {error}", file.display(), newest.entry.spot.offset);
                    let wound = Wound::of_store(TokenRange::single(token), lsn, Some(1), &what, unix_seconds());
                    self.lose(shard, wound);
                }
                Err(error) => return Err(BackupError::io("read", file)(error)),
            }
        }
    }
}
