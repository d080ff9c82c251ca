//! The file in which a long command saves its progress for `--resume`. It is removed on completion.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rondo_common::exit::Failure;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::bad_input;
use crate::eprint_line;

/// The files of rondo 0.5.0 and earlier have no version. They lack what a command needs to check its earlier work.
const VERSION: u32 = 2;

pub(crate) struct ProgressFile {
    path: PathBuf,
    /// Identifies the source, the target and the options of the command. A resumed run must have the same ones.
    job: String,
    has_warned: AtomicBool,
}

#[derive(Serialize, Deserialize)]
struct Saved<T> {
    #[serde(default)]
    version: u32,
    job: String,
    position: T,
}

impl ProgressFile {
    pub(crate) fn new(path: impl Into<PathBuf>, job: String) -> ProgressFile {
        ProgressFile { path: path.into(), job, has_warned: AtomicBool::new(false) }
    }

    /// Reads the saved progress of an interrupted command. Returns `None` if there is no progress file.
    pub(crate) fn load<T: DeserializeOwned>(&self) -> Result<Option<T>, Failure> {
        self.read().map_err(|why| {
            bad_input(format!("cannot resume from {}: {why}; omit --resume to start again", self.path.display()))
        })
    }

    /// Like [`ProgressFile::load`]. The error is the reason alone.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<Option<T>, String> {
        let text = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| error.to_string())?,
        };
        let damaged = |error| format!("the progress file is damaged ({error})");
        let Saved { version, job, position: IgnoredAny } = serde_json::from_slice(&text).map_err(damaged)?;
        if version != VERSION {
            return Err("another version of rondo has written the progress file".to_owned());
        }
        if job != self.job {
            return Err("a cluster or keyspace has changed since the interruption, or the progress file was written \
                        for another one, or with other options"
                .to_owned());
        }
        serde_json::from_slice(&text).map(|saved: Saved<T>| Some(saved.position)).map_err(damaged)
    }

    /// Saves `position` as the progress of the command, replacing the progress file atomically.
    pub(crate) fn save(&self, position: impl Serialize) -> io::Result<()> {
        self.replace(position, |_| Ok(()))
    }

    /// Like [`ProgressFile::save`], and the file survives a power cut once this has returned.
    pub(crate) fn save_durably(&self, position: impl Serialize) -> io::Result<()> {
        self.replace(position, File::sync_data)?;
        File::open(std::path::absolute(&self.path)?.parent().unwrap_or(Path::new("/")))?.sync_all()
    }

    /// Warns once about a failed save, for a command that must also run in a read-only directory.
    pub(crate) fn warn(&self, error: &io::Error) {
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            eprint_line(format!("rondo: cannot save the progress for --resume in {}: {error}", self.path.display()));
        }
    }

    pub(crate) fn remove(&self) {
        // Ignore errors: a short command may never have created the progress file.
        let _ = fs::remove_file(&self.path);
    }

    fn replace(&self, position: impl Serialize, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        let next = self.path.with_added_extension("next");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(&Saved { version: VERSION, job: self.job.clone(), position })?)?;
        sync(&file)?;
        fs::rename(next, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_another_version_or_job_and_a_damaged_one_are_refused_with_advice() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = ProgressFile::new(directory.path().join("progress"), "job".to_owned());
        assert_eq!(file.load::<u128>(), Ok(None));
        file.save_durably(u128::MAX).expect("writable");
        assert_eq!(file.load(), Ok(Some(u128::MAX)));
        for (text, why) in [
            (r#"{"job":"job","position":{"next":7}}"#, "another version"),
            (r#"{"version":3,"job":"job","position":7}"#, "another version"),
            (r#"{"version":2,"job":"other","position":7}"#, "other options"),
            (r#"{"version":2,"job":"job","posi"#, "damaged"),
            ("", "damaged"),
        ] {
            fs::write(&file.path, text).expect("writable");
            let message = file.load::<u128>().expect_err(text).message;
            assert!(message.contains(why) && message.ends_with("omit --resume to start again"), "{message}");
        }
    }
}
