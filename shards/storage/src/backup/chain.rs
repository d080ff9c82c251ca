//! A backup with the ones that it is an increment of.

use super::error::BackupError;
use super::manifest::BackupManifest;
use super::reader::ChainReader;
use super::repository::Repository;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::limits::BACKUP_CHAIN_MAX;
use crate::runs::{Run, RunName, Source, Tokens};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A backup and its parents, oldest first: a full one, then the increments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chain {
    links: Vec<(PathBuf, BackupManifest)>,
    pub(super) keyring: Keyring,
}

impl Chain {
    /// Follows the parents of backup `id`.
    pub fn resolve(repository: &Repository, id: &str) -> Result<Chain, BackupError> {
        let mut links: VecDeque<(PathBuf, BackupManifest)> = VecDeque::new();
        let mut next = Some(id.to_owned());
        while let Some(id) = next {
            if links.len() >= BACKUP_CHAIN_MAX {
                return Err(unusable(&id, &format!("its chain has more than {BACKUP_CHAIN_MAX} backups")));
            }
            if let Some((_, child)) = links.front()
                && !repository.backup_path(&id).is_dir()
            {
                let what = format!("its parent {id} is missing; put it back, or restore another backup");
                return Err(unusable(&child.id, &what));
            }
            let manifest = repository.manifest(&id)?;
            if let Some((_, child)) = links.front() {
                check_link(&manifest, child)?;
            }
            next = manifest.parent.clone();
            links.push_front((repository.backup_path(&id), manifest));
        }
        let (_, first) = links.front().expect("the loop ran at least once");
        if first.shards.iter().any(|part| part.after > 0) {
            return Err(unusable(&first.id, "it is an increment, but names no parent"));
        }
        Ok(Chain { links: links.into(), keyring: repository.keyring().clone() })
    }

    /// The backups, oldest first, with their directories.
    pub fn links(&self) -> &[(PathBuf, BackupManifest)] {
        &self.links
    }

    /// The newest one.
    pub fn newest(&self) -> &BackupManifest {
        &self.links.last().expect("a chain has at least one backup").1
    }

    /// Where the newest one lies.
    pub(super) fn directory(&self) -> &Path {
        &self.links.last().expect("a chain has at least one backup").0
    }

    /// What all of them have of a shard, the oldest first.
    pub(super) fn runs(&self, shard: u16) -> Result<Vec<Source<StdDisk>>, BackupError> {
        let mut runs = Vec::new();
        for (directory, manifest) in &self.links {
            let disk = StdDisk::open(directory, &self.keyring).map_err(BackupError::io("open", directory))?;
            for file in &manifest.shards[usize::from(shard)].runs {
                let run = Run::open(&disk, &file.name, RunName::at(runs.len() as u32 + 1));
                let run = Arc::new(run.map_err(BackupError::io("open", &directory.join(&file.name)))?);
                runs.push(Source { run, tokens: vec![Tokens { from: file.from, to: file.to }] });
            }
        }
        Ok(runs)
    }

    /// All records, each key once, in ring order.
    pub fn read(&self) -> Result<ChainReader, BackupError> {
        ChainReader::open(self)
    }
}

fn unusable(id: &str, what: &str) -> BackupError {
    BackupError::unfit(format!("backup {id} cannot be used: {what}"))
}

/// Does `child` begin where `parent` ends?
pub(super) fn check_link(parent: &BackupManifest, child: &BackupManifest) -> Result<(), BackupError> {
    let refuse = |what: String| Err(unusable(&child.id, &what));
    let face = |of: &BackupManifest| (of.cluster.clone(), of.node.clone(), of.vnode_bits, of.shards.len());
    if face(parent) != face(child) {
        return refuse(format!("its parent {} is of another node or another number of shards", parent.id));
    }
    if parent.keyspace != child.keyspace {
        return refuse(format!("its parent {} has another choice of keyspaces", parent.id));
    }
    for (before, after) in parent.shards.iter().zip(&child.shards) {
        if before.lineage != after.lineage || before.upto != after.after {
            return refuse(format!("shard {} does not go on where its parent {} ends", after.shard, parent.id));
        }
    }
    Ok(())
}
