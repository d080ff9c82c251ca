//! The contents of a simulated disk in two states: the visible one and the durable one.
//!
//! A write is visible at once and durable after a sync. After a failed sync, later syncs report success without making
//! those writes durable. The changes of each directory form a journal. A [`PowerCut`] decides which parts of the unsynced
//! writes survive, and which prefix of each journal.

use std::collections::BTreeMap;
use std::io;

/// Identifies a file independently of its name, like an inode number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FileId(usize);

/// Decides what a power cut leaves of the unsynced changes.
pub trait PowerCut {
    /// Calls `keep` for each part of a write of `bytes` that reaches the disk, with its offset in the write.
    fn tear_write(&mut self, bytes: &[u8], keep: impl FnMut(usize, &[u8]));
    /// Whether a preallocation reaches the disk.
    fn keeps_length(&mut self) -> bool;
    /// How many of the `changes` in a directory's journal reach the disk.
    fn names_kept(&mut self, changes: usize) -> usize;
}

/// A directory tree and its files.
#[derive(Clone, Debug, Default)]
pub struct DiskContents {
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
    unsynced: Vec<UnsyncedWrite>,
    writes: u64,
}

#[derive(Clone, Debug)]
struct UnsyncedWrite {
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

impl DiskContents {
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

    /// A mark that covers all writes to the file so far, to pass to [`DiskContents::sync`].
    pub fn written(&self, file: FileId) -> u64 {
        self.files[file.0].writes
    }

    /// Makes the writes up to the mark `written` durable.
    pub fn sync(&mut self, file: FileId, written: u64) {
        let file = &mut self.files[file.0];
        for write in file.unsynced.extract_if(.., |write| write.number < written && !write.is_forgotten) {
            write.apply(&mut file.durable);
        }
    }

    /// Records that the sync of the writes up to the mark `written` failed.
    pub fn fail_sync(&mut self, file: FileId, written: u64) {
        let failed = self.files[file.0].unsynced.iter_mut().filter(|write| write.number < written);
        failed.for_each(|write| write.is_forgotten = true);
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

    /// All visible bytes of the file.
    pub fn bytes(&self, file: FileId) -> &[u8] {
        &self.files[file.0].seen
    }

    /// All bytes of the file at `path`, if there is one.
    pub fn bytes_of(&self, path: &str) -> Option<Vec<u8>> {
        Some(self.bytes(*self.names.get(path)?).to_vec())
    }

    /// The paths of all files in order, with their visible bytes.
    pub fn files(&self) -> impl Iterator<Item = (&String, &[u8])> {
        self.names.iter().map(|(path, file)| (path, self.bytes(*file)))
    }

    /// Durably replaces the bytes of a file. Open handles see the new bytes.
    pub fn set_bytes(&mut self, file: FileId, bytes: Vec<u8>) {
        self.files[file.0] = FileBytes::durable(bytes);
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
            file.unsynced.clear();
        }
        self.durable_names.clone_from(&self.names);
        self.journals.clear();
    }

    /// The number of unsynced writes and preallocations of all files.
    pub fn unsynced_writes(&self) -> usize {
        self.files.iter().map(|file| file.unsynced.len()).sum()
    }

    /// The number of unsynced changes of each directory.
    pub fn unsynced_names(&self) -> impl Iterator<Item = usize> {
        self.journals.values().map(Vec::len)
    }

    /// Asks `cut` about each unsynced write and then about each directory, and leaves only what is durable.
    pub fn cut_power(&mut self, cut: &mut impl PowerCut) {
        for file in &mut self.files {
            file.cut_power(cut);
        }
        for journal in self.journals.values_mut() {
            let kept = cut.names_kept(journal.len());
            for change in journal.drain(..).take(kept) {
                change.apply(&mut self.durable_names);
            }
        }
        self.names.clone_from(&self.durable_names);
    }

    fn change(&mut self, path: &str, change: NameChange) {
        change.clone().apply(&mut self.names);
        self.journals.entry(parent(path).to_owned()).or_default().push(change);
    }
}

/// Builds a disk from paths and bytes, all of them durable.
impl FromIterator<(String, Vec<u8>)> for DiskContents {
    fn from_iter<I: IntoIterator<Item = (String, Vec<u8>)>>(files: I) -> DiskContents {
        let mut contents = DiskContents::default();
        for (path, bytes) in files {
            contents.names.insert(path, FileId(contents.files.len()));
            contents.files.push(FileBytes::durable(bytes));
        }
        contents.durable_names.clone_from(&contents.names);
        contents
    }
}

impl FileBytes {
    fn durable(bytes: Vec<u8>) -> FileBytes {
        FileBytes { seen: bytes.clone(), durable: bytes, ..FileBytes::default() }
    }

    fn add(&mut self, offset: usize, bytes: Option<Vec<u8>>) {
        self.unsynced.push(UnsyncedWrite { number: self.writes, offset, is_forgotten: false, bytes });
        self.writes += 1;
    }

    fn cut_power(&mut self, cut: &mut impl PowerCut) {
        for write in self.unsynced.drain(..) {
            if let Some(bytes) = &write.bytes {
                cut.tear_write(bytes, |offset, piece| put(&mut self.durable, write.offset + offset, piece));
            } else if cut.keeps_length() {
                write.apply(&mut self.durable);
            }
        }
        self.seen.clone_from(&self.durable);
    }
}

impl UnsyncedWrite {
    fn apply(&self, durable: &mut Vec<u8>) {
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
