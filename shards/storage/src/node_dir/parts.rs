//! Checks that the shard directories of a data directory exist and are its own.
//!
//! The file `started` names the layout on which the node has started. Each shard of that layout must exist, so a
//! missing directory is a lost shard and not a new one. Each directory of a shard has a [`Label`].
//!
//! ```text
//! check_parts: refuse foreign labels, write missing ones ──► the shards recover ──► set_started
//! ```
//! A shard's own directory is labelled only if the node has started on it. Recovery therefore reports a labelled
//! directory without a manifest as lost, also if `check_parts` has just created it.

use super::identity::{Identity, disk};
use super::layouts::shard_name;
use super::{NodeDir, topology};
use crate::catalogue::CATALOGUE_DIR;
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::{Disk, StdDisk, run_ready};
use crate::error::DirectoryError;
use crate::label::{self, Label};
use crate::manifest;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::runs::awaits_encryption;
use crate::sorted_store::STORE_DIR;
use crate::wal::WAL_DIR;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("started", 1), growth_bytes: Some(0) };

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Started {
    layout: u32,
}

/// True if a node has served from the directory `path`. False for a directory that is new or was just restored.
pub fn has_served(path: &Path) -> Result<bool, DirectoryError> {
    let exists = |name: &String| path.join(name).try_exists().map_err(DirectoryError::io("access", path));
    FILE.paths().iter().try_fold(false, |found, name| Ok(found || exists(name)?))
}

fn read_started(path: &Path) -> Result<Choice<Started>, DirectoryError> {
    run_ready(FILE.read(&disk(path)?)).map_err(DirectoryError::within(path))
}

impl NodeDir {
    /// Creates the missing directories of the current layout, and labels them. Call it before the shards recover.
    ///
    /// # Errors
    /// [`DirectoryError::Unfit`] if a directory belongs to another shard or node. Nothing is changed then.
    pub fn check_parts(&self) -> Result<(), DirectoryError> {
        let shards = 0..self.identity.shards;
        for label in shards.clone().flat_map(|shard| labels_of(&self.identity, shard)) {
            let path = self.path.join(&label.path);
            let found = read_label(&self.path, &self.keyring, &label).map_err(DirectoryError::io("read", &path))?;
            if let Some(other) = found.filter(|found| *found != label) {
                return Err(DirectoryError::Unfit(format!(
                    "{} is the directory {other}: put the right directory there, or move this one away to have its \
                     data repaired from the other replicas",
                    path.display()
                )));
            }
        }
        let started = read_started(&self.path)?;
        let has_started = started.value.map_or(!started.bad.is_empty(), |found| found.layout == self.identity.layout);
        self.create_shard_dirs(self.identity.layout, self.identity.shards)?;
        for shard in shards {
            let [own, inner @ ..] = labels_of(&self.identity, shard);
            let has_manifest = manifest::FILE.paths().iter().any(|name| self.shard_path(shard).join(name).is_file());
            if has_started && !has_manifest {
                self.write_label(&own).map_err(DirectoryError::io("label", &self.shard_path(shard)))?;
            }
            inner.iter().for_each(|label| self.try_label(label));
        }
        Ok(())
    }

    /// Records that all shards of the current layout exist. Call it after they have recovered, and before they serve.
    /// A failure is only logged, so that a node can start on a full disk.
    pub fn set_started(&self) {
        for shard in 0..self.identity.shards {
            let [own, ..] = labels_of(&self.identity, shard);
            self.try_label(&own);
        }
        let started = Started { layout: self.identity.layout };
        let written =
            read_started(&self.path).and_then(|found| match found.value == Some(started) && !found.is_uneven {
                true => Ok(()),
                false => {
                    run_ready(FILE.write(&disk(&self.path)?, &started)).map_err(DirectoryError::within(&self.path))
                }
            });
        if let Err(error) = written {
            tracing::warn!(%error, "cannot record which shard directories must exist; retrying at the next start");
        }
    }

    fn try_label(&self, label: &Label) {
        if let Err(error) = self.write_label(label) {
            tracing::warn!(directory = label.path, %error, "cannot label a directory; retrying at the next start");
        }
    }

    fn write_label(&self, label: &Label) -> io::Result<()> {
        let disk = StdDisk::open(self.path.join(&label.path), keyring_for(label, &self.keyring))?;
        if Label::read(&disk)?.as_ref() == Some(label) && !awaits_encryption(&disk, label::FORMAT.name) {
            return Ok(());
        }
        label.write(&disk)?;
        run_ready(disk.sync_dir(""))
    }
}

/// Checks the data directory `path` of a running node, except for the content of its shards. Returns each damaged,
/// missing or foreign part, as its path within the data directory and a description.
///
/// # Errors
/// The identity is lost, or a file cannot be read.
pub fn damaged_parts(path: &Path, keyring: &Keyring) -> Result<Vec<(String, String)>, DirectoryError> {
    let (identity, files) = (Identity::read(path)?, disk(path)?);
    let mut damaged = Vec::new();
    for file in [super::identity::FILE, topology::FILE, super::node_key::FILE] {
        let found: Choice<IgnoredAny> = run_ready(file.read(&files)).map_err(DirectoryError::within(path))?;
        damaged.extend(found.bad);
        let missing = file.paths().into_iter().filter(|name| !path.join(name).is_file());
        damaged.extend(missing.map(|name| (name, "the file is missing".to_owned())));
    }
    for label in (0..identity.shards).flat_map(|shard| labels_of(&identity, shard)) {
        let found = read_label(path, keyring, &label).map_err(DirectoryError::io("read", &path.join(&label.path)))?;
        if let Some(other) = found.filter(|found| *found != label) {
            damaged.push((label.path, format!("it is the directory {other}")));
        }
    }
    Ok(damaged)
}

/// Returns the labels of a shard: first that of its own directory, then those of its subdirectories.
fn labels_of(identity: &Identity, shard: u16) -> [Label; 4] {
    let own = shard_name(identity.layout, shard);
    let paths =
        [own.clone(), format!("{own}/{WAL_DIR}"), format!("{own}/{STORE_DIR}"), format!("{own}/{CATALOGUE_DIR}")];
    paths.map(|path| Label { cluster_id: identity.cluster_id, node_name: identity.node_name.clone(), path })
}

/// Reads the label of the directory that should have `label`.
fn read_label(root: &Path, keyring: &Keyring, label: &Label) -> io::Result<Option<Label>> {
    Label::read(&StdDisk::of_existing(root.join(&label.path), keyring))
}

/// The label of a catalogue is not encrypted, because a change of the cluster key skips that directory.
fn keyring_for<'a>(label: &Label, keyring: &'a Keyring) -> &'a Keyring {
    static PLAIN: Keyring = Keyring::PLAIN;
    if label.path.ends_with(CATALOGUE_DIR) { &PLAIN } else { keyring }
}
