//! Reports the items that cannot be stored: the first ones on standard error, and all in a file of JSON lines.
//!
//! The file may be the only record of what an import has left behind. So an earlier one is renamed, never overwritten.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{key_text, set_bytes};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::chunks::{Origin, Reject};
use crate::eprint_line;
use crate::limits::REJECTS_SHOWN;
use crate::transfer::bad_input;

pub(super) struct Rejects {
    path: Option<PathBuf>,
    /// The file that lists the items that the import rejected. It is opened at the first rejected item, so that a clean
    /// import leaves no file.
    file: Option<File>,
    written: RejectsWritten,
    count: usize,
}

/// The part of the file that an import has written, as its progress file records it.
#[derive(Serialize, Deserialize, Clone, Copy, Default, Debug)]
pub(super) struct RejectsWritten {
    #[serde(rename = "rejects_bytes")]
    bytes: u64,
    /// The file's inode number, because another import may have replaced the file. Version 0.2.0 did not save it.
    #[serde(rename = "rejects_inode")]
    inode: Option<u64>,
}

impl Rejects {
    /// Creates the reporter of rejected items. It continues after the part that an interrupted import has `written`.
    /// Fails if `path` is the same file as `input`.
    pub(super) fn new(path: Option<PathBuf>, written: RejectsWritten, input: &str) -> Result<Rejects, Failure> {
        let is_input = |path: &Path| {
            path.canonicalize().is_ok_and(|path| Path::new(input).canonicalize().is_ok_and(|input| input == path))
        };
        if path.as_deref().is_some_and(is_input) {
            return Err(bad_input("--rejects is the same file as the input; choose another file"));
        }
        Ok(Rejects { path, file: None, written, count: 0 })
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    pub(super) fn written(&self) -> RejectsWritten {
        self.written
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
            None => open_after(path, self.written)?,
        };
        file.write_all(lines)?;
        let metadata = file.metadata()?;
        (self.file, self.written) = (Some(file), RejectsWritten { bytes: metadata.len(), inode: Some(metadata.ino()) });
        Ok(())
    }
}

/// Opens the file for appending. It is cut after the `written` part if it is that file, and renamed if it is another.
fn open_after(path: &Path, written: RejectsWritten) -> io::Result<File> {
    let open = || OpenOptions::new().append(true).create(true).open(path);
    let Some(found) = path.symlink_metadata().ok().filter(|found| found.is_file() && 0 < found.len()) else {
        return open();
    };
    if (1..=found.len()).contains(&written.bytes) && written.inode.is_none_or(|inode| inode == found.ino()) {
        return open().and_then(|file| file.set_len(written.bytes).map(|()| file));
    }
    let mut numbered = (1_u64..).map(|number| path.with_added_extension(number.to_string()));
    let free = numbered.find(|name| name.symlink_metadata().is_err()).expect("a directory is finite");
    std::fs::rename(path, &free)?;
    eprint_line(format!("rondo: the earlier {} was renamed to {}", path.display(), free.display()));
    open()
}
