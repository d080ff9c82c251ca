//! Quarantine of damaged files: they are renamed (*set aside*) and kept for inspection.
//!
//! `NAME` becomes `NAME.damaged-SECONDS-REASON` in the same directory. Such a file is never opened again;
//! `rondo damage` lists it, and only an operator removes it.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::limits::SET_ASIDE_NAMES_MAX;
use crate::sorted_store::STORE_DIR;
use crate::wal::WAL_DIR;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

const MARK: &str = ".damaged-";

/// The parsed name of a file that was set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAside {
    /// The original name of the file or directory, without its path.
    pub name: String,
    /// The time at which the file was set aside, in seconds since 1970.
    pub unix_seconds: u64,
    /// Why the file was set aside, as lower-case words joined by hyphens.
    pub reason: String,
}

impl SetAside {
    /// Parses a file name that has no directory part. Returns `None` if it is not the name of a set-aside file.
    pub fn parse(name: &str) -> Option<SetAside> {
        let (before, after) = name.split_once(MARK)?;
        let (seconds, reason) = after.split_once('-')?;
        let unix_seconds = seconds.parse().ok()?;
        Some(SetAside { name: before.to_owned(), unix_seconds, reason: reason.to_owned() })
    }
}

/// True if [`set_aside`] has produced this name.
pub fn is_set_aside(name: &str) -> bool {
    name.contains(MARK)
}

/// The directories of a shard that may contain set-aside files.
pub(crate) fn directories_of(shard: &Path) -> [PathBuf; 3] {
    [shard.to_owned(), shard.join(WAL_DIR), shard.join(STORE_DIR)]
}

/// Quarantines the file or directory at `path` by durably renaming it, so that it is never opened again. Returns the
/// new path. `reason` is a few lower-case words joined by hyphens. After an error, the file has either its old or its
/// new name.
pub async fn set_aside<D: Disk>(disk: &D, path: &str, reason: &str, unix_seconds: u64) -> Result<String, StorageError> {
    let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
    let taken = disk.list(dir).await.map_err(StorageError::io("list", dir))?;
    let wanted = format!("{name}{MARK}{unix_seconds}-{reason}");
    // If the same name is set aside twice within one second, append a number to keep the new names distinct.
    let numbered = (2..SET_ASIDE_NAMES_MAX).map(|number| format!("{wanted}-{number}"));
    let free = core::iter::once(wanted.clone()).chain(numbered).find(|name| !taken.contains(name));
    let free = free.unwrap_or(wanted);
    let target = if dir.is_empty() { free } else { format!("{dir}/{free}") };
    disk.rename(path, &target).await.map_err(StorageError::io("set aside", path))?;
    disk.sync_dir(dir).await.map_err(StorageError::io("sync the directory of", path))?;
    Ok(target)
}

/// The current Unix time in seconds, used to timestamp quarantined files and wounds.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{StdDisk, run_ready};

    #[test]
    fn what_is_set_aside_says_what_it_was_when_and_why() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk = StdDisk::open(dir.path(), &crate::Keyring::PLAIN).expect("a disk");
        std::fs::create_dir(dir.path().join("wal")).expect("wal");
        for _ in 0..2 {
            std::fs::write(dir.path().join("wal/1.log"), "rot").expect("a file");
            run_ready(set_aside(&disk, "wal/1.log", "rot-in-the-middle", 1234)).expect("renamed");
        }
        let mut names = run_ready(disk.list("wal")).expect("listed");
        names.sort();
        assert_eq!(names, ["1.log.damaged-1234-rot-in-the-middle", "1.log.damaged-1234-rot-in-the-middle-2"]);
        let said = SetAside::parse(&names[0]).expect("a name that was set aside");
        assert_eq!((said.name.as_str(), said.unix_seconds, said.reason.as_str()), ("1.log", 1234, "rot-in-the-middle"));
        assert!(is_set_aside(&names[1]) && !is_set_aside("1.log"));
    }
}
