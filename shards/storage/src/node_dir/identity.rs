//! The file `identity` and its copy, which record the node that owns a data directory.

use super::birthmark::Birthmark;
use super::{place, unused};
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::{StdDisk, StdFile, run_ready};
use crate::error::DirectoryError;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::sorted_store::Engine;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::path::Path;

const COPIED: &str = "the data directory was copied, restored or moved to another disk since it was last used: the node takes a \
                      new incarnation; never let two copies run";
const ONE_MISSING: &str = "one of the files identity and identity.copy was missing; it was rebuilt from the other";
/// Longest node name, in bytes.
pub(super) const NAME_BYTES_MAX: usize = 255;
/// The definition of the `identity` file. Its format version is also the format version of the whole data directory.
pub(crate) const FILE: MirroredFile =
    MirroredFile { format: CheckedJson { earlier: &[5, 6], ..CheckedJson::new("identity", 7) }, growth_bytes: Some(0) };

/// The node that a data directory belongs to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub cluster_id: u128,
    pub node_name: String,
    pub incarnation: u32,
    /// True if the node shut down cleanly, and the directory has not been used since.
    pub is_clean: bool,
    pub shards: u16,
    /// The storage engine last used for the catalogue.
    pub engine: Engine,
    /// The number of leading token bits that select a virtual node, so the ring has `2^vnode_bits` virtual nodes.
    pub vnode_bits: u8,
    /// The number of the current layout (set of shard directories). Layout 1 is stored in the directory `layout-0001`,
    /// and so on. Changing the shard count builds the next layout alongside the current one.
    pub layout: u32,
}

/// The content of the file `identity` and of its copy.
#[derive(Serialize, Deserialize)]
pub(crate) struct Written {
    pub(crate) identity: Identity,
    /// The birthmark of the file that contains this value, used to detect a copied directory.
    pub(crate) birthmark: Birthmark,
}

/// The result of reading the file `identity` and its copy.
pub(super) struct FoundIdentity {
    pub(super) identity: Identity,
    /// True if the identity files are not the originals: the directory was copied or restored.
    pub(super) is_copy: bool,
    pub(super) files: Choice<Written>,
}

impl Identity {
    /// Reads the identity of a data directory without locking it, so this works while a node is running on it.
    pub fn read(path: &Path) -> Result<Identity, DirectoryError> {
        let path = place::resolve_used(path)?;
        place::refuse_strangers(&path)?;
        Ok(Identity::find(&path)?.ok_or_else(|| unused(&path))?.identity)
    }

    /// True if the directory was copied, restored or moved to another disk since it was last opened.
    pub fn is_copy(path: &Path) -> Result<bool, DirectoryError> {
        Ok(Identity::find(path)?.is_some_and(|found| found.is_copy))
    }

    /// Reads the identity file and its copy in `directory`; `None` if neither exists.
    pub(super) fn find(directory: &Path) -> Result<Option<FoundIdentity>, DirectoryError> {
        let mut files = run_ready(FILE.read(&disk(directory)?)).map_err(DirectoryError::within(directory))?;
        let Some(Written { identity, birthmark }) = files.value.take() else {
            if files.bad.is_empty() {
                return Ok(None);
            }
            let what = files.bad.iter().map(|(name, what)| format!("{name}: {what}")).collect::<Vec<_>>().join("; ");
            return Err(DirectoryError::Unfit(format!(
                "the identity of the data directory is damaged ({what}); restore the files identity and identity.copy \
                 from a backup, or start with an empty directory and let the node refill from the other replicas"
            )));
        };
        let mark_of = |name| File::open(directory.join(name)).and_then(|file| Birthmark::of(&file));
        let is_its_own = |name| mark_of(name).is_ok_and(|found| found.is_of(&birthmark));
        Ok(Some(FoundIdentity { identity, is_copy: !FILE.paths().into_iter().any(is_its_own), files }))
    }

    /// Durably replaces the identity file and its copy. After an error either the old or the new identity is in effect.
    pub(super) fn write(&self, directory: &Path, keyring: &Keyring) -> Result<(), DirectoryError> {
        let written = |file: &StdFile| {
            // Record the file's inode, creation time and disk, so that a copy can be detected. If they cannot be read,
            // the directory is later treated as a copy.
            let birthmark = Birthmark::of(file.data.file()).unwrap_or_default();
            Written { identity: self.clone(), birthmark }
        };
        run_ready(FILE.write_each(&disk(directory)?, keyring, written)).map_err(DirectoryError::within(directory))
    }
}

impl FoundIdentity {
    /// Quarantines damaged copies of the identity file, and returns notices for the operator.
    pub(super) fn tidy(&self, directory: &Path, unix_seconds: u64) -> Result<Vec<String>, DirectoryError> {
        let aside = run_ready(self.files.set_bad_aside(&disk(directory)?, unix_seconds))
            .map_err(DirectoryError::within(directory))?;
        let damaged = self.files.bad.iter().zip(aside).map(|((name, what), (aside, _))| {
            format!("the file {name} was damaged ({what}): it was renamed to {aside} and rebuilt from the other copy")
        });
        let copied = self.is_copy.then(|| COPIED.to_owned());
        let missing = self.files.is_one_missing.then(|| ONE_MISSING.to_owned());
        Ok(damaged.chain(copied).chain(missing).collect())
    }
}

pub(super) fn disk(directory: &Path) -> Result<StdDisk, DirectoryError> {
    StdDisk::open_plain(directory).map_err(DirectoryError::io("open", directory))
}
