//! A backup and the chain of its parents.

use super::disk::BackupDisk;
use super::error::BackupError;
use super::manifest::{BackupManifest, RunFile, ShardPart};
use super::medium::Medium;
use super::parallel::in_parallel;
use super::reader::ChainReader;
use super::repository::Repository;
use crate::disk::Wrapped;
use crate::limits::{BACKUP_CHAIN_MAX, BACKUP_FILES_PROBED, BACKUP_SAMPLE_BYTES};
use crate::runs::{RunChanges, RunName, Source};
use core::sync::atomic::AtomicU64;
use rondo_protocol::ring::TokenRange;
use std::collections::VecDeque;
use std::sync::Arc;

/// A backup and its parents, oldest first: a full one, then the increments.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(super) repository: Repository,
    links: Vec<BackupManifest>,
    /// The encryption state of each backup, in the order of `links`: unencrypted, or which cluster key it uses.
    keys: Vec<Wrapped>,
}

impl Chain {
    /// Builds the chain of backup `id` by following its parent links.
    pub fn resolve(repository: &Repository, id: &str) -> Result<Chain, BackupError> {
        let (mut links, mut keys) = (VecDeque::<BackupManifest>::new(), Vec::new());
        let mut next = Some(id.to_owned());
        while let Some(id) = next {
            if links.len() >= BACKUP_CHAIN_MAX {
                return Err(unusable(
                    &id,
                    &format!("its chain of incremental backups is longer than {BACKUP_CHAIN_MAX}"),
                ));
            }
            let (manifest, key) = match (repository.manifest_and_key(&id), links.front()) {
                (Err(_), Some(child)) if !repository.has(&id)? => {
                    let what = format!("its parent backup {id} is missing; put it back, or restore another backup");
                    return Err(unusable(&child.id, &what));
                }
                (read, _) => read?,
            };
            links.front().map_or(Ok(()), |child| check_link(&manifest, child))?;
            next = manifest.parent.clone();
            links.push_front(manifest);
            keys.push(key);
        }
        let first = links.front().expect("the loop ran at least once");
        if first.shards.iter().any(|part| part.after > 0) {
            return Err(unusable(&first.id, "the backup is incremental, but names no parent backup"));
        }
        Ok(Chain { repository: repository.clone(), links: links.into(), keys })
    }

    /// The backups, oldest first.
    pub fn links(&self) -> &[BackupManifest] {
        &self.links
    }

    pub fn newest(&self) -> &BackupManifest {
        self.links.last().expect("a chain has at least one backup")
    }

    /// Returns the reason why a new incremental backup cannot build on this backup chain, or `None` if it can. In a
    /// directory, the files are verified, or a sample of a large chain that `seed` selects. In a bucket only their lengths
    /// are checked: object storage verifies its own data, and charges for downloads. `on_verified` receives the
    /// number of bytes verified since its last call, and ends the check with its error.
    ///
    /// # Errors
    /// The backup directory or bucket cannot currently be read.
    pub fn why_no_increment(
        &self,
        seed: u64,
        on_verified: &dyn Fn(u64) -> Result<(), BackupError>,
    ) -> Result<Option<String>, BackupError> {
        let encrypts = self.repository.keyring().encrypts();
        if encrypts && self.keys.contains(&Wrapped::Plain) {
            return Ok(Some(
                "it is not encrypted; remove the unencrypted backups when you no longer need them".to_owned(),
            ));
        }
        if self.keys.contains(&Wrapped::Outdated) {
            return Ok(Some("it is encrypted under a former cluster key".to_owned()));
        }
        if BACKUP_CHAIN_MAX <= self.links.len() {
            return Ok(Some(format!("its chain has {BACKUP_CHAIN_MAX} backups already")));
        }
        if self.links.iter().flat_map(|link| &link.shards).any(|part| part.upto < part.after) {
            return Ok(Some("the data directory was rolled back between two backups of its chain".to_owned()));
        }
        let medium = self.repository.medium();
        for (link, files) in self.links.iter().zip(in_parallel(&self.links, |link| medium.list(&link.id))) {
            if let Some(problem) = link.missing_file(&files?) {
                return Ok(Some(format!("{}: {problem}", link.id)));
            }
        }
        if let Medium::Bucket(_) = medium {
            return Ok(None);
        }
        let mut files: Vec<_> = self.links.iter().flat_map(|link| link.runs().map(|file| (&link.id, file))).collect();
        let first = seed as usize % files.len().max(1);
        files.rotate_left(first);
        let mut read = 0;
        for (id, file) in files {
            if BACKUP_SAMPLE_BYTES <= read {
                break;
            }
            read += file.bytes;
            match medium.scan(&format!("{id}/{}", file.name), &mut |piece| on_verified(piece.len() as u64)) {
                Ok(found) if found == (file.bytes, file.crc32c) => {}
                Ok(_) => return Ok(Some(format!("{id}: its file {} is damaged", file.name))),
                Err(error) => return error.damage().map(Some),
            }
        }
        Ok(None)
    }

    /// Returns a handle for accessing the files of `link`, which is one backup of this chain.
    pub(super) fn disk_of(&self, link: &BackupManifest) -> BackupDisk {
        BackupDisk::new(self.repository.medium(), &link.id, self.repository.keyring())
    }

    /// Opens those runs of a shard that `changes` must be compared with, oldest first. Of the others it checks the
    /// footers of a sample that `seed` selects, which reveals a chain that was archived or may not be read.
    pub(super) fn runs(
        &self,
        shard: u16,
        changes: &RunChanges,
        seed: u64,
        read_bytes: &Arc<AtomicU64>,
    ) -> Result<Vec<Source<BackupDisk>>, BackupError> {
        let parts = self.links.iter().map(|link| (link, &link.shards[usize::from(shard)]));
        let files = parts.flat_map(|(link, part)| (0..part.runs.len()).map(move |index| (link, part, index)));
        let files: Vec<_> = files.zip(1..).collect();
        let stride = files.len().div_ceil(BACKUP_FILES_PROBED).max(1) as u64;
        let open = |&((link, part, index), position): &((&BackupManifest, &ShardPart, usize), u32)| {
            let RunFile { name, from, to, .. } = &part.runs[index];
            let mut disk = self.disk_of(link);
            disk.read_bytes = read_bytes.clone();
            let (tokens, run_name) = (vec![TokenRange { first: *from, last: *to }], RunName::at(position));
            let source = if !changes.compared_in(&tokens).is_empty() {
                disk.open_run(part, index, run_name).map(|run| Some(Source { run: Arc::new(run), tokens }))
            } else if position == 1 || u64::from(position) % stride == seed % stride {
                disk.open_footer(part, index, run_name).map(|_| None)
            } else {
                Ok(None)
            };
            source.map_err(|error| BackupError::of_parent(&self.repository.backup_path(&link.id).join(name), error))
        };
        in_parallel(&files, open).into_iter().filter_map(Result::transpose).collect()
    }

    /// Opens a reader that returns the newest record of each key in the chain, in ring order.
    pub fn read(&self) -> Result<ChainReader, BackupError> {
        self.read_tokens(TokenRange::ALL)
    }

    /// Opens a reader for the keys with these tokens. It opens only the files that may have such keys.
    pub fn read_tokens(&self, tokens: TokenRange) -> Result<ChainReader, BackupError> {
        self.read_keys(tokens, &[])
    }

    /// Opens a reader for the keys with these tokens whose routed form begins with `prefix`. Of other keys it reads only
    /// the index. For a single token that is one index block in each backup of the chain.
    pub fn read_keys(&self, tokens: TokenRange, prefix: &[u8]) -> Result<ChainReader, BackupError> {
        ChainReader::open(self, tokens, prefix)
    }
}

fn unusable(id: &str, what: &str) -> BackupError {
    BackupError::unfit(format!("backup {id} cannot be used: {what}"))
}

/// Checks that the incremental backup `child` continues the backup `parent`. Both must cover the same node and
/// keyspaces. For each shard, `child` must begin at the log position at which `parent` ends.
pub(super) fn check_link(parent: &BackupManifest, child: &BackupManifest) -> Result<(), BackupError> {
    let refuse = |what: String| Err(unusable(&child.id, &what));
    let face = |of: &BackupManifest| (of.cluster.clone(), of.node.clone(), of.vnode_bits, of.shards.len());
    if face(parent) != face(child) {
        return refuse(format!(
            "its parent backup {} belongs to another node or has a different number of shards",
            parent.id
        ));
    }
    if parent.keyspace != child.keyspace {
        return refuse(format!("its parent backup {} covers different keyspaces", parent.id));
    }
    for (before, after) in parent.shards.iter().zip(&child.shards) {
        if before.lineage != after.lineage || before.upto != after.after {
            return refuse(format!(
                "shard {} of this incremental backup does not start where its parent backup {} ends",
                after.shard, parent.id
            ));
        }
    }
    Ok(())
}
