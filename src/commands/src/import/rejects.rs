//! Reports the items that cannot be stored: the first ones on standard error, and all in a file of JSON lines.
//!
//! The file may be the only record of what an import has left behind. So an earlier one is renamed, never overwritten.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{key_text, set_bytes};
use serde_json::json;

use super::chunks::{Origin, Reject};
use crate::eprint_line;
use crate::limits::REJECTS_SHOWN;
use crate::transfer::bad_input;
use crate::transfer::written_file::{WrittenFile, WrittenPart};

pub(super) struct Rejects {
    path: Option<PathBuf>,
    /// The file that lists the items that the import rejected. It is opened at the first rejected item, so that a clean
    /// import leaves no file.
    file: Option<WrittenFile>,
    count: usize,
}

impl Rejects {
    /// Creates the reporter of rejected items. It continues after the part that an interrupted import has `written`.
    /// Fails if `path` is the same file as `input`, or does not begin with that part.
    pub(super) fn new(path: Option<PathBuf>, written: WrittenPart, input: &str) -> Result<Rejects, Failure> {
        let is_input = |path: &Path| {
            path.canonicalize().is_ok_and(|path| Path::new(input).canonicalize().is_ok_and(|input| input == path))
        };
        if path.as_deref().is_some_and(is_input) {
            return Err(bad_input("--rejects is the same file as the input; choose another file"));
        }
        let reopen = |path: &Path| {
            WrittenFile::reopen(path, written).and_then(|file| file.cut().map(|()| file)).map_err(|error| {
                bad_input(format!("cannot resume {}: {error}; omit --resume to start again", path.display()))
            })
        };
        // A device or a pipe has passed the earlier rows on.
        let is_stream = |path: &Path| path.metadata().is_ok_and(|found| !found.is_file());
        let file = path.as_deref().filter(|path| 0 < written.bytes && !is_stream(path)).map(reopen).transpose()?;
        Ok(Rejects { path, file, count: 0 })
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    pub(super) fn written(&self) -> WrittenPart {
        self.file.as_ref().map(WrittenFile::part).unwrap_or_default()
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
        let file = match self.file.take() {
            Some(file) => file,
            None => create(path)?,
        };
        self.file.insert(file).write_all(lines)
    }
}

/// Opens the file for appending. Renames an earlier one.
fn create(path: &Path) -> io::Result<WrittenFile> {
    let open = || OpenOptions::new().append(true).create(true).open(path).map(WrittenFile::new);
    if !path.symlink_metadata().is_ok_and(|found| found.is_file() && 0 < found.len()) {
        return open();
    }
    let mut numbered = (1_u64..).map(|number| path.with_added_extension(number.to_string()));
    let free = numbered.find(|name| name.symlink_metadata().is_err()).expect("a directory is finite");
    std::fs::rename(path, &free)?;
    eprint_line(format!("rondo: the earlier {} was renamed to {}", path.display(), free.display()));
    open()
}
