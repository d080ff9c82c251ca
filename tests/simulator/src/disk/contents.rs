//! The contents of a simulated disk in two states: the visible one and the durable one.
//!
//! A write is visible at once and durable after a sync. A power cut keeps, loses or garbles each unsynced ("wet") piece
//! independently. After a failed sync, later syncs report success without making those pieces durable. Directory
//! changes form a journal: a power cut keeps a prefix of it that includes the synced part.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;

use crate::profile::DiskMix;
use crate::random::Random;

/// Identifies a file independently of its name, like an inode number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FileId(usize);

/// Counts the effects of a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CrashDamage {
    pub kept: u64,
    /// Unsynced pieces that were lost.
    pub lost: u64,
    /// Unsynced pieces that were corrupted.
    pub garbled: u64,
    /// Directory changes that were lost.
    pub names_lost: u64,
}

/// A directory tree and its files.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    files: Vec<FileBytes>,
    names: BTreeMap<String, FileId>,
    durable_names: BTreeMap<String, FileId>,
    dirs: Vec<String>,
    journals: BTreeMap<String, Vec<NameChange>>,
}

#[derive(Clone, Debug, Default)]
struct FileBytes {
    seen: Vec<u8>,
    durable: Vec<u8>,
    wet: Vec<Wet>,
    writes: u64,
}

#[derive(Clone, Debug)]
struct Wet {
    number: u64,
    offset: usize,
    /// A sync of this write failed, so no later sync makes it durable.
    is_forgotten: bool,
    /// `None` if the file was only extended to the length `offset`, without writing bytes.
    bytes: Option<Vec<u8>>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Set { name: String, file: FileId },
    Rename { from: String, to: String },
    Remove { name: String },
}

impl Contents {
    pub fn create(&mut self, path: &str) -> io::Result<FileId> {
        if self.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = FileId(self.files.len());
        self.files.push(FileBytes::default());
        self.change(path, NameChange::Set { name: path.to_owned(), file });
        Ok(file)
    }

    /// Looks up a file by its path.
    pub fn open(&self, path: &str) -> io::Result<FileId> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Renames a file within its directory.
    pub fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        assert_eq!(parent(from), parent(to), "the simulated disk renames inside a directory only");
        self.open(from)?;
        self.change(from, NameChange::Rename { from: from.to_owned(), to: to.to_owned() });
        Ok(())
    }

    pub fn remove(&mut self, path: &str) -> io::Result<()> {
        self.open(path)?;
        self.change(path, NameChange::Remove { name: path.to_owned() });
        Ok(())
    }

    /// The names in a directory, in order.
    pub fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        if !dir.is_empty() && !self.dirs.iter().any(|known| known == dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let files = self.names.keys().filter(|path| parent(path) == dir);
        let dirs = self.dirs.iter().filter(|path| parent(path) == dir);
        Ok(files.chain(dirs).map(|path| path.rsplit('/').next().unwrap_or(path).to_owned()).collect())
    }

    /// Creates a directory that is durable at once. The tests of the real disk cover missing directories.
    pub fn create_dir(&mut self, dir: &str) {
        if !dir.is_empty() && !self.dirs.iter().any(|known| known == dir) {
            self.dirs.push(dir.to_owned());
            self.create_dir(parent(dir));
        }
    }

    /// The number of unsynced changes in the directory `dir`.
    pub fn journal_end(&self, dir: &str) -> usize {
        self.journals.get(dir).map_or(0, Vec::len)
    }

    /// Makes the first `changes` unsynced changes of `dir` durable.
    pub fn sync_dir(&mut self, dir: &str, changes: usize) {
        let Some(journal) = self.journals.get_mut(dir) else { return };
        for change in journal.drain(..changes.min(journal.len())) {
            change.apply(&mut self.durable_names);
        }
    }

    pub fn write(&mut self, file: FileId, offset: u64, bytes: Vec<u8>) {
        let file = &mut self.files[file.0];
        put(&mut file.seen, offset as usize, &bytes);
        file.add(offset as usize, Some(bytes));
    }

    /// Up to `bytes` bytes from `offset`.
    pub fn read(&self, file: FileId, offset: u64, bytes: usize) -> Vec<u8> {
        let seen = &self.files[file.0].seen;
        let from = seen.len().min(offset as usize);
        seen[from..seen.len().min(from.saturating_add(bytes))].to_vec()
    }

    /// A mark that covers all writes to the file so far, to pass to [`Contents::sync`].
    pub fn written(&self, file: FileId) -> u64 {
        self.files[file.0].writes
    }

    /// Makes the writes up to the mark `written` durable.
    pub fn sync(&mut self, file: FileId, written: u64) {
        let file = &mut self.files[file.0];
        for wet in file.wet.extract_if(.., |wet| wet.number < written && !wet.is_forgotten) {
            wet.dry(&mut file.durable);
        }
    }

    /// Records that the sync of the writes up to the mark `written` failed.
    pub fn fail_sync(&mut self, file: FileId, written: u64) {
        let wet = self.files[file.0].wet.iter_mut().filter(|wet| wet.number < written);
        wet.for_each(|wet| wet.is_forgotten = true);
    }

    /// Makes the file at least that long.
    pub fn preallocate(&mut self, file: FileId, bytes: u64) {
        let file = &mut self.files[file.0];
        let length = file.seen.len().max(bytes as usize);
        file.seen.resize(length, 0);
        file.add(length, None);
    }

    /// The length of the file.
    pub fn len(&self, file: FileId) -> u64 {
        self.files[file.0].seen.len() as u64
    }

    /// All bytes of the file at `path`, if there is one.
    pub fn bytes_of(&self, path: &str) -> Option<Vec<u8>> {
        Some(self.files[self.names.get(path)?.0].seen.clone())
    }

    /// Replaces the file at `path` with `bytes`, or removes it. All writes are durable afterwards, as they are on a
    /// machine that has been idle for a while.
    pub fn replace(&mut self, path: &str, bytes: Option<Vec<u8>>) {
        self.names.remove(path);
        if let Some(seen) = bytes {
            self.names.insert(path.to_owned(), FileId(self.files.len()));
            self.files.push(FileBytes { seen, ..FileBytes::default() });
        }
        for file in &mut self.files {
            file.durable.clone_from(&file.seen);
            file.wet.clear();
        }
        self.durable_names.clone_from(&self.names);
        self.journals.clear();
    }

    pub fn crash(&mut self, mix: &DiskMix, random: &mut Random) -> CrashDamage {
        let mut damage = CrashDamage::default();
        for file in &mut self.files {
            file.crash(mix, random, &mut damage);
        }
        for journal in self.journals.values_mut() {
            let kept = random.index(journal.len() + 1);
            damage.names_lost += (journal.len() - kept) as u64;
            for change in journal.drain(..).take(kept) {
                change.apply(&mut self.durable_names);
            }
        }
        self.names.clone_from(&self.durable_names);
        damage
    }

    fn change(&mut self, path: &str, change: NameChange) {
        change.clone().apply(&mut self.names);
        self.journals.entry(parent(path).to_owned()).or_default().push(change);
    }
}

impl FileBytes {
    fn add(&mut self, offset: usize, bytes: Option<Vec<u8>>) {
        self.wet.push(Wet { number: self.writes, offset, is_forgotten: false, bytes });
        self.writes += 1;
    }

    fn crash(&mut self, mix: &DiskMix, random: &mut Random, damage: &mut CrashDamage) {
        for wet in self.wet.drain(..) {
            let Some(bytes) = &wet.bytes else {
                if random.happens(mix.kept) {
                    wet.dry(&mut self.durable);
                }
                continue;
            };
            for (place, piece) in bytes.chunks(mix.piece_bytes).enumerate() {
                let offset = wet.offset + place * mix.piece_bytes;
                if random.happens(mix.kept) {
                    put(&mut self.durable, offset, piece);
                    damage.kept += 1;
                } else if random.happens(mix.garbled) {
                    put(&mut self.durable, offset, &garble(piece, random));
                    damage.garbled += 1;
                } else {
                    damage.lost += 1;
                }
            }
        }
        self.seen.clone_from(&self.durable);
    }
}

impl Wet {
    fn dry(&self, durable: &mut Vec<u8>) {
        match &self.bytes {
            Some(bytes) => put(durable, self.offset, bytes),
            None => durable.resize(durable.len().max(self.offset), 0),
        }
    }
}

impl NameChange {
    fn apply(self, names: &mut BTreeMap<String, FileId>) {
        match self {
            NameChange::Set { name, file } => {
                names.insert(name, file);
            }
            NameChange::Rename { from, to } => {
                if let Some(file) = names.remove(&from) {
                    names.insert(to, file);
                }
            }
            NameChange::Remove { name } => {
                names.remove(&name);
            }
        }
    }
}

// Corrupts a piece from a random offset on. An intact header before a corrupt body is the hardest case for recovery.
fn garble(piece: &[u8], random: &mut Random) -> Vec<u8> {
    let from = random.index(piece.len().max(1));
    let mut garbled = piece.to_vec();
    for byte in &mut garbled[from..] {
        *byte ^= random.between(1, 255) as u8;
    }
    garbled
}

fn put(bytes: &mut Vec<u8>, offset: usize, piece: &[u8]) {
    let end = offset + piece.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[offset..end].copy_from_slice(piece);
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
