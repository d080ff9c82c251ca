//! Builds a restored data directory, `DATA`, in the staging subdirectory `DATA/.restoring`. Staging next to `DATA`
//! would not work: `DATA` may be a mount point, and its parent may not be writable.
//!
//! The finished files are moved up into `DATA`, with the node's identity file last. A node refuses a directory that has
//! files but no identity file, so it never starts on an interrupted restore. The next restore removes the leftovers.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::{Path, PathBuf};

use rondo_storage::backup::BackupError;

const STAGING: &str = ".restoring";
/// The name of the file that lists the entries to be moved from the staging directory into the data directory.
const MOVED: &str = "moved";
const IDENTITY: &str = "identity";
/// The directory at the root of every ext4 file system. It is ignored when checking that the target is empty.
const LOST_AND_FOUND: &str = "lost+found";

pub(super) struct Staging {
    data: PathBuf,
}

impl Staging {
    /// Creates the staging directory in which a restore builds the data directory `data`. `data` must be missing,
    /// empty, or contain only the remains of an interrupted restore.
    pub(super) fn begin(data: &Path) -> Result<Staging, BackupError> {
        DirBuilder::new().mode(0o700).recursive(true).create(data).map_err(BackupError::io("create", data))?;
        let staging = Staging { data: data.to_owned() };
        let moved = fs::read_to_string(staging.path().join(MOVED)).unwrap_or_default();
        let is_leftover =
            |name: &OsString| name == STAGING || moved.lines().any(|moved| name == moved && !is_identity(name));
        let mut names = names_in(data).map_err(BackupError::io("access", data))?;
        names.retain(|name| name != LOST_AND_FOUND);
        if let Some(found) = names.iter().find(|name| !is_leftover(name)) {
            let remedy = "the target data directory must be empty";
            return Err(BackupError::unfit(format!("{} is not empty (it holds {found:?}); {remedy}", data.display())));
        }
        names.sort_by_key(|name| name == STAGING);
        for path in names.iter().map(|name| data.join(name)) {
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(BackupError::io("remove", &path))?;
        }
        Ok(staging)
    }

    /// The staging directory.
    pub(super) fn path(&self) -> PathBuf {
        self.data.join(STAGING)
    }

    /// Deletes the files of a failed restore, to free their disk space.
    pub(super) fn discard(self) {
        // Ignore errors: the next restore removes whatever is left.
        let _ = fs::remove_dir_all(self.path());
    }

    pub(super) fn finish(self) -> Result<(), BackupError> {
        self.move_up().map_err(BackupError::io("move the files into", &self.data))
    }

    fn move_up(&self) -> io::Result<()> {
        let (staging, owner) = (self.path(), fs::metadata(&self.data)?);
        if rustix::process::geteuid().is_root() && owner.uid() != 0 {
            give(&staging, owner.uid(), owner.gid())?;
        }
        let (identities, others): (Vec<_>, Vec<_>) = names_in(&staging)?.into_iter().partition(is_identity);
        fs::write(staging.join(MOVED), others.join("\n".as_ref()).as_encoded_bytes())?;
        for names in [others, identities] {
            names.iter().try_for_each(|name| fs::rename(staging.join(name), self.data.join(name)))?;
            File::open(&self.data)?.sync_all()?;
        }
        fs::remove_dir_all(&staging)?;
        let parent = self.data.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // Sync the parent directory, in case this restore created the data directory. If the parent cannot be opened,
        // the restore did not create it, and no sync is needed.
        File::open(parent).map_or(Ok(()), |parent| parent.sync_all())
    }
}

fn is_identity(name: &OsString) -> bool {
    name.as_encoded_bytes().starts_with(IDENTITY.as_bytes())
}

fn names_in(directory: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Changes the owner of a directory tree to the node's user.
fn give(path: &Path, uid: u32, gid: u32) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        names_in(path)?.iter().try_for_each(|name| give(&path.join(name), uid, gid))?;
    }
    lchown(path, Some(uid), Some(gid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_restore_is_removed_and_a_finished_one_is_not() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let create = |name: &str, text: &str| {
            let path = data.path().join(name);
            fs::create_dir_all(path.parent().expect("it has one"))
                .and_then(|()| fs::write(path, text))
                .expect("writable");
        };
        create("lost+found/file", "");
        create("layout/run", "");
        assert!(Staging::begin(data.path()).is_err(), "no restore has left it");
        create(".restoring/moved", "LOCK\nlayout");
        let staging = Staging::begin(data.path()).expect("a restore has left it");
        assert_eq!(names_in(data.path()).expect("readable"), [LOST_AND_FOUND]);
        create(".restoring/identity", "");
        create(".restoring/layout/run", "");
        staging.finish().expect("writable");
        create(".restoring/moved", "layout\nidentity");
        assert!(Staging::begin(data.path()).is_err() && data.path().join("layout/run").exists());
    }
}
