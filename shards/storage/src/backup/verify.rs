//! Verifies every byte of a backup: file names, lengths and checksums.

use super::chain::Chain;
use super::disk::BackupDisk;
use super::error::BackupError;
use super::manifest::{BackupManifest, MANIFEST, RunFile};
use super::repository::Repository;
use crate::limits::BACKUP_LOSSES_MAX;
use crate::runs::{Run, RunName};
use crate::scrub::{Scrubbed, StretchCheck};
use rondo_protocol::ring::TokenRange;
use serde::Serialize;
use std::path::Path;

/// The result of verifying one backup.
#[derive(Serialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Verified {
    pub id: String,
    /// Data bytes that were read.
    pub bytes: u64,
    /// The number of records according to the manifest.
    pub records: u64,
    /// The problems found, by file; empty if the backup is intact. At most [`BACKUP_LOSSES_MAX`].
    pub problems: Vec<String>,
    /// The data that the node itself could not read when it made the backup.
    pub losses: Vec<String>,
}

/// Verifies one backup, and checks that its chain of parents is complete. `progress` receives the number of bytes read
/// since its last call.
pub fn verify_backup(repository: &Repository, id: &str, progress: &mut dyn FnMut(u64)) -> Verified {
    let mut verified = Verified { id: id.to_owned(), ..Verified::default() };
    let manifest = match repository.manifest(id) {
        Ok(manifest) => manifest,
        Err(error) => {
            verified.problems.push(error.to_string());
            return verified;
        }
    };
    verified.records = manifest.records();
    verified.losses = manifest.losses();
    if let Err(error) = Chain::resolve(repository, id) {
        verified.problems.push(error.to_string());
    }
    let directory = repository.backup_path(id);
    let disk = BackupDisk::new(repository.medium(), id, repository.keyring());
    match repository.medium().list(id) {
        // Do not look for unlisted files in an unfinished backup, because its last file may have been completed after
        // its manifest was written.
        Ok(_) if manifest.is_unfinished() => {}
        Ok(files) => verified.foreign(&directory, &manifest, files.into_iter().map(|file| file.name).collect()),
        Err(error) => verified.problems.push(error.to_string()),
    }
    for file in manifest.runs() {
        let on_piece = &mut |piece: &[u8]| {
            progress(piece.len() as u64);
            Ok(())
        };
        match repository.medium().scan(&disk.name_of(&file.name), on_piece) {
            Ok(found) => {
                verified.bytes += found.0;
                if found != (file.bytes, file.crc32c) {
                    verified.damage(&directory, &disk, file, found);
                }
            }
            Err(error) => verified.problems.push(error.damage().unwrap_or_else(|error| error.to_string())),
        }
    }
    verified.problems.truncate(BACKUP_LOSSES_MAX);
    verified
}

impl Verified {
    /// True if the backup is intact.
    pub fn is_sound(&self) -> bool {
        self.problems.is_empty()
    }

    fn foreign(&mut self, directory: &Path, manifest: &BackupManifest, mut names: Vec<String>) {
        names.retain(|name| name != MANIFEST && manifest.runs().all(|file| file.name != *name));
        names.sort();
        let foreign =
            |name: &String| format!("{} is foreign: it does not belong to this backup", directory.join(name).display());
        self.problems.extend(names.iter().map(foreign));
    }

    /// Reports which parts of a corrupt file are unreadable.
    fn damage(&mut self, directory: &Path, disk: &BackupDisk, file: &RunFile, found: (u64, u32)) {
        let (path, RunFile { bytes, crc32c, .. }) = (directory.join(&file.name), file);
        let what = format!("found {} bytes with checksum {:08x}, expected {bytes} with {crc32c:08x}", found.0, found.1);
        self.problems.push(BackupError::damaged(&path, what).to_string());
        let mut scrubbed = Scrubbed::default();
        let run = Run::open(disk, &file.name, RunName::at(1));
        let looked = run.and_then(|run| {
            let mut check = StretchCheck::new(&run, path.clone());
            (0..run.stretches().len()).try_for_each(|at| check.check(at, TokenRange::ALL, &mut scrubbed, &|_, _| false))
        });
        self.problems.extend(scrubbed.damage.into_iter().map(|damage| format!("{}: {}", damage.place, damage.what)));
        self.problems.extend(looked.err().map(|error| format!("{}: {error}", path.display())));
    }
}
