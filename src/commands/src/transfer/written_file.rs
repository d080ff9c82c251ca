//! An output file that a resumed command continues only if it still has the content that the command has written.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

pub(crate) struct WrittenFile {
    file: File,
    hasher: Box<Xxh3>,
    bytes: u64,
}

/// The length and the hash of the beginning of a file, as a progress file records them.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct WrittenPart {
    pub(crate) bytes: u64,
    digest: u64,
}

impl WrittenFile {
    /// `file` must be empty.
    pub(crate) fn new(file: File) -> WrittenFile {
        WrittenFile { file, hasher: Box::default(), bytes: 0 }
    }

    /// Opens a file that must begin with `part`. Call [`WrittenFile::cut`] before writing to it.
    pub(crate) fn reopen(path: &Path, part: WrittenPart) -> io::Result<WrittenFile> {
        let mut reopened = WrittenFile::new(File::options().read(true).append(true).open(path)?);
        let (mut content, mut piece) = ((&reopened.file).take(part.bytes), vec![0; 1 << 16]);
        while let count @ 1.. = content.read(&mut piece)? {
            reopened.hasher.update(&piece[..count]);
            reopened.bytes += count as u64;
        }
        if reopened.part() != part {
            return Err(io::Error::other("the file was truncated or changed since the interruption"));
        }
        Ok(reopened)
    }

    /// Removes what follows the part with which the file was reopened.
    pub(crate) fn cut(&self) -> io::Result<()> {
        self.file.set_len(self.bytes)
    }

    pub(crate) fn part(&self) -> WrittenPart {
        WrittenPart { bytes: self.bytes, digest: self.hasher.digest() }
    }

    /// Makes the file durable.
    pub(crate) fn sync(&self) -> io::Result<WrittenPart> {
        self.file.sync_data().map(|()| self.part())
    }
}

impl Write for WrittenFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_with_the_written_beginning_is_continued() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("out");
        let mut file = WrittenFile::new(File::create(&path).expect("writable"));
        let part = file.write_all(b"first\n").and_then(|()| file.sync()).expect("writable");
        for changed in ["", "first", "First\n", "\nfirst\n"] {
            std::fs::write(&path, changed).expect("writable");
            assert!(WrittenFile::reopen(&path, part).is_err(), "{changed:?}");
        }
        std::fs::write(&path, "first\ntorn").expect("writable");
        let mut file = WrittenFile::reopen(&path, part).expect("it begins as written");
        file.cut().and_then(|()| file.write_all(b"second\n")).expect("writable");
        assert_eq!(std::fs::read(&path).expect("readable"), b"first\nsecond\n");
        assert!(WrittenFile::reopen(&path, file.part()).is_ok());
    }
}
