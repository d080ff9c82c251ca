//! The files in which `rondo standby rejoin` saves writes: one for each kind and keyspace.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rondo_protocol::standby::unsent::UnsentKind;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::transfer::written_file::{WrittenFile, WrittenPart};

pub(super) struct UnsentFiles {
    directory: PathBuf,
    open: BTreeMap<PathBuf, (BufWriter<WrittenFile>, SavedFile)>,
}

/// The durable part of a file.
#[derive(Serialize, Deserialize, Clone)]
pub(super) struct SavedFile {
    #[serde(serialize_with = "write_kind", deserialize_with = "read_kind")]
    pub(super) kind: UnsentKind,
    keyspace: String,
    pub(super) keys: u64,
    part: WrittenPart,
}

impl UnsentFiles {
    /// Takes the files in `directory` back to the state `saved`. Changes nothing if one of them is missing or changed.
    pub(super) fn open(directory: &Path, saved: Vec<SavedFile>) -> io::Result<UnsentFiles> {
        let mut open = BTreeMap::new();
        for state in saved {
            let path = state.path_in(directory);
            let named = |error| io::Error::other(format!("{}: {error}", path.display()));
            let file = WrittenFile::reopen(&path, state.part).map_err(named)?;
            open.insert(path, (BufWriter::new(file), state));
        }
        open.values().try_for_each(|(file, _)| file.get_ref().cut())?;
        let folders = UnsentKind::ALL.map(|kind| directory.join(kind.directory()));
        for folder in folders.iter().filter(|folder| folder.exists()) {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.extension().is_some_and(|extension| extension == "jsonl") && !open.contains_key(&path) {
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(UnsentFiles { directory: directory.to_owned(), open })
    }

    /// Counts one key, and returns the file for its line.
    pub(super) fn for_key(&mut self, kind: UnsentKind, keyspace: &str) -> io::Result<&mut BufWriter<WrittenFile>> {
        let empty = SavedFile { kind, keyspace: keyspace.to_owned(), keys: 0, part: WrittenPart::default() };
        let (file, state) = match self.open.entry(empty.path_in(&self.directory)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                DirBuilder::new().recursive(true).mode(0o700).create(self.directory.join(kind.directory()))?;
                let file = BufWriter::new(WrittenFile::new(File::create_new(new.key())?));
                new.insert((file, empty))
            }
        };
        state.keys += 1;
        Ok(file)
    }

    /// Makes the files durable, and returns their state.
    pub(super) fn sync(&mut self) -> io::Result<Vec<SavedFile>> {
        for (path, (file, state)) in &mut self.open {
            file.flush()?;
            state.part = file.get_ref().sync()?;
            let path = std::path::absolute(path)?;
            path.ancestors().skip(1).take(3).try_for_each(|folder| File::open(folder)?.sync_all())?;
        }
        Ok(self.open.values().map(|(_, state)| state.clone()).collect())
    }
}

impl SavedFile {
    pub(super) fn path_in(&self, directory: &Path) -> PathBuf {
        // The name comes from the network.
        directory.join(self.kind.directory()).join(format!("{}.jsonl", self.keyspace.replace('/', "_")))
    }
}

fn write_kind<S: Serializer>(kind: &UnsentKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.directory())
}

fn read_kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<UnsentKind, D::Error> {
    let directory = String::deserialize(deserializer)?;
    let kind = UnsentKind::ALL.into_iter().find(|kind| kind.directory() == directory);
    kind.ok_or_else(|| serde::de::Error::custom(format!("{directory} is no kind of saved writes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_after_the_saved_state_are_dropped_and_a_shortened_file_is_refused() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let add = |files: &mut UnsentFiles, kind, line: &str| {
            writeln!(files.for_key(kind, "carts").expect("writable"), "{line}").expect("writable");
            files.sync().expect("writable")
        };
        let mut files = UnsentFiles::open(directory.path(), Vec::new()).expect("it is empty");
        let saved = add(&mut files, UnsentKind::Missing, "first");
        add(&mut files, UnsentKind::Missing, "unsaved");
        add(&mut files, UnsentKind::Deleted, "unsaved");

        let mut files = UnsentFiles::open(directory.path(), saved).expect("nothing is lost");
        let saved = add(&mut files, UnsentKind::Missing, "second");
        let path = saved[0].path_in(directory.path());
        assert_eq!((saved[0].keys, &*fs::read_to_string(&path).expect("text")), (2, "first\nsecond\n"));
        assert!(!directory.path().join("deleted/carts.jsonl").exists());
        fs::write(&path, "first\n").expect("writable");
        assert!(UnsentFiles::open(directory.path(), saved).is_err());
    }
}
