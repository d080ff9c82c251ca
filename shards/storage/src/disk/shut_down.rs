//! Distinguishes a file system that has shut down from a damaged file.
//!
//! After an error of its journal or device, XFS fails every call with `EIO` until it is mounted again. So does an ext4
//! whose device was removed. A bad sector gives the same code, but only that is a loss. The request for an extended
//! attribute that does not exist tells them apart: it reads none of the file's data, and fails with `EIO` on such a file
//! system.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{fgetxattr, getxattr};
use rustix::io::Errno;

const SHUT_DOWN: &str = "the file system has shut down";
const ABSENT_ATTRIBUTE: &str = "user.rondo.absent";

/// True if `path` cannot be opened because its file system has shut down.
pub fn has_shut_down(path: &Path) -> bool {
    File::open(path).is_err_and(|error| is_io_error(&error))
        && getxattr(path, ABSENT_ATTRIBUTE, &mut [0u8; 0]) == Err(Errno::IO)
}

/// Replaces an error of `file` by one that does not count as damage, if its file system has shut down.
#[cold]
pub(super) fn explain_for_file(error: io::Error, file: &File) -> io::Error {
    if is_io_error(&error) && fgetxattr(file, ABSENT_ATTRIBUTE, &mut [0u8; 0]) == Err(Errno::IO) {
        return io::Error::other(SHUT_DOWN);
    }
    error
}

/// The same for an error of opening `path`.
#[cold]
pub(super) fn explain_for_path(error: io::Error, path: &Path) -> io::Error {
    if is_io_error(&error) && has_shut_down(path) { io::Error::other(SHUT_DOWN) } else { error }
}

fn is_io_error(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}
