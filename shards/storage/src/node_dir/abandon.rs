//! Sets the files of a data directory aside, when its node gives up a cluster that it has founded by mistake.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::place::{ABANDONED, is_foreign};
use super::topology::{DISK, FILE};
use crate::error::{DirectoryError, sync_directory};

/// The time since the directory got its number, at the node's first start.
pub fn directory_age(path: &Path) -> Result<Duration, DirectoryError> {
    let file = path.join(&DISK.paths()[0]);
    let written = fs::metadata(&file).and_then(|file| file.modified()).map_err(DirectoryError::io("access", &file))?;
    Ok(written.elapsed().unwrap_or_default())
}

/// Moves the files of a stopped node into a subdirectory, which is then a data directory of its own. Returns its path.
/// The directory at `path` counts as new afterwards.
pub fn abandon_directory(path: &Path, cluster_id: u64) -> Result<PathBuf, DirectoryError> {
    let aside = path.join(format!("{ABANDONED}{cluster_id:016x}"));
    DirBuilder::new().mode(0o700).create(&aside).map_err(DirectoryError::io("create", &aside))?;
    let names = fs::read_dir(path).and_then(|files| files.map(|file| Ok(file?.file_name())).collect());
    let mut names: Vec<_> = names.map_err(DirectoryError::io("list", path))?;
    names.retain(|name| !is_foreign(name));
    // Move the topology first, so that no node serves from what a crash leaves behind.
    names.sort_by_key(|name| !FILE.paths().iter().any(|topology| *name == **topology));
    for name in names {
        let file = path.join(&name);
        fs::rename(&file, aside.join(&name)).map_err(DirectoryError::io("move", &file))?;
    }
    sync_directory(&aside)?;
    sync_directory(path)?;
    Ok(aside)
}
