//! Reads and writes the auxiliary files stored next to the runs, such as Bloom filters. These files can be rebuilt, and
//! each is written and read as a whole.

use super::RunDisk;
use super::name::NEW;
use crate::disk::{DiskFile, run_ready};
use crate::filter::RunFilter;
use crate::limits::PAGE_BYTES;
use rkyv::util::AlignedVec;
use std::io;

/// The chunk size, in bytes, for reading, writing and syncing an auxiliary file such as a run's filter. It is small
/// enough that other users of the disk do not wait long.
const PIECE_BYTES: usize = 512 << 10;

/// Reads a whole auxiliary file, such as a Bloom filter, including any zero padding of its last page. Returns `None` if
/// the file does not exist.
pub(crate) fn read_side_file<D: RunDisk>(
    disk: &D,
    name: &str,
) -> io::Result<Option<AlignedVec<{ RunFilter::ALIGNMENT }>>> {
    let file = match run_ready(disk.open(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = AlignedVec::new();
    loop {
        let piece = run_ready(file.read_at(bytes.len() as u64, PIECE_BYTES))?;
        bytes.extend_from_slice(&piece);
        if piece.len() < PIECE_BYTES {
            return Ok(Some(bytes));
        }
    }
}

/// Writes a temporary file, syncs it, and renames it to `name`. No two threads may write the same file.
pub(crate) fn write_side_file<D: RunDisk>(disk: &D, name: &str, bytes: &[u8]) -> io::Result<()> {
    prepare_side_file(disk, name, bytes)?;
    install_side_file(disk, name)
}

/// The first half of [`write_side_file`]. The file `name` stays as it is, even after an error.
pub(super) fn prepare_side_file<D: RunDisk>(disk: &D, name: &str, bytes: &[u8]) -> io::Result<()> {
    with_temporary(disk, name, |new| {
        remove_file(disk, new)?;
        let file = run_ready(disk.create(new))?;
        for (piece, offset) in bytes.chunks(PIECE_BYTES).zip((0..).step_by(PIECE_BYTES)) {
            let mut buffer = disk.buffer(piece.len().next_multiple_of(PAGE_BYTES));
            buffer[..piece.len()].copy_from_slice(piece);
            buffer[piece.len()..].fill(0);
            run_ready(file.write_at(buffer, offset))?;
            run_ready(file.sync_data())?;
        }
        Ok(())
    })
}

/// The second half of [`write_side_file`].
pub(super) fn install_side_file<D: RunDisk>(disk: &D, name: &str) -> io::Result<()> {
    with_temporary(disk, name, |new| run_ready(disk.rename(new, name)))
}

/// Passes the temporary name of `name` to `work`. After an error it removes that file, which would only waste space.
fn with_temporary<D: RunDisk>(disk: &D, name: &str, work: impl FnOnce(&str) -> io::Result<()>) -> io::Result<()> {
    let new = format!("{NEW}{name}");
    work(&new).inspect_err(|_| drop(remove_file(disk, &new)))
}

/// True if the file exists and is unencrypted, although `disk` encrypts new files.
pub(crate) fn awaits_encryption<D: RunDisk>(disk: &D, name: &str) -> bool {
    run_ready(disk.open(name)).is_ok_and(|file| file.awaits_encryption())
}

/// Removes a file that may not exist.
pub(crate) fn remove_file<D: RunDisk>(disk: &D, name: &str) -> io::Result<()> {
    match run_ready(disk.remove(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}
