//! The heads of a repository: one small file for each data directory that has written backups there.
//!
//! Heads record three things that a listing of the backups cannot show:
//!
//! 1. **The order of backups.** A name comes from a clock, which may be wrong. So each backup also has an `order`, a
//!    hybrid logical time that exceeds the orders of all backups that were finished when it began.
//! 2. **The newest backup that must exist.** If it vanishes, an older one does not silently become the newest.
//! 3. **Forks.** A copy of a data directory has another ID, and so another head. If it replaces the original, all its
//!    orders follow those of the original. If the original writes again after the copy's first backup, both are running.
//!
//! Each head has one writer, so no update is lost although object storage has no locks. A head is written after its
//! backup. Readers do without a head that is missing or damaged, and the next backup writes it again.

use super::bucket::ListedFile;
use super::error::BackupError;
use super::manifest::BackupManifest;
use super::medium::Medium;
use super::name::{is_id, millis_of};
use super::parallel::in_parallel;
use super::repository::Repository;
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::limits::PAGE_BYTES;
use serde::{Deserialize, Serialize};

const FORMAT: CheckedJson = CheckedJson::new("head", 1);
/// All versions of rondo accept names that begin with `repository.` beside the backups.
const PREFIX: &str = "repository.head-";

/// The backups that one data directory has written to a repository.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupHead {
    pub node: String,
    /// The ID of the data directory.
    pub disk: u64,
    /// The order of its first backup.
    pub first_order: u64,
    /// The order of its last backup.
    pub order: u64,
    /// Its last part of a cluster backup of all keyspaces.
    pub part: Option<HeadPart>,
}

/// A member's part of a cluster backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeadPart {
    pub id: String,
    /// The name of the cluster backup.
    pub common: String,
    pub order: u64,
}

impl BackupHead {
    /// The head of another data directory of this node that began earlier, and has made a backup since this one began.
    pub fn original_among<'a>(&self, heads: &'a [BackupHead]) -> Option<&'a BackupHead> {
        let mut others = heads.iter().filter(|other| other.node == self.node && other.disk != self.disk);
        others.find(|other| other.first_order < self.first_order && self.first_order < other.order)
    }

    /// The name of this head's file in the repository.
    pub fn file_name(&self) -> String {
        file_name(&self.node, self.disk)
    }
}

impl Repository {
    /// Returns the head for the next backup of the data directory `disk`, with the order of that backup. `now_millis` is
    /// the lowest order to consider.
    ///
    /// # Errors
    /// The data directory is a copy of one that still writes here.
    pub fn next_head(&self, node: &str, disk: u64, now_millis: u64) -> Result<BackupHead, BackupError> {
        let files = self.medium().list("")?;
        let mut heads = read_heads(self.medium(), &files)?;
        let is_own = |head: &&BackupHead| head.node == node && head.disk == disk;
        if !heads.iter().any(|head| is_own(&head)) {
            // The listing may have omitted it.
            heads.extend(read_head(self.medium(), &file_name(node, disk))?);
        }
        let own = heads.iter().find(is_own);
        if let Some(original) = own.and_then(|own| own.original_among(&heads)) {
            return Err(BackupError::unfit(format!(
                "the data directory of {node} is a copy, and its original still backs up to {place}. Give this copy \
                 another place, or run `rondo backup schedule --off`; if the original is gone for good, remove the \
                 file {file} there",
                place = self.path().display(),
                file = original.file_name()
            )));
        }
        let mut orders: Vec<u64> = heads.iter().map(|head| head.order).collect();
        let backups = || files.iter().map(|file| &file.name).filter(|name| is_id(name));
        orders.extend(backups().filter_map(|id| millis_of(id)));
        if own.is_none() {
            // The head may be lost, and then only the manifests have the orders. An unreadable one counts with its name.
            let ids: Vec<&String> = backups().collect();
            orders.extend(in_parallel(&ids, |id| self.manifest(id).ok().map(|found| found.order())).iter().flatten());
        }
        let order = orders.iter().map(|order| order.saturating_add(1)).fold(now_millis, u64::max);
        let new = || BackupHead { node: node.to_owned(), disk, first_order: order, order, part: None };
        Ok(BackupHead { order, ..own.cloned().unwrap_or_else(new) })
    }

    /// Durably records that the backup `manifest` is finished. `head` comes from [`Repository::next_head`].
    pub fn write_head(&self, mut head: BackupHead, manifest: &BackupManifest) -> Result<(), BackupError> {
        let common = manifest.cover.as_ref().and_then(|cover| cover.common.clone());
        if manifest.keyspace.is_none()
            && let Some(common) = common
        {
            head.part = Some(HeadPart { id: manifest.id.clone(), common, order: head.order });
        }
        self.medium().replace(&head.file_name(), FORMAT.encode(&head))
    }
}

/// Reads the intact heads among `files`, the listing of a repository.
pub(super) fn read_heads(medium: &Medium, files: &[ListedFile]) -> Result<Vec<BackupHead>, BackupError> {
    let names: Vec<&String> = files.iter().map(|file| &file.name).filter(|name| name.starts_with(PREFIX)).collect();
    in_parallel(&names, |name| read_head(medium, name)).into_iter().filter_map(Result::transpose).collect()
}

/// Returns `None` if the file is missing or damaged.
fn read_head(medium: &Medium, name: &str) -> Result<Option<BackupHead>, BackupError> {
    match medium.read(name, &Keyring::PLAIN, PAGE_BYTES as u64) {
        Ok((bytes, _)) => Ok(FORMAT.decode::<BackupHead>(&bytes).ok().filter(|head| head.file_name() == name)),
        Err(error) => BackupError::io("read", &medium.path().join(name))(error).damage().map(|_| None),
    }
}

/// The name does not end with that of the node, because scripts select a node's backups by the pattern `*-NODE`.
fn file_name(node: &str, disk: u64) -> String {
    format!("{PREFIX}{node}.{disk:016x}")
}
