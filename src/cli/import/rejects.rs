//! Reports the items that cannot be stored: the first ones on standard error, and all in a file of JSON lines.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::chunks::{Origin, Reject};
use crate::cli::text::{key_text, set_bytes};
use crate::cli::transfer::bad_input;
use crate::cli::{Exit, Failure, eprint_line};
use crate::limits::REJECTS_SHOWN;

pub(super) struct Rejects {
    path: Option<PathBuf>,
    /// The file that lists the items that the import rejected. It is opened at the first rejected item, so that a clean
    /// import leaves no file.
    file: Option<File>,
    bytes: u64,
    count: usize,
}

impl Rejects {
    /// Creates the reporter of rejected items. If the file at `path` exists, its first `bytes` bytes (written by an
    /// interrupted import) are kept. Fails if `path` is the same file as `input`.
    pub(super) fn new(path: Option<PathBuf>, bytes: u64, input: &str) -> Result<Rejects, Failure> {
        let is_input = |path: &Path| {
            path.canonicalize().is_ok_and(|path| Path::new(input).canonicalize().is_ok_and(|input| input == path))
        };
        if path.as_deref().is_some_and(is_input) {
            return Err(bad_input("--rejects is the same file as the input; choose another file"));
        }
        Ok(Rejects { path, file: None, bytes, count: 0 })
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// The length of the rejects file in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, mut rejects: Vec<(Origin, Reject)>) -> Result<(), Failure> {
        rejects.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut lines = Vec::new();
        for (origin, Reject { reason, row }) in rejects {
            self.count += 1;
            let (name, line) = match &origin {
                Origin::Line(line) => (format!("line {line}"), json!({ "line": line, "reason": reason })),
                Origin::Key(key) => {
                    (format!("key {}", key_text(key)), set_bytes(json!({ "reason": reason }), "key", key))
                }
            };
            if self.count <= REJECTS_SHOWN || self.path.is_none() {
                eprint_line(format!("rondo: {name}: {reason}"));
            }
            writeln!(lines, "{}", if row.is_empty() { line } else { set_bytes(line, "row", &row) })?;
        }
        let Some(path) = self.path.clone().filter(|_| !lines.is_empty()) else { return Ok(()) };
        self.append(&path, &lines).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format!("cannot write {}: {error}; choose a file with --rejects", path.display()),
            )
        })
    }

    fn append(&mut self, path: &Path, lines: &[u8]) -> io::Result<()> {
        let mut file = match self.file.take() {
            Some(file) => file,
            None => open_at(path, self.bytes)?,
        };
        file.write_all(lines)?;
        (self.file, self.bytes) = (Some(file), self.bytes + lines.len() as u64);
        Ok(())
    }
}

fn open_at(path: &Path, bytes: u64) -> io::Result<File> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() {
        file.set_len(bytes.min(metadata.len()))?;
        file.seek(SeekFrom::End(0))?;
    }
    Ok(file)
}
