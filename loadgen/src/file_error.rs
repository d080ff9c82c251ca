//! Adds the path of a file to an I/O error.

use std::io;
use std::path::Path;

pub(crate) fn of_file(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
