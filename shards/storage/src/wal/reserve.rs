//! Preallocated files for a full disk. The log's reserve is renamed to a segment. The reserve for checkpoints is deleted,
//! so that a checkpoint can take its space.

use super::CHECKPOINT_RESERVE_PATH;
use super::{RESERVE_PATH, WAL_DIR};
use crate::disk::{Disk, DiskFile};
use crate::error::{DiskTrouble, StorageError};

/// Preallocates the log's reserve file with `bytes` bytes, replacing any existing one. Returns false if there is no
/// space. In that case, or after an error, no reserve remains, except possibly a shorter file that the next startup
/// removes.
pub(crate) async fn make_reserve<D: Disk>(disk: &D, bytes: u64) -> Result<bool, StorageError> {
    let Err(error) = make(disk, bytes).await else { return Ok(true) };
    // Best effort: the incomplete file only takes space.
    let _ = disk.remove(RESERVE_PATH).await;
    if error.trouble() == DiskTrouble::NoSpace { Ok(false) } else { Err(error) }
}

async fn make<D: Disk>(disk: &D, bytes: u64) -> Result<(), StorageError> {
    make_file(disk, RESERVE_PATH, bytes).await?;
    disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync the directory of", RESERVE_PATH))
}

/// Gives the reserve for checkpoints `bytes` bytes; 0 deletes it. Nothing is synced, because each start sets its size.
pub(super) async fn resize_checkpoint_reserve<D: Disk>(disk: &D, bytes: u64) -> std::io::Result<()> {
    let mut file = match disk.open(CHECKPOINT_RESERVE_PATH).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        // The file has no content, so it is replaced if it is damaged.
        Err(_) => disk.remove(CHECKPOINT_RESERVE_PATH).await.map(|()| None)?,
        Ok(file) => Some(file),
    };
    if let Some(old) = &file
        && (bytes < old.len().await?.max(1) || old.awaits_encryption())
    {
        file.take().expect("it was just measured").close().await?;
        disk.remove(CHECKPOINT_RESERVE_PATH).await?;
    }
    let file = match file {
        Some(file) => file,
        None if bytes == 0 => return Ok(()),
        None => disk.create(CHECKPOINT_RESERVE_PATH).await?,
    };
    let allocated = file.preallocate(bytes).await;
    allocated.and(file.close().await)
}

/// Creates a file of `bytes` preallocated bytes. Its length is durable afterwards, but its name is not.
pub(super) async fn make_file<D: Disk>(disk: &D, path: &str, bytes: u64) -> Result<(), StorageError> {
    let file = create_anew(disk, path).await?;
    let outcome = async {
        file.preallocate(bytes).await.map_err(StorageError::io("allocate space for", path))?;
        file.sync_data().await.map_err(StorageError::io("sync", path))
    };
    let outcome = outcome.await;
    // Ignore errors from closing the file, because it holds no data that could be lost.
    let _ = file.close().await;
    outcome
}

/// Creates the file at `path`, replacing any file that an earlier attempt left there.
pub(crate) async fn create_anew<D: Disk>(disk: &D, path: &str) -> Result<D::File, StorageError> {
    match disk.create(path).await {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            disk.remove(path).await.map_err(StorageError::io("remove", path))?;
            disk.create(path).await.map_err(StorageError::io("create", path))
        }
        outcome => outcome.map_err(StorageError::io("create", path)),
    }
}
