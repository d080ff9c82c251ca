//! The progress file of `load --resume`: the number of keys from the start that are all acknowledged.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rondo_command_line::{TextFileError, read_text_file};
use serde::{Deserialize, Serialize};

use crate::file_error::of_file;
use crate::limits::LINE_BYTES_MAX;
use crate::results::summary::Setup;
use crate::workload::part::Part;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LoadProgress {
    #[serde(skip)]
    path: PathBuf,
    setup: Setup,
    part: Part,
    pub(super) written: u64,
    /// True if an earlier process has used the file. It may have written any of the later keys too.
    #[serde(skip)]
    pub(super) is_resumed: bool,
}

impl LoadProgress {
    /// Reads or creates the file. Refuses that of another load, whose keys would be taken for written.
    pub(super) fn open(path: &Path, setup: &Setup, part: Part) -> io::Result<LoadProgress> {
        let wrong = |why: String| of_file(path, &io::Error::other(format!("{why}; give --resume another file")));
        let saved = match read_text_file(path, LINE_BYTES_MAX) {
            Err(TextFileError::Io(error)) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(wrong(error.to_string())),
            Ok(text) if text.is_empty() => None,
            Ok(text) => {
                let saved: LoadProgress = serde_json::from_str(&text)
                    .map_err(|error| wrong(format!("this is not the progress of a load: {error}")))?;
                let mut differences = saved.setup.differences(setup);
                differences.extend((saved.part != part).then(|| format!("--part is {} and {part}", saved.part)));
                if !differences.is_empty() {
                    return Err(wrong(format!("its load and this one differ: {}", differences.join(", "))));
                }
                Some(saved.written)
            }
        };
        let (written, is_resumed) = (saved.unwrap_or(0), saved.is_some());
        let mut progress = LoadProgress { path: path.to_owned(), setup: setup.clone(), part, written, is_resumed };
        progress.save(written)?;
        Ok(progress)
    }

    /// Replaces the file atomically.
    pub(super) fn save(&mut self, written: u64) -> io::Result<()> {
        self.written = self.written.max(written);
        let next = self.path.with_added_extension("new");
        let saved = File::create(&next).and_then(|mut file| {
            file.write_all(&serde_json::to_vec_pretty(self)?)?;
            file.sync_data()?;
            std::fs::rename(&next, &self.path)
        });
        saved.map_err(|error| of_file(&self.path, &error))
    }
}
