//! Manages the shard directories, such as `layout-0001/shard-000`. A *layout* is one division of the data into shards.
//! Only the layout named in the identity file is valid.

use super::{Identity, NodeDir};
use crate::error::{DirectoryError, sync_directory};
use crate::set_aside::{directories_of, is_set_aside};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The directory to which set-aside files are moved before their layout directory is removed.
const SET_ASIDE: &str = "set-aside";

impl Identity {
    /// The directory of a shard in the data directory `data`, which need not be locked.
    pub fn shard_path(&self, data: &Path, shard: u16) -> PathBuf {
        data.join(shard_name(self.layout, shard))
    }
}

impl NodeDir {
    /// Returns the path of a layout's directory, such as `layout-0001`, which holds one set of shard directories.
    pub fn layout_path(&self, layout: u32) -> PathBuf {
        self.path.join(layout_name(layout))
    }

    /// The directory of a shard in the current layout: `layout-0001/shard-000`.
    pub fn shard_path(&self, shard: u16) -> PathBuf {
        self.shard_path_in(self.identity.layout, shard)
    }

    /// Returns the path of a shard's directory in the given layout, which need not be the current one.
    pub fn shard_path_in(&self, layout: u32, shard: u16) -> PathBuf {
        self.path.join(shard_name(layout, shard))
    }

    /// Durably creates the shard directories of a layout; existing ones are kept.
    pub fn create_shard_dirs(&self, layout: u32, shards: u16) -> Result<(), DirectoryError> {
        for shard in 0..shards {
            let path = self.shard_path_in(layout, shard);
            fs::create_dir_all(&path).map_err(DirectoryError::io("create", &path))?;
        }
        sync_directory(&self.layout_path(layout))?;
        sync_directory(&self.path)
    }

    /// Removes every layout directory except the current one, and returns their numbers. Such directories are left
    /// behind by an interrupted change of the shard count.
    ///
    /// # Errors
    /// [`DirectoryError::Unfit`] if the current layout is missing. The other one may then be the only copy of the data.
    pub fn remove_leftovers(&self) -> Result<Vec<u32>, DirectoryError> {
        let mut removed = Vec::new();
        for file in fs::read_dir(&self.path).map_err(DirectoryError::io("list", &self.path))? {
            let name = file.map_err(DirectoryError::io("list", &self.path))?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix("layout-")?.parse().ok());
            // Skip any entry that is not named exactly like a layout directory, such as a quarantined file.
            let Some(layout) = number.filter(|layout| *layout_name(*layout) == *name) else { continue };
            if layout != self.identity.layout {
                let current = self.layout_path(self.identity.layout);
                if list(&current)?.is_empty() {
                    return Err(DirectoryError::Unfit(format!(
                        "{} is missing or empty, but {} exists: put back the missing directory or the newer files \
                         identity and identity.copy, or start with an empty data directory",
                        current.display(),
                        layout_name(layout)
                    )));
                }
                self.remove_layout(layout)?;
                removed.push(layout);
            }
        }
        Ok(removed)
    }

    /// Moves a layout's set-aside files to `DIR/set-aside`, so that they survive the removal of the layout. Only an
    /// operator deletes them.
    pub(crate) fn keep_set_aside(&self, layout: u32) -> Result<(), DirectoryError> {
        let place = self.path.join(SET_ASIDE);
        let mut has_some = false;
        for shard in list(&self.layout_path(layout))? {
            for directory in directories_of(&shard) {
                let shard_name = shard.file_name().unwrap_or_default().to_string_lossy();
                for path in list(&directory)? {
                    let name = path.file_name().unwrap_or_default().to_string_lossy();
                    if !is_set_aside(&name) {
                        continue;
                    }
                    fs::create_dir_all(&place).map_err(DirectoryError::io("create", &place))?;
                    let target = place.join(format!("{}-{shard_name}-{name}", layout_name(layout)));
                    fs::rename(&path, &target).map_err(DirectoryError::io("move", &path))?;
                    has_some = true;
                }
            }
        }
        if has_some { sync_directory(&place).and_then(|()| sync_directory(&self.path)) } else { Ok(()) }
    }

    /// Removes a layout other than the current one.
    pub(crate) fn remove_layout(&self, layout: u32) -> Result<(), DirectoryError> {
        assert_ne!(layout, self.identity.layout, "the layout in force is never removed");
        let path = self.layout_path(layout);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(DirectoryError::io("remove", &path)(error)),
            Ok(()) => sync_directory(&self.path),
        }
    }
}

/// The entries of a directory; empty if the path is missing or not a directory.
pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    match fs::read_dir(directory) {
        Ok(files) => {
            files.map(|file| Ok(file?.path())).collect::<io::Result<_>>().map_err(DirectoryError::io("list", directory))
        }
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(Vec::new()),
        Err(error) => Err(DirectoryError::io("list", directory)(error)),
    }
}

/// The path of a shard's directory within the data directory.
pub(super) fn shard_name(layout: u32, shard: u16) -> String {
    format!("{}/shard-{shard:03}", layout_name(layout))
}

fn layout_name(layout: u32) -> String {
    format!("layout-{layout:04}")
}
